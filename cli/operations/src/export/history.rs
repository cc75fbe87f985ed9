//! `annals export --history`: writes the log as dated transactions that recreate it in an empty database
//! (docs/design/writing.md#imports-and-schema-files).
//!
//! [`translate`] turns each transaction of the log into the facts that must be stated, [`split`] divides it if it would be
//! too large, and [`encode`] writes it, with the [`ids`] that the copy will allocate and the [`schema`] that it will have.
//! The log is read twice. The first pass finds the rules that a replay could violate, and the second moves them to the
//! end ([`deferred`]), where [`backfill`] orders the composites.
//!
//! ```text
//! {:annals/history 1 :schema-flexibility :write}
//! [{:db/id 8796093022210 :db/txInstant #inst "2021-02-01"} {:db/id "13194139534312" :bin/count 10}]
//! [{:db/id 8796093022211 :db/txInstant #inst "2021-03-01"} [:db/retract 13194139534312 :bin/count 10]]
//! {:annals/end true}
//! ```
//!
//! A transaction states its datoms with the attribute names of its time, and omits what the database derives: composite
//! tuples, replaced values and the lists of installed attributes. The source is the log, because the history view omits
//! values without history. Excisions are not replayed, because each would start an index job to erase data that the
//! copy never had.

mod backfill;
mod deferred;
mod encode;
mod ids;
mod schema;
mod split;
mod translate;

use std::collections::HashMap;
use std::io::Write;

use annals_client::{Client, Edn};
use annals_edn::{Code, Error, Keyword};
use annals_wire::v1::SchemaFlexibility;

use super::reader::Reader;
use crate::failure::Failure;
use crate::history::log::{Datom, Log};
use crate::history::names::{ORIGINAL_AUTHOR, PRINCIPAL};
use deferred::Deferred;
use schema::{Fact, Schema};
use translate::{Authors, IMPORTERS, Translator};

/// The key of the first form, whose value is the version of the format.
pub const HEADER: &str = "annals/history";
/// The version of the format, which the header states.
pub const VERSION: i64 = 1;
/// The key of the header that has the option of the same name.
pub const FLEXIBILITY: &str = "schema-flexibility";
/// The key of the last form, without which a file is truncated.
pub const END: &str = "annals/end";

/// Writes the history at the basis of `reader`, and calls `advance` after each transaction that either pass has read.
/// `is_restricted` is true if a policy hides a part of it. Returns the warnings about what differs in the copy.
///
/// # Errors
/// A request fails, or `out` cannot be written.
pub async fn write(
    reader: &Reader<'_>,
    is_restricted: bool,
    mut out: impl Write,
    advance: impl Fn(),
) -> Result<Vec<String>, Failure> {
    let flexibility = flexibility(reader.client, reader.database).await?;
    let mut source = Transactions::new(reader).await?;
    let (schema, authors) = (source.built_in().await?, source.authors().await?);
    let translator = |deferred| Translator::new(schema.clone(), authors, flexibility == "read", deferred);

    writeln!(out, "{{:{HEADER} {VERSION} :{FLEXIBILITY} :{flexibility}}}")?;
    let mut survey = translator(Deferred::default());
    source.replay(&mut survey, &mut std::io::sink(), &advance).await?;

    let mut translator = translator(survey.into_needed(is_restricted));
    source.replay(&mut translator, &mut out, &advance).await?;
    let mut warnings = deferred::write(reader, &mut translator, &mut out).await?;
    writeln!(out, "{{:{END} true}}")?;
    out.flush()?;
    if translator.excisions > 0 {
        warnings.push(format!("warning: not exported: the records of excisions ({})", translator.excisions));
    }
    if let Some(first) = translator.splits.first() {
        warnings.push(format!(
            "warning: transactions are split into several with the same time ({}, the first at t {first}); only the last \
             part has the annotations, and later transactions have another t in the copy",
            translator.splits.len()
        ));
    }
    Ok(warnings)
}

