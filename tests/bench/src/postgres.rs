//! A private PostgreSQL server, and its clients psql and pgbench, which connect over a Unix socket.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

const LAUNCHER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/opponents/postgres");

/// A running server, which is stopped when this is dropped. Its superuser is `bench`.
pub struct Postgres {
    programs: PathBuf,
    scratch: TempDir,
}

impl Postgres {
    /// Starts a server with `settings`, each as `NAME=VALUE`.
    pub fn start(settings: &[&str]) -> Result<Postgres> {
        let programs = output(Command::new(LAUNCHER).arg("programs"))?.trim().into();
        let postgres = Postgres { programs, scratch: tempfile::tempdir()? };
        let directory = postgres.scratch.path();
        output(
            Command::new(LAUNCHER).arg("start").arg(directory.join("data")).arg(directory).args(settings),
        )?;
        Ok(postgres)
    }

    /// Runs `statements`, and returns their rows.
    pub fn sql(&self, role: &str, statements: &str) -> Result<String> {
        output(self.client("psql", role).args(["-X", "-A", "-t", "-q", "-c", statements]))
    }

    /// Runs pgbench with `flags`, which are separated by spaces. Returns the runs of `script` per second.
    pub fn pgbench(&self, role: &str, script: &str, flags: &str) -> Result<f64> {
        Ok(self.pgbench_with_retries(role, script, flags)?.0)
    }

    /// Like [`Postgres::pgbench`], and also returns the retries per run.
    pub fn pgbench_with_retries(&self, role: &str, script: &str, flags: &str) -> Result<(f64, f64)> {
        let file = self.scratch.path().join("script.sql");
        std::fs::write(&file, format!("{script}\n"))?;
        let text = output(self.client("pgbench", role).args(flags.split(' ')).args(["-n", "-f"]).arg(&file))?;
        let number = |label| {
            text.lines().find_map(|line| line.strip_prefix(label)?.split(' ').next()?.parse::<f64>().ok())
        };
        let counts =
            number("total number of retries: ").zip(number("number of transactions actually processed: "));
        Ok((
            number("tps = ").context("pgbench printed no rate")?,
            counts.map_or(0.0, |(retries, runs)| retries / runs),
        ))
    }

    fn client(&self, program: &str, role: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command
            .env_clear()
            .env("PGHOST", self.scratch.path())
            .env("PGUSER", role)
            .env("PGDATABASE", "postgres");
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = Command::new(LAUNCHER).arg("stop").arg(self.scratch.path().join("data")).output();
    }
}

fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?)
}
