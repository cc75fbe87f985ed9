//! Builds the field of each column from its attribute ([`attributes`]) and its type ([`types`](super::types)).

use std::collections::HashSet;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword};

use super::attributes::{self, Assigned};
use super::composite::Composite;
use super::fields::{Choices, Described, Field, Fields};
use super::links::Link;
use super::types::{Found, Typing, Usual, type_flag};
use super::{exact, keys};
use crate::evidence::{Column, Columns};
use crate::names::{Header, is_called};
use crate::record::{ALIAS, ID};
use crate::schema::{EXACT_DOC, Spelling};
use crate::{Attribute, Schema, Source, Type, Unique};

/// A plan under construction.
pub struct PlanBuilder<'a> {
    source: &'a Source,
    choices: &'a Choices,
    links: &'a [Link],
    /// The attributes that records of the file declare.
    in_file: &'a HashSet<Keyword>,
    usual: Usual,
    /// The columns that `--key` names.
    keys: Vec<String>,
    /// The names of the columns from the top level down to the current one.
    path: Vec<String>,
    pub described: Vec<Described>,
    pub declared: Vec<Edn>,
    /// The columns that have times without an offset.
    pub local_times: Vec<String>,
    pub schema: Schema,
}

impl<'a> PlanBuilder<'a> {
    pub fn new(
        source: &'a Source,
        choices: &'a Choices,
        links: &'a [Link],
        in_file: &'a HashSet<Keyword>,
        schema: Schema,
    ) -> PlanBuilder<'a> {
        let (path, described, declared) = (Vec::new(), Vec::new(), Vec::new());
        PlanBuilder {
            source,
            choices,
            links,
            in_file,
            usual: Usual::default(),
            keys: Vec::new(),
            path,
            described,
            declared,
            local_times: Vec::new(),
            schema,
        }
    }

    /// The fields of the file's columns, whose attributes are in `namespace` unless they name another.
    pub fn build(&mut self, columns: &Columns, namespace: &str) -> Result<Fields, Error> {
        let mut columns = columns.clone();
        self.source
            .columns()
            .filter(|name| !name.is_empty() && *name != ALIAS)
            .for_each(|name| columns.add(name));
        if let Some(key) = self.choices.key.as_ref().filter(|_| !columns.is_empty()) {
            self.keys = key_columns(&columns, key)?;
        }
        self.fields(&columns, namespace)
    }

    /// The composite of the key columns among `fields`, if there are several.
    pub fn composite(&mut self, fields: &Fields) -> Result<Option<Composite>, Error> {
        if self.keys.len() < 2 {
            return Ok(None);
        }
        let member = |key: &String| {
            let field =
                fields.get(key.as_str()).and_then(Option::as_ref).filter(|field| !field.attribute.many);
            field.map(|field| field.attribute.ident.clone()).ok_or_else(|| {
                Error::new(Code::InvalidArgument, format!("the column {key:?} cannot be part of a key"))
                    .hint("each column of a key must have a single value")
            })
        };
        let members = self.keys.iter().map(member).collect::<Result<_, _>>()?;
        let is_new = self.described.iter().any(|column| column.is_new && self.keys.contains(&column.column));
        Composite::of(members, is_new, &mut self.schema, &mut self.declared).map(Some)
    }

    fn fields(&mut self, columns: &Columns, namespace: &str) -> Result<Fields, Error> {
        let mut fields = Fields::default();
        if columns.is_empty() {
            return Ok(fields);
        }
        let assigned = attributes::assign(columns.iter().map(|(name, _)| &**name), namespace, &self.schema)?;
        if self.path.is_empty() {
            let is_spelled = |name: &str| {
                let known = assigned.get(name).and_then(|assigned| self.schema.get(assigned.ident.as_str()));
                let known = known.map(|known| known.value_type.clone());
                let wanted = known.or_else(|| self.chosen(columns, name)).or(Header::read(name).value_type);
                wanted.is_none_or(|wanted| wanted.is_spelled())
            };
            let spelled = columns.iter().filter(|(name, _)| is_spelled(name)).map(|(_, column)| column);
            self.usual = Usual::of(self.source, &spelled.collect::<Vec<_>>());
        }
        // A link may refer to another column of the same file, so links come last.
        let mut ordered: Vec<_> = columns.iter().map(|(name, column)| (name, column, None)).collect();
        for (name, _, link) in &mut ordered {
            *link = assigned.get(&***name).and_then(|assigned| self.link(columns, name, &assigned.ident));
        }
        ordered.sort_by_key(|(_, _, link)| link.is_some());
        let taken = HashSet::from_iter(assigned.values().map(|assigned| &assigned.ident));
        for (name, column, link) in ordered {
            let field = match assigned.get(&**name) {
                Some(assigned) if assigned.ident.as_str() == ID => Some(Field::of(Attribute::id())),
                Some(assigned) => {
                    self.path.push(name.to_string());
                    let mut field = self.field(name, column, assigned, self.chosen(columns, name), link)?;
                    if let Some(field) = &mut field {
                        field.exact = self.exact(name, column, field, &taken)?;
                        field.merges = self.choices.merges;
                    }
                    self.path.pop();
                    field
                }
                None => self.skip(name, None, "skipped: the column has no name"),
            };
            fields.insert(Arc::clone(name), field);
        }
        Ok(fields)
    }

    fn field(
        &mut self,
        name: &str,
        column: &Column,
        assigned: &Assigned,
        chosen: Option<Type>,
        link: Option<&Link>,
    ) -> Result<Option<Field>, Error> {
        let (header, known) = (Header::read(name), self.schema.get(assigned.ident.as_str()).cloned());
        if known.as_ref().is_some_and(|known| known.composite) {
            return Ok(self.skip(name, known, "skipped: a composite is derived from other attributes"));
        }
        // The type of a Parquet column without values is arbitrary.
        let is_declared = header.value_type.is_some() && (column.many || self.source.header().is_some());
        let is_empty = column.values == 0 && !is_declared && !(known.is_some() && column.many);
        if is_empty && known.is_none() {
            return Ok(self.skip(name, None, "skipped: the column has no values"));
        }
        let is_key = self.path.len() == 1 && self.keys.iter().any(|key| key == name);
        let is_identity = is_key && self.keys.len() == 1;
        let (is_exported, is_chosen) = (self.is_exported(&header, &assigned.ident), chosen.is_some());
        let PlanBuilder { source, choices, usual, .. } = *self;
        let typing = Typing { source, choices, usual, name, column, is_exported, is_chosen };
        // A type in the column name does not say that distinct times may become one key.
        let is_truncated = chosen.is_none() && column.below_millis.is_some();
        let stated = chosen.or_else(|| header.value_type.clone());
        let target = link.map(|link| link.resolve(&self.schema, known.as_ref())).transpose()?;
        let found = match &target {
            Some(Attribute { ident, value_type, .. }) => Found {
                value_type: Type::Ref,
                spelling: typing.read_as(value_type)?.spelling,
                note: Some(format!("refers to {ident}")),
            },
            None => read(&typing, known.as_ref(), stated.as_ref(), is_key)?,
        };
        let attribute = known.clone().unwrap_or_else(|| Attribute {
            ident: assigned.ident.clone(),
            value_type: found.value_type.clone(),
            many: is_many(&header, column, &found.value_type),
            unique: if is_identity { Some(Unique::Identity) } else { header.unique },
            component: is_component(&header, column, &found.value_type),
            composite: false,
        });
        check_identity(&attribute, is_identity)?;
        let list_note = list_note(&header, column, &attribute, known.is_none(), is_chosen || choices.merges);
        let list_note = list_note.filter(|_| !is_exported);
        let note = found.note.into_iter().chain(list_note).reduce(|one, other| format!("{one}; {other}"));
        if known.is_none() {
            self.declared.push(attribute.declaration_for(assigned.records_column.then_some(name)));
            self.schema.insert(attribute.clone());
        }
        // Inside a reference, an existing attribute usually only identifies the entity.
        if self.path.len() == 1 || known.is_none() || note.is_some() {
            let (column, attribute) = (name.to_owned(), Some(attribute.clone()));
            self.described.push(Described { column, attribute, is_new: known.is_none(), note });
        }
        let inner = self.fields(&column.inner, &inner_namespace(&attribute.ident))?;
        let spelling = Spelling { zone: self.choices.zone, ..found.spelling };
        let field = Field { spelling, inner, target, may_round: is_chosen, is_empty, ..Field::of(attribute) };
        if (is_key || field.attribute.unique == Some(Unique::Identity))
            && may_merge_keys(&field.attribute, column)
            && (is_truncated || stated.as_ref() != Some(&field.attribute.value_type))
            && !is_exported
        {
            keys::check(self.source, &self.path, &field, known.is_none())?;
            keys::check_precision(name, &field, is_truncated, known.is_none())?;
        }
        Ok(Some(field))
    }

    /// The attribute that keeps the values of `field` as they are written, if it exists or they need one. It is not one of
    /// those that columns of the file have `taken`. Also notes a column with local times.
    fn exact(
        &mut self,
        name: &str,
        column: &Column,
        field: &Field,
        taken: &HashSet<&Keyword>,
    ) -> Result<Option<Keyword>, Error> {
        let header = Header::read(name);
        if column.has_local_times
            && exact::has_instants(&field.target.as_ref().unwrap_or(&field.attribute).value_type)
        {
            self.local_times.push(header.name.to_owned());
        }
        let is_set = self.choices.merges || self.is_exported(&header, &field.attribute.ident);
        let loses_order = !is_set && exact::loses_order(field, column);
        let is_needed = !field.may_round && (loses_order || exact::loses_digits(field, column));
        let Some(mut attribute) = exact::attribute_of(&field.attribute) else { return Ok(None) };
        if let Some(text) = self.schema.exact_text_of_renamed(&field.attribute.ident) {
            attribute.ident = text.clone();
        }
        let (ident, known) = (attribute.ident.clone(), self.schema.get(attribute.ident.as_str()));
        let accept = type_flag(header.name, &field.attribute.value_type.to_string());
        let is_ours = self.schema.is_exact_text(&ident) && !self.schema.is_member(&ident);
        let note = match known {
            _ if taken.contains(&ident) || ident.namespace().is_some_and(is_built_in) => return Ok(None),
            None if is_needed => {
                let lost = if loses_order {
                    "the order and the repeated values"
                } else {
                    "the digits after the milliseconds"
                };
                format!("keeps {lost}; {accept} omits it")
            }
            Some(known) if *known == attribute && is_ours => "keeps the values as written".into(),
            Some(_) if is_needed => {
                let message = format!(
                    "{} cannot hold the column {name:?} exactly, and {ident} has another use",
                    field.attribute.ident
                );
                return Err(
                    Error::new(Code::InvalidArgument, message).hint(format!("{accept} accepts the loss"))
                );
            }
            Some(known) if *known == attribute && !self.schema.is_member(&ident) => {
                self.skip(
                    name,
                    None,
                    &format!("{ident} is not updated, because its :db/doc is not {EXACT_DOC:?}"),
                );
                return Ok(None);
            }
            _ => return Ok(None),
        };
        let is_new = known.is_none();
        if is_new {
            let declaration = attribute.documented(Some(EXACT_DOC.to_owned()));
            self.schema.declare(std::slice::from_ref(&declaration));
            self.declared.push(declaration);
        }
        self.described.push(Described {
            column: name.to_owned(),
            attribute: Some(attribute),
            is_new,
            note: Some(note),
        });
        Ok(Some(ident))
    }

    /// Whether the file declares the attribute `ident` as an export does.
    fn is_exported(&self, header: &Header<'_>, ident: &Keyword) -> bool {
        let is_exported_table = header.is_attribute()
            && header.value_type.is_some()
            && matches!(self.source.separator(), Some(',' | '\t'));
        is_exported_table || self.in_file.contains(ident)
    }

    /// The type that `--type` gives the column `name`. A flag that spells out another column does not apply.
    fn chosen(&self, columns: &Columns, name: &str) -> Option<Type> {
        let types = || self.choices.types.iter();
        let alike = || types().find(|(flag, _)| !columns.has(flag) && is_called(name, flag));
        types().find(|(flag, _)| flag == name).or_else(alike).map(|(_, chosen)| chosen.clone())
    }

    /// The link of the column `name`, unless the column is itself the target: one command may import both tables.
    fn link(&self, columns: &Columns, name: &str, ident: &Keyword) -> Option<&'a Link> {
        let is_meant = |link: &Link| {
            link.column == name || (!columns.has(&link.column) && is_called(name, &link.column))
        };
        self.links.iter().find(|link| is_meant(link) && link.target != *ident)
    }

    fn skip(&mut self, column: &str, attribute: Option<Attribute>, reason: &str) -> Option<Field> {
        let (column, note) = (column.to_owned(), Some(reason.to_owned()));
        self.described.push(Described { column, attribute, is_new: false, note });
        None
    }
}

