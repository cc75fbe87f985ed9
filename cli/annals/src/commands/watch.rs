//! `--watch` and `\watch`: prints a result and then its changes, until the user stops it.

use std::convert::Infallible;
use std::os::fd::AsFd;
use std::time::Duration;

use annals_client::live::Rows;
use annals_client::{ConnectionState, LiveOptions, Read, Session, Subscription};
use annals_edn::Error;
use annals_operations::failure::Failure;
use tokio::io::{Interest, Ready};
use tokio::net::unix::pipe;

use crate::output::changes::ChangePrinter;
use crate::output::note;

/// The options of a session that reads like `read`.
pub fn options(read: Read, min_interval: Option<Duration>) -> LiveOptions {
    let min_interval = min_interval.unwrap_or_default();
    LiveOptions { view: read.view, filters: read.filters, min_interval, ..LiveOptions::default() }
}

/// Prints the changes of `subscription` until it ends or standard output is closed. `locate` shows an error in the
/// user's text.
pub async fn run(
    subscription: Subscription,
    printer: ChangePrinter,
    locate: impl Fn(Error) -> Failure,
) -> Result<Infallible, Failure> {
    let session = subscription.session().clone();
    tokio::select! {
        biased;
        never = report_connection(&session) => match never {},
        ended = print_changes(subscription, printer, locate) => ended,
        error = output_closed() => Err(error.into()),
    }
}

async fn print_changes(
    mut subscription: Subscription,
    mut printer: ChangePrinter,
    locate: impl Fn(Error) -> Failure,
) -> Result<Infallible, Failure> {
    // A failing query prints no rows, so the next change is relative to the last result that was printed.
    let (mut printed, mut is_failing) = (Rows::default(), false);
    loop {
        let snapshot = subscription.next().await.map_err(&locate)?;
        let t = snapshot.t;
        if let Some(error) = snapshot.error {
            note(crate::failure::rendered(&locate(error)));
            note(format_args!("the query fails at t {t}; still watching"));
            is_failing = true;
            continue;
        }
        let mut change = snapshot.change;
        if std::mem::take(&mut is_failing) {
            note(format_args!("the query succeeds at t {t}"));
            change = snapshot.result.change_since(&printed).unwrap_or_default();
        }
        printer.print(t, snapshot.result.header(), change)?;
        printed = snapshot.result;
        // Lets Ctrl-C through even if the next change has always arrived already.
        tokio::task::coop::consume_budget().await;
    }
}

/// Reports each loss and recovery of the connection. The client itself reports a slow first connection.
async fn report_connection(session: &Session) -> Infallible {
    let mut states = session.connection_state();
    let (mut has_connected, mut is_lost) = (false, false);
    while states.changed().await.is_ok() {
        let state = states.borrow_and_update().clone();
        match state {
            ConnectionState::Reconnecting(error) if has_connected && !is_lost => {
                note(format_args!("connection lost: {}; reconnecting", error.message()));
                is_lost = true;
            }
            ConnectionState::Connected => {
                // The state changes only after a loss, which may have been too short to be seen here.
                if has_connected {
                    note(format_args!("reconnected at t {}", session.at_one_basis(|basis| basis.t())));
                }
                (has_connected, is_lost) = (true, false);
            }
            _ => {}
        }
    }
    std::future::pending().await
}

/// Completes when the reader of a pipe on standard output exits, without waiting for the next write to fail.
pub async fn output_closed() -> std::io::Error {
    // Unlike the checked constructor, this leaves standard output in blocking mode.
    let output =
        std::io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked);
    match output {
        Ok(output) if output.ready(Interest::ERROR).await.is_ok_and(Ready::is_error) => {
            std::io::ErrorKind::BrokenPipe.into()
        }
        // A file cannot be polled, and has no reader.
        _ => std::future::pending().await,
    }
}
