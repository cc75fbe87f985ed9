//! The native API. Requests and responses are typed JSON, and queries and patterns are strings of EDN.

use annals_edn::{Edn, Error, Keyword, Node, instant};
use annals_formats::json::{self, Style};

use super::{
    Endpoint, Fields, declared_inputs, fault, map, member, other_view, point, rejection, tempids,
    view_fields, walk_fields,
};
use crate::remote::{RemoteDatabase, datom};
use crate::system::{Attribute, Committed, Count, Database, Datom, Datoms, Point, Source, View};

pub(super) struct Native {
    pub(super) remote: RemoteDatabase,
    pub(super) endpoint: Endpoint,
}

impl Native {
    fn call(&self, operation: &str, mut fields: Fields) -> Result<Edn, Error> {
        if operation != "stats" {
            fields.push(("typed", Edn::bool(true)));
        }
        let path = format!("/v1/databases/{}/{operation}", self.remote.name);
        let body = json::to_string(&map(fields), Style::Typed).into_bytes();
        let (is_success, body) = self.remote.wait(self.endpoint.post(&path, "application/json", body))?;
        let body = json::read(&body).and_then(json::value).map_err(fault)?;
        if is_success {
            return Ok(body);
        }
        Err(rejection(member(&body, "code", Edn::as_str)?, body.get("detail"), body.get("details")))
    }

    fn read(&self, operation: &str, source: &Source, mut fields: Fields) -> Result<Edn, Error> {
        fields.extend(view_fields(&source.view));
        fields.push(("with", Edn::vector(source.with.iter().map(text).collect())));
        fields.push(("filters", Edn::vector(source.filters.iter().map(text).collect())));
        member(&self.call(operation, fields)?, "result", Some).cloned()
    }

    /// The JSON form of the entries of `#annals/db {…}`.
    fn database_input(&self, view: &[(Edn, Edn)]) -> Edn {
        let entry = |(key, value): &(Edn, Edn)| match *key == Edn::keyword("filter") {
            true => (Edn::keyword("filters"), Edn::vector(vec![text(value)])),
            false => (key.clone(), value.clone()),
        };
        let name = (Edn::keyword("name"), Edn::string(&*self.remote.name));
        Edn::map(view.iter().map(entry).chain([name]).collect())
    }

    /// A valid transaction is sent as JSON. An invalid one is sent as EDN, because the schema gives a type to the bare
    /// strings and numbers of JSON, so that a value of the wrong type could be accepted.
    fn write(&self, operation: &str, tx_data: &Edn) -> Result<Committed, Error> {
        let data = match (self.remote.with(&View::default(), tx_data), tx_data.as_seq()) {
            (Ok(_), Some(forms)) => Edn::vector(forms.iter().map(transaction_form).collect()),
            _ => text(tx_data),
        };
        let report = self.call(operation, vec![("data", data)])?;
        let instant = match &member(&report, "instant", Some)?.node {
            Node::Instant(ms) => *ms,
            _ => instant::parse(member(&report, "instant", Edn::as_str)?)?,
        };
        let (t, tx) = (member(&report, "t", Edn::as_long)?, member(&report, "tx", Edn::as_long)?);
        Ok(Committed {
            t,
            tx,
            instant,
            tempids: tempids(&report)?,
            datoms: datoms(member(&report, "datoms", Some)?)?,
        })
    }

    fn scan(
        &self,
        source: &Source,
        (index, mode): (&str, &str),
        mut fields: Fields,
    ) -> Result<Vec<Datom>, Error> {
        fields.extend([("index", Edn::string(index)), ("mode", Edn::string(mode))]);
        datoms(&self.read("datoms", source, fields)?)
    }
}

fn text(form: &Edn) -> Edn {
    Edn::string(form.to_string())
}

/// An operation is an array, even if the case writes it as a list.
fn transaction_form(form: &Edn) -> Edn {
    form.as_list().map_or_else(|| form.clone(), |parts| Edn::vector(parts.to_vec()))
}

fn items(form: &Edn) -> Result<&[Edn], Error> {
    form.as_seq().ok_or_else(|| fault(form))
}