/// How a column is read: as its attribute requires, as the user states, or as its values show.
fn read(
    typing: &Typing<'_>,
    known: Option<&Attribute>,
    stated: Option<&Type>,
    is_key: bool,
) -> Result<Found, Error> {
    let wanted = known.map(|known| &known.value_type).or(stated);
    if stated.is_none() && wanted.is_none_or(|wanted| *wanted == Type::Ref) {
        typing.check_references(known.is_some())?;
    }
    match wanted.filter(|wanted| **wanted != Type::Any) {
        Some(wanted) => typing.read_as(wanted),
        None => typing.infer(is_key),
    }
}

/// Whether the new attribute of a column is a component.
fn is_component(header: &Header<'_>, column: &Column, value_type: &Type) -> bool {
    header.component || (header.value_type.is_none() && *value_type == Type::Ref && column.has_objects())
}

/// Whether the new attribute of a column has cardinality many.
fn is_many(header: &Header<'_>, column: &Column, value_type: &Type) -> bool {
    match value_type {
        Type::Tuple(_) => header.many,
        // A list of numbers is one vector, even if the name of its column says `double:many`.
        Type::Bytes if column.has_number_lists() => {
            column.lists.is_nested || (header.many && header.value_type == Some(Type::Bytes))
        }
        _ => header.many || column.many,
    }
}

