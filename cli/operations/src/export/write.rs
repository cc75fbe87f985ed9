//! Writes declarations and entities in each export format.

use std::io::Write;

use annals_client::Edn;
use annals_edn::Node;
use annals_files::plan::{ALIAS, ID, NAME_TAG};
use annals_files::{Attribute, Type, Unique, cell};
use annals_formats::csv::cell_text;

use super::constraints::{ALWAYS, PREDICATES};
use super::entities::Entity;
use super::references::{PARTITIONS, References, SYSTEM};
use crate::formats::csv_line;
use crate::formats::to_json;
use crate::options::FileFormat;

/// Writes one file.
pub struct Writer<'a, W> {
    out: W,
    format: FileFormat,
    attributes: &'a [(Attribute, Edn)],
    /// The columns of a table that precede those of the user-defined attributes.
    system: Vec<&'static str>,
    records: usize,
}

impl<'a, W: Write> Writer<'a, W> {
    /// A file of entities with these attributes.
    pub fn new(
        out: W,
        format: FileFormat,
        attributes: &'a [(Attribute, Edn)],
        references: &References,
        has_aliases: bool,
    ) -> Writer<'a, W> {
        let name = references.has_names().then_some(ID);
        let mut system: Vec<_> = name.into_iter().chain(references.system.iter().copied()).collect();
        if has_aliases {
            system.extend((!system.contains(&"db/ident")).then_some("db/ident"));
            system.push(ALIAS);
        }
        Writer { out, format, attributes, system, records: 0 }
    }

    /// Writes the attribute declarations: as records, or as the header of a table.
    pub fn schema(&mut self) -> std::io::Result<()> {
        let attributes = self.attributes;
        if let Some(separator) = self.separator() {
            let system = self.system.iter().map(|name| (*name).to_owned());
            let names: Vec<String> =
                system.chain(self.columns().map(|attribute| cell::write(&header(attribute)))).collect();
            // The byte order mark identifies UTF-8 to spreadsheets.
            self.out.write_all("\u{feff}".as_bytes())?;
            return csv_line(&mut self.out, separator, &names);
        }
        // A database without declared types creates such attributes on first use, and rejects their declarations.
        let mut typed = attributes.iter().filter(|(attribute, _)| attribute.value_type != Type::Any);
        let is_early = |(key, _): &&(Edn, Edn)| key.as_keyword().is_none_or(|key| key.as_str() != PREDICATES);
        typed.try_for_each(|(_, declaration)| {
            self.record(Edn::map(
                declaration.as_map().unwrap_or_default().iter().filter(is_early).cloned().collect(),
            ))
        })
    }

    /// Writes one entity.
    pub fn entity(&mut self, entity: Entity) -> std::io::Result<()> {
        if let Some(separator) = self.separator() {
            let cells = self.cells(&entity);
            return csv_line(&mut self.out, separator, &cells);
        }
        let name = entity.name.map(|name| (Edn::keyword(ID), name));
        let values = entity.values.into_iter().map(|(attribute, mut values)| {
            let value = match self.is_many(attribute.as_str()) {
                true => Edn::set(values),
                false => values.pop().unwrap_or(Edn::nil()),
            };
            (Edn::keyword(attribute.as_str()), value)
        });
        self.record(Edn::map(name.into_iter().chain(values).collect()))
    }

    /// Writes the end of the file.
    pub fn end(&mut self) -> std::io::Result<()> {
        if self.format == FileFormat::Json {
            self.out.write_all(if self.records == 0 { b"[]\n" } else { b"]\n" })?;
        }
        self.out.flush()
    }

    fn record(&mut self, form: Edn) -> std::io::Result<()> {
        self.records += 1;
        match self.format {
            FileFormat::Edn => writeln!(self.out, "{form}"),
            FileFormat::Json => {
                let before = if self.records == 1 { "[" } else { ",\n " };
                write!(self.out, "{before}{}", json(&form))
            }
            _ => writeln!(self.out, "{}", json(&form)),
        }
    }

    fn separator(&self) -> Option<u8> {
        match self.format {
            FileFormat::Csv => Some(b','),
            FileFormat::Tsv => Some(b'\t'),
            _ => None,
        }
    }

    fn is_many(&self, ident: &str) -> bool {
        SYSTEM.contains(&(ident, true))
            || [PREDICATES, ALWAYS].contains(&ident)
            || ident == PARTITIONS
            || self
                .attributes
                .iter()
                .any(|(attribute, _)| attribute.many && attribute.ident.as_str() == ident)
    }

    fn columns(&self) -> impl Iterator<Item = &'a Attribute> + use<'a, W> {
        self.attributes.iter().map(|(attribute, _)| attribute).filter(|attribute| !attribute.composite)
    }

    fn cells(&self, entity: &Entity) -> Vec<String> {
        let values = |ident: &str| {
            entity.values.iter().find(|(key, _)| key.as_str() == ident).map(|(_, values)| values)
        };
        let name = entity.name.as_ref().and_then(|name| name.as_tagged()?.1.as_str()).unwrap_or_default();
        let system = self.system.iter().map(|column| match *column {
            ID => name.to_owned(),
            ident if self.is_many(ident) => values(ident).map(|values| several(values)).unwrap_or_default(),
            ident => values(ident).map(|values| one(&values[0])).unwrap_or_default(),
        });
        let columns = self.columns().map(|attribute| match values(attribute.ident.as_str()) {
            None => String::new(),
            Some(values) if attribute.many => several(values),
            Some(values) => one(&values[0]),
        });
        system.chain(columns).collect()
    }
}

