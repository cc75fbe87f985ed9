//! Maps the columns of a file to attributes, and its records to entities.
//!
//! A plan is made from all records and from the attributes of the database, and is shown before anything is written.
//! The same file, choices and database give the same plan, also after its attributes are declared, so an import that is
//! run again sends the same bytes.

mod attributes;
mod columns;
mod composite;
pub(crate) mod converter;
mod entities;
mod exact;
mod fields;
mod keys;
mod links;
mod plain;
mod types;
mod vectors;

use std::collections::{HashMap, HashSet};
use std::num::NonZero;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword};

use crate::evidence::Columns;
use crate::names::{Header, folded, is_called, slug};
pub use crate::record::{ALIAS, ID, NAME_TAG};
use crate::record::{Record, is_alias, is_declaration};
use crate::schema::{Attribute, Schema, Unique};
use crate::source::Source;
use crate::spelling::{DayOrder, Decimal, Zone};
use composite::Composite;
use fields::Fields;
pub use fields::{Choices, Described};
pub use links::{LINK_HINT, Link};

/// Fewer records are examined faster than a thread starts.
const MIN_RECORDS_PER_THREAD: usize = 2_000;

/// The mapping of a file's columns to attributes.
pub struct Plan {
    /// the number of non-empty records
    pub records: usize,
    /// transaction data that declares the new attributes, starting with those that the file declares
    pub declared: Vec<Edn>,
    /// the columns in their order
    pub columns: Vec<Described>,
    /// the namespace of columns that do not specify one
    pub namespace: String,
    /// the namespace, if it was taken from matching attributes in the database
    pub adopted: Option<String>,
    /// the decimal mark, if it was specified or is the same in all unambiguous columns
    pub decimal: Option<Decimal>,
    /// the date order, under the same conditions
    pub dates: Option<DayOrder>,
    /// the columns that have times without an offset
    pub local_times: Vec<String>,
    /// their zone
    pub zone: Zone,
    /// true if columns write numbers in different ways
    pub mixed_numbers: bool,
    /// true if columns write dates in different orders
    pub mixed_dates: bool,
    fields: Fields,
    schema: Schema,
    /// the key, if it has several columns
    composite: Option<Composite>,
    /// the values, as text, of the file's identities that its links refer to
    own_keys: HashSet<(Keyword, String)>,
    /// the file's declarations of attributes that the database has
    pub redeclared: Vec<Edn>,
}

impl Plan {
    /// Examines every record of `source`. `name` is the file name without its directory and extension.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for ambiguous input, with the flag that resolves it, and for an invalid key.
    pub fn make(source: &Source, name: &str, schema: &Schema, choices: &Choices) -> Result<Plan, Error> {
        Plan::with_links(source, name, schema, choices, &[])
    }

    /// As [`Plan::make`], for a file with foreign keys. A link whose column is not in the file is ignored.
    ///
    /// # Errors
    /// Also `INVALID_ARGUMENT` for a link whose target is not a unique attribute.
    pub fn with_links(
        source: &Source,
        name: &str,
        schema: &Schema,
        choices: &Choices,
        links: &[Link],
    ) -> Result<Plan, Error> {
        let mut plan = Plan {
            records: 0,
            declared: Vec::new(),
            columns: Vec::new(),
            namespace: String::new(),
            adopted: None,
            decimal: None,
            dates: None,
            local_times: Vec::new(),
            zone: choices.zone,
            mixed_numbers: false,
            mixed_dates: false,
            fields: Fields::default(),
            schema: schema.clone(),
            composite: None,
            own_keys: HashSet::new(),
            redeclared: Vec::new(),
        };
        let mut in_file = HashSet::new();
        let found = plan.survey(source, &mut in_file)?;
        plan.namespace = plan.choose_namespace(name, &found, choices);
        plan.resolve_former_idents(&found, &in_file);
        let mut builder =
            columns::PlanBuilder::new(source, choices, links, &in_file, std::mem::take(&mut plan.schema));
        plan.fields = builder.build(&found, &plan.namespace)?;
        plan.composite = builder.composite(&plan.fields)?;
        plan.compare_spellings(&found, choices);
        plan.declared.extend(builder.declared);
        (plan.schema, plan.columns, plan.local_times) =
            (builder.schema, builder.described, builder.local_times);
        plan.find_own_keys(source);
        Ok(plan)
    }

