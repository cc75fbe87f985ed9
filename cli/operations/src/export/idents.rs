//! Reads what the former names of renamed attributes, functions and enumerated values refer to.
//!
//! A former name resolves until it is reused, so function bodies and policies may still depend on it. A composite means the
//! attributes that had the names of its members when it was installed, even if those names have been reused since.

use std::collections::{BTreeSet, HashMap, HashSet};

use annals_client::{Edn, Kind, Read};
use annals_edn::{Error, Keyword, Node};
use annals_wire::v1;

use super::constraints::{self, TARGET};
use super::reader::Reader;

/// The attribute that lists the members of a composite.
pub const MEMBERS: &str = "db/tupleAttrs";
/// The attributes whose values are resolved by name each time that they are used.
const CODE: [&str; 4] = ["db/fn", "db.attr/preds", "db.entity/attrs", "db.entity/preds"];
/// The number of names that one query resolves.
const CHUNK: usize = 2000;

/// Which entities to examine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Only attributes.
    Attributes,
    /// All that have an ident.
    All,
}

/// An ident, and the entity that it resolves to.
pub struct Resolved {
    /// The name.
    pub name: Keyword,
    /// The entity that has or had it.
    pub entity: i64,
    /// The current ident of the entity.
    pub current: Keyword,
}

/// The renames of a database.
#[derive(Default)]
pub struct Idents {
    /// The former names that still resolve, in ascending order.
    pub aliases: Vec<Resolved>,
    /// The composites with a member whose name has been reused, if neither the history nor the log shows its earlier holder.
    pub uncertain: BTreeSet<Keyword>,
    /// The current idents of the members of each composite, as a value of [`MEMBERS`].
    pub members: HashMap<i64, Edn>,
    /// All names that each entity is known to have had, including those that others have taken since.
    pub past: HashMap<i64, Vec<Keyword>>,
}

/// For each name, the transactions that assigned it, with the entities that received it.
type Assignments = HashMap<Keyword, Vec<(i64, i64)>>;

impl Idents {
    /// Reads the history of the idents. Without a history, only the former names that the schema mentions are found.
    ///
    /// # Errors
    /// A query fails.
    pub async fn read(reader: &Reader<'_>, scope: Scope) -> Result<Idents, Error> {
        let (mut assignments, current) = reader.assignments(scope).await?;
        let (composites, mut mentioned) = (reader.facts(MEMBERS, "", false).await?, BTreeSet::new());
        composites.iter().for_each(|(_, members, _)| collect_names(members, &mut mentioned));
        if scope == Scope::All {
            let members = || {
                composites.iter().flat_map(|(_, members, tx)| names_in(members).map(move |name| (name, *tx)))
            };
            let unknown = members().filter(|(name, tx)| holder(&assignments, name, *tx).is_none());
            if let Some(tx) = unknown.map(|(_, tx)| tx).max() {
                reader.add_from_log(tx, &mut assignments).await?;
            }
            reader.add_names_in_code(&mut mentioned).await?;
        }
        mentioned.extend(assignments.keys().cloned());
        let in_use: HashSet<&Keyword> = current.values().collect();
        let former: Vec<Keyword> = mentioned.into_iter().filter(|name| !in_use.contains(name)).collect();
        let mut idents = Idents { aliases: resolve(reader, &former).await?, ..Idents::default() };
        for (name, holders) in &assignments {
            holders.iter().for_each(|(_, entity)| idents.past.entry(*entity).or_default().push(name.clone()));
        }
        for (composite, members, tx) in &composites {
            let mut updated = Vec::new();
            for name in names_in(members) {
                let known = holder(&assignments, name, *tx).and_then(|holder| current.get(&holder));
                let alias =
                    idents.aliases.iter().find(|alias| alias.name == *name).map(|alias| &alias.current);
                if known.or(alias).is_none() {
                    idents.uncertain.extend(current.get(composite).cloned());
                }
                updated.push(Edn::keyword(known.or(alias).unwrap_or(name).as_str()));
            }
            idents.members.insert(*composite, Edn::vector(updated));
        }
        Ok(idents)
    }
}

