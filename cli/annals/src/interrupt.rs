//! Cleanup when a command is interrupted.

use signal_hook::consts::SIGINT;
use signal_hook::low_level::emulate_default_handler;

use crate::output::progress;

/// The conventional exit code of a command that was ended by Ctrl-C.
const INTERRUPTED: i32 = 130;

/// Makes Ctrl-C call `last` and then terminate the process.
pub fn on_interrupt(last: impl FnOnce() + Send + 'static) {
    tokio::spawn(async move {
        if tokio::signal::ctrl_c().await.is_ok() {
            progress::end();
            last();
            // Terminate by the signal, so that an enclosing shell loop stops too.
            let _ = emulate_default_handler(SIGINT);
            std::process::exit(INTERRUPTED);
        }
    });
}
