//! The tables of a source, and the interface to it.

use annals_edn::Error;

use crate::options::Options;
use crate::value::{Cell, Form};

/// Receives the rows of a query. An error ends the query.
pub(crate) type Rows<'a> = &'a mut dyn FnMut(&[Cell<'_>]) -> Result<(), Error>;

/// One snapshot of a SQL database.
pub(crate) trait Source: Send {
    /// Starts the snapshot, and reads the catalog. Only what `options` selects may be read afterward.
    fn catalog(&mut self, options: &Options) -> Result<Catalog, Error>;

    /// Runs a query, and streams its rows.
    fn scan(&mut self, query: &str, rows: Rows<'_>) -> Result<(), Error>;

    /// Makes the rows of `query` available for a join by the columns `k0`, `k1` and so on, with these `COLLATE` clauses.
    /// Returns them as an item of a `FROM` clause.
    fn joinable(&mut self, query: &str, _collations: &[&str]) -> Result<String, Error> {
        Ok(format!("({query})"))
    }

    /// The maximum number of tables that a query can join to another.
    fn max_joins(&self) -> usize {
        usize::MAX
    }

    /// Runs a query with a small result. NULL is the empty string.
    fn strings(&mut self, query: &str) -> Result<Vec<Vec<String>>, Error> {
        let mut all = Vec::new();
        self.scan(query, &mut |cells| {
            all.push(cells.iter().map(|cell| cell.text(false)).collect());
            Ok(())
        })?;
        Ok(all)
    }
}

#[derive(Default)]
pub(crate) struct Catalog {
    pub tables: Vec<Table>,
    /// What the database has outside its tables.
    pub omitted: Vec<Omitted>,
}

impl Catalog {
    /// Lists `name` as omitted, after those with the same `heading`.
    pub fn omit(&mut self, heading: &'static str, name: String) {
        match self.omitted.iter_mut().find(|omitted| omitted.heading == heading) {
            Some(omitted) => omitted.names.push(name),
            None => self.omitted.push(Omitted { heading, names: vec![name] }),
        }
    }
}

/// Things that are not imported for the same reason.
pub(crate) struct Omitted {
    /// The start of their warning.
    pub heading: &'static str,
    pub names: Vec<String>,
}

/// The heading for views and other relations.
pub(crate) const NOT_TABLES: &str = "not imported, because they are not tables";
/// The heading for sequences.
pub(crate) const SEQUENCES: &str = "not imported, so the application must choose new keys itself";

#[derive(Default)]
pub(crate) struct Table {
    /// The schema, unless it is the default one.
    pub schema: Option<String>,
    pub name: String,
    /// The table in a `FROM` clause, under the alias `t`.
    pub from: String,
    /// The terms of a total order of its rows, each of which starts with a column.
    pub order: Vec<String>,
    pub columns: Vec<Column>,
    pub indexes: Vec<Index>,
    pub foreign_keys: Vec<ForeignKey>,
    pub comment: String,
    /// Its constraints, indexes and triggers that have no equivalent.
    pub omitted: Vec<String>,
    /// The columns whose data cannot be imported, each with the reason.
    pub omitted_data: Vec<(String, String)>,
}

impl Table {
    /// The name that the user sees and specifies.
    pub fn label(&self) -> String {
        label(self.schema.as_deref(), &self.name)
    }

    /// The names under which an option selects it: its own, and that of all tables of its schema.
    pub fn names(&self) -> [String; 2] {
        [self.label(), label(Some(self.schema.as_deref().unwrap_or("public")), "*")]
    }

    /// The positions of columns, or `None` if one of them is missing.
    pub fn positions(&self, names: &[String]) -> Option<Vec<usize>> {
        names.iter().map(|name| self.columns.iter().position(|column| column.name == *name)).collect()
    }

    /// Names this table in an error of the source.
    pub fn failed(&self, error: Error) -> Error {
        let named =
            Error::new(error.code(), format!("cannot read the table {}: {}", self.label(), error.message()));
        error.hint_text().into_iter().fold(named, Error::hint)
    }

    pub fn primary_key(&self) -> Option<&[String]> {
        self.indexes.iter().find(|index| index.kind == IndexKind::Primary).map(|index| &index.columns[..])
    }
}

#[derive(Default)]
pub(crate) struct Column {
    pub name: String,
    /// Its SQL type.
    pub declared: String,
    /// What precedes and follows the column in a query.
    pub wrapper: [&'static str; 2],
    /// The first of these that fits all values is used.
    pub forms: Vec<Form>,
    pub is_required: bool,
    pub has_default: bool,
    /// The user wants its arrays with cardinality many, even if they do not ascend.
    pub is_set: bool,
    /// The source enforces a maximum length or precision.
    pub is_limited: bool,
    /// It has the type `oid` of PostgreSQL.
    pub may_name_large_objects: bool,
    pub comment: String,
    /// What its attribute does not preserve, whatever the values.
    pub caveats: Vec<String>,
}

/// From the strongest to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IndexKind {
    Primary,
    Unique,
    Plain,
}

pub(crate) struct Index {
    pub kind: IndexKind,
    pub columns: Vec<String>,
}

pub(crate) struct ForeignKey {
    pub columns: Vec<String>,
    /// The label of a table.
    pub target: String,
    /// A key of the target, or nothing if the constraint does not name one.
    pub target_columns: Vec<String>,
    /// For each column, how the constraint compares it.
    pub comparisons: Vec<Comparison>,
    /// The oids of the partitions that have the constraint, unless the whole table has it.
    pub partitions: Option<String>,
    pub on_delete: OnDelete,
}

/// The `ON DELETE` rule of a foreign key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDelete {
    /// `RESTRICT` or `NO ACTION`
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

impl OnDelete {
    /// Reads the words of SQLite, or the letter of PostgreSQL.
    pub fn of(text: &str) -> OnDelete {
        match text {
            "CASCADE" | "c" => OnDelete::Cascade,
            "SET NULL" | "n" => OnDelete::SetNull,
            "SET DEFAULT" | "d" => OnDelete::SetDefault,
            _ => OnDelete::Restrict,
        }
    }
}

/// The SQL between a referenced column and a column that refers to it.
pub(crate) struct Comparison {
    /// The casts of both columns.
    pub casts: [String; 2],
    /// A `COLLATE` clause, or nothing.
    pub collation: String,
    pub operator: String,
    /// What precedes, separates and follows them to test that they are spelled alike, unless equality implies that.
    pub identity: Option<[&'static str; 3]>,
    pub ignored: Ignored,
}

/// The differences between strings that a comparison ignores.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ignored {
    pub case: Option<Letters>,
    pub trailing_blanks: bool,
}

/// The letters whose case is ignored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Letters {
    Ascii,
    All,
}

/// Distinct tables have distinct labels.
pub(crate) fn label(schema: Option<&str>, name: &str) -> String {
    let part = |name: &str| if name.contains(['.', '"']) { quoted(name) } else { name.to_owned() };
    schema.into_iter().chain([name]).map(part).collect::<Vec<_>>().join(".")
}

/// An identifier in a query.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
