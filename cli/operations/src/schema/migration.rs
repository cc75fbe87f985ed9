//! Plans and applies a schema file for one database.

use std::time::{Duration, Instant};

use annals_client::{Client, Read};
use annals_edn::{Code, Error, Keyword, Kind};

use super::changes::{Pairs, Wanted};
use super::definition::MEMBERS;
use super::installed::Installed;
use super::steps::{self, Phase};
use super::{backfill, blockers, parts};
use crate::export::reader::Reader;

/// How long a scan of an attribute may take, and how long a new index may take to build.
const TIMEOUT: Duration = Duration::from_secs(3600);
/// The pause between attempts to add uniqueness while the index is built.
const INDEX_PAUSE: Duration = Duration::from_millis(500);
/// The limits of speculation, with room for a query.
const MAX_SPECULATION_BYTES: usize = 900 << 10;
const MAX_SPECULATION_STEPS: usize = 64;

/// The differences between a database and a file.
#[derive(Clone, Debug)]
pub struct Plan {
    /// What applying the file does.
    pub changes: Vec<String>,
    /// The definitions that only the database has. They stay.
    pub extra: Vec<String>,
    /// Why the file cannot be applied.
    pub problems: Vec<String>,
}

impl Plan {
    /// Whether there is anything to show.
    pub fn has_differences(&self) -> bool {
        self.lines().next().is_some()
    }

    /// The plan as text.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let problems = self.problems.iter().map(|problem| format!("! {problem}"));
        self.changes.iter().chain(&self.extra).cloned().chain(problems)
    }
}

/// One database and the schema that it should have.
pub struct Migration<'a> {
    /// The connection.
    pub client: &'a Client,
    /// The name of the database.
    pub database: &'a str,
    /// The schema of the file.
    pub wanted: &'a Wanted,
}

/// The current value of a database, for reads that may take long.
pub async fn current<'a>(client: &'a Client, database: &'a str) -> Result<Reader<'a>, Error> {
    Ok(Snapshot::of(client, database).await?.reader)
}

/// A database value, and its basis.
struct Snapshot<'a> {
    reader: Reader<'a>,
    t: u64,
}

impl<'a> Snapshot<'a> {
    async fn of(client: &'a Client, database: &'a str) -> Result<Snapshot<'a>, Error> {
        let db = annals_client::internal::db_at_level(client, database).await?;
        let mut read: Read = db.read().clone();
        read.options.timeout_ms = TIMEOUT.as_millis() as u32;
        Ok(Snapshot { reader: Reader { client, database, read }, t: db.basis_t() })
    }
}

impl Migration<'_> {
    /// Compares the schemas, and checks the changes against the data. Writes nothing.
    ///
    /// # Errors
    /// A request fails.
    pub async fn plan(&self) -> Result<Plan, Error> {
        let snapshot = Snapshot::of(self.client, self.database).await?;
        let reader = &snapshot.reader;
        let installed = Installed::read(reader, &self.wanted.definitions).await?;
        let pairs = Pairs::of(self.wanted, &installed, None);
        let extra =
            pairs.extra().map(|have| format!("- {} {} is only in the database", have.kind(), have.ident));
        let mut plan = Plan { changes: pairs.changes(), extra: extra.collect(), problems: pairs.problems() };
        let unfilled = unfilled(reader, &pairs).await?;
        plan.changes.extend(
            unfilled.iter().map(|name| format!("~ backfill {name}, which is missing from some entities")),
        );
        plan.problems.extend(blockers::find(reader, &pairs, &blockers::of_cardinalities(&pairs)).await?);
        if plan.problems.is_empty() && !plan.changes.is_empty() {
            plan.problems = match rehearse(&snapshot, &pairs, &unfilled).await {
                Err(error) if error.kind() == Kind::Incorrect || error.kind() == Kind::Conflict => {
                    let hint = error.hint_text().map(|hint| format!("; {hint}")).unwrap_or_default();
                    vec![format!("{}{hint}", error.message())]
                }
                problems => problems?.unwrap_or_default(),
            };
        }
        Ok(plan)
    }

    /// Applies the file, and calls `backfilled` with numbers of entities.
    ///
    /// # Errors
    /// A request fails, or the database has changed since it was planned so that the file cannot be applied.
    pub async fn apply(&self, backfilled: impl Fn(u64)) -> Result<(), Error> {
        let (mut last, mut decided, mut prepared_at) = (None, None, None);
        loop {
            let snapshot = Snapshot::of(self.client, self.database).await?;
            let installed = Installed::read(&snapshot.reader, &self.wanted.definitions).await?;
            let pairs = Pairs::of(self.wanted, &installed, decided.as_ref());
            blocked(&pairs.problems())?;
            let step = steps::next(&pairs);
            decided = Some(pairs.decided());
            if prepared_at.is_none() && step.as_ref().is_none_or(|step| step.phase == Phase::Constraints) {
                self.prepare(&snapshot.reader, &pairs, &backfilled).await?;
                prepared_at = Some(snapshot.t);
            }
            let Some(step) = step else { return Ok(()) };
            let mut checked = prepared_at;
            // A function that a constraint uses takes effect at once.
            if step.phase == Phase::Functions
                && let Some(violations) = rehearse(&snapshot, &pairs, &[]).await?
            {
                blocked(&violations)?;
                checked = Some(snapshot.t);
            }
            if last.as_ref() == Some(&step) {
                return Err(Error::new(
                    Code::CasFailed,
                    "a schema change was undone while the file was applied",
                )
                .hint("check whether something else changes this schema, then run the command again"));
            }
            self.commit(&step.tx_data(checked)).await?;
            last = Some(step);
        }
    }

    /// Backfills the composites, and checks the constraints against the data that was written in the meantime.
    async fn prepare(
        &self,
        reader: &Reader<'_>,
        pairs: &Pairs<'_>,
        backfilled: impl Fn(u64),
    ) -> Result<(), Error> {
        let unfilled = unfilled(reader, pairs).await?;
        blocked(&blockers::find(reader, pairs, &blockers::of_constraints(pairs, &unfilled)).await?)?;
        for name in &unfilled {
            backfill::run(self.client, self.database, &pairs.installed.definitions[name], &backfilled)
                .await?;
        }
        Ok(())
    }

    async fn commit(&self, tx_data: &str) -> Result<(), Error> {
        let started = Instant::now();
        loop {
            match self.client.transact(self.database, tx_data).await {
                Err(error) if is_indexing(&error) && started.elapsed() < TIMEOUT => {
                    // A standalone store builds the index only on request. A cluster does so by itself.
                    if self.client.is_standalone() {
                        self.client.checkpoint(self.database, TIMEOUT).await?;
                    }
                    tokio::time::sleep(INDEX_PAUSE).await;
                }
                committed => return committed.map(drop),
            }
        }
    }
}

