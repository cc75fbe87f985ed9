//! Starts a snapshot in which every selected table has its rows.
//!
//! After `TRUNCATE`, or an `ALTER TABLE` that rewrites it, a table is empty for every older snapshot. The tables are therefore
//! locked before the first query, which takes the snapshot.

use annals_edn::{Code, Error};
use tokio_postgres::error::SqlState;

use super::catalog::{Relation, relations};
use super::{Postgres, failed};
use crate::catalog::Source;
use crate::options::Options;

/// Fixes the text formats. A row security policy fails a query instead of hiding rows.
const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY;
    SET LOCAL search_path = pg_catalog, public; SET LOCAL row_security = off;
    SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; SET LOCAL IntervalStyle = 'iso_8601';
    SET LOCAL extra_float_digits = 3; SET LOCAL bytea_output = 'hex'; SET LOCAL work_mem = '64MB'; SET LOCAL jit = off;
    SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0";
/// PostgreSQL 17 has added this setting.
const LATER_SETTINGS: &str = "SELECT name FROM pg_settings WHERE name = 'transaction_timeout'";
/// The locked tables whose files are newer than the snapshot.
const REWRITTEN: &str = "
    SELECT oid FROM pg_class
    WHERE oid IN (SELECT relation FROM pg_locks WHERE pid = pg_backend_pid()) AND relkind = 'r' AND relfilenode <> 0
      AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid)";
/// How often the tables are listed again, if they have changed before they were locked.
const ATTEMPTS: usize = 5;

/// Returns the relations of the snapshot.
pub(super) fn begin(source: &mut Postgres, options: &Options) -> Result<Vec<Relation>, Error> {
    let selected = |relations: &[Relation]| {
        let tables = relations.iter().filter(|it| it.is_imported() && options.selects(&it.table.names()));
        Vec::from_iter(tables.map(|it| (it.sql.clone(), it.is_readable)))
    };
    for _ in 0..ATTEMPTS {
        source.execute(BEGIN).map_err(failed)?;
        let (listed, settings) = (selected(&relations(source)?), source.strings(LATER_SETTINGS)?);
        let settings: String = settings.iter().map(|row| format!("SET LOCAL {} = 0;", row[0])).collect();
        match source.execute(&format!("ROLLBACK; {BEGIN}; {settings} {}", lock(&listed))) {
            Err(error)
                if [Some(&SqlState::UNDEFINED_TABLE), Some(&SqlState::T_R_DEADLOCK_DETECTED)]
                    .contains(&error.code()) => {}
            locked => {
                locked.map_err(failed)?;
                let relations = relations(source)?;
                if selected(&relations) == listed && source.strings(REWRITTEN)?.is_empty() {
                    // A query locks all indexes of its tables, which would exhaust the server's lock table.
                    source.execute("SAVEPOINT locked").map_err(failed)?;
                    source.unlock = Some("ROLLBACK TO locked");
                    return Ok(relations);
                }
            }
        }
        source.execute("ROLLBACK").map_err(failed)?;
    }
    Err(Error::new(Code::Overloaded, "the tables of the PostgreSQL database keep changing")
        .hint("wait until its migration has finished, or select the stable tables with --table"))
}

/// Locks `tables`. A user who may read only some columns of one can lock it only with a query, so that comes last.
fn lock(tables: &[(String, bool)]) -> String {
    let statements =
        |is_whole: bool| tables.iter().filter(move |table| table.1 == is_whole).map(|table| &table.0);
    let locks = statements(true).map(|table| format!("LOCK TABLE {table} IN ACCESS SHARE MODE;"));
    locks.chain(statements(false).map(|table| format!("SELECT FROM {table} LIMIT 0;"))).collect()
}
