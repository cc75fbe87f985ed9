//! Compares the records of a file with the database before anything is written: which records update existing
//! entities, which repeat a key, and which entity ids refer to nothing.
//!
//! It parses the file, or only its key columns, and holds a hash of each key. The keys that the database may have are
//! parsed again, a few at a time. Records that cannot be parsed are rejected later.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::BuildHasher;
use std::path::PathBuf;

use annals_client::{Client, Edn, Kind};
use annals_edn::{Code, Error, Keyword, Node};
use annals_files::plan::{ID, LINK_HINT};
use annals_files::schema::Spelling;
use annals_files::{Attribute, Format, Reading, Schema, Type, Unique};
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::effect::{Effect, entries};
use super::file::{Entities, ImportFile};
use super::input::is_stream;
use super::schema_records::{SchemaRecords, is_constraint};
use super::stages::has_name;
use crate::export::reader::Reader;
use crate::export::references::is_ref_slot;
use crate::shell::word;

/// The number of values that one query looks up.
const CHUNK: usize = 2000;

/// What an import of a file would do.
#[derive(Default)]
pub struct Survey {
    /// The effect of each record.
    pub effects: Vec<Effect>,
    /// Whether each record is an entity map.
    pub is_entity: Vec<bool>,
    /// For each record that repeats a key, the first record with that key.
    pub firsts: HashMap<usize, usize>,
    /// A nested map has a key and more, or a record has a lookup ref as its id.
    pub has_indirect_keys: bool,
    /// A map has a reverse attribute.
    pub has_reverse: bool,
    /// The keys that identify existing entities, as the file names them.
    pub updated_by: HashSet<Keyword>,
    /// The keys of records that references also name.
    pub linked_keys: HashSet<Keyword>,
    /// An attribute of the first entity has values already.
    pub appends: bool,
    /// The declarations in an EDN file of attributes that the database does not have.
    pub undeclared: Vec<Edn>,
    /// The records that change the schema.
    pub schema: SchemaRecords,
    /// The ids that records refer to but that have no facts, each with its first record and attribute.
    missing: BTreeMap<i64, (usize, Keyword)>,
}

/// The pass over the records.
struct Scan<'a> {
    survey: Survey,
    known: &'a Schema,
    /// Tells whether the rest of a record is valid.
    entities: Entities<'a>,
    /// The attributes of the first entity that is not part of the schema.
    first: Option<Vec<Keyword>>,
    /// The attributes that the file or its plan declares.
    new: Schema,
    /// For each attribute, the first record of each key so far, by the hash of the key. A collision takes the next number.
    /// A file of 4 GiB has fewer than 2³² records.
    seen: BTreeMap<Keyword, FxHashMap<u32, u32>>,
    /// For each attribute, the records with a key that the database may have.
    keys: BTreeMap<Keyword, Vec<u32>>,
    /// The ids to which the file gives facts.
    described: HashSet<i64>,
}

impl Survey {
    /// Examines `file`. `known` is the schema before the import.
    ///
    /// # Errors
    /// A query fails.
    pub async fn of(
        client: &Client,
        database: &str,
        file: &ImportFile,
        known: &Schema,
    ) -> Result<Survey, Error> {
        let Scan { mut survey, mut entities, first, keys, described, .. } = Scan::of(file, known)?;
        let reader = Reader::latest(client, database);
        for attribute in first.iter().flatten().filter(|it| it.as_str() != ID && known.resolve(it).is_some())
        {
            survey.appends = survey.appends || has_values(&reader, attribute).await?;
        }
        let mut key_columns = file.entities(true);
        for (attribute, records) in keys {
            if attribute.as_str() != ID && !has_values(&reader, &attribute).await? {
                continue;
            }
            let is_long = known.resolve(&attribute).is_some_and(|it| it.value_type == Type::Long);
            let largest =
                if is_long && records.len() > CHUNK { largest(&reader, &attribute).await? } else { None };
            for some in records.chunks(CHUNK) {
                let mut keys = keys_of(&mut key_columns, &attribute, some);
                // The keys of appended rows are usually above all existing ones.
                keys.retain(|(_, key)| {
                    key.as_long().zip(largest).is_none_or(|(key, largest)| key <= largest)
                });
                resolve_slots(client, database, &mut keys).await?;
                let found = look_up(client, database, &attribute, &keys).await?;
                for (at, _) in found.into_iter().filter(|(at, _)| entities.read(*at).is_ok()) {
                    survey.effects[at] = Effect::Updates;
                    survey.updated_by.insert(attribute.clone());
                }
            }
        }
        survey.schema.add_redefinitions(|at| survey.effects[at] != Effect::Creates);
        survey.missing.retain(|id, _| !described.contains(id));
        let ids: Vec<(usize, Edn)> = survey.missing.keys().map(|id| (0, Edn::long(*id))).collect();
        for (_, id) in look_up(client, database, &Keyword::new(ID), &ids).await? {
            survey.missing.remove(&id);
        }
        Ok(survey)
    }