/// What the lists of a column lose in `attribute`, and how to keep those that look like vectors. With `is_set`, the user
/// accepts that they have no order.
fn list_note(
    header: &Header<'_>,
    column: &Column,
    attribute: &Attribute,
    is_new: bool,
    is_set: bool,
) -> Option<String> {
    match attribute.value_type {
        Type::Bytes if column.has_number_lists() => {
            Some("lists of numbers are stored as vectors of 32-bit floats".to_owned())
        }
        Type::Tuple(_) => None,
        _ if !attribute.many || column.lists.longest < 2 => None,
        _ if is_new && column.has_number_lists() && column.lists.are_long_and_uniform() => Some(format!(
            "lists are stored as sets; {} stores each list as a vector",
            type_flag(header.name, "bytes")
        )),
        _ => is_set.then(|| "lists are stored as sets: order and repeated values are not kept".to_owned()),
    }
}

fn is_built_in(namespace: &str) -> bool {
    namespace.split('.').next() == Some("db")
}

/// The columns that `--key` names, separated by commas unless one column has that name.
fn key_columns(columns: &Columns, key: &str) -> Result<Vec<String>, Error> {
    if columns.iter().all(|(_, column)| column.values == 0) {
        // A table without rows has nothing to identify.
        return Ok(Vec::new());
    }
    let is_one = columns.iter().any(|(name, _)| name.contains(',') && is_called(name, key));
    let parts: Vec<&str> = if is_one { vec![key] } else { key.split(',').map(str::trim).collect() };
    let mut keys = Vec::new();
    for part in parts {
        let column = key_column(columns, part)?;
        keys.extend((!keys.contains(&column)).then_some(column));
    }
    Ok(keys)
}

