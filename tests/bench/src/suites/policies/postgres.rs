//! The same data and policies in a PostgreSQL server of its own, measured by pgbench with prepared statements over a
//! Unix socket. Its figures include the round trip, which the in-process figures do not.

use anyhow::{Result, ensure};

use super::{LISTS, MEMBERS, Read, TODOS};
use crate::measure::Figure;
use crate::postgres::Postgres;

/// The roles for the columns of the table: the owner, to whom no policy applies, and those with a policy.
const ROLES: [Option<&str>; 5] = [Some("bench"), None, Some("by_tenant"), Some("by_member"), None];

const SETTINGS: [&str; 7] = [
    "fsync=off",
    "shared_buffers=512MB",
    "random_page_cost=1.1",
    "max_parallel_workers_per_gather=0",
    "jit=off",
    "app.tenant=t0",
    "app.sub=u0-0",
];

impl Postgres {
    pub(super) fn with_roles() -> Result<Postgres> {
        let postgres = Postgres::start(&SETTINGS)?;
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
             create index on member (usr); create index on todo (list, tenant); create index on todo (tenant);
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
        let script = format!("\\set id random(0, {}) * {tenants}\n{};", LISTS / tenants - 1, read.sql);
        let of_role = |role: &str| -> Result<Figure> {
            let expected = read.rows.unwrap_or(if role == "bench" { TODOS } else { TODOS / tenants });
            let found =
                self.sql(role, &format!("select count(*) from ({}) r", read.sql.replace(":id", "0")))?;
            ensure!(found.trim() == expected.to_string(), "{found} rows instead of {expected} for {role}");
            Ok(Figure::of(vec![1e6 / self.pgbench(role, &script, "-M prepared -T 1")?]))
        };
        ROLES.into_iter().map(|role| role.map(of_role).transpose()).collect()
    }
}