    /// The first record that has `effect`, and the number of them.
    pub fn count(&self, effect: Effect) -> Option<(usize, usize)> {
        let first = self.effects.iter().position(|other| *other == effect)?;
        Some((first, self.effects.iter().filter(|other| **other == effect).count()))
    }

    /// Checks that every entity id in `file` has facts: in the database, in the file, or in one of the `later` files.
    ///
    /// # Errors
    /// `NOT_AN_ENTITY`, with the flag that links a foreign key.
    pub fn check_references(
        &mut self,
        file: &ImportFile,
        later: &[PathBuf],
        reading: &Reading,
    ) -> Result<(), Error> {
        for path in later.iter().filter(|path| !is_stream(path)) {
            if !self.missing.is_empty() {
                let described = described_ids(&ImportFile::read(path, reading)?);
                self.missing.retain(|id, _| !described.contains(id));
            }
        }
        let Some((id, (at, attribute))) = self.missing.iter().min_by_key(|(_, (at, _))| *at) else {
            return Ok(());
        };
        let (path, line) = (file.path.display(), file.source.line(*at));
        let message =
            format!("{path}:{line}: {attribute} refers to the entity id {id}, which does not exist");
        let hint = match file.plan().map(|plan| plan.likely_link(attribute)) {
            Some(Some(link)) => {
                format!(
                    "if the column has the keys of another table, link it with --ref {}",
                    word(&link.to_string())
                )
            }
            Some(None) => LINK_HINT.to_owned(),
            None => format!("refer to the key of another table with a lookup ref, such as [:artist/id {id}]"),
        };
        Err(Error::new(Code::NotAnEntity, message).hint(hint))
    }
}

