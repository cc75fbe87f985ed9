//! `AdminService.LogLevel`, which transactors and peer servers serve alike.

use annals_edn::{Code, Error};
use annals_wire::v1;

use crate::auth::Caller;
use crate::telemetry::logging;

/// Sets the log level unless `level` is empty or `server` names another server, and adds the level to `own`, the report
/// of this server.
///
/// # Errors
/// [`Code::InvalidArgument`] if `level` is invalid. Other failures concern only this server, and are in the report.
pub fn serve(
    caller: &Caller,
    level: &str,
    server: &str,
    mut own: v1::ServerReport,
) -> Result<v1::ServerReport, Error> {
    if !level.is_empty() && (server.is_empty() || server == own.id) {
        match logging::set_level(level) {
            Ok(previous) => {
                tracing::warn!(previous, new = level, by = caller.principal().name, "log level changed")
            }
            Err(error) if error.code() == Code::InvalidArgument => return Err(error),
            Err(error) => error.message().clone_into(&mut own.error),
        }
    }
    Ok(v1::ServerReport { log_level: logging::level(), ..own })
}