/// The `--schema-flexibility` of a database, which determines the ids that it allocates.
///
/// # Errors
/// The databases cannot be listed.
pub async fn flexibility(client: &Client, database: &str) -> Result<&'static str, Error> {
    // The transactors do not know the databases of stores, and a read at the level `session` must not need them.
    let databases = client.databases_of_peers().await?;
    match databases.iter().find(|found| found.name == database).and_then(|found| found.options) {
        Some(options) if options.schema_flexibility() == SchemaFlexibility::Read => Ok("read"),
        Some(_) => Ok("write"),
        None => Err(Error::new(Code::DbNotFound, format!("the database {database} is not listed"))),
    }
}

/// Reads the log with the ids of attributes, which it has by their current names.
struct Transactions<'a> {
    reader: &'a Reader<'a>,
    attributes: HashMap<Keyword, i64>,
}

impl<'a> Transactions<'a> {
    async fn new(reader: &'a Reader<'a>) -> Result<Transactions<'a>, Error> {
        let query = "[:find ?name ?a :where [_ :db.install/attribute ?a] [?a :db/ident ?name]]";
        let rows = reader.rows(query, &[]).await?;
        let attributes =
            rows.iter().filter_map(|row| Some((row[0].as_keyword()?.clone(), row[1].as_long()?)));
        Ok(Transactions { reader, attributes: attributes.collect() })
    }

    /// The schema of an empty database.
    async fn built_in(&self) -> Result<Schema, Error> {
        let query = "[:find ?e ?name ?a ?v :in $ ?first \
                     :where [?e :db/ident] [(< ?e ?first)] [?e ?a ?v] [?a :db/ident ?name]]";
        let rows = self.reader.rows(query, &[ids::FIRST_ELEMENT.to_string()]).await?;
        let fact = |row: &Vec<Edn>| {
            let (e, name, a) = (row[0].as_long()?, row[1].as_keyword()?.clone(), row[2].as_long()?);
            ids::is_element(e).then(|| Fact { e, a, name, v: row[3].clone(), added: true })
        };
        let mut schema = Schema::default();
        schema.apply(&Vec::from_iter(rows.iter().filter_map(fact)));
        Ok(schema)
    }

    async fn authors(&self) -> Result<Authors, Error> {
        let (author, importers) = (self.entid(ORIGINAL_AUTHOR).await?, self.entid(IMPORTERS).await?);
        Ok(Authors::new(self.entid(PRINCIPAL).await?, author, importers))
    }

    /// The entity that has or had `name`.
    async fn entid(&self, name: &str) -> Result<Option<i64>, Error> {
        let query = "[:find ?e :in $ ?name :where [(entid $ ?name) ?e]]";
        Ok(self.reader.rows(query, &[format!(":{name}")]).await?.first().and_then(|row| row[0].as_long()))
    }

    async fn replay(
        &mut self,
        translator: &mut Translator,
        out: &mut impl Write,
        advance: &impl Fn(),
    ) -> Result<(), Failure> {
        let mut log = Log::open(self.reader, None, None).await?;
        while let Some(mut transaction) = log.next().await? {
            transaction.drop_void_retractions();
            let mut facts = Vec::with_capacity(transaction.datoms.len());
            for Datom { e, a: name, v, added } in transaction.datoms {
                facts.push(Fact { e, a: self.attribute(&name).await?, name, v, added });
            }
            translator.write(transaction.t, facts, out)?;
            advance();
        }
        Ok(())
    }

    /// An attribute whose ident was retracted has its last name, or its id if another entity has taken that.
    async fn attribute(&mut self, name: &Keyword) -> Result<i64, Error> {
        if let Some(a) = self.attributes.get(name).copied().or_else(|| name.as_str().parse().ok()) {
            return Ok(a);
        }
        let unknown = || Error::new(Code::Internal, format!("the log has the unknown attribute {name}"));
        let a = self.entid(name.as_str()).await?.ok_or_else(unknown)?;
        self.attributes.insert(name.clone(), a);
        Ok(a)
    }
}
