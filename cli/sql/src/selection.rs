//! The tables and columns to import, and the queries that read them.

use std::collections::{HashMap, HashSet};

use annals_edn::suggest::nearest;
use annals_edn::{Code, Error};

use crate::catalog::{Comparison, ForeignKey, Ignored, OnDelete, Source, Table, quoted};
use crate::options::Options;
use crate::value::{Form, Scalar};

/// A table to import.
pub(crate) struct Selected {
    pub table: Table,
    pub links: Vec<Link>,
    /// Returns its rows in order: the columns, then for each link the position of the target, counted from 1.
    /// It is negative if the key only compares equal to that of the target, as `Ann` does to `ann`.
    pub query: String,
}

/// A foreign key to a selected table.
pub(crate) struct Link {
    pub columns: Vec<usize>,
    /// An index into the selected tables.
    pub target: usize,
    pub target_columns: Vec<String>,
    pub on_delete: OnDelete,
    /// For each column, what its comparison ignores.
    pub ignored: Vec<Ignored>,
    /// Only some partitions of the table have the constraint.
    pub is_partial: bool,
}

/// # Errors
/// `INVALID_ARGUMENT` if an option names nothing, or no table is left.
pub(crate) fn select(
    source: &mut dyn Source,
    mut tables: Vec<Table>,
    options: &Options,
) -> Result<Vec<Selected>, Error> {
    check_names(&tables, options)?;
    tables.retain(|table| options.selects(&table.names()));
    tables.iter_mut().try_for_each(|table| apply_to_columns(table, options))?;
    tables.retain(|table| !table.columns.is_empty());
    if tables.is_empty() {
        return Err(Error::new(Code::InvalidArgument, "there is no table to import"));
    }
    let positions: HashMap<String, usize> = tables.iter().map(Table::label).zip(0..).collect();
    let queries: Vec<_> =
        tables.iter().map(|table| join(source, table, &tables, &positions)).collect::<Result<_, _>>()?;
    let selected = tables.into_iter().zip(queries).map(|(mut table, (links, query, omitted))| {
        table.omitted.extend(omitted);
        Selected { table, links, query }
    });
    Ok(selected.collect())
}

fn check_names(tables: &[Table], options: &Options) -> Result<(), Error> {
    let labels: Vec<String> = tables.iter().flat_map(Table::names).collect();
    let columns = tables
        .iter()
        .flat_map(|table| table.columns.iter().map(|column| format!("{}.{}", table.label(), column.name)));
    let columns: Vec<String> = columns.collect();
    let check = |flag: &str, name: &String, known: &[String], what: &str| {
        if known.contains(name) {
            return Ok(());
        }
        let error = Error::new(Code::InvalidArgument, format!("{flag} {name}: there is no such {what}"));
        Err(match nearest(name, known.iter().map(String::as_str)) {
            Some(near) => error.hint(format!("did you mean {near}?")),
            None => error.hint("--dry-run without this option lists the tables and their columns"),
        })
    };
    let both = [&labels[..], &columns[..]].concat();
    options.tables.iter().try_for_each(|name| check("--table", name, &labels, "table"))?;
    options.excluded.iter().try_for_each(|name| check("--exclude", name, &both, "table or TABLE.COLUMN"))?;
    options.arrays.iter().try_for_each(|name| check("--array", name, &columns, "TABLE.COLUMN"))?;
    options.types.iter().try_for_each(|(name, _)| check("--type", name, &columns, "TABLE.COLUMN"))
}

fn apply_to_columns(table: &mut Table, options: &Options) -> Result<(), Error> {
    let label = table.label();
    table.columns.retain(|column| !options.excluded.contains(&format!("{label}.{}", column.name)));
    for column in &mut table.columns {
        let name = format!("{label}.{}", column.name);
        column.is_set = options.arrays.contains(&name);
        column.forms.iter_mut().for_each(|form| form.zone = options.zone);
        let Some(chosen) = options.type_of(&name) else { continue };
        let scalar = Scalar::of(chosen).ok_or_else(|| {
            Error::new(Code::InvalidArgument, format!("--type {name}: a SQL column cannot become a {chosen}"))
                .hint("use string, boolean, long, double, bigdec, instant, uuid or bytes")
        })?;
        let is_array = column.forms[0].is_array && scalar != Scalar::Any;
        let counts = [Scalar::JulianDays, Scalar::Seconds, Scalar::Millis];
        let counts = counts.into_iter().filter(|_| scalar == Scalar::Instant);
        let form = |scalar| Form { scalar, is_array, parses_text: true, is_chosen: true, zone: options.zone };
        column.forms = [scalar].into_iter().chain(counts).map(form).collect();
    }
    Ok(())
}

