//! Writes the result of a query in the collections that Datahike returns.

use annals_edn::{Edn, read_one};
use annals_wire::v1::{ResultShape, ReturnKeyKind};
use annals_wire::{Rows, v1};

use crate::Result;
use crate::api::read::stream::Event;
use crate::http::buffering::Encoder;
use crate::http::datahike::format::Format;
use crate::http::datahike::writer::{Collection, Writer};

/// The encoder of one result.
pub struct Results {
    writer: Writer,
    shape: ResultShape,
    /// The keys of each row, if rows are maps.
    keys: Vec<Edn>,
    has_rows: bool,
    /// The plan, if the result is wrapped in the map of `query-stats`.
    stats: Option<Edn>,
}

impl Results {
    /// Writes the result alone.
    pub fn new(format: Format) -> Results {
        let (shape, keys) = (ResultShape::Unspecified, Vec::new());
        Results { writer: Writer::new(format), shape, keys, has_rows: false, stats: None }
    }

    /// Writes a map of `:query`, `:ret` and `:stats`.
    pub fn with_stats(format: Format, query: Edn) -> Results {
        let mut results = Results { stats: Some(Edn::nil()), ..Results::new(format) };
        results.writer.begin(Collection::Map(3));
        for form in [Edn::keyword("query"), query, Edn::keyword("ret")] {
            results.writer.form(&form);
        }
        results
    }

    fn begin(&mut self, header: &v1::ResultHeader) {
        self.shape = header.shape();
        self.keys = header.return_keys.as_ref().map(keys_of).unwrap_or_default();
        // Datahike returns aggregates in a vector.
        let has_only_variables = header.columns.iter().all(|column| column.name.starts_with('?'));
        if self.shape == ResultShape::Set && self.keys.is_empty() && has_only_variables {
            self.writer.begin(Collection::Set);
        } else if !self.is_single() {
            self.writer.begin(Collection::Vector);
        }
    }

    fn write(&mut self, rows: &Rows<'_>) -> Result<()> {
        for row in 0..rows.len() {
            let form = match self.shape {
                ResultShape::Collection | ResultShape::Scalar => rows.edn(row, 0)?,
                _ if self.keys.is_empty() => Edn::vector(rows.row(row)?),
                _ => Edn::map(self.keys.iter().cloned().zip(rows.row(row)?).collect()),
            };
            self.writer.form(&form);
            self.has_rows = true;
        }
        Ok(())
    }

    fn is_single(&self) -> bool {
        matches!(self.shape, ResultShape::Tuple | ResultShape::Scalar)
    }
}

impl Encoder for Results {
    fn event(&mut self, event: Event, out: &mut Vec<u8>) -> Result<()> {
        match event {
            Event::Header(header) => self.begin(&header),
            Event::Chunk(chunk) => self.write(&Rows::new(&chunk)?)?,
            Event::Trailer(trailer) => {
                if let Some(stats) = &mut self.stats {
                    // A caller with a policy gets none.
                    *stats = read_one(&trailer.stats).unwrap_or_else(|_| Edn::nil());
                }
            }
        }
        out.append(&mut self.writer.take());
        Ok(())
    }

    fn end(&mut self, out: &mut Vec<u8>) -> Result<()> {
        if !self.is_single() {
            self.writer.end();
        } else if !self.has_rows {
            self.writer.form(&Edn::nil());
        }
        if let Some(stats) = &self.stats {
            self.writer.form(&Edn::keyword("stats"));
            self.writer.form(stats);
            self.writer.end();
        }
        out.append(&mut self.writer.take());
        Ok(())
    }
}

fn keys_of(keys: &v1::ReturnKeys) -> Vec<Edn> {
    let key = |name: &String| match keys.kind() {
        ReturnKeyKind::String => Edn::string(name.as_str()),
        ReturnKeyKind::Symbol => Edn::symbol(name.as_str()),
        ReturnKeyKind::Keyword | ReturnKeyKind::Unspecified => Edn::keyword(name.as_str()),
    };
    keys.names.iter().map(key).collect()
}
