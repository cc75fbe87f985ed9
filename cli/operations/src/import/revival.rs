//! Lets a run write to the deleted entities whose ids its file has chosen.
//!
//! By default, those are only the entities that the previous run has created in transactions that are now reverted. With
//! `--again`, they are all. A run records its choice before it begins, because a resumed one must send the same text.

use std::collections::HashSet;

use annals_client::{Client, DEFAULT_TIMEOUT, Edn, Kind};
use annals_edn::{Error, Node};
use annals_files::plan::ID;

use super::file::ImportFile;
use super::presence::reverted_among;
use super::runs;
use crate::export::reader::Reader;
use crate::history::log::{TX_BASE, at};
use crate::options::ImportArguments;

/// The mark of the transaction that records the choice.
const MARK: &str = "revives";
/// Its text with `--again`.
const ALL: &str = "the import revives all its entities";
/// Its text before the list of reverted transactions.
const CREATED_BY: &str = "the import revives the entities of these transactions:";

const WRITTEN: &str = "[:find ?e :in $ ?tx :where [(tx-data $ ?tx) [[?e]]]]";
const EXISTING: &str = "[:find ?e :in $ [?e ...] :where [?e]]";

/// Sets the entities that the selected run of `file` revives, and records them if it is new.
///
/// # Errors
/// A request fails.
pub async fn select(
    client: &Client,
    arguments: &ImportArguments,
    file: &mut ImportFile,
) -> Result<(), Error> {
    if file.run == 0 && !arguments.again && !runs::has_begun(client, &arguments.database, file).await? {
        return Ok(());
    }
    let mut chosen = HashSet::new();
    file.each_entity(false, |_, form| collect_ids(&form, &mut |id| _ = chosen.insert(id)))?;
    if chosen.is_empty() {
        return Ok(());
    }
    let Some(choice) = choose(client, arguments, file).await? else { return Ok(()) };
    if let Some(list) = choice.strip_prefix(CREATED_BY) {
        let mut created = HashSet::new();
        for t in list.split(' ').filter_map(|t| t.parse().ok()) {
            created.extend(created_by(client, &arguments.database, t).await?);
        }
        chosen.retain(|id| created.contains(id));
    }
    file.revived = chosen;
    Ok(())
}

/// The recorded choice of the selected run, if it revives anything.
async fn choose(
    client: &Client,
    arguments: &ImportArguments,
    file: &mut ImportFile,
) -> Result<Option<String>, Error> {
    let database = &arguments.database;
    let id = file.mark_id(database, file.run, MARK);
    if client.transaction_status(database, id).await?.is_some() {
        return runs::documentation(client, database, id).await;
    }
    if runs::has_run_begun(client, database, file).await? {
        return Ok(None);
    }
    let choice = if arguments.again {
        ALL.to_owned()
    } else {
        let written = runs::previous_transactions(client, arguments, file).await?;
        let reverted =
            reverted_among(&Reader::latest(client, database), written.into_iter().collect()).await?;
        if reverted.is_empty() {
            return Ok(None);
        }
        String::from(CREATED_BY) + &String::from_iter(reverted.iter().map(|t| format!(" {t}")))
    };
    let text = format!("[[:db/add \"annals.tx\" :db/doc {}]]", Edn::string(choice.clone()));
    client.transact_as(database, &text, id, DEFAULT_TIMEOUT).await?;
    Ok(Some(choice))
}

/// The entities that had no facts before transaction `t` wrote to them.
async fn created_by(client: &Client, database: &str, t: i64) -> Result<HashSet<i64>, Error> {
    let mut reader = Reader::latest(client, database);
    let written = reader.rows(WRITTEN, &[(TX_BASE + t).to_string()]).await?;
    let mut created: HashSet<i64> = written.iter().filter_map(|row| row[0].as_long()).collect();
    let ids = Edn::vector(written.iter().map(|row| row[0].clone()).collect()).to_string();
    reader.read.view.as_of = Some(at(t - 1));
    let existing = match reader.rows(EXISTING, &[ids]).await {
        // The database has no history.
        Err(error) if matches!(error.kind(), Kind::Unsupported | Kind::Incorrect) => Vec::new(),
        existing => existing?,
    };
    existing.iter().filter_map(|row| row[0].as_long()).for_each(|id| _ = created.remove(&id));
    Ok(created)
}

impl ImportFile {
    /// The forms that revive the entities of the entity map `line`.
    pub fn revivals(&self, line: &str) -> String {
        let mut forms = String::new();
        if !self.revived.is_empty()
            && let Ok(form) = annals_edn::read_one(line)
        {
            collect_ids(&form, &mut |id| {
                if self.revived.contains(&id) {
                    forms += &format!("\n[:db/revive {id}]");
                }
            });
        }
        forms
    }
}

/// Visits the numeric ids of the entity maps in `form`.
fn collect_ids(form: &Edn, visit: &mut impl FnMut(i64)) {
    match &form.node {
        Node::Map(entries) => {
            if let Some(id) = form.get(ID).and_then(Edn::as_long).filter(|id| *id > 0) {
                visit(id);
            }
            entries.iter().for_each(|(_, value)| collect_ids(value, visit));
        }
        Node::List(items) | Node::Vector(items) | Node::Set(items) => {
            items.iter().for_each(|item| collect_ids(item, visit));
        }
        _ => {}
    }
}