impl Reader<'_> {
    /// All assignments of idents, and the current ident of each entity.
    async fn assignments(&self, scope: Scope) -> Result<(Assignments, HashMap<i64, Keyword>), Error> {
        let clause = if scope == Scope::Attributes { "[_ :db.install/attribute ?e]" } else { "" };
        let mut assignments = Assignments::new();
        for (entity, name, tx) in self.facts("db/ident", clause, true).await? {
            if let Node::Keyword(name) = name.node {
                assignments.entry(name).or_default().push((tx, entity));
            }
        }
        let current = self.facts("db/ident", clause, false).await?;
        let current =
            current.iter().filter_map(|(entity, name, _)| Some((*entity, name.as_keyword()?.clone())));
        Ok((assignments, current.collect()))
    }

    /// Adds the assignments up to the transaction `tx`, which a database without history has only in its log. A caller
    /// who cannot read the log gets none.
    async fn add_from_log(&self, tx: i64, assignments: &mut Assignments) -> Result<(), Error> {
        let end = v1::TimePoint { point: Some(v1::time_point::Point::TOrTx(tx + 1)) };
        let mut log = match self.client.log(self.database, None, Some(end), &Read::default()).await {
            Err(error) if error.kind() == Kind::Forbidden => return Ok(()),
            log => log?,
        };
        while let Some(row) = log.next().await? {
            if let [_, entity, attribute, name, tx, added] = row.as_slice()
                && attribute.as_keyword().is_some_and(|attribute| attribute.as_str() == "db/ident")
                && let (Some(name), Some(true)) = (name.as_keyword(), added.as_bool())
            {
                assignments.entry(name.clone()).or_default().extend(tx.as_long().zip(entity.as_long()));
            }
        }
        Ok(())
    }

    /// Adds the names that functions, predicates, specs and checked references use.
    async fn add_names_in_code(&self, names: &mut BTreeSet<Keyword>) -> Result<(), Error> {
        for attribute in CODE {
            for (_, value, _) in self.facts(attribute, "", false).await? {
                let body = value.as_str().and_then(|body| annals_edn::read_one(body).ok());
                collect_names(body.as_ref().unwrap_or(&value), names);
            }
        }
        for constraint in constraints::of_attribute(self, TARGET).await? {
            constraint.values.iter().for_each(|target| collect_names(target, names));
        }
        Ok(())
    }

    /// The entity, value and transaction of each assertion of `attribute` for an `?e` that satisfies `clause`.
    async fn facts(
        &self,
        attribute: &str,
        clause: &str,
        history: bool,
    ) -> Result<Vec<(i64, Edn, i64)>, Error> {
        let query = format!("[:find ?e ?v ?tx :where {clause} [?e :{attribute} ?v ?tx true]]");
        let mut read = self.read.clone();
        read.view.history = history;
        let rows = Reader { read, ..*self }.rows(&query, &[]).await?;
        Ok(rows
            .iter()
            .filter_map(|row| Some((row[0].as_long()?, row[1].clone(), row[2].as_long()?)))
            .collect())
    }
}

/// Those of `names` that resolve to an entity with an ident, in ascending order.
///
/// # Errors
/// A query fails.
pub async fn resolve(reader: &Reader<'_>, names: &[Keyword]) -> Result<Vec<Resolved>, Error> {
    let query =
        "[:find ?name ?e ?current :in $ [?name ...] :where [(entid $ ?name) ?e] [?e :db/ident ?current]]";
    let mut found = Vec::new();
    for names in names.chunks(CHUNK) {
        let names = Edn::vector(names.iter().map(|name| Edn::keyword(name.as_str())).collect());
        found.extend(reader.rows(query, &[names.to_string()]).await?.iter().filter_map(|row| {
            let (name, current) = (row[0].as_keyword()?.clone(), row[2].as_keyword()?.clone());
            Some(Resolved { name, entity: row[1].as_long()?, current })
        }));
    }
    found.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(found)
}

/// The entity that `name` resolved to after the transaction `tx`, if that is known.
fn holder(assignments: &Assignments, name: &Keyword, tx: i64) -> Option<i64> {
    assignments.get(name)?.iter().filter(|(assigned, _)| *assigned <= tx).max().map(|(_, entity)| *entity)
}

fn names_in(members: &Edn) -> impl Iterator<Item = &Keyword> {
    members.as_seq().unwrap_or_default().iter().filter_map(Edn::as_keyword)
}

/// Adds every ident that a part of `form` could mean.
pub fn collect_names(form: &Edn, names: &mut BTreeSet<Keyword>) {
    let text = match &form.node {
        Node::Keyword(keyword) => keyword.as_str(),
        Node::Symbol(symbol) => symbol.as_str(),
        // A subquery can be given as a string.
        Node::Str(text) if text.contains(":find ") || text.contains(":find\n") => {
            return annals_edn::read_one(text).iter().for_each(|query| collect_names(query, names));
        }
        Node::Str(text) => text.strip_prefix(':').unwrap_or_default(),
        Node::List(items) | Node::Vector(items) | Node::Set(items) => {
            return items.iter().for_each(|item| collect_names(item, names));
        }
        Node::Map(entries) => {
            return entries
                .iter()
                .flat_map(|(key, value)| [key, value])
                .for_each(|item| collect_names(item, names));
        }
        _ => return,
    };
    // A reverse reference such as `:doc/_owner` names `:doc/owner`.
    let spellings = [text.to_owned(), text.replace("/_", "/")];
    names.extend(spellings.into_iter().filter(|name| annals_edn::is_name(name)).map(Keyword::new));
}
