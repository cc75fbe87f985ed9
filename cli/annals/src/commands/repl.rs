//! `annals repl`: an interactive shell on a terminal, and a script runner when standard input is a file or a pipe.
//!
//! [`tokens`] and [`statements`] split the input, [`command`] parses a statement, [`session`] executes it, with
//! [`schema`] for `\d`, and [`display`] prints the result. [`editor`] and [`completion`] serve the terminal only.
//!
//! A script stops at its first error. On a terminal, an error or Ctrl-C discards only the rest of the submitted input.

mod command;
mod completion;
mod display;
mod editor;
mod schema;
mod session;
mod statements;
mod tokens;

use std::io::{BufRead, IsTerminal};
use std::ops::ControlFlow;
use std::process::ExitCode;

use annals_client::Client;
use annals_edn::{Code, Error};
use annals_operations::failure::Failure;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::ReplArguments;
use crate::commands::Outcome;
use crate::output::note;
use display::Display;
use editor::Editor;
use session::Session;
use statements::Statements;

pub async fn run(client: &Client, arguments: &ReplArguments) -> Outcome {
    let mut session = Session::new(client.clone(), Display::new(arguments.format));
    if let Some(database) = &arguments.database {
        session.connect(database).await?;
    }
    if std::io::stdin().is_terminal() {
        return interact(client, &mut session).await;
    }
    match execute(&mut session, std::io::stdin().lock()).await {
        Ok(_) => Ok(ExitCode::SUCCESS),
        Err(failure) => Ok(report(failure).unwrap_or(ExitCode::SUCCESS)),
    }
}

/// Reads input from the terminal and executes it until the user quits.
async fn interact(client: &Client, session: &mut Session) -> Outcome {
    // The handler stays installed, so Ctrl-C between two statements does not end the process either.
    drop(signal(SignalKind::interrupt()).map_err(terminal_error)?);
    let mut editor = Editor::new(client.clone()).map_err(terminal_error)?;
    note(concat!("Annals ", env!("CARGO_PKG_VERSION"), "\nType \\help for help, \\q to quit."));
    while let Some(input) = editor.read(&session.prompt(), session.database()).map_err(terminal_error)? {
        // Dropping the future drops its gRPC call, which cancels the work on the server.
        let finished = tokio::select! {
            biased;
            _ = tokio::signal::ctrl_c() => None,
            result = execute(session, input.as_bytes()) => Some(result),
        };
        let result = finished.unwrap_or_else(|| {
            // Ends the line on which the terminal echoed ^C.
            note("");
            session.interrupted().map_or(Ok(ControlFlow::Continue(())), |error| Err(error.into()))
        });
        let quit = match result {
            Ok(flow) => flow.is_break(),
            Err(failure) => report(failure).is_none(),
        };
        if quit {
            break;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Executes the statements of `input` in order, up to the first error or `\q`.
async fn execute(session: &mut Session, input: impl BufRead) -> Result<ControlFlow<()>, Failure> {
    for statement in Statements::new(input) {
        if session.execute(&statement?).await?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Prints an error and returns its exit code. `None` if standard output was closed.
fn report(failure: Failure) -> Option<ExitCode> {
    let text = crate::failure::rendered(&failure);
    let error = failure.into_error()?;
    note(text);
    Some(ExitCode::from(error.kind().exit_code()))
}

fn terminal_error(error: impl std::fmt::Display) -> Error {
    Error::new(Code::Internal, format!("cannot read from the terminal: {error}"))
}
