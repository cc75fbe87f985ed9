//! `annals diff`: the facts that are true at one of two points in time, but not at the other.
//!
//! It reads the transactions between the two, and holds only the changes that no later one has undone.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::process::ExitCode;
use std::rc::Rc;

use annals_client::{Client, Read};
use annals_edn::{Code, Error};
use annals_operations::export::reader::Reader;
use annals_operations::export::references::is_transaction;
use annals_operations::history::hidden::check_visible;
use annals_operations::history::log::{Datom, Log, TX_BASE, at, first_t, latest_t, t_of};
use annals_operations::history::names::Names;
use annals_wire::v1::time_point::Point;
use annals_wire::v1::{StreamOptions, TimePoint};

use crate::args::{DiffArguments, HistoryFormat};
use crate::commands::Outcome;
use crate::output::history::{Change, print_changes};
use crate::output::note;

pub async fn run(client: &Client, arguments: &DiffArguments) -> Outcome {
    let timeout_ms = arguments.timeout.map_or(0, |timeout| timeout.as_millis() as u32);
    let read = Read { options: StreamOptions { timeout_ms, ..StreamOptions::default() }, ..Read::default() };
    let reader = Reader { client, database: &arguments.database, read };
    let latest = latest_t(&reader).await?;
    let from = resolve(&reader, arguments.from, latest).await?;
    let to = resolve(&reader, arguments.to.unwrap_or(at(latest)), latest).await?;
    if from > to {
        let message = format!("the first point, t {from}, is later than the second, t {to}");
        return Err(Error::new(Code::InvalidArgument, message).hint("specify the earlier one first").into());
    }
    let names = Names::read(&reader).await?;
    let changes = net_changes(&reader, &names, from, to).await?;
    // The log is read under the policy's latest verdicts, so the check covers the transactions up to now.
    if from < to {
        check_visible(&reader, &[from, to], latest_t(&reader).await?).await?;
    }
    let format = HistoryFormat::or_default(arguments.format);
    print_changes(&reader, &names, &changes, format).await?;
    if changes.is_empty() && format == HistoryFormat::Text {
        note(format_args!("no differences between t {from} and t {to}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// The last transaction at or before `point`, as for `--as-of`.
async fn resolve(reader: &Reader<'_>, point: TimePoint, latest: i64) -> Result<i64, Error> {
    match point.point {
        Some(Point::InstantMs(ms)) => {
            let after = TimePoint { point: Some(Point::InstantMs(ms.saturating_add(1))) };
            Ok(first_t(reader, after).await?.map_or(latest, |next| latest.min(next - 1)))
        }
        Some(Point::TOrTx(number)) if t_of(number) > latest => {
            let message =
                format!("t {} is in the future: {} is at t {latest}", t_of(number), reader.database);
            Err(Error::new(Code::BasisNotReached, message).hint("write a date as 2026-01-31"))
        }
        Some(Point::TOrTx(number)) => Ok(t_of(number)),
        None => Ok(latest),
    }
}

/// The changes after `from`, up to and including `to`, sorted by entity and attribute. The annotations of these
/// transactions are not changes of the data.
async fn net_changes(reader: &Reader<'_>, names: &Names, from: i64, to: i64) -> Result<Vec<Change>, Error> {
    let mut log = Log::open(reader, Some(at(from + 1)), Some(at(to + 1))).await?;
    let (mut net, mut position) = (HashMap::new(), 0_u64);
    while let Some(mut transaction) = log.next().await? {
        let stamp = Rc::new(names.stamp(&transaction));
        transaction.drop_void_retractions();
        transaction.datoms.retain(|datom| !is_transaction(datom.e) || datom.e <= TX_BASE + from);
        for Datom { e, a, v, added } in transaction.datoms {
            position += 1;
            match net.entry((e, a, v)) {
                Entry::Vacant(entry) => drop(entry.insert((added, position, stamp.clone()))),
                Entry::Occupied(entry) if entry.get().0 != added => drop(entry.remove()),
                Entry::Occupied(_) => {}
            }
        }
    }
    let mut net = Vec::from_iter(net);
    net.sort_by_cached_key(|((e, a, _), (added, position, _))| (*e, a.clone(), *added, *position));
    let change = |((e, a, v), (added, _, stamp))| Change { datom: Datom { e, a, v, added }, stamp };
    Ok(net.into_iter().map(change).collect())
}