/// The links of a table, its query, and the foreign keys that cannot become references.
fn join(
    source: &mut dyn Source,
    table: &Table,
    tables: &[Table],
    positions: &HashMap<String, usize>,
) -> Result<(Vec<Link>, String, Vec<String>), Error> {
    let (mut links, mut omitted, mut joins, mut seen) =
        (Vec::new(), Vec::new(), String::new(), HashSet::new());
    let mut outputs: Vec<String> =
        table.columns.iter().map(|it| it.wrapper.join(&format!("t.{}", quoted(&it.name)))).collect();
    for key in
        table.foreign_keys.iter().filter(|key| seen.insert((&key.columns, &key.target, &key.target_columns)))
    {
        let Some(columns) = table.positions(&key.columns) else { continue };
        let Some(&target) = positions.get(&key.target).filter(|_| !key.target_columns.is_empty()) else {
            let why = if positions.contains_key(&key.target) {
                "has no such key"
            } else {
                "is not among the tables"
            };
            omitted.push(format!(
                "the reference from {} to {}, which {why}",
                key.columns.join(", "),
                key.target
            ));
            continue;
        };
        let [output, keys, equal] = position(source, key, &tables[target], &format!("r{}", links.len()))?;
        if links.len() < source.max_joins() {
            outputs.push(output);
            joins.push_str(&format!(" LEFT JOIN {keys} ON {equal}"));
        } else {
            outputs.push(format!("(SELECT {output} FROM {keys} WHERE {equal})"));
        }
        links.push(Link {
            columns,
            target,
            target_columns: key.target_columns.clone(),
            on_delete: key.on_delete,
            ignored: key.comparisons.iter().map(|comparison| comparison.ignored).collect(),
            is_partial: key.partitions.is_some(),
        });
    }
    let query = format!("SELECT {} FROM {}{joins} ORDER BY {}", outputs.join(", "), table.from, order(table));
    Ok((links, query, omitted))
}

/// The expression for the position of the row that `key` refers to, the table that it reads, and the join condition.
fn position(
    source: &mut dyn Source,
    key: &ForeignKey,
    target: &Table,
    alias: &str,
) -> Result<[String; 3], Error> {
    let keys =
        key.target_columns.iter().enumerate().map(|(at, name)| format!(", t.{} AS k{at}", quoted(name)));
    let numbered = format!(
        "SELECT row_number() OVER (ORDER BY {}) AS n{} FROM {}",
        order(target),
        keys.collect::<String>(),
        target.from
    );
    let collations: Vec<&str> =
        key.comparisons.iter().map(|comparison| comparison.collation.as_str()).collect();
    let equal = key.columns.iter().zip(&key.comparisons).enumerate().map(|(at, (name, comparison))| {
        let Comparison { casts: [left, right], collation, operator, .. } = comparison;
        format!("{alias}.k{at}{left} {collation} {operator} t.{}{right}", quoted(name))
    });
    let equal = equal.chain(key.partitions.iter().map(|oids| format!("t.tableoid IN ({oids})")));
    let (numbered, equal) =
        (source.joinable(&numbered, &collations)?, equal.collect::<Vec<_>>().join(" AND "));
    let output = match key.comparisons[0].identity {
        Some([before, between, after]) => format!(
            "CASE WHEN {before}{alias}.k0{between}t.{}{after} THEN {alias}.n ELSE -{alias}.n END",
            quoted(&key.columns[0])
        ),
        None => format!("{alias}.n"),
    };
    Ok([output, format!("{numbered} AS {alias}"), equal])
}

fn order(table: &Table) -> String {
    table.order.iter().map(|term| format!("t.{term}")).collect::<Vec<_>>().join(", ")
}
