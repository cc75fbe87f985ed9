//! Baselines: other databases, measured on the same data and queries in the same run.
//!
//! `tests/bench/opponents` has a script that installs each of them and one that runs it on the files of
//! [`crate::suites::export`]. A system that cannot be installed or that fails is reported and omitted. A wrong row
//! count fails that measurement.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::measure::Timing;
use crate::report::{Report, line_of};
use crate::standalone;

/// Those that are run unless others are named.
pub const SYSTEMS: [&str; 5] = ["datalevin", "datomic", "duckdb", "sqlite", ETCD];
/// Has no suite of its own: the suite group writes to it in turns with ours.
const ETCD: &str = "etcd";
/// Takes part only in the live suite.
pub const ZERO: &str = "zero";
/// The baselines of the standalone suite.
pub const EMBEDDED: [&str; 2] = ["sqlite", "datalevin"];
/// The suites that they have.
pub const SUITES: [&str; 9] =
    ["people20k", "rules", "debian", "mbrainz", "analytics", "reads", "writes", "storage", standalone::SUITE];

/// The systems that are installed, and where.
pub struct Opponents {
    work: PathBuf,
    systems: Vec<String>,
    timing: Timing,
}

impl Opponents {
    /// Installs the available `systems` in `work`, where later runs reuse them.
    ///
    /// # Errors
    /// A directory that cannot be created, a script that cannot be started.
    pub fn install(
        report: &mut Report,
        systems: &[String],
        work: &Path,
        timing: Timing,
    ) -> Result<Opponents> {
        let work = work.to_path_buf();
        std::fs::create_dir_all(&work)?;
        let mut opponents = Opponents { work, systems: Vec::new(), timing };
        for system in systems {
            let log = opponents.log(system)?;
            let status =
                opponents.script("install").arg(system).stdout(log.try_clone()?).stderr(log).status();
            match status.context("cannot run opponents/install")?.success() {
                true => opponents.systems.push(system.clone()),
                false => report.note("opponents", &opponents.left_out(system, "cannot be installed here")),
            }
        }
        Ok(opponents)
    }

    /// Runs `suite` on each system in turn; its figures go to `report` as they come.
    ///
    /// # Errors
    /// A script that cannot be started, or that prints what is no line of figures.
    pub fn run(&self, report: &mut Report, suite: &str) -> Result<()> {
        if !SUITES.contains(&suite) {
            return Ok(());
        }
        for system in self.systems.iter().filter(|system| takes_part(system, suite)) {
            self.run_system(report, system, suite, &[suite])?;
        }
        Ok(())
    }

    /// Runs Zero's side of `suite` with `arguments`, if Zero is among the systems.
    ///
    /// # Errors
    /// As [`Opponents::run`].
    pub fn zero(&self, report: &mut Report, suite: &str, arguments: &[&str]) -> Result<()> {
        match self.systems.iter().any(|system| system == ZERO) {
            true => self.run_system(report, ZERO, suite, arguments),
            false => Ok(()),
        }
    }

    fn run_system(&self, report: &mut Report, system: &str, suite: &str, arguments: &[&str]) -> Result<()> {
        let mut child = self
            .script("run")
            .arg(system)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(self.log(system)?)
            .spawn()
            .with_context(|| format!("cannot run {system}"))?;
        let output = child.stdout.take().context("the output is a pipe")?;
        for line in BufReader::new(output).lines() {
            let line = line?;
            match line.strip_prefix("# ") {
                Some(note) => report.note(suite, &format!("{system}: {note}")),
                None => report.line(line_of(&line)?),
            }
        }
        if !child.wait()?.success() {
            report.note(suite, &self.left_out(system, "failed"));
        }
        Ok(())
    }

    /// The systems that were installed.
    pub fn systems(&self) -> &[String] {
        &self.systems
    }

    /// The folder of etcd's program, if it is among the systems.
    pub fn etcd(&self) -> Option<PathBuf> {
        self.systems.iter().any(|system| system == ETCD).then(|| self.work.join(ETCD))
    }

    fn left_out(&self, system: &str, why: &str) -> String {
        format!("SKIPPED {system}: {why}; see {system}.log in the folder of the opponents")
    }

    fn log(&self, system: &str) -> Result<File> {
        let path = self.work.join(format!("{system}.log"));
        File::options()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    fn script(&self, name: &str) -> Command {
        let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("opponents").join(name));
        script.env("WORK", &self.work);
        script.env("WARM_UP_MS", self.timing.warm_up.as_millis().to_string());
        script.env("BATCH_MS", self.timing.batch.as_millis().to_string());
        script
    }
}

/// Only Datalevin keeps datoms in files here: Datomic's library comes without a storage. The analytics suite runs its
/// SQL baselines itself.
fn takes_part(system: &str, suite: &str) -> bool {
    match suite {
        "storage" => system == "datalevin",
        standalone::SUITE => EMBEDDED.contains(&system),
        "analytics" => system == "datomic",
        _ => ![ETCD, ZERO, "kuzu"].contains(&system),
    }
}

/// The default work directory: `opponents` in the target directory of the executable.
///
/// # Errors
/// If the path of the executable is unknown.
pub fn default_work_dir() -> Result<PathBuf> {
    let this = std::env::current_exe()?;
    let folder = this.parent().and_then(Path::parent).context("an executable is in a profile's folder")?;
    Ok(folder.join("opponents"))
}

/// Refuses a name that no script knows.
///
/// # Errors
/// An unknown name.
pub fn check(systems: &[String]) -> Result<()> {
    const KNOWN: [&str; 8] = ["datalevin", "datomic", "duckdb", "sqlite", "postgres", "kuzu", ETCD, ZERO];
    for system in systems {
        ensure!(KNOWN.contains(&system.as_str()), "{system} is not among {}", KNOWN.join(", "));
    }
    Ok(())
}
