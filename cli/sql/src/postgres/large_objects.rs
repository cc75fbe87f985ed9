//! Reads the content of large objects in place of the numbers that refer to them, and counts those that remain.

use annals_edn::Error;
use annals_edn::counted;
use annals_files::Type;

use super::types::form;
use crate::catalog::{Catalog, IndexKind, Source, Table, quoted};
use crate::options::Options;
use crate::value::Scalar;

const OBJECTS: &str = "pg_largeobject_metadata m";
const CONTENT: [&str; 2] = ["(SELECT lo_get(m.oid) FROM pg_largeobject_metadata m WHERE m.oid = ", ")"];

/// Makes each selected column that refers to large objects a column of their content.
pub(super) fn attach(source: &mut dyn Source, catalog: &mut Catalog, options: &Options) -> Result<(), Error> {
    let mut remaining = format!("SELECT count(*) FROM {OBJECTS} WHERE true");
    if counts(source, &remaining)? == [0] {
        return Ok(());
    }
    for table in catalog.tables.iter_mut().filter(|table| options.selects(&table.names())) {
        for at in 0..table.columns.len() {
            if attach_column(source, table, at, options)? {
                let column = quoted(&table.columns[at].name);
                remaining +=
                    &format!(" AND NOT EXISTS (SELECT FROM {} WHERE t.{column} = m.oid)", table.from);
            }
        }
    }
    if let [count @ (1..)] = counts(source, &remaining)?[..] {
        catalog.omit("not imported, because no column gets their content", counted(count, "large object"));
    }
    Ok(())
}

/// Returns whether the column gets the content.
fn attach_column(
    source: &mut dyn Source,
    table: &mut Table,
    at: usize,
    options: &Options,
) -> Result<bool, Error> {
    let name = table.columns[at].name.clone();
    let (label, sql) = (format!("{}.{name}", table.label()), format!("t.{}", quoted(&name)));
    if !table.columns[at].may_name_large_objects || options.excluded.contains(&label) {
        return Ok(false);
    }
    let query =
        format!("SELECT count(m.oid), count({sql}) FROM {} LEFT JOIN {OBJECTS} ON m.oid = {sql}", table.from);
    let [found @ (1..), all] = counts(source, &query)?[..] else { return Ok(false) };
    let is_key =
        table.indexes.iter().any(|index| index.kind != IndexKind::Plain && index.columns.contains(&name))
            || table.foreign_keys.iter().any(|key| key.columns.contains(&name));
    if is_key || options.type_of(&label).is_some_and(|chosen| *chosen != Type::Bytes) {
        let reason = "only the numbers of its large objects are imported, not their content";
        table.omitted_data.push((name, reason.to_owned()));
        return Ok(false);
    }
    let column = &mut table.columns[at];
    (column.wrapper, column.forms) = (CONTENT, vec![form(Scalar::Bytes, false)]);
    column.caveats.push(format!(
        "the content of its large objects replaces their numbers; --type {label}=long keeps those"
    ));
    if found < all {
        let reason = format!(
            "no value is imported for {} whose large object does not exist",
            counted(all - found, "row")
        );
        table.omitted_data.push((name, reason));
    }
    Ok(true)
}

fn counts(source: &mut dyn Source, query: &str) -> Result<Vec<u64>, Error> {
    Ok(source.strings(query)?.concat().iter().filter_map(|count| count.parse().ok()).collect())
}
