//! A SQLite file. A column can have values of any storage class, so its declared type only suggests a form.

mod file;

use std::collections::HashMap;
use std::path::Path;

use annals_edn::{Code, Error};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, ErrorCode};

use crate::catalog::{
    Catalog, Column, Comparison, ForeignKey, Ignored, Index, IndexKind, Letters, NOT_TABLES, OnDelete, Rows,
    SEQUENCES, Source, Table, quoted,
};
use crate::options::Options;
use crate::value::{Cell, Form, Scalar};

/// SQLite joins at most 64 tables.
const MAX_JOINS: usize = 63;
const VIRTUAL_TABLES: &str = "not imported, because they are virtual tables";

/// A read transaction on a file.
pub(crate) struct Sqlite {
    connection: Connection,
    /// The temporary table for each query.
    temporary: HashMap<String, String>,
}

impl Sqlite {
    pub fn open(path: &Path) -> Result<Sqlite, Error> {
        Ok(Sqlite { connection: file::open(path)?, temporary: HashMap::new() })
    }

    fn table(&mut self, name: &str, has_rowid: bool) -> Result<Table, Error> {
        // An index can be sorted by a collation that only the application has.
        let from = format!("main.{} AS t NOT INDEXED", quoted(name));
        let mut table = Table { name: name.to_owned(), from, ..Table::default() };
        let (literal, mut key) = (literal(name), Vec::new());
        let query = format!(
            "SELECT name, type, \"notnull\", dflt_value IS NOT NULL, hidden, pk FROM pragma_table_xinfo({literal})"
        );
        for row in self.strings(&query)? {
            key.extend(row[5].parse::<u32>().ok().filter(|at| *at > 0).map(|at| (at, row[0].clone())));
            let (is_generated, select) =
                (row[4] != "0", format!("SELECT {} FROM {}", quoted(&row[0]), table.from));
            if is_generated && let Err(error) = self.connection.prepare(&select) {
                let reason =
                    format!("not imported, because only its application can compute it ({})", cause(&error));
                table.omitted_data.push((row[0].clone(), reason));
                continue;
            }
            let mut column = column(&row[0], &row[1]);
            (column.is_required, column.has_default) = (row[2] == "1", row[3] == "1" || is_generated);
            let collation = self.collation(name, &row[0]).filter(|it| !it.eq_ignore_ascii_case("binary"));
            column
                .caveats
                .extend(collation.map(|it| format!("comparisons become exact, without the collation {it}")));
            table.columns.push(column);
        }
        key.sort();
        let key: Vec<String> = key.into_iter().map(|(_, name)| name).collect();
        let is_free =
            |alias: &&str| table.columns.iter().all(|column| !column.name.eq_ignore_ascii_case(alias));
        table.order = match ["rowid", "_rowid_", "oid"].into_iter().find(is_free).filter(|_| has_rowid) {
            Some(rowid) => vec![rowid.to_owned()],
            None if has_rowid => table.columns.iter().map(|column| exact_order(&column.name)).collect(),
            None => key.iter().map(|name| exact_order(name)).collect(),
        };
        table.indexes.extend((!key.is_empty()).then_some(Index { kind: IndexKind::Primary, columns: key }));
        self.add_indexes(&mut table)?;
        self.add_omitted(&mut table)?;
        Ok(table)
    }

    /// The rows that the full-text table `name` stores in the table `content`, which can be read without its tokenizer.
    fn full_text_table(&mut self, name: &str, content: &str) -> Result<Table, Error> {
        let columns = |table: &str| format!("SELECT name FROM pragma_table_info({})", literal(table));
        let names = self.strings(&columns(name)).unwrap_or_default().concat();
        let (mut table, mut outputs) = (Table { name: name.to_owned(), ..Table::default() }, Vec::new());
        for (at, stored) in self.strings(&columns(content))?.concat().iter().enumerate() {
            let is_stored =
                |(at, name): &(usize, &String)| [format!("c{at}"), format!("c{at}{name}")].contains(stored);
            let name = names.iter().enumerate().find(is_stored).map_or(stored, |(_, name)| name);
            let column = if at == 0 { column("rowid", "INTEGER") } else { column(name, "") };
            outputs.push(format!("{} AS {}", quoted(stored), quoted(&column.name)));
            table.columns.push(column);
        }
        table.from = format!("(SELECT {} FROM main.{}) AS t", outputs.join(", "), quoted(content));
        table.order = vec!["rowid".to_owned()];
        table.indexes.push(Index { kind: IndexKind::Primary, columns: table.order.clone() });
        table.omitted.push("its full-text index, which :db/fulltext can replace".to_owned());
        Ok(table)
    }