/// The one column that `key` names.
fn key_column(columns: &Columns, key: &str) -> Result<String, Error> {
    let names = || columns.iter().filter(|(_, column)| column.values > 0).map(|(name, _)| &**name);
    let mut matching: Vec<&str> = names().filter(|name| is_called(name, key)).collect();
    if matching.contains(&key) {
        matching = vec![key];
    }
    let message = match matching.as_slice() {
        [only] => return Ok((*only).to_owned()),
        [] => format!("the column {key:?} does not exist or is empty"),
        _ => format!("--key {key:?} matches several columns"),
    };
    let names: Vec<&str> = names().collect();
    Err(Error::new(Code::InvalidArgument, message).hint(format!("the columns are {}", names.join(", "))))
}

/// Fails if `attribute` is the only key of the import, and is not a unique identity.
fn check_identity(Attribute { ident, unique, .. }: &Attribute, is_only_key: bool) -> Result<(), Error> {
    if !is_only_key || *unique == Some(Unique::Identity) {
        return Ok(());
    }
    let hint = format!(
        "make it a unique identity first: transact [{{:db/id {ident} :db/unique :db.unique/identity}}]"
    );
    Err(Error::new(Code::InvalidArgument, format!("{ident} already exists and is not a unique identity"))
        .hint(hint))
}

/// True if one value of a key may have two spellings.
fn may_merge_keys(attribute: &Attribute, column: &Column) -> bool {
    (column.has_strings() || column.doubles > 0)
        && match attribute.value_type {
            Type::Long | Type::Bigint | Type::Bigdec => column.plain_longs < column.values,
            Type::Double | Type::Float | Type::Instant | Type::Boolean | Type::Uuid => true,
            _ => false,
        }
}

/// The keys of an object under `:person/address` are attributes such as `:person.address/city`.
fn inner_namespace(ident: &Keyword) -> String {
    ident.as_str().replace('/', ".")
}
