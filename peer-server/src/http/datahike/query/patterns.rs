//! Rewrites the data patterns of a query that can see the schema, so that they match what they do in Datahike.
//!
//! A variable for an attribute, or for the value of a property such as `:db/valueType`, is an entity id in Annals and a
//! keyword in Datahike. It is replaced by a new variable, which a literal table relates to the keyword. The table also
//! binds the attribute, without which the engine would reject `[?e ?a ?v]`. Other clauses exclude hidden entities.
//! Only the patterns directly in `:where` are rewritten, and most queries have no such pattern.

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;
use std::sync::Arc;

use annals_edn::{Edn, Node};
use annals_peer::db::bootstrap::{self, attr, is_reserved};
use annals_peer::db::{EntityId, Schema};

use crate::http::datahike::arguments::is_keyword;
use crate::http::datahike::schema::{KEYWORD_PROPERTIES, is_built_in, is_hidden};

/// The maximum number of patterns that are rewritten, each of which can add a copy of the schema to the query.
const MAX_PATTERNS: usize = 32;

/// A query with patterns to rewrite.
pub struct Rewrite {
    query: Edn,
    patterns: Vec<Pattern>,
}

/// A pattern that can see the schema.
struct Pattern {
    /// Its position in `:where`.
    clause: usize,
    /// The position of its source in `:in`.
    source: usize,
    /// The position of its entity among its elements.
    entity: usize,
    /// The position of the element that must be a keyword, and the variable there, if it is not blank.
    keyword: Option<(usize, Edn)>,
}

impl Rewrite {
    /// Finds the patterns to rewrite. An invalid query is left for the engine to reject.
    pub fn of(query: &Edn) -> Option<Rewrite> {
        let clauses = section(query, "where")?;
        let default = [Edn::symbol("$")];
        let inputs = section(query, "in").unwrap_or(&default);
        let mut bound = HashSet::new();
        inputs.iter().for_each(|input| collect_symbols(input, &mut bound));
        let found =
            clauses.iter().enumerate().filter_map(|(at, clause)| Pattern::of(at, clause, inputs, &bound));
        let patterns: Vec<Pattern> = found.take(MAX_PATTERNS + 1).collect();
        (1..=MAX_PATTERNS).contains(&patterns.len()).then(|| Rewrite { query: query.clone(), patterns })
    }

    /// The positions in `:in` of the sources that the patterns read.
    pub fn sources(&self) -> BTreeSet<usize> {
        self.patterns.iter().map(|pattern| pattern.source).collect()
    }

    /// The rewritten query, given the schema of each source that is a database.
    pub fn apply(mut self, schemas: &[(usize, Arc<Schema>)]) -> Edn {
        let keywords: Vec<Edn> =
            self.patterns.iter().filter_map(|pattern| Some(pattern.keyword.clone()?.1)).collect();
        let Some((items, range)) = where_mut(&mut self.query) else { return self.query };
        let mut added = Vec::new();
        for pattern in &self.patterns {
            let Some((_, schema)) = schemas.iter().find(|(source, _)| *source == pattern.source) else {
                continue;
            };
            let Node::Vector(parts) = &mut items[range.start + pattern.clause].node else { continue };
            added.extend(pattern.bind_keyword(parts, schema));
            // As in `[?e :db/valueType ?type] [?type :db/ident ?name]`, which asks for built-in elements.
            if !keywords.contains(&parts[pattern.entity]) || is_blank(&parts[pattern.entity]) {
                added.extend(pattern.exclude_hidden(parts, schema));
            }
        }
        items.splice(range.end..range.end, added);
        self.query
    }
}

impl Pattern {
    fn of(clause: usize, form: &Edn, inputs: &[Edn], bound: &HashSet<&str>) -> Option<Pattern> {
        let parts = form.as_vector()?;
        let source = parts.first().and_then(symbol).filter(|name| name.starts_with('$'));
        let entity = usize::from(source.is_some());
        let is_entity = match &parts.get(entity)?.node {
            Node::Symbol(_) => is_open(&parts[entity]),
            Node::Vector(lookup) => lookup.first().is_some_and(|first| first.as_keyword().is_some()),
            Node::Long(_) | Node::Keyword(_) => true,
            _ => false,
        };
        let is_free = |form: &&Edn| {
            is_blank(form) || (is_open(form) && !symbol(form).is_some_and(|name| bound.contains(name)))
        };
        let blank = Edn::symbol("_");
        let attribute = parts.get(entity + 1).unwrap_or(&blank);
        let keyword = match attribute.as_keyword() {
            _ if !is_entity => return None,
            None => Some((entity + 1, Some(attribute).filter(is_free)?.clone())),
            Some(ident) if !is_reserved(ident) || ident.as_str() == "db/txInstant" => return None,
            Some(ident) if KEYWORD_PROPERTIES.contains(&ident.as_str()) => {
                parts.get(entity + 2).filter(is_free).map(|value| (entity + 2, value.clone()))
            }
            Some(_) => None,
        };
        let source = inputs.iter().position(|input| symbol(input) == Some(source.unwrap_or("$")))?;
        Some(Pattern { clause, source, entity, keyword })
    }