impl<'a> Scan<'a> {
    fn of(file: &'a ImportFile, known: &'a Schema) -> Result<Scan<'a>, Error> {
        let mut scan = Scan {
            survey: Survey {
                effects: vec![Effect::Creates; file.len()],
                is_entity: vec![false; file.len()],
                ..Survey::default()
            },
            known,
            entities: file.entities(false),
            first: None,
            new: file.plan().map(|plan| Schema::of(&plan.declared)).unwrap_or_default(),
            seen: BTreeMap::new(),
            keys: BTreeMap::new(),
            described: HashSet::new(),
        };
        file.each_entity(true, |at, form| scan.record(at, form))?;
        scan.survey.linked_keys.retain(|key| scan.seen.contains_key(key));
        Ok(scan)
    }

    fn record(&mut self, at: usize, form: Edn) {
        let keys = self.entity(at, &form);
        self.survey.is_entity[at] = true;
        self.survey.has_indirect_keys |= form.get(ID).and_then(lookup_ref).is_some();
        if self.first.is_some() && entries(&form).all(|(key, _)| !key.as_str().starts_with("db")) {
            self.survey.schema.add_data();
            return self.identify(at, keys);
        }
        self.survey.schema.add(at, &form);
        if form.get("db/valueType").is_none() {
            if self.first.is_none() && form.get("db/ident").is_none() {
                let whole = self.entities.read(at).ok().flatten();
                self.first = whole.map(|form| entries(&form).map(|(ident, _)| ident.clone()).collect());
            }
            return match is_constraint(&form) {
                true => self.survey.effects[at] = Effect::Declares,
                false => self.identify(at, keys),
            };
        }
        self.survey.effects[at] = Effect::Declares;
        if let Some(attribute) = Attribute::of(&form).filter(|new| self.attribute(&new.ident).is_none()) {
            self.new.insert(attribute);
            self.survey.undeclared.push(form);
        }
    }

    fn attribute(&self, ident: &Keyword) -> Option<&Attribute> {
        self.new.get(ident.as_str()).or_else(|| self.known.resolve(ident))
    }

    /// Registers the keys of a record.
    fn identify(&mut self, at: usize, keys: Vec<(&Keyword, &Edn)>) {
        for &(ident, value) in &keys {
            match self.first_with(at, ident, value) {
                None => return,
                Some(first) if first == at => {}
                Some(first) => {
                    self.survey.effects[at] = Effect::Merges;
                    self.survey.firsts.insert(at, first);
                }
            }
        }
        if self.survey.effects[at] == Effect::Merges {
            return;
        }
        let may_exist =
            |(ident, value): &(&Keyword, &Edn)| self.new.get(ident.as_str()).is_none() && !has_name(value);
        for (ident, _) in keys.into_iter().filter(may_exist) {
            self.keys.entry(ident.clone()).or_default().push(at as u32);
        }
    }

    /// The first valid record that has this key of record `at`. Returns `None` if `at` turns out to be invalid.
    fn first_with(&mut self, at: usize, ident: &Keyword, value: &Edn) -> Option<usize> {
        // Usually, every record has the first key.
        let expected = if self.seen.is_empty() { self.survey.effects.len() - at } else { 0 };
        let with_room = || FxHashMap::with_capacity_and_hasher(expected, FxBuildHasher);
        let seen = self.seen.entry(ident.clone()).or_insert_with(with_room);
        let hash = FxBuildHasher.hash_one(value);
        for slot in (0..).map(|probes| ((hash ^ (hash >> 32)) as u32).wrapping_add(probes)) {
            let first = *seen.entry(slot).or_insert(at as u32) as usize;
            if first == at {
                break;
            }
            self.entities.read(at).ok()?;
            match self.entities.read(first) {
                Ok(Some(form)) if entries(&form).any(|entry| entry == (ident, value)) => return Some(first),
                Ok(_) => {}
                Err(_) => {
                    seen.insert(slot, at as u32);
                    break;
                }
            }
        }
        Some(at)
    }

    /// Collects the ids that an entity map describes and refers to, and returns its keys.
    fn entity<'f>(&mut self, at: usize, form: &'f Edn) -> Vec<(&'f Keyword, &'f Edn)> {
        self.described.extend(described_id(form));
        let mut keys = Vec::new();
        for (ident, value) in entries(form) {
            let attribute = self.attribute(ident);
            let is_key = match ident.as_str() {
                ID => value.as_str().is_none() && value.as_long().is_none_or(|id| id >= 0),
                _ => attribute.is_some_and(|attribute| attribute.unique == Some(Unique::Identity)),
            };
            keys.extend(is_key.then_some((ident, value)));
            match attribute.map(|attribute| (&attribute.value_type, attribute.many)) {
                Some((Type::Ref, _)) => self.reference(at, ident, value),
                None if ident.name().starts_with('_') => {
                    self.survey.has_reverse = true;
                    self.reference(at, ident, value);
                }
                Some((Type::Tuple(slots), is_many)) if slots.contains(&Type::Ref) => {
                    for slot in ref_slots(slots, is_many, value) {
                        self.reference(at, ident, slot);
                    }
                }
                _ => {}
            }
        }
        keys
    }

    fn reference(&mut self, at: usize, ident: &Keyword, value: &Edn) {
        let key = match &value.node {
            Node::Map(entries) if entries.len() == 1 => entries[0].0.as_keyword().cloned(),
            Node::Keyword(_) => Some(Keyword::new("db/ident")),
            _ => lookup_ref(value).map(|(key, _)| key.clone()),
        };
        self.survey.linked_keys.extend(key);
        match &value.node {
            Node::Long(id) if *id >= 0 => {
                self.survey.missing.entry(*id).or_insert_with(|| (at, ident.clone()));
            }
            Node::Map(_) => {
                value.get(ID).into_iter().for_each(|id| self.reference(at, ident, id));
                let has_key = !self.entity(at, value).is_empty();
                self.survey.has_indirect_keys |= has_key && value.as_map().is_some_and(|it| it.len() > 1);
            }
            Node::List(_) | Node::Vector(_) if lookup_ref(value).is_some() => {}
            Node::List(items) | Node::Vector(items) | Node::Set(items) => {
                items.iter().for_each(|item| self.reference(at, ident, item));
            }
            _ => {}
        }
    }
}

fn lookup_ref(form: &Edn) -> Option<(&Keyword, &Edn)> {
    let [attribute, value] = form.as_seq()? else { return None };
    Some((attribute.as_keyword()?, value))
}

/// The references in the value of a tuple attribute, which may be several tuples if it `is_many`.
fn ref_slots<'v>(slots: &[Type], is_many: bool, value: &'v Edn) -> Vec<&'v Edn> {
    let items = value.as_seq().or(value.as_set()).unwrap_or_default();
    if is_many && items.iter().all(|item| item.as_seq().is_some()) {
        return items.iter().flat_map(|tuple| ref_slots(slots, false, tuple)).collect();
    }
    items.iter().enumerate().filter(|(at, _)| is_ref_slot(slots, *at)).map(|(_, slot)| slot).collect()
}

/// The id of an entity map, if the map also has facts.
fn described_id(form: &Edn) -> Option<i64> {
    form.get(ID)?.as_long().filter(|_| entries(form).count() > 1)
}

