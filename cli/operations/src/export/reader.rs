//! Runs the queries and scans of an export or import against one database value.

use annals_client::{Client, Edn, Read, Results, Row};
use annals_edn::{Error, Keyword, Node};
use annals_wire::v1::{DatomsMode, IndexKind, View};

/// A database, and the basis and view in which it is read.
pub struct Reader<'a> {
    /// The connection.
    pub client: &'a Client,
    /// The name of the database.
    pub database: &'a str,
    /// The view, and the options of each read.
    pub read: Read,
}

/// The entity, attribute and value of each datom of an index.
pub struct Facts(Results);

impl<'a> Reader<'a> {
    /// Reads at least what `client` has seen.
    pub fn latest(client: &'a Client, database: &'a str) -> Reader<'a> {
        Reader { client, database, read: Read::default() }
    }

    /// The same database value without its view.
    pub fn present(&self) -> Reader<'a> {
        Reader { read: Read { view: View::default(), ..self.read.clone() }, ..*self }
    }

    /// The same with all past assertions and retractions.
    pub fn history(&self) -> Reader<'a> {
        let view = View { history: true, ..self.read.view };
        Reader { read: Read { view, ..self.read.clone() }, ..*self }
    }

    /// All rows of a query.
    pub async fn rows(&self, query: &str, args: &[String]) -> Result<Vec<Row>, Error> {
        let (mut results, mut rows) =
            (self.client.query(self.database, query, args, &self.read).await?, Vec::new());
        while let Some(row) = results.next().await? {
            rows.push(row);
        }
        Ok(rows)
    }

    /// Starts reading the datoms of `attribute`, or of all attributes, by entity.
    pub async fn scan(&self, attribute: Option<&Keyword>) -> Result<Facts, Error> {
        let index = if attribute.is_some() { IndexKind::Aevt } else { IndexKind::Eavt };
        let components = Vec::from_iter(attribute.map(ToString::to_string));
        self.client.datoms(self.database, index, DatomsMode::Datoms, &components, &self.read).await.map(Facts)
    }
}

impl Facts {
    /// The next datom.
    pub async fn next(&mut self) -> Result<Option<(i64, Keyword, Edn)>, Error> {
        while let Some(row) = self.0.next().await? {
            let mut row = row.into_iter().map(|cell| cell.node);
            if let (Some(Node::Long(entity)), Some(Node::Keyword(attribute)), Some(value)) =
                (row.next(), row.next(), row.next())
            {
                return Ok(Some((entity, attribute, Edn::new(value))));
            }
        }
        Ok(None)
    }
}
