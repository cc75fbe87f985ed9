//! Log output and format. `main` sets it up once.
//!
//! Logging never blocks or fails the caller: see [`NonBlockingWriter`].

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::IsTerminal;
use std::panic::PanicHookInfo;

use annals_edn::{Code, Error};
use tracing_subscriber::EnvFilter;

use crate::telemetry::writer::NonBlockingWriter;

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

impl std::str::FromStr for LogFormat {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            _ => {
                Err(Error::new(Code::Config, format!("invalid log format {text:?}")).hint("use text or json"))
            }
        }
    }
}

/// Sends logs, including panics, to standard error. `level` is `error`, `warn`, `info`, `debug` or `trace`, and applies
/// to the Annals crates. Dependencies then log from `warn` up, and openraft from `error` up, because it warns about
/// every message that an election makes obsolete. For full control, pass directives such as `info,h2=debug`.
///
/// # Errors
/// [`Code::Config`] if `level` is invalid or logging is already initialized.
pub fn init(format: LogFormat, level: &str) -> Result<(), Error> {
    let directives = match level.parse::<tracing::Level>() {
        Ok(tracing::Level::ERROR) | Err(_) => level.to_owned(),
        Ok(own) => format!("warn,openraft=error,annals={own}"),
    };
    let filter = EnvFilter::try_new(directives).map_err(|error| {
        Error::new(Code::Config, format!("invalid log level {level:?}: {error}"))
            .hint("use error, warn, info, debug or trace")
    })?;
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(NonBlockingWriter::stderr)
        .log_internal_errors(false);
    let done = match format {
        LogFormat::Text => builder.with_ansi(std::io::stderr().is_terminal()).try_init(),
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
    done.map_err(|error| Error::new(Code::Config, format!("logging is already initialized: {error}")))?;
    // Start the writer thread now, before the process can run out of threads.
    let _ = NonBlockingWriter::stderr();
    std::panic::set_hook(Box::new(log_panic));
    Ok(())
}

/// std's own hook writes to stderr from the thread that panics.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let backtrace = Backtrace::capture();
    let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
    tracing::error!(thread = thread.name(), backtrace, "{panic}");
}