/// Speculates on the steps before the constraints, and returns the violations of those; `None` if the steps that matter
/// are too large for that.
async fn rehearse(
    snapshot: &Snapshot<'_>,
    pairs: &Pairs<'_>,
    unfilled: &[Keyword],
) -> Result<Option<Vec<String>>, Error> {
    if let Some(after) = speculate(snapshot, pairs).await? {
        return blockers::find(&after, pairs, &blockers::of_constraints(pairs, unfilled)).await.map(Some);
    }
    let (decided, mut violations) = (pairs.decided(), None);
    for (at, part) in parts::split(pairs, unfilled).iter().enumerate() {
        let pairs = Pairs::of(part, pairs.installed, Some(&decided));
        let Some(after) = speculate(snapshot, &pairs).await? else { continue };
        if at == 0 {
            let checks = blockers::of_constraints(&pairs, unfilled);
            violations = Some(blockers::find(&after, &pairs, &checks).await?);
        }
    }
    Ok(violations)
}

/// The database after the steps before the constraints; `None` if they exceed the limits of speculation.
async fn speculate<'a>(snapshot: &Snapshot<'a>, pairs: &Pairs<'_>) -> Result<Option<Reader<'a>>, Error> {
    let Snapshot { reader, t } = snapshot;
    let (wanted, mut after) = (pairs.wanted, Reader { read: reader.read.clone(), ..*reader });
    let (mut next, mut decided, mut bytes) = (steps::next(pairs), pairs.decided(), 0);
    for count in 1.. {
        let Some(step) = next.filter(|step| step.phase < Phase::Constraints) else { return Ok(Some(after)) };
        // The database would stop at the first violation, and the caller lists them all.
        let tx_data = step.tx_data(Some(*t));
        bytes += tx_data.len();
        if bytes > MAX_SPECULATION_BYTES || count > MAX_SPECULATION_STEPS {
            break;
        }
        after.read.with = after.read.with.and(tx_data);
        let installed = Installed::read(&after, &wanted.definitions).await?;
        let pairs = Pairs::of(wanted, &installed, Some(&decided));
        blocked(&pairs.problems())?;
        (next, decided) = (steps::next(&pairs), pairs.decided());
    }
    Ok(None)
}

/// The existing composites that some entities lack, by their names in the file.
async fn unfilled(reader: &Reader<'_>, pairs: &Pairs<'_>) -> Result<Vec<Keyword>, Error> {
    let mut unfilled = Vec::new();
    for (want, have) in pairs.iter() {
        if let Some(have) = have.filter(|have| have.has(MEMBERS))
            && backfill::is_needed(reader, have).await?
        {
            unfilled.push(want.ident.clone());
        }
    }
    Ok(unfilled)
}

fn is_indexing(error: &Error) -> bool {
    error.code() == Code::Overloaded && error.detail("attribute").is_some()
}

/// # Errors
/// `INVALID_ALTER_ATTRIBUTE` if there are problems.
fn blocked(problems: &[String]) -> Result<(), Error> {
    match problems {
        [] => Ok(()),
        _ => Err(Error::new(Code::InvalidAlterAttribute, problems.join("\n"))),
    }
}
