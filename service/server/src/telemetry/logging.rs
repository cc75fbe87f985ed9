//! Log output, format and level. `main` sets it up once, and the level can change at run time.
//!
//! Logging never blocks or fails the caller: see [`NonBlockingWriter`]. A line that is written for a request ends with
//! its `request_id`.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal};
use std::panic::PanicHookInfo;
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_edn::{Code, Error};
use annals_transport::context::{RequestId, SPAN_TARGET};
use tracing_subscriber::filter::{LevelFilter, dynamic_filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt, reload};

use crate::telemetry::audit::AUDIT_TARGET;
use crate::telemetry::traces;
use crate::telemetry::writer::NonBlockingWriter;

const LEVELS_HINT: &str = "use error, warn, info, debug or trace";

/// The log level in effect, and the means to replace its filter.
struct CurrentLevel {
    text: String,
    reload: Box<dyn Fn(EnvFilter) -> Result<(), reload::Error> + Send>,
}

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
    let (filter, handle) = reload::Layer::new(filter(level, Code::Config)?);
    let lines = fmt::layer().with_writer(move || Line(format)).log_internal_errors(false);
    let lines = match format {
        LogFormat::Text => lines.with_ansi(io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let lines = lines.with_filter(dynamic_filter_fn(|metadata, _| traces::is_logged(metadata)));
    let done = tracing_subscriber::registry().with(lines).with(traces::layer()).with(filter).try_init();
    done.map_err(|error| Error::new(Code::Config, format!("logging is already initialized: {error}")))?;
    let reload = Box::new(move |filter: EnvFilter| handle.reload(filter));
    *current() = Some(CurrentLevel { text: level.to_owned(), reload });
    // Start the writer thread now, before the process can run out of threads.
    let _ = NonBlockingWriter::stderr();
    std::panic::set_hook(Box::new(log_panic));
    Ok(())
}

/// The current log level, as it was passed to [`init`] or [`set_level`]. Empty before [`init`].
#[must_use]
pub fn level() -> String {
    current().as_ref().map(|current| current.text.clone()).unwrap_or_default()
}

/// Changes the log level of this process, and returns the previous one. `level` is as for [`init`].
///
/// # Errors
/// [`Code::InvalidArgument`] if `level` is invalid; [`Code::Unsupported`] if the program has not called [`init`].
pub fn set_level(level: &str) -> Result<String, Error> {
    // A filter would take a misspelled level for the name of a module, and disable all other output.
    let is_directive =
        |part: &str| part.contains('=') || (!part.is_empty() && part.parse::<LevelFilter>().is_ok());
    if !level.split(',').all(is_directive) {
        return Err(
            Error::new(Code::InvalidArgument, format!("invalid log level {level:?}")).hint(LEVELS_HINT)
        );
    }
    let filter = filter(level, Code::InvalidArgument)?;
    let mut current = current();
    let current = current.as_mut().ok_or_else(|| {
        Error::new(Code::Unsupported, "the program that embeds this server controls the log level")
    })?;
    (current.reload)(filter).map_err(|error| Error::new(Code::Internal, error.to_string()))?;
    Ok(std::mem::replace(&mut current.text, level.to_owned()))
}

fn current() -> MutexGuard<'static, Option<CurrentLevel>> {
    static CURRENT: Mutex<Option<CurrentLevel>> = Mutex::new(None);
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The filter for `level`. Traces and the audit log do not depend on the log level, so it always admits them.
fn filter(level: &str, code: Code) -> Result<EnvFilter, Error> {
    let directives = match level.parse::<tracing::Level>() {
        Ok(tracing::Level::ERROR) | Err(_) => level.to_owned(),
        Ok(own) => format!("warn,openraft=error,annals={own}"),
    };
    EnvFilter::try_new(format!("{directives},{SPAN_TARGET}=info,{AUDIT_TARGET}=info"))
        .map_err(|error| Error::new(code, format!("invalid log level {level:?}: {error}")).hint(LEVELS_HINT))
}

/// The destination of one log line, which arrives in one write. Adds the id of the current request.
struct Line(LogFormat);

impl io::Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let extended =
            RequestId::current().and_then(|id| with_request_id(str::from_utf8(line).ok()?, self.0, id));
        NonBlockingWriter::stderr().send(extended.as_ref().map_or(line, String::as_bytes));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Appends the field `request_id` to a line, unless the line already has it.
fn with_request_id(line: &str, format: LogFormat, id: RequestId) -> Option<String> {
    let (field, end) = match format {
        LogFormat::Text => (format!(" request_id={id}"), "\n"),
        LogFormat::Json => (format!(",\"request_id\":\"{id}\""), "}\n"),
    };
    let start = line.strip_suffix(end).filter(|start| !start.contains(&field))?;
    Some(format!("{start}{field}{end}"))
}

/// std's own hook writes to stderr from the thread that panics.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let backtrace = Backtrace::capture();
    let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
    tracing::error!(thread = thread.name(), backtrace, "{panic}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_gets_the_request_id_once() {
        let id = RequestId(0xab);
        for (format, line, expected) in [
            (LogFormat::Text, "slow\n", format!("slow request_id={id}\n")),
            (LogFormat::Json, "{\"a\":1}\n", format!("{{\"a\":1,\"request_id\":\"{id}\"}}\n")),
        ] {
            assert_eq!(with_request_id(line, format, id).as_ref(), Some(&expected));
            assert_eq!(with_request_id(&expected, format, id), None);
        }
    }

    #[test]
    fn a_misspelled_level_is_rejected() {
        for level in ["", "verbose", "info,", "h2=loud"] {
            assert_eq!(set_level(level).unwrap_err().code(), Code::InvalidArgument, "{level}");
        }
    }
}
