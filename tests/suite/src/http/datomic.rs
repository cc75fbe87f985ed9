//! Datomic's client protocol, in chunks of three rows.
//!
//! The protocol has no filters, entities, seeks, return maps or find specifications other than a relation.

use std::collections::hash_map::{Entry, HashMap};

use annals_edn::{Edn, Error, Keyword, Node};
use annals_formats::transit::{self, Encoding};

use super::{
    Endpoint, Fields, declared_inputs, fault, map, member, other_view, point, rejection, tempids,
    view_fields, walk_fields,
};
use crate::columns::Query;
use crate::remote::RemoteDatabase;
use crate::system::{Attribute, Committed, Count, Database, Datom, Datoms, Point, Source, View};

const CHUNK_ROWS: i64 = 3;

pub(super) struct Datomic {
    pub(super) remote: RemoteDatabase,
    pub(super) endpoint: Endpoint,
}

impl Datomic {
    fn call(&self, operation: &str, mut fields: Fields) -> Result<Edn, Error> {
        fields.push(("op", Edn::keyword(operation)));
        let body = transit::to_bytes(&map(fields), Encoding::MessagePack);
        let (is_success, body) =
            self.remote.wait(self.endpoint.post("/", "application/transit+msgpack", body))?;
        let body = transit::read(&body, Encoding::MessagePack).map_err(fault)?;
        if is_success {
            return Ok(body);
        }
        let code = member(&body, "db/error", Edn::as_keyword)?.name().to_uppercase().replace('-', "_");
        Err(rejection(&code, body.get("cognitect.anomalies/message"), body.get("annals/details")))
    }

    /// The latest committed value.
    fn present(&self) -> Result<Fields, Error> {
        let name = ("db-name", Edn::string(&*self.remote.name));
        Ok(database_fields(&self.call("datomic.catalog/resolve-db", vec![name])?))
    }

    fn speculate(&self, mut database: Fields, tx_data: &Edn) -> Result<Edn, Error> {
        database.push(("tx-data", tx_data.clone()));
        self.call("with", database)
    }

    /// The value of a source, without its view.
    fn basis(&self, source: &Source) -> Result<Fields, Error> {
        let Some(tx_data) = &source.with else { return self.present() };
        Ok(database_fields(member(&self.speculate(self.present()?, tx_data)?, "db-after", Some)?))
    }

    fn value(&self, source: &Source) -> Result<Fields, Error> {
        Ok([self.basis(source)?, view_fields(&source.view)].concat())
    }

    /// The rows of all chunks.
    fn rows(&self, operation: &str, mut fields: Fields) -> Result<Vec<Edn>, Error> {
        if fields.iter().all(|(key, _)| *key != "limit") {
            fields.push(("limit", Edn::long(-1)));
        }
        fields.push(("chunk", Edn::long(CHUNK_ROWS)));
        let (mut chunk, mut rows) = (self.call(operation, fields)?, Vec::new());
        loop {
            rows.extend_from_slice(member(&chunk, "data", Edn::as_seq)?);
            let Some(token) = chunk.get("next-token") else { return Ok(rows) };
            chunk = self.call("next", vec![("next-token", token.clone())])?;
        }
    }

    /// Converts datoms, whose attributes are ids in `database`.
    fn datoms_of(&self, database: &Fields, rows: &[Edn]) -> Result<Vec<Datom>, Error> {
        let mut idents = HashMap::new();
        let datom = |row: &Edn| {
            let mut parts =
                row.as_tagged().and_then(|(_, parts)| parts.as_seq()).ok_or_else(|| fault(row))?.to_vec();
            let attribute = parts.get_mut(1).ok_or_else(|| fault(row))?;
            let id = attribute.as_long().ok_or_else(|| fault(row))?;
            if let Entry::Vacant(entry) = idents.entry(id) {
                entry.insert(self.ident_of(database, attribute)?);
            }
            *attribute = Edn::new(Node::Keyword(idents[&id].clone()));
            crate::remote::datom(&parts)
        };
        rows.iter().map(datom).collect()
    }