fn datoms(rows: &Edn) -> Result<Vec<Datom>, Error> {
    items(rows)?.iter().map(|row| datom(items(row)?)).collect()
}

impl Database for Native {
    fn transact(&mut self, tx_data: &Edn) -> Result<Committed, Error> {
        self.remote.wait_for_next_millisecond();
        let committed = self.write("transact", tx_data)?;
        self.remote.follow(committed)
    }

    fn with(&self, view: &View, tx_data: &Edn) -> Result<Committed, Error> {
        if view.history { self.remote.with(view, tx_data) } else { self.write("speculate", tx_data) }
    }

    fn query(&self, source: &Source, query: &Edn, args: &[Edn]) -> Result<Edn, Error> {
        let declared = declared_inputs(query);
        let mut is_edn = declared.iter().filter(|input| !input.is_main).map(|input| input.is_edn);
        let input = |argument: &Edn| match (is_edn.next(), other_view(argument)) {
            (_, Some(view)) => self.database_input(view),
            (Some(true), _) if argument.as_str().is_none() => text(argument),
            _ => argument.clone(),
        };
        let inputs = Edn::vector(args.iter().map(input).collect());
        self.read("query", source, vec![("query", text(query)), ("inputs", inputs)])
    }

    fn pull(&self, source: &Source, pattern: &Edn, entities: &[Edn]) -> Result<Vec<Edn>, Error> {
        let fields = vec![("pattern", text(pattern)), ("entities", Edn::vector(entities.to_vec()))];
        Ok(items(&self.read("pull", source, fields)?)?.to_vec())
    }

    fn datoms(&self, source: &Source, request: &Datoms<'_>) -> Result<Vec<Datom>, Error> {
        let limit = request.limit.map_or(Edn::nil(), |limit| Edn::long(limit as i64));
        let fields = vec![("components", Edn::vector(request.components.to_vec())), ("limit", limit)];
        self.scan(source, (request.index, if request.seek { "seek" } else { "match" }), fields)
    }

    fn index_range(
        &self,
        source: &Source,
        attribute: &Edn,
        start: &Edn,
        end: &Edn,
    ) -> Result<Vec<Datom>, Error> {
        let components = Edn::vector(vec![attribute.clone(), start.clone(), end.clone()]);
        self.scan(source, ("avet", "range"), vec![("components", components)])
    }

    fn index_pull(&self, source: &Source, request: &Edn) -> Result<Vec<Edn>, Error> {
        let as_word = |(key, value): (&'static str, Edn)| match value.as_keyword() {
            Some(word) => (key, Edn::string(word.as_str())),
            None => (key, value),
        };
        let mut fields: Fields = walk_fields(request).into_iter().map(as_word).collect();
        fields.extend(request.get("selector").map(|selector| ("pattern", text(selector))));
        Ok(items(&self.read("index-pull", source, fields)?)?.to_vec())
    }

    fn tx_range(
        &self,
        source: &Source,
        start: Option<Point>,
        end: Option<Point>,
    ) -> Result<Vec<(i64, Vec<Datom>)>, Error> {
        let fields = vec![("start", start.map_or(Edn::nil(), point)), ("end", end.map_or(Edn::nil(), point))];
        let entry = |entry| Ok((member(entry, "t", Edn::as_long)?, datoms(member(entry, "datoms", Some)?)?));
        items(&self.read("log", source, fields)?)?.iter().map(entry).collect()
    }

    fn entity(&self, source: &Source, entity: &Edn, keys: &[Edn]) -> Result<Edn, Error> {
        let keys = Edn::vector(keys.iter().map(text).collect());
        self.read("entity", source, vec![("entity", entity.clone()), ("keys", keys)])
    }

    fn stats(&self, source: &Source) -> Result<Vec<Count>, Error> {
        let count = |entry: &Edn| {
            let number = |key| member(entry, key, Edn::as_long).map(i64::unsigned_abs);
            let a = Keyword::new(member(entry, "ident", Edn::as_str)?);
            Ok(Count {
                a,
                datoms: number("datoms")?,
                current: number("current")?,
                entities: number("entities")?,
            })
        };
        member(&self.read("stats", source, Vec::new())?, "attributes", Edn::as_seq)?
            .iter()
            .map(count)
            .collect()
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
