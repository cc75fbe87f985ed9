//! An independent linearizability check that does not use t: <https://github.com/anishathalye/porcupine>.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

/// Whether porcupine finds nothing in a history, whose lines are in a file. Where it cannot be had, that is said, and
/// nothing is found.
///
/// # Errors
/// If it cannot be asked.
pub fn agrees(lines: &Path) -> Result<bool> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("run-porcupine");
    let status = Command::new(&script).arg("judge").arg(lines).status();
    Ok(status.with_context(|| script.display().to_string())?.success())
}
