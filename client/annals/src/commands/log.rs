//! `annals log`: prints one `{:t 5 :data [[e a v tx added] …]}` per line.

use std::io::Write;
use std::process::ExitCode;

use annals_client::{Client, Edn, Row, Transaction};
use annals_edn::Node;
use annals_wire::v1;
use annals_wire::v1::time_point::Point;

use crate::args::LogArguments;
use crate::commands::watch::output_closed;
use crate::commands::{Outcome, read};
use crate::output::stdout;

pub async fn run(client: &Client, arguments: &LogArguments) -> Outcome {
    let read = read(client, &arguments.database, &arguments.view, None).await?;
    let mut results = client.log(&arguments.database, arguments.from, arguments.to, &read).await?;
    let mut lines =
        Lines { out: stdout(), skip: arguments.offset, left: arguments.limit.unwrap_or(u64::MAX) };
    let mut open: Option<(Edn, Vec<Edn>)> = None;
    while lines.left > 0
        && let Some(mut row) = results.next().await?
    {
        let t = take_first(&mut row);
        let datom = Edn::new(Node::Vector(row));
        match &mut open {
            Some((current, datoms)) if *current == t => datoms.push(datom),
            _ => {
                if let Some((t, datoms)) = open.replace((t, vec![datom])) {
                    lines.print(t, datoms)?;
                }
            }
        }
    }
    if let Some((t, datoms)) = open {
        lines.print(t, datoms)?;
    }
    lines.out.flush()?;
    if arguments.follow && lines.left > 0 {
        let mut log = client.follow(&arguments.database, Some(results.header().basis_t), &read).await?;
        while lines.left > 0 {
            let transaction = tokio::select! {
                transaction = log.next() => transaction?,
                error = output_closed() => return Err(error.into()),
            };
            if !arguments.from.is_some_and(|from| precedes(&transaction, from)) {
                lines.print(Edn::long(transaction.t as i64), transaction.datoms)?;
                lines.out.flush()?;
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether a new transaction is before `point`, which can be in the future.
fn precedes(transaction: &Transaction, point: v1::TimePoint) -> bool {
    let t = transaction.t as i64;
    let mut datoms = transaction.datoms.iter().filter_map(Edn::as_vector);
    datoms.any(|datom| match (point.point, datom) {
        // The entity id of a transaction is its t plus the bits of its partition.
        (Some(Point::TOrTx(start)), [_, _, _, tx, _]) => {
            tx.as_long().is_some_and(|tx| if start >= tx - t { tx < start } else { t < start })
        }
        (Some(Point::InstantMs(start)), [_, attribute, value, ..]) => {
            *attribute == Edn::keyword("db/txInstant")
                && matches!(value.node, Node::Instant(at) if at < start)
        }
        _ => false,
    })
}

/// Applies the offset and limit. The server would count datoms, so transactions are counted here.
struct Lines<W> {
    out: W,
    skip: u64,
    left: u64,
}

impl<W: Write> Lines<W> {
    fn print(&mut self, t: Edn, datoms: Vec<Edn>) -> std::io::Result<()> {
        if self.skip > 0 {
            self.skip -= 1;
            return Ok(());
        }
        if self.left == 0 {
            return Ok(());
        }
        self.left -= 1;
        let entry = Edn::map(vec![(Edn::keyword("t"), t), (Edn::keyword("data"), Edn::vector(datoms))]);
        writeln!(self.out, "{entry}")
    }
}

fn take_first(row: &mut Row) -> Edn {
    if row.is_empty() { Edn::new(Node::Nil) } else { row.remove(0) }
}