    fn ident_of(&self, database: &Fields, attribute: &Edn) -> Result<Keyword, Error> {
        let pull = vec![("selector", Edn::string("[:db/ident]")), ("eid", attribute.clone())];
        let pulled = self.call("pull", [database.clone(), pull].concat())?;
        member(member(&pulled, "result", Some)?, "db/ident", Edn::as_keyword).cloned()
    }

    fn committed(&self, report: &Edn) -> Result<Committed, Error> {
        let after = member(report, "db-after", Some)?;
        let datoms = self.datoms_of(&database_fields(after), member(report, "tx-data", Edn::as_seq)?)?;
        let Some(&Datom { tx, v: Edn { node: Node::Instant(instant), .. }, .. }) = datoms.first() else {
            return Err(fault(report));
        };
        Ok(Committed { t: member(after, "t", Edn::as_long)?, tx, instant, tempids: tempids(report)?, datoms })
    }

    fn scan(&self, operation: &str, source: &Source, fields: Fields) -> Result<Vec<Datom>, Error> {
        let rows = self.rows(operation, [self.value(source)?, fields].concat())?;
        self.datoms_of(&self.basis(source)?, &rows)
    }
}

fn database_fields(database: &Edn) -> Fields {
    let keys = ["database-id", "t", "next-token"].into_iter();
    keys.filter_map(|key| Some((key, database.get(key)?.clone()))).collect()
}

/// Whether the protocol can return the result of a query. An invalid query is sent.
fn is_relation(query: &Edn) -> bool {
    let is_key =
        |form: &Edn| ["keys", "strs", "syms"].contains(&form.as_keyword().map_or("", Keyword::as_str));
    let find = query.get("find").and_then(Edn::as_seq);
    let elements = find.or(query.as_seq().and_then(|items| items.get(1..))).unwrap_or_default();
    let mut elements = elements.iter().take_while(|form| form.as_keyword().is_none());
    let has_keys = query.as_seq().unwrap_or_default().iter().any(is_key)
        || query.as_map().unwrap_or_default().iter().any(|(key, _)| is_key(key));
    !has_keys && !elements.any(|form| form.as_vector().is_some() || form.to_string() == ".")
}

impl Database for Datomic {
    fn transact(&mut self, tx_data: &Edn) -> Result<Committed, Error> {
        self.remote.wait_for_next_millisecond();
        let fields = vec![("tx-id", Edn::uuid(fastrand::u128(..))), ("tx-data", tx_data.clone())];
        let committed = self.committed(&self.call("transact", [self.present()?, fields].concat())?)?;
        self.remote.follow(committed)
    }

    fn with(&self, view: &View, tx_data: &Edn) -> Result<Committed, Error> {
        self.committed(&self.speculate([self.present()?, view_fields(view)].concat(), tx_data)?)
    }

    fn query(&self, source: &Source, query: &Edn, args: &[Edn]) -> Result<Edn, Error> {
        let has_filter = |(key, _): &(Edn, Edn)| *key == Edn::keyword("filter");
        let is_filtered =
            !source.filters.is_empty() || args.iter().filter_map(other_view).flatten().any(has_filter);
        if !is_filtered
            && let Ok(parsed) = Query::of(query)
            && let Some(relation) = parsed.as_relation()
        {
            let rows = self.query(source, &relation, args)?;
            return Ok(parsed.shape().of_rows(rows.as_seq().expect("a relation is a vector")));
        }
        if is_filtered || !is_relation(query) {
            return self.remote.query(source, query, args);
        }
        let present = map(self.present()?).as_map().unwrap_or_default().to_vec();
        let input = |argument| {
            other_view(argument).map_or(argument.clone(), |view| Edn::map([&present, view].concat()))
        };
        let mut args: Vec<Edn> = args.iter().map(input).collect();
        if let Some(at) = declared_inputs(query).iter().position(|input| input.is_main) {
            args.insert(at.min(args.len()), map(self.value(source)?));
        }
        self.rows("q", vec![("query", query.clone()), ("args", Edn::vector(args))]).map(Edn::vector)
    }

