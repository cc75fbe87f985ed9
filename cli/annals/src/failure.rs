//! Command failures: the message on standard error, and the exit code for each kind of error.

use std::process::ExitCode;

use annals_operations::failure::Failure;
use annals_transport::secrets;

use crate::output::layout::stderr_width;
use crate::output::note;

/// The error as it is printed.
pub fn rendered(failure: &Failure) -> String {
    failure.render(stderr_width().map_or(usize::MAX, usize::from))
}

/// Prints the error and returns the exit code of its kind.
pub fn report(failure: &Failure) -> ExitCode {
    let Some(error) = failure.error() else { return ExitCode::SUCCESS };
    // A key or a password that was given in place of another argument may be quoted, also by a server.
    let arguments = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    note(arguments.fold(rendered(failure), |text, argument| match secrets::has_key(&argument) {
        true => secrets::without(&text, &argument),
        false => crate::passwords::without(text, &argument),
    }));
    ExitCode::from(error.kind().exit_code())
}
