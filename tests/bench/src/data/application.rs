//! What the data sets of the `application` suite have in common: rows, changes, and their EDN, SQL and CSV forms.
//!
//! A row is a pure function of its table and number, so query parameters and updates are derived without reading a
//! database. The table `issue` is the attribute namespace `:issue/…` and the SQL table `issues`. Its many-valued
//! column `labels` is the SQL table `issue_labels`.

use std::ops::Range;

use annals_edn::{Edn, Node, read_one};
use anyhow::Result;

use crate::random::Random;

/// Part of the directory name of a stored data set. Increment it when the rows, writes or SQL indexes change.
pub const VERSION: u32 = 3;
/// The period that the data covers, in seconds.
pub const PERIOD_SECONDS: u64 = 730 * 86_400;
/// The number of frequently updated rows in a table.
pub const HOT_ROWS: u64 = 16;
/// The start of the period, 2024-01-01, in milliseconds since 1970.
const START_MS: i64 = 1_704_067_200_000;

/// A generated database.
pub trait DataSet: Sync {
    /// The name that queries give as `:data`.
    fn name(&self) -> &'static str;
    /// The attributes, as one transaction.
    fn schema(&self) -> &'static str;
    /// The equivalent SQL tables and indexes.
    fn sql_schema(&self) -> &'static str;
    /// The number of rows of `table` after the load; 0 for an unknown table.
    fn count(&self, table: &str) -> u64;
    /// A row of a known table. Numbers from [`DataSet::count`] on are the rows that the writer inserts.
    fn row(&self, table: &str, number: u64) -> Row;
    /// The transactions of the load. A row refers only to rows of earlier transactions.
    fn load_order(&self) -> Vec<(&'static str, Range<u64>)>;
    /// The transaction `number` of the steady writer.
    fn write(&self, number: u64) -> Vec<Change>;
    /// The tables and columns that the application updates. None of these columns is optional.
    fn updated(&self) -> &'static [(&'static str, &'static [&'static str])];

    /// The entity maps of one transaction of the load.
    fn transaction(&self, table: &str, numbers: Range<u64>) -> Result<Edn> {
        Ok(Edn::vector(numbers.map(|number| self.row(table, number).entity_map()).collect::<Result<_>>()?))
    }
}

/// An entity, which is identified by its unique attribute `number`.
pub struct Row {
    /// the namespace of its attributes
    pub table: &'static str,
    /// its primary key
    pub number: u64,
    /// the single-valued columns, in the order of the SQL table
    pub cells: Vec<(&'static str, Cell)>,
    /// the many-valued columns
    pub links: Vec<(&'static str, Vec<Cell>)>,
}

/// A value in a row, or a query parameter.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    /// no value
    Null,
    /// an integer
    Long(i64),
    /// a string
    Text(String),
    /// a keyword, which is a string in SQL
    Keyword(String),
    /// milliseconds since 1970
    Instant(i64),
    /// a decimal, in cents
    Decimal(u64),
    /// a double, in hundredths
    Double(u64),
    /// the row of that table with that number
    Ref(&'static str, u64),
}

/// A part of a transaction.
pub enum Change {
    /// Inserts a row with its links.
    Insert(Row),
    /// Sets the cells of an existing row, and adds the links.
    Update(Row),
}

impl Row {
    /// A row without links.
    pub fn new(table: &'static str, number: u64, cells: Vec<(&'static str, Cell)>) -> Row {
        Row { table, number, cells, links: Vec::new() }
    }

    /// Adds a many-valued column of references to `table`, without duplicates.
    pub fn linked(mut self, column: &'static str, table: &'static str, mut numbers: Vec<u64>) -> Row {
        numbers.sort_unstable();
        numbers.dedup();
        self.links.push((column, numbers.into_iter().map(|number| Cell::Ref(table, number)).collect()));
        self
    }

    /// The value of a single-valued column.
    pub fn cell(&self, column: &str) -> Option<&Cell> {
        self.cells.iter().find(|(name, _)| *name == column).map(|(_, cell)| cell)
    }

    /// The entity map that inserts or updates the row.
    pub fn entity_map(&self) -> Result<Edn> {
        let key = |column: &str| Edn::keyword(format!("{}/{column}", self.table));
        let mut entries = vec![(key("number"), Edn::long(self.number as i64))];
        for (column, cell) in self.cells.iter().filter(|(_, cell)| *cell != Cell::Null) {
            entries.push((key(column), cell.edn()?));
        }
        for (column, cells) in self.links.iter().filter(|(_, cells)| !cells.is_empty()) {
            entries.push((key(column), Edn::vector(cells.iter().map(Cell::edn).collect::<Result<_>>()?)));
        }
        Ok(Edn::map(entries))
    }

    /// The SQL rows, each with the name of its table, with values in the given format.
    pub fn sql_rows(&self, format: fn(&Cell) -> String) -> Vec<(String, String)> {
        let mut rows = Vec::new();
        if !self.cells.is_empty() {
            let cells: Vec<String> = self.cells.iter().map(|(_, cell)| format(cell)).collect();
            rows.push((format!("{}s", self.table), format!("{},{}", self.number, cells.join(","))));
        }
        rows.extend(self.link_rows(format));
        rows
    }

    fn link_rows(&self, format: fn(&Cell) -> String) -> impl Iterator<Item = (String, String)> {
        self.links.iter().flat_map(move |(column, cells)| {
            let row = move |cell| format!("{},{}", self.number, format(cell));
            cells.iter().map(move |cell| (format!("{}_{column}", self.table), row(cell)))
        })
    }
}

impl Cell {
    /// The instant that is `seconds` after the start of the period.
    pub fn at(seconds: u64) -> Cell {
        Cell::Instant(START_MS + seconds as i64 * 1000)
    }