    /// The composite that identifies the entities, if the key has several columns.
    #[must_use]
    pub fn composite_key(&self) -> Option<&Keyword> {
        self.composite.as_ref().map(|composite| &composite.ident)
    }

    /// True if columns identify the entities.
    #[must_use]
    pub fn has_key(&self) -> bool {
        self.key_columns().next().is_some()
    }

    /// The columns that identify the entities, alone or together.
    pub fn key_columns(&self) -> impl Iterator<Item = &Described> {
        self.columns.iter().filter(|column| {
            let is_key =
                |own: &Attribute| own.unique == Some(Unique::Identity) || self.is_in_composite(&own.ident);
            column.attribute.as_ref().is_some_and(is_key)
        })
    }

    fn is_in_composite(&self, ident: &Keyword) -> bool {
        self.composite.as_ref().is_some_and(|composite| composite.has_member(ident))
    }

    /// The current ident of an attribute of the plan, which may know it by a former one.
    #[must_use]
    pub fn current_ident<'a>(&'a self, ident: &'a Keyword) -> &'a Keyword {
        self.schema.resolve(ident).map_or(ident, |attribute| &attribute.ident)
    }

    /// True if the plan has a column that a flag may mean by `name`.
    #[must_use]
    pub fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| is_called(&column.column, name))
    }

    /// The link that the column of the reference `ident` probably needs, if an attribute is named like its target.
    #[must_use]
    pub fn likely_link(&self, ident: &Keyword) -> Option<Link> {
        let mut columns = self.columns.iter();
        let described =
            columns.find(|column| column.attribute.as_ref().is_some_and(|own| own.ident == *ident))?;
        let target = links::likely_target(&self.schema, &described.column, Some(ident))?;
        Some(Link::new(&described.column, target.clone()))
    }

    /// Lets the former ident of an attribute mean that attribute, as it does in a transaction. A file that also has the
    /// current ident means two attributes.
    fn resolve_former_idents(&mut self, columns: &Columns, in_file: &HashSet<Keyword>) {
        let resolved = self.schema.resolve_former_idents(|former, current| {
            let names_current = |header: Header<'_>| match header.is_attribute() {
                true => header.name == current.as_str(),
                false => former.name() != current.name() && folded(header.name) == folded(current.name()),
            };
            in_file.contains(current) || columns.iter().any(|(name, _)| names_current(Header::read(name)))
        });
        self.declared.retain(|form| Attribute::of(form).is_none_or(|own| !resolved.contains(&own.ident)));
    }

    /// Collects the columns of all records. Records that describe attributes are declared instead.
    fn survey(&mut self, source: &Source, in_file: &mut HashSet<Keyword>) -> Result<Columns, Error> {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let step = source.len().div_ceil(cores).max(MIN_RECORDS_PER_THREAD);
        let examine = |start: usize| examine(source, start..source.len().min(start + step));
        let parts: Vec<_> = std::thread::scope(|scope| {
            let later = (step..source.len()).step_by(step).map(|start| scope.spawn(move || examine(start)));
            let later = Vec::from_iter(later)
                .into_iter()
                .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)));
            std::iter::once(examine(0)).chain(later).collect()
        });
        let mut columns = Columns::default();
        for (part, declarations) in parts {
            columns.append(part);
            for record in declarations {
                in_file.insert(self.declare(&record)?);
            }
        }
        self.records = columns.records();
        Ok(columns)
    }

    fn declare(&mut self, record: &Record) -> Result<Keyword, Error> {
        let form = self.map(&Fields::default(), record)?;
        let attribute = Attribute::of(&form).ok_or_else(|| {
            Error::new(Code::InvalidInstallAttribute, format!("{form} is not a valid attribute declaration"))
                .hint("specify db/ident, db/valueType and db/cardinality")
        })?;
        match self.schema.get(attribute.ident.as_str()) {
            None => self.declared.push(form),
            Some(_) => self.redeclared.push(form),
        }
        let ident = attribute.ident.clone();
        self.schema.insert(attribute);
        Ok(ident)
    }

    /// The namespace for unqualified columns: the one specified, or else the one whose attributes match most column
    /// names, or else the file name.
    fn choose_namespace(&mut self, name: &str, columns: &Columns, choices: &Choices) -> String {
        if let Some(chosen) = &choices.namespace {
            return chosen.clone();
        }
        let name = default_namespace(name);
        let names: Vec<String> = columns.iter().map(|(name, _)| folded(name)).collect();
        let mut fits: HashMap<&str, usize> = HashMap::new();
        for attribute in self.schema.iter() {
            let namespace = attribute.ident.namespace().unwrap_or_default();
            let is_ours = !namespace.is_empty() && namespace.split('.').next() != Some("db");
            if is_ours && names.contains(&folded(attribute.ident.name())) {
                *fits.entry(namespace).or_default() += 1;
            }
        }
        if fits.contains_key(name.as_str()) {
            return name;
        }
        let most = fits.values().copied().max().unwrap_or_default();
        let mut best = fits.iter().filter(|(_, count)| **count == most).map(|(namespace, _)| *namespace);
        match (best.next(), best.next()) {
            (Some(only), None) if most > 1 && most * 2 > names.len() => {
                self.adopted = Some(only.to_owned());
                only.to_owned()
            }
            _ => name,
        }
    }

    /// A string that is equal for two plans if and only if they produce the same entities from a file.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        let mut text = String::new();
        fingerprint(&self.fields, &mut text);
        text.extend(self.composite_key().map(Keyword::as_str));
        text.extend((!self.zone.is_utc() && !self.local_times.is_empty()).then(|| self.zone.to_string()));
        text
    }
}

