//! Prints transactions and net changes: as text for a terminal, or as one row per datom for programs.
//!
//! Text has every value as EDN on one line, so data cannot imitate a line of the listing.

use std::io::Write;
use std::rc::Rc;

use annals_client::answer::Shape;
use annals_client::{Edn, Row};
use annals_edn::{Error, Node};
use annals_operations::clock::time;
use annals_operations::export::reader::Reader;
use annals_operations::export::references::{is_transaction, is_users};
use annals_operations::failure::Failure;
use annals_operations::history::log::{Datom, Transaction};
use annals_operations::history::names::{Labels, MAX_ENTITIES, Names, Stamp};
use annals_wire::v1::ResultShape;

use crate::args::{Format, HistoryFormat};
use crate::output::table::one_line;
use crate::output::{Out, Printer, keyed_header, printer, stdout};

const COLUMNS: [&str; 8] =
    ["t", "time", "author", "original-author", "added", "entity", "attribute", "value"];

/// A datom, and the transaction that it is from.
pub struct Change {
    pub datom: Datom,
    pub stamp: Rc<Stamp>,
}

/// Prints the transactions of a log.
pub struct LogPrinter<'a> {
    reader: &'a Reader<'a>,
    sink: Sink,
    /// Read when it is first needed, and again after a change of the schema.
    names: Option<Names>,
    /// The transactions whose entities are looked up together.
    page: Vec<Transaction>,
    page_datoms: usize,
}

enum Sink {
    /// `{:t 5 :data [[e a v tx added] …]}`
    Maps(Out),
    Text(Out),
    Rows(Rows),
}

/// Prints [`COLUMNS`].
struct Rows(Box<dyn Printer>, Shape);

impl<'a> LogPrinter<'a> {
    pub fn new(reader: &'a Reader<'a>, format: HistoryFormat) -> LogPrinter<'a> {
        let sink = match format.of_rows() {
            None => Sink::Text(stdout()),
            Some(Format::Edn) => Sink::Maps(stdout()),
            Some(format) => Sink::Rows(Rows::new(format)),
        };
        LogPrinter { reader, sink, names: None, page: Vec::new(), page_datoms: 0 }
    }

    /// Prints `transaction`, at the latest in [`LogPrinter::end`].
    pub async fn add(&mut self, transaction: Transaction) -> Result<(), Failure> {
        if let Sink::Maps(out) = &mut self.sink {
            return Ok(writeln!(out, "{}", as_map(transaction))?);
        }
        self.page_datoms += transaction.datoms.len();
        self.page.push(transaction);
        if self.page_datoms >= MAX_ENTITIES { self.print_page().await } else { Ok(()) }
    }

    /// Writes everything so far. Except in JSON, more transactions can follow.
    pub async fn end(&mut self) -> Result<(), Failure> {
        self.print_page().await?;
        Ok(match &mut self.sink {
            Sink::Maps(out) | Sink::Text(out) => out.flush(),
            Sink::Rows(rows) => rows.0.end(),
        }?)
    }

    async fn print_page(&mut self) -> Result<(), Failure> {
        let page = std::mem::take(&mut self.page);
        self.page_datoms = 0;
        if page.is_empty() {
            return Ok(());
        }
        let datoms = || page.iter().flat_map(|transaction| &transaction.datoms);
        let changes_schema = datoms().any(|datom| !is_users(datom.e) && !is_transaction(datom.e));
        let names = match self.names.take().filter(|_| !changes_schema) {
            Some(names) => self.names.insert(names),
            None => self.names.insert(Names::read(self.reader).await?),
        };
        match &mut self.sink {
            Sink::Maps(_) => {}
            Sink::Text(out) => {
                let text = Text { labels: names.labels(self.reader, datoms()).await?, names };
                page.iter().try_for_each(|transaction| text.transaction(out, transaction))?;
            }
            Sink::Rows(rows) => {
                for transaction in &page {
                    let stamp = names.stamp(transaction);
                    transaction.datoms.iter().try_for_each(|datom| rows.print(&stamp, datom))?;
                }
            }
        }
        Ok(())
    }
}

/// Prints `changes`, which are sorted by entity.
pub async fn print_changes(
    reader: &Reader<'_>,
    names: &Names,
    changes: &[Change],
    format: HistoryFormat,
) -> Result<(), Failure> {
    if let Some(format) = format.of_rows() {
        let mut rows = Rows::new(format);
        changes.iter().try_for_each(|change| rows.print(&change.stamp, &change.datom))?;
        return Ok(rows.0.end()?);
    }
    let text = Text::of(reader, names, changes.iter().map(|change| &change.datom)).await?;
    let mut out = stdout();
    for changes in changes.chunk_by(|one, other| one.datom.e == other.datom.e) {
        writeln!(out, "{}", one_line(&text.labels.of(changes[0].datom.e)))?;
        for Change { datom, stamp } in changes {
            writeln!(out, "  {}  ; {}", text.fact(datom), describe(stamp))?;
        }
    }
    Ok(out.flush()?)
}