    /// A non-negative integer.
    pub fn count(count: u64) -> Cell {
        Cell::Long(count as i64)
    }

    /// A keyword.
    pub fn keyword(name: &str) -> Cell {
        Cell::Keyword(name.to_string())
    }

    /// The value in a transaction or as a query input.
    pub fn edn(&self) -> Result<Edn> {
        Ok(match self {
            Cell::Null => Edn::new(Node::Nil),
            Cell::Long(number) => Edn::long(*number),
            Cell::Text(text) => Edn::string(text.as_str()),
            Cell::Keyword(name) => Edn::keyword(name.as_str()),
            Cell::Instant(ms) => Edn::instant(*ms),
            Cell::Decimal(_) => read_one(&format!("{}M", self.csv()))?.without_spans(),
            Cell::Double(hundredths) => Edn::double(*hundredths as f64 / 100.0),
            Cell::Ref(table, number) => {
                Edn::vector(vec![Edn::keyword(format!("{table}/number")), Edn::long(*number as i64)])
            }
        })
    }

    /// The value in a CSV file. Generated strings need no quoting.
    pub fn csv(&self) -> String {
        match self {
            Cell::Null => String::new(),
            Cell::Long(number) => number.to_string(),
            Cell::Text(text) | Cell::Keyword(text) => text.clone(),
            Cell::Instant(ms) => {
                let mut text = String::new();
                let _ = annals_edn::instant::write(&mut text, *ms);
                text.chars().take("2024-01-01T00:00:00.000".len()).collect()
            }
            Cell::Decimal(cents) | Cell::Double(cents) => format!("{}.{:02}", cents / 100, cents % 100),
            Cell::Ref(_, number) => number.to_string(),
        }
    }

    /// The value as an SQL literal.
    pub fn sql(&self) -> String {
        match self {
            Cell::Null => "null".to_string(),
            Cell::Text(text) | Cell::Keyword(text) => format!("'{}'", text.replace('\'', "''")),
            Cell::Instant(_) => format!("timestamp '{}'", self.csv()),
            _ => self.csv(),
        }
    }

    /// The SQL type of a parameter with this value.
    pub fn sql_type(&self) -> &'static str {
        match self {
            Cell::Null | Cell::Long(_) | Cell::Ref(..) => "bigint",
            Cell::Text(_) | Cell::Keyword(_) => "text",
            Cell::Instant(_) => "timestamp",
            Cell::Decimal(_) => "numeric",
            Cell::Double(_) => "float8",
        }
    }
}

impl Change {
    /// The entity map that makes the change.
    pub fn entity_map(&self) -> Result<Edn> {
        let (Change::Insert(row) | Change::Update(row)) = self;
        row.entity_map()
    }

    /// The SQL statements that make the change, on one line.
    pub fn sql(&self) -> String {
        let insert = |(table, row)| format!("insert into {table} values ({row}) on conflict do nothing;");
        match self {
            Change::Insert(row) => row.sql_rows(Cell::sql).into_iter().map(insert).collect(),
            Change::Update(row) => {
                update_statement(row) + &row.link_rows(Cell::sql).map(insert).collect::<String>()
            }
        }
    }
}

fn update_statement(row: &Row) -> String {
    if row.cells.is_empty() {
        return String::new();
    }
    let cells: Vec<String> =
        row.cells.iter().map(|(column, cell)| format!("{column}={}", cell.sql())).collect();
    format!("update {}s set {} where number={};", row.table, cells.join(","), row.number)
}

/// The number of the frequently updated row `rank` in a table of `count` rows.
pub fn hot_row(rank: u64, count: u64) -> u64 {
    (2 * (rank % HOT_ROWS) + 1) * count / (2 * HOT_ROWS)
}

/// A string of `count` words.
pub fn words(random: &mut Random, count: u64) -> Cell {
    const WORDS: [&str; 16] = [
        "login", "fails", "after", "update", "slow", "page", "export", "missing", "button", "search", "when",
        "empty", "report", "mobile", "today", "again",
    ];
    Cell::Text((0..count).map(|_| random.pick(&WORDS)).collect::<Vec<_>>().join(" "))
}
