//! Reads the schema of a database.

use std::collections::{BTreeMap, HashMap};

use annals_edn::{Edn, Error, Keyword, body_mark};

use super::definition::{
    Definition, Definitions, FUNCTION, MEMBERS, ON_DELETE, PARTITION, PROPERTIES, Shape, TARGET, is_built_in,
};
use super::outdated::{self, Outdated};
use crate::export::constraints;
use crate::export::idents::{Idents, Scope, resolve};
use crate::export::reader::Reader;

const ENTITIES: &str = "[:find ?e (pull ?e [:db/ident {:db/valueType [:db/ident]} {:db/cardinality [:db/ident]}
                                           {:db/unique [:db/ident]} :db/tupleType :db/tupleTypes :db/tupleAttrs
                                           :db/index :db/fulltext :db/isComponent :db/noHistory :db/doc :db/fn
                                           :db.install/_partition [:db.attr/preds :limit nil]
                                           [:db.entity/attrs :limit nil] [:db.entity/preds :limit nil]
                                           [:db.entity/always :limit nil]])
                         :where [?e :db/ident]]";

/// The schema of one database value.
#[derive(Default)]
pub struct Installed {
    /// The definitions, by name.
    pub definitions: Definitions,
    /// The entity id for each current ident.
    pub ids: HashMap<Keyword, i64>,
    /// The current ident for each former one that still resolves.
    pub renamed: HashMap<Keyword, Keyword>,
    /// The names that each entity has had, as far as the history shows them.
    pub past: HashMap<i64, Vec<Keyword>>,
    /// The functions that must be installed again.
    pub outdated: BTreeMap<Keyword, Outdated>,
}

impl Installed {
    /// Reads the schema. A database without history does not list its former names, so those among `sought` are looked up.
    ///
    /// # Errors
    /// A query fails.
    pub async fn read(reader: &Reader<'_>, sought: &Definitions) -> Result<Installed, Error> {
        let (idents, mut installed) = (Idents::read(reader, Scope::All).await?, Installed::default());
        let mut unmarked = Vec::new();
        for row in reader.rows(ENTITIES, &[]).await? {
            let (Some(id), Some(ident)) =
                (row[0].as_long(), row[1].get("db/ident").and_then(Edn::as_keyword))
            else {
                continue;
            };
            if row[1].get(FUNCTION).and_then(Edn::as_str).is_some_and(|body| !body_mark::is_current(body)) {
                unmarked.push(ident.clone());
            }
            if !is_built_in(ident) {
                installed.ids.insert(ident.clone(), id);
                installed
                    .definitions
                    .insert(ident.clone(), definition(ident, &row[1], idents.members.get(&id)));
            }
        }
        let by_id: HashMap<i64, Keyword> =
            installed.ids.iter().map(|(ident, id)| (*id, ident.clone())).collect();
        for property in [TARGET, ON_DELETE] {
            for constraint in constraints::of_attribute(reader, property).await? {
                let definition =
                    by_id.get(&constraint.entity).and_then(|it| installed.definitions.get_mut(it));
                definition.map(|definition| definition.set((property, Shape::Name), &constraint.values[0]));
            }
        }
        let names = sought.values().flat_map(|wanted| wanted.renamed_from.iter().chain([&wanted.ident]));
        let unknown: Vec<Keyword> = names.filter(|name| !installed.ids.contains_key(name)).cloned().collect();
        for alias in idents.aliases.into_iter().chain(resolve(reader, &unknown).await?) {
            if let Some(definition) = installed.definitions.get_mut(&alias.current)
                && installed.renamed.insert(alias.name.clone(), alias.current).is_none()
            {
                definition.renamed_from.push(alias.name);
            }
        }
        let outdated = outdated::find(reader, &installed.definitions, &unmarked).await?;
        Ok(Installed { past: idents.past, outdated, ..installed })
    }

    /// The definition that a current or former name resolves to.
    pub fn resolve(&self, name: &Keyword) -> Option<&Definition> {
        self.definitions.get(self.renamed.get(name).unwrap_or(name))
    }
}

/// `members` has the current names of the members of a composite.
fn definition(ident: &Keyword, pulled: &Edn, members: Option<&Edn>) -> Definition {
    let (mut definition, system) = (Definition::new(ident.clone()), Edn::keyword("db.part/db"));
    for (property, shape) in PROPERTIES {
        let value = match (property, pulled.get(property)) {
            (_, None) => continue,
            (MEMBERS, Some(written)) => members.unwrap_or(written),
            (PARTITION, _) => &system,
            (_, Some(value)) if shape == Shape::Name => value.get("db/ident").unwrap_or(value),
            (_, Some(value)) => value,
        };
        definition.set((property, shape), value);
    }
    definition
}