    fn pull(&self, source: &Source, pattern: &Edn, entities: &[Edn]) -> Result<Vec<Edn>, Error> {
        if !source.filters.is_empty() {
            return self.remote.pull(source, pattern, entities);
        }
        let database = self.value(source)?;
        let pull = |entity: &Edn| {
            let fields = vec![("selector", pattern.clone()), ("eid", entity.clone())];
            let result =
                member(&self.call("pull", [database.clone(), fields].concat())?, "result", Some)?.clone();
            // Datomic's client API represents an unknown entity as `{:db/id nil}`.
            Ok(if result.get("db/id").is_some_and(Edn::is_nil) { Edn::nil() } else { result })
        };
        entities.iter().map(pull).collect()
    }

    fn datoms(&self, source: &Source, request: &Datoms<'_>) -> Result<Vec<Datom>, Error> {
        if !source.filters.is_empty() || request.seek {
            return self.remote.datoms(source, request);
        }
        let mut fields = vec![
            ("index", Edn::keyword(request.index)),
            ("components", Edn::vector(request.components.to_vec())),
        ];
        fields.extend(request.limit.map(|limit| ("limit", Edn::long(limit as i64))));
        self.scan("datoms", source, fields)
    }

    fn index_range(
        &self,
        source: &Source,
        attribute: &Edn,
        start: &Edn,
        end: &Edn,
    ) -> Result<Vec<Datom>, Error> {
        if !source.filters.is_empty() {
            return self.remote.index_range(source, attribute, start, end);
        }
        let fields = vec![("attrid", attribute.clone()), ("start", start.clone()), ("end", end.clone())];
        self.scan("index-range", source, fields)
    }

    fn index_pull(&self, source: &Source, request: &Edn) -> Result<Vec<Edn>, Error> {
        if !source.filters.is_empty() {
            return self.remote.index_pull(source, request);
        }
        let mut fields = [self.value(source)?, walk_fields(request)].concat();
        fields.extend(request.get("selector").map(|selector| ("selector", selector.clone())));
        self.rows("index-pull", fields)
    }

    fn tx_range(
        &self,
        source: &Source,
        start: Option<Point>,
        end: Option<Point>,
    ) -> Result<Vec<(i64, Vec<Datom>)>, Error> {
        if *source != Source::default() {
            return self.remote.tx_range(source, start, end);
        }
        let range = vec![("start", start.map_or(Edn::nil(), point)), ("end", end.map_or(Edn::nil(), point))];
        let database = self.present()?;
        let entry = |entry| {
            Ok((
                member(entry, "t", Edn::as_long)?,
                self.datoms_of(&database, member(entry, "data", Edn::as_seq)?)?,
            ))
        };
        self.rows("tx-range", [database.clone(), range].concat())?.iter().map(entry).collect()
    }

    fn entity(&self, source: &Source, entity: &Edn, keys: &[Edn]) -> Result<Edn, Error> {
        self.remote.entity(source, entity, keys)
    }

    fn stats(&self, source: &Source) -> Result<Vec<Count>, Error> {
        self.remote.stats(source)
    }

    fn entid(&self, source: &Source, entity: &Edn) -> Result<Option<i64>, Error> {
        self.remote.entid(source, entity)
    }

    fn ident(&self, source: &Source, entity: &Edn) -> Result<Option<Keyword>, Error> {
        self.remote.ident(source, entity)
    }

    fn attribute(&self, source: &Source, ident: &Keyword) -> Result<Option<Attribute>, Error> {
        self.remote.attribute(source, ident)
    }
}
