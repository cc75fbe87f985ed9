//! The lifecycle of a server process: logging, runtime, shutdown signals and exit code.

use std::future::Future;
use std::io;
use std::process::ExitCode;

use annals_edn::render::render;
use annals_edn::{Code, Error};
use annals_transport::runtime;
use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::telemetry::writer::{LastLines, NonBlockingWriter};
use crate::telemetry::{self, LogFormat};

/// The signals that request a graceful shutdown. Once handled, they no longer kill the process.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Catches Ctrl-C and SIGTERM from now on.
    ///
    /// # Errors
    /// Fails if a signal handler cannot be installed.
    pub fn listen() -> io::Result<Signals> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for either signal.
    pub async fn received(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// The body of a server's `main`: sets up logging, starts a runtime and runs `body`. `body` must return once its
/// [`Stop`] future resolves, on Ctrl-C or SIGTERM. Returns exit code 0, or prints the error and returns the code of its
/// kind.
pub fn run<F>(format: LogFormat, level: &str, body: impl FnOnce(Stop) -> F) -> ExitCode
where
    F: Future<Output = Result<(), Error>>,
{
    let _last_lines = LastLines;
    ended(try_run(format, level, body))
}

/// Returns the exit code for `outcome`. Also writes an error to standard error, without blocking.
pub fn ended(outcome: Result<(), Error>) -> ExitCode {
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    NonBlockingWriter::stderr().send(format!("{}\n", render(&error, "")).as_bytes());
    ExitCode::from(error.kind().exit_code())
}

/// Resolves when the process receives a shutdown signal.
pub type Stop = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

fn try_run<F>(format: LogFormat, level: &str, body: impl FnOnce(Stop) -> F) -> Result<(), Error>
where
    F: Future<Output = Result<(), Error>>,
{
    telemetry::init(format, level)?;
    runtime::need_threads()?;
    let internal = |error: io::Error| Error::new(Code::Internal, error.to_string());
    let runtime = runtime::start(&mut Builder::new_multi_thread()).map_err(internal)?;
    let done = runtime.block_on(async {
        let mut signals = Signals::listen().map_err(internal)?;
        body(Box::pin(async move { signals.received().await })).await
    });
    // Work still running on blocking threads, such as an abandoned index job, ends with the process.
    runtime.shutdown_background();
    done
}
