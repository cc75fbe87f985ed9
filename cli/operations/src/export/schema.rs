//! Reads the attributes of a database.

use annals_client::{Client, Edn};
use annals_edn::{Error, Node};
use annals_files::{Attribute, Schema};

use super::constraints::{ON_DELETE, TARGET};
use super::idents::{Idents, MEMBERS, Scope};
use super::reader::Reader;

const ATTRIBUTES: &str = "[:find [(pull ?a [* {:db/valueType [:db/ident]} {:db/cardinality [:db/ident]}
                                             {:db/unique [:db/ident]}]) ...]
                           :where [_ :db.install/attribute ?a]]";

/// The namespaces of the built-in attributes.
const OURS: [&str; 2] = ["db", "annals"];

/// All attributes, including the built-in ones, and their former names.
///
/// # Errors
/// The query fails.
pub async fn known(client: &Client, database: &str) -> Result<Schema, Error> {
    let reader = Reader::latest(client, database);
    let idents = Idents::read(&reader, Scope::Attributes).await?;
    let mut maps = maps(&reader, &idents).await?;
    // These are installed by their first use.
    for property in [TARGET, ON_DELETE] {
        let entries = [
            ("db/ident", property),
            ("db/valueType", "db.type/keyword"),
            ("db/cardinality", "db.cardinality/one"),
        ];
        maps.push(Edn::map(entries.map(|(key, value)| (Edn::keyword(key), Edn::keyword(value))).into()));
    }
    let mut schema = Schema::of(&maps);
    idents.aliases.into_iter().for_each(|alias| schema.add_former_ident(alias.name, alias.current));
    Ok(schema)
}

/// The user-defined attributes, each with the transaction data that declares it. Composites come after their
/// components.
///
/// # Errors
/// The query fails.
pub async fn declared(reader: &Reader<'_>, idents: &Idents) -> Result<Vec<(Attribute, Edn)>, Error> {
    let maps = maps(reader, idents).await?;
    let mut declared: Vec<_> = maps
        .into_iter()
        .filter_map(|map| Some((Attribute::of(&map)?, declaration(map))))
        .filter(is_users)
        .collect();
    declared.sort_by_key(|(attribute, _)| (attribute.composite, attribute.ident.clone()));
    Ok(declared)
}

fn is_users((attribute, _): &(Attribute, Edn)) -> bool {
    let namespace = attribute.ident.namespace().unwrap_or_default();
    !OURS.contains(&namespace.split('.').next().unwrap_or_default())
}

/// True for a built-in attribute that belongs in the declaration of an attribute.
pub fn is_property(ident: &str) -> bool {
    ident == "db.attr/preds" || (ident.starts_with("db/") && ident != "db/id")
}

/// A pulled attribute as transaction data: only its properties, with idents for what they refer to.
fn declaration(map: Edn) -> Edn {
    let Node::Map(entries) = map.node else { return map };
    let plain = |value: Edn| value.get("db/ident").cloned().unwrap_or(value);
    let entries =
        entries.into_iter().filter(|(key, _)| key.as_keyword().is_some_and(|key| is_property(key.as_str())));
    Edn::map(entries.map(|(key, value)| (key, plain(value))).collect())
}

/// The pulled attributes. Composites list their members by their current idents.
async fn maps(reader: &Reader<'_>, idents: &Idents) -> Result<Vec<Edn>, Error> {
    let mut maps: Vec<Edn> = reader.rows(ATTRIBUTES, &[]).await?.into_iter().flatten().collect();
    for map in &mut maps {
        let id = map.get("db/id").and_then(Edn::as_long).unwrap_or_default();
        let Node::Map(entries) = &mut map.node else { continue };
        let is_members = |key: &Edn| key.as_keyword().is_some_and(|key| key.as_str() == MEMBERS);
        let written = entries.iter_mut().find(|(key, _)| is_members(key));
        if let Some(((_, written), members)) = written.zip(idents.members.get(&id)) {
            written.clone_from(members);
        }
    }
    Ok(maps)
}