    /// Whether a shadow table belongs to its virtual table. SQLite goes by the name, but a full-text table need not have
    /// these three, so the application can.
    fn is_of_module(&mut self, name: &str) -> Result<bool, Error> {
        let columns =
            self.strings(&format!("SELECT name FROM pragma_table_info({})", literal(name)))?.concat();
        let is_numbered =
            |column: &&str| column.starts_with(['c', 'l']) && column[1..].starts_with(char::is_numeric);
        let columns = Vec::from_iter(columns.iter().map(String::as_str));
        Ok(match (name.rsplit('_').next().unwrap_or_default(), &columns[..]) {
            ("content", ["id" | "docid", rest @ ..]) => {
                rest.iter().all(|column| is_numbered(column) || *column == "langid")
            }
            ("docsize", ["id", "sz", ..] | ["docid", "size"]) | ("stat", ["id", "value"]) => true,
            (suffix, _) => !["content", "docsize", "stat"].contains(&suffix),
        })
    }

    fn collation(&self, table: &str, column: &str) -> Option<String> {
        let metadata = self.connection.column_metadata(Some("main"), table, column).ok()?;
        metadata.1.map(|name| name.to_string_lossy().into_owned())
    }

    fn add_indexes(&mut self, table: &mut Table) -> Result<(), Error> {
        let query = format!(
            "SELECT name, \"unique\", partial FROM pragma_index_list({}) ORDER BY name",
            literal(&table.name)
        );
        for index in self.strings(&query)? {
            let query = format!(
                "SELECT name, cid, coll FROM pragma_index_xinfo({}) WHERE key ORDER BY seqno",
                literal(&index[0])
            );
            let (parts, is_unique, is_partial) = (self.strings(&query)?, index[1] == "1", index[2] == "1");
            let columns: Vec<String> = parts.iter().map(|part| part[0].clone()).collect();
            if parts.iter().any(|part| part[1].starts_with('-')) {
                let unique = if is_unique { "uniqueness of the " } else { "" };
                table.omitted.push(format!("the {unique}index {} on an expression", index[0]));
                continue;
            }
            if is_unique && is_partial {
                table.omitted.push(format!("the uniqueness of the partial index {}", index[0]));
            } else if is_unique && parts.iter().any(|part| !part[2].eq_ignore_ascii_case("binary")) {
                table.omitted.push(format!("the collation of the key ({})", columns.join(", ")));
            }
            let kind = if is_unique && !is_partial { IndexKind::Unique } else { IndexKind::Plain };
            table.indexes.push(Index { kind, columns });
        }
        Ok(())
    }

