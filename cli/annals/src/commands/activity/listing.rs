//! Prints rows in any output format. A table has one line per row: on a narrow terminal, it omits the least important
//! columns and truncates the last one.

use annals_client::Edn;
use indicatif::HumanBytes;

use crate::args::Format;
use crate::output::escape::escaped;
use crate::output::layout::{stdout_width, width_of};
use crate::output::{note, print, print_rows};

/// The number of rows of a table, unless `--limit` is given.
const TABLE_ROWS: usize = 40;
/// Columns are omitted until the last one has this width, or all that it needs.
const MIN_LAST_WIDTH: usize = 24;
/// The spaces between columns.
const GAP: usize = 2;

/// Rows with one cell per column.
pub(super) struct Listing {
    pub(super) columns: Vec<Column>,
    pub(super) rows: Vec<Vec<Cell>>,
}

#[derive(Clone, Copy)]
pub(super) struct Column {
    /// The name in EDN, JSON and CSV.
    key: &'static str,
    /// The name in a table.
    pub(super) title: &'static str,
    /// Of the optional columns, the one with the lowest priority is omitted first.
    priority: Option<u8>,
}

#[derive(Clone)]
pub(super) enum Cell {
    Text(String),
    Count(u64),
    Micros(u64),
    /// Reserved memory.
    Bytes(u64),
    /// An exact number of bytes.
    Size(u64),
    Rate(f64),
}

impl Listing {
    pub(super) fn print(mut self, format: Format, limit: Option<usize>) -> std::io::Result<()> {
        let limit = limit.unwrap_or(if format == Format::Table { TABLE_ROWS } else { usize::MAX });
        let more = self.rows.len().saturating_sub(limit);
        self.rows.truncate(limit);
        if format == Format::Table {
            let (table, omitted) = self.table(stdout_width().map_or(usize::MAX, usize::from));
            print(table)?;
            if !omitted.is_empty() && !self.rows.is_empty() {
                note(format_args!("too narrow for: {}", omitted.join(", ")));
            }
        } else {
            let keys: Vec<&str> = self.columns.iter().map(|column| column.key).collect();
            print_rows(format, &keys, self.rows.iter().map(|row| row.iter().map(Cell::data).collect()))?;
        }
        if more > 0 {
            note(format_args!("{more} more; use --limit to see them"));
        }
        Ok(())
    }

    /// The table for a terminal of `width` columns, and the titles of the columns that it omits.
    fn table(&self, width: usize) -> (String, Vec<&'static str>) {
        let titles = self.columns.iter().map(|column| column.title.to_owned()).collect();
        let mut lines: Vec<Vec<String>> = vec![titles];
        lines.extend(self.rows.iter().map(|row| row.iter().map(Cell::shown).collect()));
        let widest = |at: usize| lines.iter().map(|line| usize::from(width_of(&line[at]))).max().unwrap_or(0);
        let last = self.columns.len() - 1;
        let mut kept: Vec<(usize, usize)> = (0..last).map(|at| (at, widest(at) + GAP)).collect();
        let (mut omitted, room) = (Vec::new(), width.saturating_sub(widest(last).min(MIN_LAST_WIDTH)));
        while kept.iter().map(|(_, width)| width).sum::<usize>() > room {
            let optional = kept.iter().filter_map(|(at, _)| Some((self.columns[*at].priority?, *at)));
            let Some((_, least)) = optional.min() else { break };
            kept.retain(|(at, _)| *at != least);
            omitted.push(self.columns[least].title);
        }
        let mut table = String::new();
        for line in &lines {
            let padded = |(at, width): &(usize, usize)| {
                let used = if line[*at].is_empty() { 0 } else { usize::from(width_of(&line[*at])) };
                format!("{}{}", line[*at], " ".repeat(width - used))
            };
            let whole = kept.iter().map(padded).collect::<String>() + &line[last];
            table.extend([fitted(whole.trim_end(), width).as_str(), "\n"]);
        }
        (table, omitted)
    }
}

/// `line`, or as much of it as fits in `width` together with an ellipsis.
fn fitted(line: &str, width: usize) -> String {
    if usize::from(width_of(line)) <= width {
        return line.to_owned();
    }
    let ends: Vec<usize> = line.char_indices().map(|(at, _)| at).collect();
    let fitting = ends.partition_point(|end| usize::from(width_of(&line[..*end])) < width);
    format!("{}…", &line[..ends[fitting.saturating_sub(1)]])
}

impl Column {
    pub(super) const fn new(key: &'static str, title: &'static str) -> Column {
        Column { key, title, priority: None }
    }

    /// Lets a narrow table omit this column.
    pub(super) const fn optional(self, priority: u8) -> Column {
        Column { priority: Some(priority), ..self }
    }
}

impl Cell {
    pub(super) fn text(text: &str) -> Cell {
        Cell::Text(text.to_owned())
    }

    /// The cell for people, on one line.
    pub(super) fn shown(&self) -> String {
        match *self {
            Cell::Text(ref text) => {
                escaped(&text.split_whitespace().collect::<Vec<_>>().join(" ")).into_owned()
            }
            Cell::Count(count) => count.to_string(),
            Cell::Micros(us @ ..1_000) => format!("{us} µs"),
            Cell::Micros(us @ ..1_000_000) => format!("{:.1} ms", us as f64 / 1e3),
            Cell::Micros(us) => format!("{:.1} s", us as f64 / 1e6),
            // A server does not account for less.
            Cell::Bytes(0) => "<1 MiB".to_owned(),
            Cell::Bytes(bytes) | Cell::Size(bytes) => HumanBytes(bytes).to_string(),
            Cell::Rate(rate) => format!("{rate:.1}"),
        }
    }

    /// The cell for programs. Times are in milliseconds.
    fn data(&self) -> Edn {
        match *self {
            Cell::Text(ref text) => Edn::string(text.as_str()),
            Cell::Count(count) | Cell::Bytes(count) | Cell::Size(count) => {
                Edn::long(count.try_into().unwrap_or(i64::MAX))
            }
            Cell::Micros(us) => Edn::double(us as f64 / 1e3),
            Cell::Rate(rate) => Edn::double((rate * 1e3).round() / 1e3),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing() -> Listing {
        let server = Column::new("server", "server").optional(1);
        let columns = vec![Column::new("elapsed-ms", "time"), server, Column::new("text", "text")];
        let text = Cell::text("[:find ?e\n  :where [?e :a/b \"\x1b[2J潮汐\"]]");
        Listing { columns, rows: vec![vec![Cell::Micros(1_250_000), Cell::text("peer-1"), text]] }
    }

    #[test]
    fn a_narrow_table_omits_columns_and_truncates_the_text() {
        let wide = "time   server  text\n1.2 s  peer-1  [:find ?e :where [?e :a/b \"\\u001b[2J潮汐\"]]\n";
        assert_eq!(listing().table(usize::MAX), (wide.to_owned(), vec![]));
        assert_eq!(
            listing().table(24),
            ("time   text\n1.2 s  [:find ?e :where…\n".to_owned(), vec!["server"])
        );
        for width in 1..70 {
            assert!(usize::from(width_of(&listing().table(width).0)) <= width, "{width}");
        }
    }
}
