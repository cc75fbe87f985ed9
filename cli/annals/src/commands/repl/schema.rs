//! Reads the schema with ordinary queries, for `\d`, `\df` and completion. Nothing is cached.

use annals_client::{Client, Edn, Keyword, Read, Row};
use annals_edn::suggest::nearest;
use annals_edn::{Code, Error};

use super::display::Display;
use super::statements::Stop;

/// Every property of an attribute or function, with references resolved to their idents.
const DEFINITION: &str =
    "[* {:db/valueType [:db/ident]} {:db/cardinality [:db/ident]} {:db/unique [:db/ident]}]";

/// The schema of one database value.
pub struct Schema<'a> {
    pub client: &'a Client,
    pub database: &'a str,
    pub read: Read,
}

impl Schema<'_> {
    /// Lists the user's attributes, lists those of the namespace `name`, or describes the ident `name`.
    pub async fn describe(&self, name: Option<&str>, display: &Display) -> Result<(), Stop> {
        let name = name.map(|name| name.trim_start_matches(':').trim_end_matches('/'));
        if let Some(name) = name
            && let Some(definition) =
                self.definitions("[?e :db/ident ?ident] [(keyword ?arg) ?ident]", name).await?.pop()
        {
            let entries = definition.as_map().unwrap_or_default().iter();
            let resolved =
                |(key, value): &(Edn, Edn)| (key.clone(), value.get("db/ident").unwrap_or(value).clone());
            return Ok(display.entity(Edn::map(entries.map(resolved).collect()))?);
        }
        let attributes = self.definitions("[?e :db/cardinality]", "").await?;
        let is_listed = |attribute: &&Edn| {
            let namespace = ident(attribute).and_then(Keyword::namespace);
            if name.is_some() { namespace == name } else { !namespace.is_some_and(is_system) }
        };
        let rows: Vec<Row> = attributes.iter().filter(is_listed).map(attribute_row).collect();
        match name {
            Some(name) if rows.is_empty() => Err(unknown(name, &attributes).into()),
            _ => Ok(display.table(&["attribute", "type", "options", "doc"], rows)?),
        }
    }

    /// Lists the stored functions.
    pub async fn list_functions(&self, display: &Display) -> Result<(), Stop> {
        let functions = self.definitions("[?e :db/fn]", "").await?;
        let row = |function: &Edn| vec![property(function, "db/ident"), property(function, "db/doc")];
        Ok(display.table(&["function", "doc"], functions.iter().map(row))?)
    }

    /// The idents that start with `prefix`, or only those of stored functions. Both are without the colon. The
    /// system's idents are omitted for an empty prefix, because they would bury the user's.
    pub async fn idents(&self, prefix: &str, functions_only: bool) -> Result<Vec<String>, Error> {
        let restriction = if functions_only { "[?e :db/fn]" } else { "" };
        let query = format!(
            "[:find [?name ...] :in $ ?arg :where {restriction} [?e :db/ident ?ident]
              [(str ?ident) ?text] [(subs ?text 1) ?name] [(clojure.string/starts-with? ?name ?arg)]]"
        );
        let is_offered = |name: &&str| {
            !prefix.is_empty() || !name.split_once('/').is_some_and(|(space, _)| is_system(space))
        };
        let names = self.values(&query, prefix).await?;
        Ok(names.iter().filter_map(Edn::as_str).filter(is_offered).map(str::to_owned).collect())
    }

    /// The definitions of the entities `?e` that match `clauses`, sorted by ident.
    async fn definitions(&self, clauses: &str, argument: &str) -> Result<Vec<Edn>, Error> {
        let query = format!("[:find [(pull ?e {DEFINITION}) ...] :in $ ?arg :where {clauses}]");
        let mut definitions = self.values(&query, argument).await?;
        definitions.sort_by(|a, b| ident(a).cmp(&ident(b)));
        Ok(definitions)
    }

    /// Runs a query with one column and the input `?arg`. Errors lose their span, because the user never sees the
    /// query.
    async fn values(&self, query: &str, argument: &str) -> Result<Vec<Edn>, Error> {
        let inputs = [Edn::string(argument).to_string()];
        let values =
            async { self.client.query(self.database, query, &inputs, &self.read).await?.answer().await };
        Ok(values.await.map_err(Error::without_span)?.as_seq().unwrap_or_default().to_vec())
    }
}

fn attribute_row(attribute: &Edn) -> Row {
    let name_of = |key: &str| attribute.get(key).and_then(ident).map(Keyword::name);
    let flag = |key: &str, text| (attribute.get(key).and_then(Edn::as_bool) == Some(true)).then_some(text);
    let options = [
        name_of("db/cardinality").filter(|cardinality| *cardinality == "many"),
        name_of("db/unique").map(|unique| if unique == "identity" { "identity" } else { "unique" }),
        flag("db/index", "indexed"),
        flag("db/isComponent", "component"),
        flag("db/noHistory", "no history"),
    ];
    vec![
        property(attribute, "db/ident"),
        Edn::string(name_of("db/valueType").unwrap_or("any")),
        Edn::string(options.into_iter().flatten().collect::<Vec<_>>().join(", ")),
        property(attribute, "db/doc"),
    ]
}

fn ident(entity: &Edn) -> Option<&Keyword> {
    entity.get("db/ident")?.as_keyword()
}

fn property(entity: &Edn, key: &str) -> Edn {
    entity.get(key).cloned().unwrap_or_else(Edn::nil)
}

fn is_system(namespace: &str) -> bool {
    namespace == "db" || namespace.starts_with("db.") || namespace.starts_with("annals.")
}

fn unknown(name: &str, attributes: &[Edn]) -> Error {
    let hint = match nearest(name, attributes.iter().filter_map(ident).map(Keyword::as_str)) {
        Some(known) => format!("did you mean :{known}?"),
        None => r"\d lists the attributes".to_owned(),
    };
    Error::new(Code::NotAnAttribute, format!("no attribute or namespace is named {name:?}")).hint(hint)
}