    /// SQLite has no catalog of check constraints, only the statement that created the table.
    fn add_omitted(&mut self, table: &mut Table) -> Result<(), Error> {
        let query = format!(
            "SELECT type, name, sql FROM sqlite_schema WHERE tbl_name = {} COLLATE NOCASE ORDER BY name",
            literal(&table.name)
        );
        for row in self.strings(&query)? {
            let statement = row[2].to_uppercase();
            let mut checks = statement.match_indices("CHECK").filter(|(at, word)| {
                let is_word = !statement[..*at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
                is_word && statement[at + word.len()..].trim_start().starts_with('(')
            });
            match row[0].as_str() {
                "trigger" => table.omitted.push(format!("the trigger {}", row[1])),
                "table" if checks.next().is_some() => table.omitted.push("its check constraints".to_owned()),
                _ => {}
            }
        }
        Ok(())
    }

    /// Names are spelled as in the tables, because SQLite ignores their case.
    fn foreign_keys(&mut self, table: &Table, tables: &[Table]) -> Result<Vec<ForeignKey>, Error> {
        let query = format!(
            "SELECT id, \"table\", \"from\", \"to\", on_delete FROM pragma_foreign_key_list({}) ORDER BY id DESC, seq",
            literal(&table.name)
        );
        let spelled = |table: &Table, name: &String| {
            let column = table.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name));
            column.map_or(name, |column| &column.name).clone()
        };
        let rows = self.strings(&query)?;
        let key = |parts: &[Vec<String>]| {
            let target = tables.iter().find(|table| table.name.eq_ignore_ascii_case(&parts[0][1]));
            let columns: Vec<String> = parts.iter().map(|part| spelled(table, &part[2])).collect();
            let target_columns = target.and_then(|target| {
                let named: Vec<String> = parts.iter().map(|part| spelled(target, &part[3])).collect();
                let named = if parts[0][3].is_empty() { target.primary_key()?.to_vec() } else { named };
                let covers = |index: &Index| index.columns.iter().all(|column| named.contains(column));
                let is_key =
                    target.indexes.iter().any(|index| index.kind != IndexKind::Plain && covers(index));
                (is_key && named.len() == columns.len() && target.positions(&named).is_some())
                    .then_some(named)
            });
            let target_columns = target_columns.unwrap_or_default();
            let comparisons = target
                .into_iter()
                .flat_map(|target| target_columns.iter().map(|name| self.comparison(target, name)));
            let comparisons = comparisons.collect();
            let target = target.map_or_else(|| parts[0][1].clone(), Table::label);
            ForeignKey {
                columns,
                target,
                target_columns,
                comparisons,
                partitions: None,
                on_delete: OnDelete::of(&parts[0][4]),
            }
        };
        Ok(rows.chunk_by(|one, other| one[0] == other[0]).map(key).collect())
    }

    /// A unary plus removes the affinity of a column. That of the referenced one then applies, as in the constraint.
    fn comparison(&self, target: &Table, column: &str) -> Comparison {
        let collation = self.collation(&target.name, column);
        let is = |name: &str| collation.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(name));
        let ignored = Ignored { case: is("nocase").then_some(Letters::Ascii), trailing_blanks: is("rtrim") };
        Comparison {
            casts: Default::default(),
            collation: collation.map(|name| format!("COLLATE {}", quoted(&name))).unwrap_or_default(),
            operator: "= +".to_owned(),
            identity: Some(["+", " COLLATE BINARY = +", ""]),
            ignored,
        }
    }
}

impl Source for Sqlite {
    fn catalog(&mut self, options: &Options) -> Result<Catalog, Error> {
        let mut catalog = Catalog::default();
        let mut listed =
            self.strings("SELECT name, type, wr FROM pragma_table_list WHERE schema = 'main' ORDER BY name")?;
        for row in listed.iter_mut().filter(|row| row[1] == "shadow") {
            if !self.is_of_module(&row[0])? {
                "table".clone_into(&mut row[1]);
            }
        }
        let is_selected =
            |name: &str| options.selects(&Table { name: name.to_owned(), ..Table::default() }.names());
        for row in listed.iter().filter(|row| !row[0].starts_with("sqlite_")) {
            let (name, content) = (&row[0], format!("{}_content", row[0]));
            match row[1].as_str() {
                "table" => catalog.tables.push(self.table(name, row[2] == "0")?),
                "virtual" if listed.iter().any(|other| other[0] == content && other[1] == "shadow") => {
                    catalog.tables.push(self.full_text_table(name, &content)?);
                }
                "virtual" if is_selected(name) => catalog.omit(VIRTUAL_TABLES, name.clone()),
                "view" if is_selected(name) => catalog.omit(NOT_TABLES, name.clone()),
                _ => {}
            }
        }
        if listed.iter().any(|row| row[0] == "sqlite_sequence") {
            let sequences = self.strings("SELECT name, seq FROM sqlite_sequence ORDER BY name")?;
            for row in sequences.iter().filter(|row| is_selected(&row[0])) {
                catalog.omit(SEQUENCES, format!("the sequence of {} (at {})", row[0], row[1]));
            }
        }
        for at in 0..catalog.tables.len() {
            catalog.tables[at].foreign_keys = self.foreign_keys(&catalog.tables[at], &catalog.tables)?;
        }
        Ok(catalog)
    }

    fn max_joins(&self) -> usize {
        MAX_JOINS
    }

