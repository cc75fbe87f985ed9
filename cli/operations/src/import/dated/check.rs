//! Checks a file of dated transactions before anything is written: its syntax, the order of its times, and whether the
//! database can continue with the transactions that it does not have yet.

use annals_client::{Client, DEFAULT_TIMEOUT, Read, TxId};
use annals_edn::{Code, Edn, Error, Node, read_one};
use annals_files::spelling::Zone;

use super::file::{DatedFile, time_of};
use crate::clock::time;
use crate::export::history::flexibility;
use crate::export::schema;
use crate::failure::Failure;
use crate::forms::Form;
use crate::history::log::{TX_BASE, TX_INSTANT};
use crate::import::digits::Digits;
use crate::import::presence::{CommittedRange, Presence};
use crate::shell::word;

/// The number of transactions among which the first uncommitted one is searched at a time.
const WINDOW: usize = 4096;
/// The likely remedy if the database has transactions that the file does not.
const UNDO_EDIT: &str = "if you have changed a transaction that was already imported, undo that and add a new one after the imported ones";

/// How far the import of a file has come.
#[derive(Default)]
pub struct Position {
    /// The number of transactions in the file.
    pub count: u64,
    /// The number of them that are committed.
    pub committed: u64,
    /// The t of the first of those.
    first_t: u64,
    /// The t of the last.
    t: u64,
    /// What has become of their entities since.
    pub presence: Presence,
    /// The time of the first that is not committed, if there is one. It is `None` inside for an undated one.
    next: Option<Option<i64>>,
}

/// # Errors
/// The file is invalid, the database cannot take its next transaction, or a request fails.
pub async fn check(client: &Client, database: &str, file: &DatedFile) -> Result<Position, Failure> {
    // An interrupted run may still be committing, so this must be read before its position.
    let basis = client.sync(database, None, DEFAULT_TIMEOUT).await?;
    let mut transactions = file.transactions()?;
    let (mut position, mut window, mut previous) = (Position::default(), Vec::new(), None);
    let mut schema = schema::known(client, database).await?;
    let mut digits = Digits::of(&schema, Zone::default());
    for transaction in transactions.by_ref() {
        let (id, form) = transaction?;
        let mut tx_data = read_one(form.text()).map_err(|error| form.failure(error))?;
        let instant = check_time(&file.name, (&form, &tx_data), previous.as_ref())?;
        if form.text().contains("db.type/float") {
            schema.declare(tx_data.as_seq().unwrap_or_default());
            digits = Digits::of(&schema, Zone::default());
        }
        if let Err(error) = digits.check(&mut tx_data, form.text())
            && client.transaction_status(database, id).await?.is_none()
        {
            return Err(form.failure(error));
        }
        position.count += 1;
        window.push((id, instant));
        if window.len() == WINDOW {
            position.advance(client, database, &std::mem::take(&mut window)).await?;
        }
        previous = Some((instant, form));
    }
    position.advance(client, database, &window).await?;
    match (&transactions.flexibility, position.next) {
        (Some(wanted), Some(_)) => check_empty(client, database, file, wanted, basis > position.t).await?,
        (None, Some(Some(next))) if basis > position.t => {
            check_later(client, database, file, (next, basis), position.committed).await?;
        }
        (None, Some(None)) if basis > position.t && position.committed > 0 => {
            return Err(undated_after_others(database, file, position.committed).into());
        }
        _ => {}
    }
    if position.committed > 0 && basis > position.t {
        let range = CommittedRange { transactions: position.first_t..=position.t, min_entities: 0 };
        position.presence = Presence::of(client, database, &[range]).await?;
    }
    Ok(position)
}

impl Position {
    /// Counts the committed transactions of `window`, which follows those counted so far.
    async fn advance(
        &mut self,
        client: &Client,
        database: &str,
        window: &[(TxId, Option<i64>)],
    ) -> Result<(), Error> {
        if self.next.is_some() {
            return Ok(());
        }
        let (mut low, mut high) = (0, window.len());
        while low < high {
            let middle = low.midpoint(high);
            match client.transaction_status(database, window[middle].0).await? {
                Some(t) => (low, self.t) = (middle + 1, t),
                None => high = middle,
            }
        }
        if self.committed == 0 && low > 0 {
            self.first_t = client.transaction_status(database, window[0].0).await?.unwrap_or(self.t);
        }
        self.committed += low as u64;
        self.next = window.get(low).map(|(_, instant)| *instant);
        Ok(())
    }
}

