//! What makes datoms readable: the author of a transaction, and the ident or unique value of an entity.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use annals_client::Edn;
use annals_edn::{Error, Keyword};

use super::log::{Datom, TX_BASE, TX_INSTANT, Transaction};
use crate::export::idents::resolve;
use crate::export::reader::Reader;
use crate::export::references::{is_built_in, is_transaction};

/// The attribute in which the database records who has committed a transaction.
pub const PRINCIPAL: &str = "annals/principal";
/// The attribute in which an exported history keeps the principals of the original database.
pub const ORIGINAL_AUTHOR: &str = "annals-import/author";
/// The number of entities that one query looks up.
pub const MAX_ENTITIES: usize = 2000;

/// When a transaction was committed, and by whom. What is unknown is nil.
pub struct Stamp {
    /// The number of the transaction.
    pub t: i64,
    /// Its instant.
    pub time: Edn,
    /// The principal that committed it, or nil.
    pub author: Edn,
    /// The principal that first committed it, if it was imported; otherwise nil.
    pub original_author: Edn,
}

/// The attributes of a database.
pub struct Names {
    /// The name of each attribute, as in the log.
    pub attributes: HashMap<i64, Keyword>,
    references: HashSet<Keyword>,
    /// The unique attributes that can name an entity.
    keys: Vec<Edn>,
    /// The current idents of [`PRINCIPAL`] and [`ORIGINAL_AUTHOR`].
    authors: [Keyword; 2],
}

/// The readable names of some entities.
pub struct Labels(HashMap<i64, String>);

impl Names {
    /// Reads the current schema, whatever the view and the filters of `reader` are.
    ///
    /// # Errors
    /// A query fails.
    pub async fn read(reader: &Reader<'_>) -> Result<Names, Error> {
        let mut reader = reader.present();
        reader.read.filters.clear();
        let authors = [PRINCIPAL, ORIGINAL_AUTHOR].map(Keyword::new);
        let renamed = resolve(&reader, &authors).await?;
        let current = |name| renamed.iter().find(|it| it.name == name).map_or(name, |it| it.current.clone());
        let (attributes, references, keys) = Default::default();
        let mut names = Names { attributes, references, keys, authors: authors.map(current) };
        let query = "[:find (pull ?a [:db/id :db/ident :db/unique {:db/valueType [:db/ident]}]) \
                     :where [_ :db.install/attribute ?a]]";
        for row in reader.rows(query, &[]).await? {
            let Some(id) = row[0].get("db/id").and_then(Edn::as_long) else { continue };
            let name = match row[0].get("db/ident").and_then(Edn::as_keyword) {
                Some(ident) => ident.clone(),
                None => last_name(&reader, id).await?,
            };
            names.add(id, &name, &row[0]);
        }
        Ok(names)
    }

    fn add(&mut self, id: i64, ident: &Keyword, attribute: &Edn) -> Option<()> {
        self.attributes.insert(id, ident.clone());
        let is_key = attribute.get("db/unique").and(attribute.get("db/ident")).is_some()
            && (!is_built_in(id) || ident.as_str() == "db/ident");
        match attribute.get("db/valueType")?.get("db/ident")?.as_keyword()?.as_str() {
            "db.type/ref" => drop(self.references.insert(ident.clone())),
            _ => self.keys.extend(is_key.then(|| Edn::long(id))),
        }
        Some(())
    }

    /// The time and the authors of `transaction`.
    pub fn stamp(&self, transaction: &Transaction) -> Stamp {
        let value = |attribute: &str| transaction.annotation(attribute).cloned().unwrap_or_else(Edn::nil);
        let [author, original_author] = self.authors.each_ref().map(|ident| value(ident.as_str()));
        Stamp { t: transaction.t, time: value(TX_INSTANT), author, original_author }
    }

    /// Whether the [`Stamp`] of transaction `t` has the value of `datom`.
    pub fn is_stamp(&self, t: i64, datom: &Datom) -> bool {
        datom.e == TX_BASE + t && (datom.a.as_str() == TX_INSTANT || self.authors.contains(&datom.a))
    }

    /// The entity that `datom` refers to.
    pub fn target(&self, datom: &Datom) -> Option<i64> {
        datom.v.as_long().filter(|_| self.references.contains(&datom.a))
    }

    /// Looks up the entities and the targets of `datoms`. A deleted entity has the last name that it had.
    ///
    /// # Errors
    /// A query fails.
    pub async fn labels(
        &self,
        reader: &Reader<'_>,
        datoms: impl Iterator<Item = &Datom>,
    ) -> Result<Labels, Error> {
        let entities = datoms.flat_map(|datom| self.target(datom).into_iter().chain([datom.e]));
        let entities: BTreeSet<i64> = entities.filter(|e| !is_transaction(*e)).collect();
        let query = "[:find ?e ?a ?v ?tx :in $ [?e ...] [?a ...] :where [?e ?a ?v ?tx true]]";
        let (reader, keys) = (reader.present().history(), Edn::vector(self.keys.clone()).to_string());
        let mut found = BTreeMap::new();
        for entities in Vec::from_iter(entities.into_iter().map(Edn::long)).chunks(MAX_ENTITIES) {
            for row in reader.rows(query, &[Edn::vector(entities.to_vec()).to_string(), keys.clone()]).await?
            {
                let [Some(e), Some(a), Some(tx)] = [0, 1, 3].map(|at| row[at].as_long()) else { continue };
                let label = match self.attributes.get(&a) {
                    Some(ident) if !is_built_in(a) => format!("{e} [{ident} {}]", row[2]),
                    _ => row[2].to_string(),
                };
                found.insert((e, Reverse(a), tx), label);
            }
        }
        // The last one counts: the latest value of the oldest attribute, which is `:db/ident` if the entity has one.
        Ok(Labels(found.into_iter().map(|((e, ..), label)| (e, label)).collect()))
    }
}

/// The last name of an attribute whose ident was retracted, or its id if another entity has taken that.
async fn last_name(reader: &Reader<'_>, a: i64) -> Result<Keyword, Error> {
    let query = "[:find ?name ?holder :in $ ?a :where [(ident $ ?a) ?name] [(entid $ ?name) ?holder]]";
    let rows = reader.rows(query, &[a.to_string()]).await?;
    let name = rows.first().filter(|row| row[1].as_long() == Some(a)).and_then(|row| row[0].as_keyword());
    Ok(name.cloned().unwrap_or_else(|| Keyword::new(a.to_string())))
}

impl Labels {
    /// The ident of `entity`, or else its id, followed by a lookup ref if there is one.
    pub fn of(&self, entity: i64) -> String {
        match self.0.get(&entity) {
            Some(label) => label.clone(),
            None if is_transaction(entity) => format!("{entity} (t {})", entity - TX_BASE),
            None => entity.to_string(),
        }
    }
}