    /// Replaces the variable that must be a keyword, and returns `[(ground [[id keyword] …]) [[?new ?variable]]]`.
    fn bind_keyword(&self, parts: &mut Vec<Edn>, schema: &Schema) -> Option<Edn> {
        let (at, variable) = self.keyword.clone()?;
        let id = Edn::symbol(format!("?annals-id-{}", self.clause));
        parts.resize(parts.len().max(at + 1), Edn::nil());
        parts[at] = id.clone();
        let entities: BTreeSet<EntityId> = match at == self.entity + 1 {
            true => schema.attributes().filter(|a| a.id != attr::TX_ID).map(|a| a.id.entity()).collect(),
            false => built_in().collect(),
        };
        let row = |e: EntityId| {
            Some(Edn::vector(vec![Edn::long(e.as_long()), Edn::keyword(schema.ident(e)?.as_str())]))
        };
        let table = Edn::vector(entities.into_iter().filter_map(row).collect());
        let binding = Edn::vector(vec![Edn::vector(vec![id, variable])]);
        Some(Edn::vector(vec![Edn::list(vec![Edn::symbol("ground"), table]), binding]))
    }

    /// If the entity is not a constant, returns `(not [(contains? #{…} ?entity)])` for the built-in schema, and
    /// `($ not [(contains? #{…} ?entity)] (not [?entity :db/doc]))` for the implied attributes.
    fn exclude_hidden(&self, parts: &mut [Edn], schema: &Schema) -> Vec<Edn> {
        if is_blank(&parts[self.entity]) {
            parts[self.entity] = Edn::symbol(format!("?annals-entity-{}", self.clause));
        }
        let (source, entity) = (&parts[..self.entity], &parts[self.entity]);
        if !is_open(entity) {
            return Vec::new();
        }
        let attributes = schema.attributes().map(|attribute| attribute.id.entity());
        let (reserved, implied): (BTreeSet<EntityId>, BTreeSet<EntityId>) =
            built_in().chain(attributes).filter(|e| is_hidden(schema, *e)).partition(|e| is_built_in(*e));
        let is_among = |entities: BTreeSet<EntityId>| {
            let set = Edn::set(entities.into_iter().map(|e| Edn::long(e.as_long())).collect());
            Edn::vector(vec![Edn::list(vec![Edn::symbol("contains?"), set, entity.clone()])])
        };
        let not = || Edn::symbol("not");
        let mut clauses = vec![Edn::list(vec![not(), is_among(reserved)])];
        if !implied.is_empty() {
            let has_no_doc =
                Edn::list(vec![not(), Edn::vector(vec![entity.clone(), Edn::keyword("db/doc")])]);
            clauses.push(Edn::list(
                source.iter().cloned().chain([not(), is_among(implied), has_no_doc]).collect(),
            ));
        }
        clauses
    }
}

/// The entities of the built-in schema, with repetitions.
fn built_in() -> impl Iterator<Item = EntityId> {
    bootstrap::datoms().iter().map(|datom| datom.e)
}

/// The elements of a section of a query in map or vector form.
pub(super) fn section<'a>(query: &'a Edn, name: &str) -> Option<&'a [Edn]> {
    match query.as_seq() {
        Some(items) => Some(&items[range_of(items, name)?]),
        None => query.get(name)?.as_seq(),
    }
}

/// The vector that contains the clauses, and their range in it.
pub(super) fn where_mut(query: &mut Edn) -> Option<(&mut Vec<Edn>, Range<usize>)> {
    match &mut query.node {
        Node::Vector(items) | Node::List(items) => range_of(items, "where").map(|range| (items, range)),
        Node::Map(entries) => match &mut entries.iter_mut().find(|(key, _)| is_keyword(key, "where"))?.1.node
        {
            Node::Vector(items) | Node::List(items) => Some(0..items.len()).map(|range| (items, range)),
            _ => None,
        },
        _ => None,
    }
}

fn range_of(items: &[Edn], name: &str) -> Option<Range<usize>> {
    let start = items.iter().position(|item| is_keyword(item, name))? + 1;
    Some(start..start + items[start..].iter().take_while(|item| item.as_keyword().is_none()).count())
}

/// The readers limit the depth.
fn collect_symbols<'a>(form: &'a Edn, symbols: &mut HashSet<&'a str>) {
    symbols.extend(symbol(form));
    form.as_seq().unwrap_or_default().iter().for_each(|item| collect_symbols(item, symbols));
}

pub(super) fn symbol(form: &Edn) -> Option<&str> {
    form.as_symbol().map(|symbol| symbol.as_str())
}

fn is_blank(form: &Edn) -> bool {
    symbol(form) == Some("_")
}

/// Whether an element is a variable or blank.
pub(super) fn is_open(form: &Edn) -> bool {
    is_blank(form) || symbol(form).is_some_and(|name| name.starts_with('?'))
}