/// The ids of the records of a file that has no plan yet.
fn described_ids(file: &ImportFile) -> HashSet<i64> {
    let (mut records, mut entities) = (file.source.records(), file.entities(false));
    let id = |at| {
        if file.source.format == Format::Edn {
            return described_id(&entities.read(at).ok()??);
        }
        let (_, id) =
            records.read(at).ok()??.into_iter().find(|(name, _)| name.trim_start_matches(':') == ID)?;
        Type::Long.read(&id, Spelling::default())?.as_long()
    };
    (0..file.len()).filter_map(id).collect()
}

/// The values of the key `attribute` in `records`, each with its record, as a query takes them.
fn keys_of(entities: &mut Entities<'_>, attribute: &Keyword, records: &[u32]) -> Vec<(usize, Edn)> {
    let mut keys = Vec::with_capacity(records.len());
    for at in records.iter().map(|at| *at as usize) {
        let Ok(Some(form)) = entities.read(at) else { continue };
        let values = entries(&form).filter(|(ident, value)| *ident == attribute && !has_name(value));
        keys.extend(values.map(|(_, value)| match value.as_map() {
            Some([(key, value), ..]) => (at, Edn::vector(vec![key.clone(), value.clone()])),
            _ => (at, value.clone()),
        }));
    }
    keys
}

/// The largest value of a long attribute.
async fn largest(reader: &Reader<'_>, attribute: &Keyword) -> Result<Option<i64>, Error> {
    let query = format!("[:find ?v :where [_ {attribute} ?v] :order-by ?v :desc :limit 1]");
    Ok(reader.rows(&query, &[]).await?.pop().and_then(|row| row[0].as_long()))
}

/// Replaces the lookup refs in the slots of tuples with entity ids, because a query does not resolve them.
async fn resolve_slots(client: &Client, database: &str, keys: &mut [(usize, Edn)]) -> Result<(), Error> {
    let tuples = keys.iter_mut().filter_map(|(_, key)| match &mut key.node {
        Node::Vector(slots) => Some(slots),
        _ => None,
    });
    let mut slots: Vec<&mut Edn> = tuples.flatten().collect();
    let mut lookups: BTreeMap<Keyword, Vec<(usize, Edn)>> = BTreeMap::new();
    for (index, slot) in slots.iter().enumerate() {
        if let Some((attribute, value)) = lookup_ref(slot) {
            lookups.entry(attribute.clone()).or_default().push((index, value.clone()));
        }
    }
    for (attribute, values) in lookups {
        for (index, entity) in look_up(client, database, &attribute, &values).await? {
            *slots[index] = Edn::long(entity);
        }
    }
    Ok(())
}

/// The entities that have the numbered `values` of `attribute`, or that the values of `:db/id` identify.
async fn look_up(
    client: &Client,
    database: &str,
    attribute: &Keyword,
    values: &[(usize, Edn)],
) -> Result<Vec<(usize, i64)>, Error> {
    let clauses = match attribute.as_str() {
        ID => "[?v] [(entid $ ?v) ?e]".to_owned(),
        _ => format!("[?e {attribute} ?v]"),
    };
    let (query, mut found) = (format!("[:find ?n ?e :in $ [[?n ?v] ...] :where {clauses}]"), Vec::new());
    let mut chunks: Vec<_> = values.chunks(CHUNK).collect();
    while let Some(chunk) = chunks.pop() {
        let pairs: String = chunk.iter().map(|(number, value)| format!("[{number} {value}]")).collect();
        match Reader::latest(client, database).rows(&query, &[format!("[{pairs}]")]).await {
            Ok(rows) => found.extend(
                rows.iter()
                    .filter_map(|row| Some((usize::try_from(row[0].as_long()?).ok()?, row[1].as_long()?))),
            ),
            // An invalid value matches nothing, and must not hide the others.
            Err(error) if error.kind() == Kind::Incorrect || error.code() == Code::MessageTooLarge => {
                let (first, second) = chunk.split_at(chunk.len() / 2);
                chunks.extend([first, second].into_iter().filter(|_| chunk.len() > 1));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Whether any entity has `attribute`.
///
/// # Errors
/// The query fails.
pub async fn has_values(reader: &Reader<'_>, attribute: &Keyword) -> Result<bool, Error> {
    match reader.rows(&format!("[:find ?e :where [?e {attribute}] :limit 1]"), &[]).await {
        // A spec can name an attribute that does not exist.
        Err(error) if error.kind() == Kind::Incorrect => Ok(false),
        rows => Ok(!rows?.is_empty()),
    }
}
