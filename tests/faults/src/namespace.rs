//! Isolates a test in its own network, mount and PID namespaces, which are destroyed when it ends.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use crate::fault;

/// Names the folder of the test to the process inside.
const FOLDER: &str = "ANNALS_FAULTS_FOLDER";
const ROOM: [&str; 6] = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
/// Whoever is not root may be so inside, where the machine allows that.
const AS_ROOT: &str = "--map-root-user";

/// The folder of the test, if this process is inside.
#[must_use]
pub fn inside() -> Option<PathBuf> {
    std::env::var_os(FOLDER).map(PathBuf::from)
}

/// Why there can be no such room on this machine, if there cannot.
#[must_use]
pub fn refused() -> Option<String> {
    let reason = try_room(&[]).filter(|_| try_room(&[AS_ROOT]).is_some())?;
    Some(format!("needs Linux, the packages util-linux and iproute2, and root or user namespaces ({reason})"))
}

fn try_room(more: &[&str]) -> Option<String> {
    let tried =
        Command::new("unshare").args(ROOM).args(more).args(["ip", "link", "add", "type", "bridge"]).output();
    match tried {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).trim().replace('\n', " ")),
        Err(error) => Some(format!("unshare: {error}")),
    }
}

/// Runs this executable inside, and then `after` on the folder of the test, however that went; whether both succeeded.
///
/// # Errors
/// If it cannot be run.
pub fn enter(arguments: &[String], after: impl FnOnce(&Path) -> Result<bool>) -> Result<bool> {
    let folder =
        std::env::temp_dir().join(format!("annals-faults-{}-{}", std::process::id(), fastrand::u32(..)));
    std::fs::create_dir_all(&folder)?;
    let mut command = Command::new("unshare");
    command.args(ROOM).args(try_room(&[]).map(|_| AS_ROOT));
    command.arg("--").arg(std::env::current_exe()?).args(arguments).env(FOLDER, &folder);
    let mut child = command.stdin(Stdio::piped()).spawn().context("unshare")?;
    // Held open until the end: the process inside ends when this one does, however that happens.
    let input = child.stdin.take();
    let status = child.wait()?;
    drop(input);
    let held = after(&folder)? && status.success();
    finish(&folder, held);
    Ok(held)
}

fn finish(folder: &Path, succeeded: bool) {
    fault::forget(&folder.file_name().unwrap_or_default().to_string_lossy());
    if !succeeded {
        println!("logs and configuration are in {}", folder.display());
    } else if let Err(error) = std::fs::remove_dir_all(folder) {
        println!("{} is left: {error}", folder.display());
    }
}

/// Ends this process, and with it all in the room, when the one outside is gone.
pub fn end_with_parent() {
    std::thread::spawn(|| {
        let mut buffer = [0; 64];
        while matches!(std::io::stdin().read(&mut buffer), Ok(read) if read > 0) {}
        std::process::exit(1);
    });
}
