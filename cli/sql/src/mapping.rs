//! Maps tables to attributes: columns, references, keys, indexes and join tables.

pub(crate) mod differences;
pub(crate) mod foreign_keys;
mod key_checks;
pub(crate) mod required;
mod table;
mod warnings;

use std::collections::HashSet;

use annals_edn::{Edn, Keyword};
use annals_files::{Type, Unique, slug};

use crate::catalog::{IndexKind, Omitted, OnDelete, Table};
use crate::options::Options;
use crate::selection::Selected;
use crate::survey::Survey;
use crate::value::Form;
use differences::Differences;
use table::Mapper;

/// What an import does.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Plan {
    /// The selected tables.
    pub tables: Vec<TablePlan>,
    /// What is not carried over exactly, one sentence each.
    pub warnings: Vec<String>,
    /// The constraints that rows of the source violate, one phrase each.
    pub violations: Vec<String>,
    /// The columns that have times without an offset.
    pub local_times: Vec<String>,
    /// Foreign keys and `NOT NULL` are enforced.
    has_constraints: bool,
    differences: Differences,
    /// The predicates and specs that compare key columns with their references.
    key_checks: Vec<Edn>,
}

/// What one table becomes.
#[derive(Debug)]
#[non_exhaustive]
pub struct TablePlan {
    /// Its name, with its schema unless that is the default one.
    pub name: String,
    /// The number of its rows.
    pub rows: u64,
    /// The attributes. Composites follow their members.
    pub attributes: Vec<Attribute>,
    /// The entity spec with its comment and its NOT NULL columns.
    pub spec: Option<Edn>,
    /// For a join table, the link to the entity that gets the reference. Its rows are not entities.
    pub(crate) owner: Option<usize>,
}

/// An attribute, and where its values come from.
#[derive(Debug)]
#[non_exhaustive]
pub struct Attribute {
    /// Its name.
    pub ident: Keyword,
    /// The columns that it represents.
    pub columns: String,
    pub(crate) origin: Origin,
    value_type: Type,
    is_many: bool,
    unique: Option<Unique>,
    is_indexed: bool,
    doc: String,
    rule: Option<foreign_keys::Rule>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Origin {
    Column(usize, Form),
    /// The text of a column whose value is not exact, or cannot be part of a key; a SQL literal if true.
    Exact(usize, bool),
    /// A link, and the label of its target.
    Link(usize, String),
    Composite(Vec<Keyword>),
}

impl Attribute {
    fn new(ident: Keyword, columns: String, origin: Origin) -> Attribute {
        let (value_type, is_many) = match &origin {
            Origin::Column(_, form) => (form.scalar.value_type(), form.is_array),
            Origin::Exact(..) => (Type::String, false),
            Origin::Link(..) => (Type::Ref, false),
            Origin::Composite(_) => (Type::Tuple(Vec::new()), false),
        };
        Attribute {
            ident,
            columns,
            origin,
            value_type,
            is_many,
            unique: None,
            is_indexed: false,
            doc: String::new(),
            rule: None,
        }
    }

    /// Whether the database derives its values from other attributes.
    #[must_use]
    pub fn is_composite(&self) -> bool {
        matches!(self.origin, Origin::Composite(_))
    }

    /// Its type and properties in words, such as `long, identity`.
    #[must_use]
    pub fn summary(&self) -> String {
        let rule = self.rule.as_ref().map(|rule| format!(", on delete {}", rule.on_delete));
        self.summary_of_values() + &rule.unwrap_or_default()
    }

    /// The part of [`Attribute::summary`] that the imported rows depend on.
    pub(crate) fn summary_of_values(&self) -> String {
        let value_type = match &self.origin {
            Origin::Link(_, target) => format!("ref to {target}"),
            Origin::Composite(_) => "composite".to_owned(),
            _ => self.value_type.to_string(),
        };
        let flags = [
            (self.is_many, ", many"),
            (self.unique == Some(Unique::Identity), ", identity"),
            (self.unique == Some(Unique::Value), ", unique"),
            (self.is_indexed, ", indexed"),
        ];
        flags.into_iter().filter(|(is_set, _)| *is_set).fold(value_type, |text, (_, flag)| text + flag)
    }

    /// Its definition, as an entity map.
    #[must_use]
    pub fn definition(&self) -> Edn {
        let name = |name: &str| Edn::keyword(name);
        let mut entries = vec![("db/ident", name(self.ident.as_str()))];
        if let Origin::Composite(members) = &self.origin {
            entries.push(("db/valueType", name("db.type/tuple")));
            entries
                .push(("db/tupleAttrs", Edn::vector(members.iter().map(|it| name(it.as_str())).collect())));
        } else {
            entries.push(("db/valueType", name(&format!("db.type/{}", self.value_type))));
        }
        entries.push((
            "db/cardinality",
            name(if self.is_many { "db.cardinality/many" } else { "db.cardinality/one" }),
        ));
        entries.extend(self.unique.map(|unique| match unique {
            Unique::Identity => ("db/unique", name("db.unique/identity")),
            Unique::Value => ("db/unique", name("db.unique/value")),
        }));
        entries.extend(self.is_indexed.then(|| ("db/index", Edn::bool(true))));
        entries.extend((!self.doc.is_empty()).then(|| ("db/doc", Edn::string(self.doc.as_str()))));
        Edn::map(entries.into_iter().map(|(key, value)| (name(key), value)).collect())
    }
}

/// The namespaces and idents that are in use.
#[derive(Default)]
struct Names(HashSet<String>);

impl Names {
    /// Takes the first of `candidates` that is free, or else the last one with a number.
    fn take(&mut self, candidates: Vec<String>) -> String {
        let last = candidates.last().cloned().unwrap_or_default();
        let mut names = candidates.into_iter().chain((2..).map(|number| format!("{last}-{number}")));
        names.find(|name| self.0.insert(name.clone())).unwrap_or_default()
    }

