//! An unreliable link between a host and the switch, emulated by a small relay program.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

const SOURCE: &str = include_str!("wire.c");

/// What a wire does to what passes over it, in either direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wire {
    /// milliseconds that everything takes
    pub delay_ms: u32,
    /// milliseconds more at most, so that packets overtake one another
    pub jitter_ms: u32,
    /// of a hundred packets, those that are lost
    pub lost: u32,
    /// of a hundred packets, those that come twice
    pub twice: u32,
    /// Larger frames are dropped without notice.
    pub max_frame_bytes: Option<u32>,
}

/// A wire in use; it is cut when this is dropped.
pub(crate) struct Relay(Child);

impl Relay {
    /// Passes on what comes to two devices until it is dropped.
    pub(crate) fn start(folder: &Path, wire: Wire, ends: [&str; 2]) -> Result<Relay> {
        let numbers =
            [wire.delay_ms, wire.jitter_ms, wire.lost, wire.twice, wire.max_frame_bytes.unwrap_or(u32::MAX)];
        let numbers = numbers.map(|number| number.to_string());
        let mut command = Command::new(program(folder)?);
        let child = command.args(ends).args(numbers).stdout(Stdio::piped()).spawn()?;
        let mut relay = Relay(child);
        let mut line = String::new();
        BufReader::new(relay.0.stdout.take().context("its output is a pipe")?).read_line(&mut line)?;
        ensure!(line == "ready\n", "the wire between {ends:?} says {line:?}");
        Ok(relay)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // It may have ended with its devices.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn program(folder: &Path) -> Result<PathBuf> {
    let program = folder.join("wire");
    if !program.exists() {
        compile(&program, SOURCE, &[])?;
    }
    Ok(program)
}

/// Compiles a C program, whose source is kept beside it.
///
/// # Errors
/// Where there is no C compiler.
pub(crate) fn compile(program: &Path, source: &str, options: &[&str]) -> Result<()> {
    let file = program.with_extension("c");
    fs::write(&file, source)?;
    let mut compiler = Command::new("cc");
    compiler.args(["-O2", "-Wall", "-Werror"]).args(options).arg("-o").args([program, &file]);
    ensure!(compiler.status().context("cc")?.success(), "cc does not compile {}", file.display());
    Ok(())
}
