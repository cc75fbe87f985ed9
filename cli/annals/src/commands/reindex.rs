//! `annals reindex`: rebuilds the indexes of a database, prints their digests, and installs them where that is possible.

use std::path::Path;
use std::process::ExitCode;

use annals_client::{Code, Error};
use annals_db::build::contents::{Difference, Digest};
use annals_db::form::form;
use annals_db::{Datom, EntityId};
use annals_operations::backup::location;
use annals_operations::backup::reindex::{self, Comparison, Reindexed};
use annals_operations::backup::source::Source;
use annals_store::Location;
use comfy_table::Table;
use comfy_table::presets::NOTHING;

use super::backup::{open_selected_source, reporter};
use crate::args::ReindexArguments;
use crate::commands::Outcome;
use crate::output::{line, note};

pub async fn run(profile: Option<&Path>, stores: &[String], arguments: ReindexArguments) -> Outcome {
    let ReindexArguments { database, to } = arguments;
    let (source, reporter) = (open_selected_source(profile, stores)?, reporter());
    let to = to.as_deref().map(location::destination).transpose()?;
    let stored = match stores.first().filter(|_| to.is_none()) {
        Some(store) => reindex::standalone_index(&Location::from_argument(store)?, &database).await?,
        None => None,
    };
    let rebuilt = reindex::run(&source, &database, stored.as_ref(), &reporter).await?;
    let (t, lost) = (rebuilt.t.0, print(&rebuilt.indexes)?);
    expect_trusted(&rebuilt)?;
    if let Some(to) = &to {
        rebuilt.back_up(&source, to, &reporter).await?;
        line(format_args!("{database} up to t {t} is in {to}, with the rebuilt indexes"))?;
    }
    let mut next = how_to_install(&source, to.is_some());
    if let Some(message) = first_difference(&rebuilt) {
        return Err(Error::new(Code::DataLoss, message).hint(next).into());
    }
    if lost.is_empty() {
        line(format_args!("the indexes of {database} at t {t} are equal to those rebuilt from its log"))?;
    }
    if let Some(stored) = stored {
        if rebuilt.install(stored).await? {
            line("the rebuilt indexes have replaced the old ones")?;
            return Ok(ExitCode::SUCCESS);
        }
        next = "nothing was replaced, because another process has indexed the database meanwhile; try again without writers";
    }
    if to.is_none() && !lost.is_empty() {
        let message = format!("these indexes of '{database}' are unreadable: {}", lost.join(", "));
        return Err(Error::new(Code::DataLoss, message).hint(next).into());
    }
    note(next);
    Ok(ExitCode::SUCCESS)
}

/// Prints the digests, and returns the names of the old indexes that cannot be read.
fn print(indexes: &[Comparison]) -> std::io::Result<Vec<String>> {
    let hex = |digest: &Digest| format!("{:032x}", digest.hash);
    let (mut table, mut lost) = (Table::new(), Vec::new());
    table.load_style(NOTHING).set_header(["index", "datoms", "old", "rebuilt"]);
    for Comparison { contents, old, new, .. } in indexes {
        if let Err(error) = old {
            note(format_args!("the old index {contents} cannot be read: {}", error.message()));
            lost.push(contents.to_string());
        }
        let old = old.as_ref().map_or_else(|_| "unreadable".to_owned(), hex);
        table.add_row([contents.to_string(), new.datoms.to_string(), old, hex(new)]);
    }
    line(table).map(|()| lost)
}

fn expect_trusted(rebuilt: &Reindexed) -> Result<(), Error> {
    let Some(excision) = rebuilt.unconfirmed_excision() else { return Ok(()) };
    let message =
        first_difference(rebuilt).unwrap_or_else(|| "no old index confirms the rebuilt ones".into());
    Err(Error::new(Code::DataLoss, message).hint(format!(
        "the old indexes were kept: the excision at t {} has a cutoff and history is not kept, so the log may be \
         missing retractions",
        excision.0
    )))
}

/// Describes the first index whose digests differ.
fn first_difference(rebuilt: &Reindexed) -> Option<String> {
    let index = rebuilt.indexes.iter().find(|index| index.old.as_ref().is_ok_and(|old| *old != index.new))?;
    let show = |Datom { e, a, v, t, added }: &Datom| {
        let ident =
            rebuilt.db.schema().ident(a.entity()).map_or_else(|| a.0.to_string(), ToString::to_string);
        format!("[{} {ident} {} {} {added}]", e.0, form(v), EntityId::of_tx(*t).0)
    };
    let detail = match &index.difference {
        Some(Difference::First(datom)) => format!("only the old index has {}", show(datom)),
        Some(Difference::Second(datom)) => format!("only the rebuilt index has {}", show(datom)),
        None => "equal values are stored with different types".to_owned(),
    };
    Some(format!("the index {} differs from the log: {detail}", index.contents))
}

fn how_to_install(source: &Source, is_backed_up: bool) -> &'static str {
    match (source, is_backed_up) {
        (Source::Cluster(_), false) => {
            "the cluster keeps its old indexes; to replace them, stop writing, run this command with '--to DIRECTORY', \
             and then 'annals db delete' and 'annals restore DIRECTORY'"
        }
        (Source::Cluster(_), true) => {
            "the cluster keeps its old indexes; to replace them, run 'annals db delete' and 'annals restore' from that \
             location, which discards any later transactions"
        }
        (Source::Store(_), false) => {
            "the store keeps its old indexes; '--to LOCATION' adds the rebuilt ones to a backup, which may be the source"
        }
        (Source::Store(_), true) => {
            "the old indexes stay in the source; 'annals backup prune' removes older restore points"
        }
    }
}