    fn ident(&mut self, namespace: &str, candidates: &[&str]) -> Keyword {
        Keyword::new(self.take(candidates.iter().map(|name| format!("{namespace}/{name}")).collect()))
    }

    fn namespace(&mut self, table: &Table) -> String {
        let parts: Vec<String> =
            table.schema.iter().chain([&table.name]).map(|part| word(part, "table")).collect();
        let prefix = if matches!(parts[0].as_str(), "db" | "annals") { "sql-" } else { "" };
        self.take(vec![format!("{prefix}{}", parts.join("."))])
    }
}

/// A SQL name as a part of an ident.
fn word(name: &str, otherwise: &str) -> String {
    Some(slug(name)).filter(|slug| annals_edn::is_name(slug)).unwrap_or_else(|| otherwise.to_owned())
}

/// The name of the reference that a foreign key of one column becomes: `artist` for `artist_id`.
fn reference_name(column: &str, target: &Table) -> String {
    let name = word(column, "id");
    match name.strip_suffix("-id") {
        Some(stem) => stem.to_owned(),
        None if name == "id" => word(&target.name, "table"),
        None => name,
    }
}

/// Without `is_exact`, the plan is that of release 0.3.0: only keys keep their text, and every pair of foreign keys is a join
/// table.
pub(crate) fn plan(
    selection: &[Selected],
    surveys: &[Survey],
    omitted: &[Omitted],
    options: &Options,
    is_exact: bool,
) -> Plan {
    let has_constraints = !options.omits_constraints;
    let (mut plan, mut names) = (Plan { has_constraints, ..Plan::default() }, Names::default());
    let namespaces: Vec<String> = selection.iter().map(|selected| names.namespace(&selected.table)).collect();
    let referenced: HashSet<usize> =
        selection.iter().flat_map(|it| &it.links).map(|link| link.target).collect();
    let mut joins = Vec::new();
    for (at, (selected, survey)) in selection.iter().zip(surveys).enumerate() {
        let (name, rows) = (selected.table.label(), survey.rows);
        let mut table = TablePlan { name, rows, attributes: Vec::new(), spec: None, owner: None };
        // The references of an entity are always deleted with it.
        let keeps_rule = || {
            !is_exact || !has_constraints || selected.links[owner_of(selected)].on_delete == OnDelete::Cascade
        };
        if !referenced.contains(&at) && is_join_table(selected, survey) && keeps_rule() {
            joins.push(at);
        } else {
            let (names, differences) = (&mut names, &mut plan.differences);
            let namespace = &namespaces[at];
            Mapper { selection, selected, survey, namespace, names, differences, plan: &mut table }
                .map(is_exact);
        }
        warnings::of_table(selected, survey, &table, &mut plan.differences);
        plan.violations.extend(required::violations(selection, selected, survey));
        let local = selected.table.columns.iter().zip(&survey.columns).filter(|(_, it)| it.has_local_times());
        plan.local_times.extend(local.map(|(column, _)| format!("{}.{}", table.name, column.name)));
        plan.tables.push(table);
    }
    // They come last, so that columns keep their names.
    for at in joins {
        let Selected { table, links, .. } = &selection[at];
        let owner = owner_of(&selection[at]);
        let other = 1 - owner;
        let target = &selection[links[other].target].table;
        let (stem, whole) = (reference_name(&table.columns[1].name, target), word(&table.name, "table"));
        // Prisma calls the columns A and B.
        let candidates = if stem.len() == 1 { [&whole, &whole] } else { [&stem, &whole] };
        let ident = names.ident(&namespaces[links[owner].target], &candidates.map(String::as_str));
        let columns = format!("{}, {}", table.columns[0].name, table.columns[1].name);
        let attribute = Attribute::new(ident, columns, Origin::Link(other, target.label()));
        plan.tables[at].attributes.push(Attribute { is_many: true, doc: table.comment.clone(), ..attribute });
        plan.tables[at].owner = Some(owner);
    }
    if has_constraints {
        foreign_keys::add_rules(selection, &mut plan);
        key_checks::add_checks(selection, surveys, &mut names, &mut plan);
    }
    warnings::of_database(selection, omitted, options, &mut plan.differences);
    plan.warnings = std::mem::take(&mut plan.differences.warnings);
    plan
}

/// The link of the first column of a join table, whose target gets the reference.
fn owner_of(selected: &Selected) -> usize {
    usize::from(selected.links[0].columns != [0])
}

/// Whether a table is exactly a set of pairs of rows.
fn is_join_table(Selected { table, links, .. }: &Selected, survey: &Survey) -> bool {
    let mut linked: Vec<&[usize]> = links.iter().map(|link| &link.columns[..]).collect();
    linked.sort_unstable();
    let mut keys = table.indexes.iter().filter(|index| index.kind != IndexKind::Plain).peekable();
    table.columns.len() == 2
        && linked == [[0], [1]]
        && keys.peek().is_some()
        && keys.all(|key| key.columns.len() == 2 && table.positions(&key.columns).is_some())
        && survey.columns.iter().all(|values| values.nulls == 0)
        && (0..2).all(|link| survey.is_lossless(link))
}