/// A column name that includes the type and properties of its attribute.
fn header(attribute: &Attribute) -> String {
    // A name without a namespace keeps its colon, so that an import reads it as a keyword.
    let colon = if attribute.ident.namespace().is_none() { ":" } else { "" };
    let mut header = format!("{colon}{}", attribute.ident.as_str());
    if attribute.value_type != Type::Any {
        header.push_str(&format!(":{}", attribute.value_type));
        let unique =
            attribute.unique.map(|unique| if unique == Unique::Identity { "identity" } else { "unique" });
        let words = [attribute.many.then_some("many"), unique, attribute.component.then_some("component")];
        words.into_iter().flatten().for_each(|word| header.push_str(&format!(":{word}")));
    }
    header
}

fn one(value: &Edn) -> String {
    cell_text(&for_json(value), cell::write)
}

/// A single value is written as it is, unless it would be read as a list.
fn several(values: &[Edn]) -> String {
    match values {
        [value] if !one(value).starts_with('[') => one(value),
        values => to_json(&Edn::vector(values.iter().map(for_json).collect())),
    }
}

fn json(form: &Edn) -> String {
    to_json(&for_json(form))
}

/// In JSON, a local name is an object with only a `db/id`, and a key without a namespace keeps its colon.
fn for_json(form: &Edn) -> Edn {
    let entry = |(key, value): &(Edn, Edn)| match key.as_keyword() {
        Some(ident) if ident.namespace().is_none() => (Edn::string(ident.to_string()), for_json(value)),
        Some(ident) if ident.as_str() == ID => (key.clone(), name(value).unwrap_or_else(|| for_json(value))),
        _ => (key.clone(), for_json(value)),
    };
    match &form.node {
        Node::Map(entries) => Edn::map(entries.iter().map(entry).collect()),
        Node::Vector(items) | Node::Set(items) | Node::List(items) => {
            Edn::vector(items.iter().map(for_json).collect())
        }
        _ => match name(form) {
            Some(name) => Edn::map(vec![(Edn::keyword(ID), name)]),
            None => form.clone(),
        },
    }
}

fn name(form: &Edn) -> Option<Edn> {
    let (tag, name) = form.as_tagged()?;
    (tag == NAME_TAG).then(|| name.clone())
}