/// The columns of the records in `range`, and those records that describe attributes.
fn examine(source: &Source, range: Range<usize>) -> (Columns, Vec<Record>) {
    let (mut records, mut columns, mut declarations) = (source.records(), Columns::default(), Vec::new());
    for at in range {
        match records.read(at) {
            Ok(Some(record)) if is_declaration(&record) => declarations.push(record),
            Ok(Some(record)) if !is_alias(&record) => columns.take(at, &record),
            _ => {}
        }
    }
    (columns, declarations)
}

/// The namespace that is named after a file. `name` is the file name without its directory and extension.
#[must_use]
pub fn default_namespace(name: &str) -> String {
    Some(slug(name)).filter(|name| !name.is_empty()).unwrap_or_else(|| "row".into())
}

fn fingerprint(fields: &Fields, text: &mut String) {
    let mut sorted: Vec<_> =
        fields.iter().filter_map(|(name, field)| Some((name, field.as_ref()?))).collect();
    // An empty column must not make a file count as new once another file has declared its attribute.
    sorted.retain(|(_, field)| !field.is_empty);
    sorted.sort_by_key(|(name, _)| Arc::clone(name));
    for (name, field) in sorted {
        let Attribute { ident, value_type, many, .. } = &field.attribute;
        let is_spelled = value_type.is_spelled() || field.target.is_some();
        let spelling = if is_spelled { field.spelling } else { Default::default() };
        let marks =
            [spelling.decimal == Decimal::Comma, spelling.dates == DayOrder::MonthFirst, *many].map(u8::from);
        text.push_str(&format!("{name:?} {ident} {value_type} {marks:?} ("));
        text.extend(field.target.as_ref().map(|target| target.ident.as_str()));
        text.extend(field.exact.as_ref().map(Keyword::as_str));
        fingerprint(&field.inner, text);
        text.push(')');
    }
}

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
