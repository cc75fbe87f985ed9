//! The same data and policies in a PostgreSQL server of its own, measured by pgbench with prepared statements over a
//! Unix socket. Its figures include the round trip, which the in-process figures do not.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::{LISTS, MEMBERS, Read, TODOS};
use crate::measure::Figure;

/// The roles for the columns of the table: the owner, to whom no policy applies, and those with a policy.
const ROLES: [Option<&str>; 5] = [Some("bench"), None, Some("by_tenant"), Some("by_member"), None];

const LAUNCHER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/opponents/postgres");
const SETTINGS: [&str; 4] =
    ["fsync=off", "shared_buffers=512MB", "max_parallel_workers_per_gather=0", "jit=off"];

/// A running server, which is stopped when this is dropped.
pub(super) struct Postgres {
    programs: PathBuf,
    scratch: TempDir,
}

impl Postgres {
    pub(super) fn start() -> Result<Postgres> {
        let programs = output(Command::new(LAUNCHER).arg("programs"))?.trim().into();
        let postgres = Postgres { programs, scratch: tempfile::tempdir()? };
        let directory = postgres.scratch.path();
        output(
            Command::new(LAUNCHER).arg("start").arg(directory.join("data")).arg(directory).args(SETTINGS),
        )?;
        postgres.sql("bench", "create role by_tenant login; create role by_member login")?;
        Ok(postgres)
    }

    pub(super) fn load(&self, tenants: usize) -> Result<()> {
        let (tenant, user) =
            ("(select current_setting('app.tenant'))", "(select current_setting('app.sub'))");
        let is_member =
            |list: &str| format!("exists (select from member m where m.list = {list} and m.usr = {user})");
        let statements = format!(
            "drop table if exists todo, list, member cascade;
             create table list as select i id, 't' || i % {tenants} tenant from generate_series(0, {LISTS} - 1) i;
             create table member as select id list, 'u' || id % {tenants} || '-' || m usr
               from list, generate_series(0, {MEMBERS} - 1) m;
             create table todo as select i id, i % {LISTS} list, 't' || i % {tenants} tenant, 'todo ' || i title,
               i % 100 size from generate_series(0, {TODOS} - 1) i;
             alter table list add primary key (id), enable row level security;
             alter table todo add primary key (id), enable row level security;
             alter table member add primary key (list, usr);
             create index on member (usr); create index on todo (list); create index on todo (tenant);
             grant select on todo, list, member to by_tenant, by_member;
             create policy tenant on list to by_tenant using (tenant = {tenant});
             create policy tenant on todo to by_tenant using (tenant = {tenant});
             create policy member on list to by_member using ({});
             create policy member on todo to by_member using ({});",
            is_member("list.id"),
            is_member("todo.list"),
        );
        self.sql("bench", &statements)?;
        self.sql("bench", "vacuum analyze").map(drop)
    }

    /// Microseconds per request for each column of the table that PostgreSQL has.
    pub(super) fn measure(&self, read: &Read, tenants: usize) -> Result<Vec<Option<Figure>>> {
        let script = self.scratch.path().join("read.sql");
        std::fs::write(
            &script,
            format!("\\set id random(0, {}) * {tenants}\n{};\n", LISTS / tenants - 1, read.sql),
        )?;
        let of_role = |role: &str| -> Result<Figure> {
            let expected = read.rows.unwrap_or(if role == "bench" { TODOS } else { TODOS / tenants });
            let found =
                self.sql(role, &format!("select count(*) from ({}) r", read.sql.replace(":id", "0")))?;
            ensure!(found.trim() == expected.to_string(), "{found} rows instead of {expected} for {role}");
            let mut pgbench = self.client("pgbench", role);
            let text = output(pgbench.args(["-n", "-M", "prepared", "-T", "1", "-f"]).arg(&script))?;
            let rate = text.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next());
            Ok(Figure::of(vec![1e6 / rate.context("pgbench printed no rate")?.parse::<f64>()?]))
        };
        ROLES.into_iter().map(|role| role.map(of_role).transpose()).collect()
    }

    fn sql(&self, role: &str, statements: &str) -> Result<String> {
        output(self.client("psql", role).args(["-X", "-A", "-t", "-q", "-c", statements]))
    }

    fn client(&self, program: &str, role: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command
            .env_clear()
            .env("PGHOST", self.scratch.path())
            .env("PGUSER", role)
            .env("PGDATABASE", "postgres");
        command.env("PGOPTIONS", "-c app.tenant=t0 -c app.sub=u0-0");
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