    /// With outdated statistics, SQLite would scan a subquery once for each row.
    fn joinable(&mut self, query: &str, collations: &[&str]) -> Result<String, Error> {
        if let Some(table) = self.temporary.get(query) {
            return Ok(table.clone());
        }
        let name = format!("annals_keys_{}", self.temporary.len());
        let keys: String =
            collations.iter().enumerate().map(|(at, collation)| format!("k{at} {collation}, ")).collect();
        let script = format!(
            "CREATE TEMP TABLE {name} AS {query}; CREATE INDEX temp.{name}_index ON {name} ({keys}n)"
        );
        self.connection.execute_batch(&script).map_err(failed)?;
        Ok(self.temporary.entry(query.to_owned()).or_insert(format!("temp.{name}")).clone())
    }

    fn scan(&mut self, query: &str, each: Rows<'_>) -> Result<(), Error> {
        let mut statement = self.connection.prepare(query).map_err(failed)?;
        let width = statement.column_count();
        let mut rows = statement.query([]).map_err(failed)?;
        while let Some(row) = rows.next().map_err(failed)? {
            let cells = (0..width).map(|at| row.get_ref(at).map(cell));
            each(&cells.collect::<Result<Vec<_>, _>>().map_err(failed)?)?;
        }
        Ok(())
    }
}

fn cell(value: ValueRef<'_>) -> Cell<'_> {
    match value {
        ValueRef::Null => Cell::Null,
        ValueRef::Integer(n) => Cell::Integer(n),
        ValueRef::Real(x) => Cell::Real(x),
        ValueRef::Text(bytes) => str::from_utf8(bytes).map_or(Cell::Blob(bytes), Cell::Text),
        ValueRef::Blob(bytes) => Cell::Blob(bytes),
    }
}

fn column(name: &str, declared: &str) -> Column {
    let caveat = declared.to_uppercase().contains("JSON").then(|| "JSON is stored as a string".to_owned());
    let (forms, caveats) = (forms(declared), Vec::from_iter(caveat));
    Column { name: name.to_owned(), declared: declared.to_owned(), forms, caveats, ..Column::default() }
}

/// The form that the declared type suggests, followed by those of the storage classes.
fn forms(declared: &str) -> Vec<Form> {
    let declared = declared.to_uppercase();
    let has = |words: &[&str]| words.iter().any(|word| declared.contains(word));
    let suggested = match () {
        () if has(&["BOOL"]) => Scalar::Boolean,
        () if has(&["DATE", "TIMESTAMP"]) => Scalar::Instant,
        () if has(&["UUID", "GUID"]) => Scalar::Uuid,
        () if has(&["DEC", "NUMERIC", "MONEY"]) => Scalar::Bigdec,
        () if has(&["INT"]) => Scalar::Long,
        () if has(&["REAL", "FLOA", "DOUB"]) => Scalar::Double,
        () if has(&["BLOB", "BINARY"]) => Scalar::Bytes,
        () => Scalar::Text,
    };
    let classes = [Scalar::Long, Scalar::Double, Scalar::Text, Scalar::Bytes, Scalar::Any];
    let scalars = [suggested].into_iter().chain(classes.into_iter().filter(|class| *class != suggested));
    scalars
        .map(|scalar| Form {
            scalar,
            is_array: false,
            parses_text: false,
            is_chosen: false,
            zone: Default::default(),
        })
        .collect()
}

fn exact_order(column: &str) -> String {
    format!("{} COLLATE BINARY", quoted(column))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The message of an error, without the statement.
fn cause(error: &rusqlite::Error) -> String {
    match error {
        rusqlite::Error::SqlInputError { msg, .. } => msg.clone(),
        other => other.to_string(),
    }
}

fn failed(error: rusqlite::Error) -> Error {
    let (code, hint) = match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => (
            Code::Overloaded,
            "stop the program that writes to it, or import a copy made with sqlite3's .backup",
        ),
        Some(ErrorCode::DiskFull) => {
            (Code::DiskFull, "set SQLITE_TMPDIR to a directory with room for the largest key")
        }
        None | Some(ErrorCode::Unknown) => {
            (Code::InvalidArgument, "omit the table or the column with --exclude")
        }
        _ => (Code::InvalidArgument, "check the file with: sqlite3 FILE 'PRAGMA integrity_check'"),
    };
    Error::new(code, format!("SQLite: {}", cause(&error))).hint(hint)
}