/// Writes datoms under their entities.
pub struct Text<'a> {
    names: &'a Names,
    labels: Labels,
}

impl<'a> Text<'a> {
    /// Looks up the entities of `datoms`.
    pub async fn of(
        reader: &Reader<'_>,
        names: &'a Names,
        datoms: impl Iterator<Item = &Datom>,
    ) -> Result<Text<'a>, Error> {
        Ok(Text { names, labels: names.labels(reader, datoms).await? })
    }

    /// Writes `datoms`, in which those of one entity are adjacent.
    pub fn entities<'d>(
        &self,
        out: &mut impl Write,
        datoms: impl Iterator<Item = &'d Datom>,
    ) -> std::io::Result<()> {
        let mut entity = None;
        for datom in datoms {
            if entity.replace(datom.e) != Some(datom.e) {
                writeln!(out, "  {}", one_line(&self.labels.of(datom.e)))?;
            }
            writeln!(out, "    {}", self.fact(datom))?;
        }
        Ok(())
    }

    fn transaction(&self, out: &mut impl Write, transaction: &Transaction) -> std::io::Result<()> {
        writeln!(out, "{}", describe(&self.names.stamp(transaction)))?;
        let datoms = transaction.datoms.iter().filter(|datom| !self.names.is_stamp(transaction.t, datom));
        let (annotations, others): (Vec<_>, Vec<_>) = datoms.partition(|it| it.e == transaction.entity());
        for datom in annotations {
            writeln!(out, "  {}", self.value(datom))?;
        }
        self.entities(out, others.into_iter())
    }

    fn fact(&self, datom: &Datom) -> String {
        format!("{} {}", if datom.added { '+' } else { '-' }, self.value(datom))
    }

    fn value(&self, datom: &Datom) -> String {
        let value = self.names.target(datom).map_or_else(|| datom.v.to_string(), |e| self.labels.of(e));
        one_line(&format!("{} {value}", datom.a))
    }
}

/// `t 5 at 2026-01-31T12:00:00.000Z by ana`. Any writer can claim an original author, so the principal is always shown.
pub fn describe(stamp: &Stamp) -> String {
    let name = |author: &Edn| match author.as_str() {
        Some(name)
            if !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || ":@._-".contains(c)) =>
        {
            name.to_owned()
        }
        _ => one_line(&author.to_string()),
    };
    let time =
        if let Node::Instant(ms) = stamp.time.node { format!(" at {}", time(ms)) } else { String::new() };
    let author = match (stamp.original_author.is_nil(), stamp.author.is_nil()) {
        (true, true) => String::new(),
        (true, false) => format!(" by {}", name(&stamp.author)),
        (false, true) => format!(" by {} (imported)", name(&stamp.original_author)),
        (false, false) => {
            format!(" by {} (imported by {})", name(&stamp.original_author), name(&stamp.author))
        }
    };
    format!("t {}{time}{author}", stamp.t)
}

impl Rows {
    fn new(format: Format) -> Rows {
        let header = keyed_header(ResultShape::Bag, &COLUMNS);
        Rows(printer(format, &header), Shape::of(&header))
    }

    fn print(&mut self, stamp: &Stamp, datom: &Datom) -> std::io::Result<()> {
        let row: Row = vec![
            Edn::long(stamp.t),
            stamp.time.clone(),
            stamp.author.clone(),
            stamp.original_author.clone(),
            Edn::bool(datom.added),
            Edn::long(datom.e),
            Node::Keyword(datom.a.clone()).into(),
            datom.v.clone(),
        ];
        self.0.row(&self.1, row)
    }
}

fn as_map(transaction: Transaction) -> Edn {
    let (t, tx) = (transaction.t, transaction.entity());
    let vector = |Datom { e, a, v, added }| {
        Edn::vector(vec![Edn::long(e), Node::Keyword(a).into(), v, Edn::long(tx), Edn::bool(added)])
    };
    let data = Edn::vector(transaction.datoms.into_iter().map(vector).collect());
    Edn::map(vec![(Edn::keyword("t"), Edn::long(t)), (Edn::keyword("data"), data)])
}
