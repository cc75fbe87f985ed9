//! An independent linearizability check that does not use t: <https://github.com/anishathalye/porcupine>.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

/// Whether porcupine finds a history linearizable, whose lines are in a file. `None` if Go or the module is missing,
/// which is printed as a skip.
///
/// # Errors
/// If its script cannot be started.
pub fn agrees(lines: &Path) -> Result<Option<bool>> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("run-porcupine");
    let output = Command::new(&script).arg("judge").arg(lines).stderr(Stdio::inherit()).output();
    let output = output.with_context(|| script.display().to_string())?;
    print!("{}", String::from_utf8_lossy(&output.stdout));
    Ok((!output.stdout.starts_with(b"SKIPPED ")).then_some(output.status.success()))
}