/// The time of a transaction, which must not be before that of the `previous` one.
fn check_time(
    name: &str,
    (form, tx_data): (&Form, &Edn),
    previous: Option<&(Option<i64>, Form)>,
) -> Result<Option<i64>, Failure> {
    let Some(value) = time_of(tx_data.as_seq().unwrap_or_default()) else { return Ok(None) };
    let Node::Instant(instant) = value.node else {
        let error =
            Error::new(Code::WrongTypeForAttribute, format!("{name}: :{TX_INSTANT} must be an instant"));
        return Err(form.failure(error.at(value.span).hint("write it as #inst \"2020-01-31T12:00:00Z\"")));
    };
    match previous {
        Some((None, undated)) => Err(undated.failure(
            Error::new(
                Code::PastTxInstant,
                format!("{name}: this transaction has no time, but the next one has"),
            )
            .hint("add {:db/id \"annals.tx\" :db/txInstant #inst \"…\"} to it; nothing was written"),
        )),
        Some((Some(before), _)) if instant < *before => Err(form.failure(
            Error::new(
                Code::PastTxInstant,
                format!("{name}: the previous transaction is later, at {}", time(*before)),
            )
            .at(value.span)
            .hint("sort the transactions by time; nothing was written"),
        )),
        _ => Ok(Some(instant)),
    }
}

/// An exported history has the ids that an empty database of the same kind allocates.
async fn check_empty(
    client: &Client,
    database: &str,
    file: &DatedFile,
    wanted: &str,
    has_others: bool,
) -> Result<(), Error> {
    let problem = match flexibility(client, database).await? {
        _ if has_others => "has transactions that are not from this file".to_owned(),
        found if found != wanted => format!("has the schema flexibility {found}"),
        _ => return Ok(()),
    };
    let option =
        if wanted == "write" { String::new() } else { format!(" --schema-flexibility {}", word(wanted)) };
    let message = format!("{}: the history cannot be imported into {database}, which {problem}", file.name);
    Err(Error::new(Code::InvalidArgument, message).hint(format!(
        "import it into a new database, without installing anything: annals db create NAME{option}"
    )))
}

/// The `next` transaction of a file must be later than the one at `basis`, which is not from that file.
async fn check_later(
    client: &Client,
    database: &str,
    file: &DatedFile,
    (next, basis): (i64, u64),
    committed: u64,
) -> Result<(), Error> {
    let entity = [(TX_BASE + basis.cast_signed()).to_string()];
    let found = client.pull(database, "[:db/txInstant]", &entity, &Read::default()).await?;
    let Some(&Node::Instant(last)) = found.first().and_then(|it| it.get(TX_INSTANT)).map(|it| &it.node)
    else {
        return Ok(());
    };
    // At the same instant, transactions after a line that was edited would be applied a second time.
    if next > last {
        return Ok(());
    }
    let (name, number, next, last) = (&file.name, committed + 1, time(next), time(last));
    let message =
        format!("{name}: transaction {number} is dated {next}, but {database} has another one at {last}");
    Err(Error::new(Code::PastTxInstant, message).hint(match committed {
        0 => format!(
            "{UNDO_EDIT}; otherwise import into a new database, before anything else is written to it"
        ),
        _ => format!("{UNDO_EDIT}; otherwise use a new database"),
    }))
}

/// Without a time, nothing shows whether the other transactions are an earlier version of the rest of the file.
fn undated_after_others(database: &str, file: &DatedFile, committed: u64) -> Error {
    let (name, number) = (&file.name, committed + 1);
    let message = format!(
        "{name}: transaction {number} has no time, and {database} has other transactions after number {committed}"
    );
    Error::new(Code::InvalidArgument, message)
        .hint(format!("{UNDO_EDIT}; otherwise commit the rest with 'annals transact'"))
}
