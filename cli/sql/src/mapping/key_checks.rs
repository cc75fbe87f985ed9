//! Entity specs that keep the columns of a foreign key in agreement with its reference.
//!
//! One spec checks a row that is written. Others check the referring rows when the key of their target changes: one for the
//! target, and one for each further table that supplies a part of that key through a reference.
//!
//! Dropping the columns would lose a key that is partly `NULL`, the identity of a row, and the equality of a shared
//! column. A schema property that derives the reference from them would accept more writes, but needs a new format.

use std::collections::BTreeMap;

use annals_edn::{Edn, Keyword, read_one};
use annals_files::Type;

use annals_edn::counted;

use super::foreign_keys::target;
use super::{Attribute, Names, Origin, Plan};
use crate::catalog::{Ignored, Letters};
use crate::selection::{Link, Selected};
use crate::survey::Survey;

/// The maximum number of references that lead from a target to a value of its key. They can form a cycle.
const MAX_STEPS: usize = 8;

/// A foreign key whose columns are kept next to its reference.
struct KeptKey<'a> {
    reference: &'a Attribute,
    link: &'a Link,
    /// The label of the target table.
    target: &'a str,
    /// An attribute that every target has.
    marker: Keyword,
    columns: Vec<&'a Attribute>,
    parts: Vec<KeyPart<'a>>,
    /// The columns that have no part, because no function compares them with their key as the source does.
    incomparable: Vec<&'a Attribute>,
    /// The key of every column is imported as a value.
    has_all_keys: bool,
}

/// A column, and the attribute that must have the same value.
struct KeyPart<'a> {
    column: &'a Attribute,
    /// The references that lead from the target to the entity with `key`, each with an attribute that its targets have.
    steps: Vec<(&'a Keyword, Keyword)>,
    key: &'a Attribute,
    equality: Equality,
}

/// How a column is compared with its key.
#[derive(Clone, Copy)]
enum Equality {
    Identical,
    /// Numbers, or a number and a boolean.
    Numeric,
    /// Strings, or an integer and a key that is a string.
    Text(Ignored),
    /// A string that spells the number in the key.
    ParsedNumber,
    /// A UUID, and a string that spells it.
    ParsedUuid,
}

#[derive(Clone, Copy)]
enum Conversion {
    /// A function, and its arguments after the value.
    Call(&'static str, &'static str),
    /// Removes the matches of a regular expression.
    Remove(&'static str),
}

/// The tables of an import.
#[derive(Clone, Copy)]
struct Tables<'a> {
    selection: &'a [Selected],
    surveys: &'a [Survey],
    plan: &'a Plan,
}

/// Adds the checks of all kept keys to `plan`, and warns of what they cannot check.
pub(super) fn add_checks(selection: &[Selected], surveys: &[Survey], names: &mut Names, plan: &mut Plan) {
    let (tables, mut forms, mut warnings) = (Tables { selection, surveys, plan }, Vec::new(), Vec::new());
    for (at, table) in plan.tables.iter().enumerate() {
        for reference in &table.attributes {
            let Origin::Link(link, target) = &reference.origin else { continue };
            let Some(key) = tables.kept_key((at, *link), reference, target) else { continue };
            let label = format!("{}.{}", table.name, reference.columns);
            let differences = key.differences(surveys[at].orphans[*link]);
            warnings.extend(differences.iter().map(|it| (table.name.clone(), format!("{label}: {it}"))));
            if !key.columns.iter().any(|column| column.is_many) {
                forms.extend(key.row_check(names));
                forms.extend(key.target_checks(names));
            }
        }
    }
    warnings.into_iter().for_each(|(table, warning)| plan.differences.add_rule(&table, warning));
    plan.key_checks = forms;
}

impl<'a> Tables<'a> {
    /// Returns `None` if the reference replaces its column.
    fn kept_key(
        self,
        (table, at): (usize, usize),
        reference: &'a Attribute,
        label: &'a str,
    ) -> Option<KeptKey<'a>> {
        let link = &self.selection[table].links[at];
        let columns: Vec<_> = link.columns.iter().map(|it| self.column(table, *it)).collect::<Option<_>>()?;
        let (mut parts, mut incomparable, mut has_all_keys) = (Vec::new(), Vec::new(), true);
        for (number, column) in columns.iter().copied().enumerate() {
            let Some((part, exact)) = self.part(column, link, number) else {
                has_all_keys = false;
                continue;
            };
            let is_respelled = number == 0 && self.surveys[table].has_respelled_keys[at];
            let types = [&column.value_type, &part.key.value_type];
            let Some(equality) = Equality::of(types, link.ignored[number], is_respelled) else {
                incomparable.push(column);
                continue;
            };
            let own_exact = self.exact(table, link.columns[number]);
            if let (Some(column), Some(key), false) = (own_exact, exact, is_respelled) {
                parts.push(KeyPart {
                    column,
                    steps: part.steps.clone(),
                    key,
                    equality: Equality::Text(link.ignored[number]),
                });
            }
            parts.push(KeyPart { equality, ..part });
        }
        let marker = target(self.selection, self.plan, link);
        Some(KeptKey { reference, link, target: label, marker, columns, parts, incomparable, has_all_keys })
    }

    /// Finds what column `number` of `link` refers to, and the attribute with its text, if there is one. Returns `None` if
    /// it is not imported as a single value.
    fn part(
        self,
        column: &'a Attribute,
        mut link: &'a Link,
        mut number: usize,
    ) -> Option<(KeyPart<'a>, Option<&'a Attribute>)> {
        let mut steps = Vec::new();
        while steps.len() <= MAX_STEPS {
            let Selected { table, links, .. } = &self.selection[link.target];
            let position = table.positions(&link.target_columns[number..=number])?[0];
            if let Some(key) = self.column(link.target, position) {
                let part = KeyPart { column, steps, key, equality: Equality::Identical };
                return (!key.is_many).then(|| (part, self.exact(link.target, position)));
            }
            let next = links.iter().position(|it| it.columns == [position])?;
            let reference = self.find(link.target, |it| matches!(it, Origin::Link(at, _) if *at == next))?;
            (link, number) = (&links[next], 0);
            steps.push((&reference.ident, target(self.selection, self.plan, link)));
        }
        None
    }

    fn column(self, table: usize, column: usize) -> Option<&'a Attribute> {
        self.find(table, |origin| matches!(origin, Origin::Column(at, _) if *at == column))
    }

    fn exact(self, table: usize, column: usize) -> Option<&'a Attribute> {
        self.find(table, |origin| matches!(origin, Origin::Exact(at, _) if *at == column))
    }

    fn find(self, table: usize, test: impl Fn(&Origin) -> bool) -> Option<&'a Attribute> {
        self.plan.tables[table].attributes.iter().find(|attribute| test(&attribute.origin))
    }
}

impl KeptKey<'_> {
    /// How its checks differ from those of the source.
    fn differences(&self, orphans: u64) -> Vec<String> {
        let reference = &self.reference.ident;
        if self.columns.iter().any(|column| column.is_many) {
            return vec![format!("an array is not compared with {reference}")];
        }
        let unknown = format!("a key that is not imported as a value is not compared with {reference}");
        let orphaned = match self.link.is_partial {
            true => Some(format!(
                "a row without {reference} is not checked, because only some partitions have this key"
            )),
            false => (orphans > 0).then(|| {
                format!(
                    "a later write of the {} with orphan keys must correct or retract the key",
                    counted(orphans, "row")
                )
            }),
        };
        let incomparable = self.incomparable.iter().map(|column| {
            format!(
                "{} is not compared with {reference}, because its key has another type or spelling",
                column.ident
            )
        });
        orphaned.into_iter().chain((!self.has_all_keys).then_some(unknown)).chain(incomparable).collect()
    }

    /// A row refers to the target that its columns identify, or has no reference and a column without a value.
    fn row_check(&self, names: &mut Names) -> [Edn; 2] {
        let (reference, first) = (&self.reference.ident, &self.columns[0].ident);
        let unset =
            if self.link.is_partial { String::new() } else { format!("(not {})", self.presence("?e")) };
        let clause =
            format!("(or-join [?e] (and {}) (and (not [?e {reference}]) {unset}))", self.agreement("?e"));
        let doc = format!(
            "write {reference} together with {}, which must be the key of the {} that it refers to; to remove the \
             reference, or to delete its target, retract the key too",
            self.column_names(),
            self.target
        );
        self.definitions(names, ["matches-columns?", "check"], &clause, &[reference, first], &doc)
    }

    /// An entity with a part of the key has kept it, or all rows that refer to that key agree with it.
    fn target_checks(&self, names: &mut Names) -> Vec<Edn> {
        // By the references that lead to an entity: an attribute that it has, and those that supply the key.
        let mut holders = BTreeMap::<Vec<&Keyword>, (&Keyword, Vec<&Keyword>)>::new();
        for part in &self.parts {
            let (mut path, mut marker) = (vec![&self.reference.ident], &self.marker);
            for (step, next_marker) in &part.steps {
                holders.entry(path.clone()).or_insert((marker, Vec::new())).1.push(step);
                path.push(step);
                marker = next_marker;
            }
            holders.entry(path).or_insert((marker, Vec::new())).1.push(&part.key.ident);
        }
        let doc = format!(
            "this key is also stored in {}; to change it, change that too in every row whose {} depends on it",
            self.column_names(),
            self.reference.ident
        );
        let check = |(path, (marker, supplying)): (Vec<&Keyword>, (&Keyword, Vec<&Keyword>))| {
            let clause = self.referrers_agree(&path, &supplying);
            self.definitions(names, ["referrers-match?", "target-check"], &clause, &[marker], &doc)
        };
        holders.into_iter().flat_map(check).collect()
    }

    /// The subquery binds the end of `path` only if the transaction changes the key, so other writes read no referrer.
    fn referrers_agree(&self, path: &[&Keyword], supplying: &[&Keyword]) -> String {
        let is_old = |(at, a): (usize, &&Keyword)| format!("[?e {a} _ ?tx{at}] [(!= ?tx{at} ?now)]");
        let unchanged = joined(supplying.iter().enumerate().map(is_old));
        let changed = format!(
            "[:find ?e :in $ ?e :where [(basis-t $) ?t] [(t->tx ?t) ?now] (not-join [?e ?now] {unchanged})]"
        );
        let steps = joined(path.iter().enumerate().map(|(at, a)| format!("[?row{at} {a} ?row{}]", at + 1)));
        let (end, agreement) = (path.len(), self.agreement("?row0"));
        format!("(not-join [?e] [(q {changed} $ ?e) [[?row{end}]]] {steps} (not-join [?row0] {agreement}))")
    }

    /// The clauses that `row` has the reference, and the key of its target.
    fn agreement(&self, row: &str) -> String {
        let parts = joined(self.parts.iter().enumerate().map(|(number, part)| part.agreement(row, number)));
        let is_complete = self.has_all_keys && self.incomparable.is_empty();
        let presence = if is_complete { String::new() } else { self.presence(row) };
        format!("[{row} {} ?target] {presence} {parts}", self.reference.ident)
    }

    /// The clauses that `row` has all columns.
    fn presence(&self, row: &str) -> String {
        joined(self.columns.iter().map(|column| format!("[{row} {}]", column.ident)))
    }

    fn column_names(&self) -> String {
        self.columns.iter().map(|column| column.ident.to_string()).collect::<Vec<_>>().join(" and ")
    }

    /// A predicate with `clause`, and the spec that enforces it for the entities with one of `triggers`.
    fn definitions(
        &self,
        names: &mut Names,
        suffixes: [&str; 2],
        clause: &str,
        triggers: &[&Keyword],
        doc: &str,
    ) -> [Edn; 2] {
        let reference = self.reference.ident.as_str();
        // A predicate is a symbol, which unlike a keyword cannot start with a digit.
        let prefix = if reference.starts_with(char::is_alphabetic) { "" } else { "sql-" };
        let [predicate, spec] = suffixes.map(|it| names.take(vec![format!("{prefix}{reference}-{it}")]));
        let (triggers, doc) = (joined(triggers.iter().map(ToString::to_string)), Edn::string(doc));
        [
            format!("{{:db/ident :{predicate} :db/fn {{:params [?e] :where [{clause}]}}}}"),
            format!("{{:db/ident :{spec} :db/doc {doc} :db.entity/preds [{predicate}] :db.entity/always [{triggers}]}}"),
        ]
        .map(|text| read_one(&text).expect("the names of a plan are valid in EDN"))
    }
}

impl KeyPart<'_> {
    /// The clauses that the column of `row` equals the key of `?target`. `number` makes their variables distinct.
    fn agreement(&self, row: &str, number: usize) -> String {
        let (own, key) = (format!("?column{number}"), format!("?key{number}"));
        let (mut clauses, mut holder) =
            (vec![format!("[{row} {} {own}]", self.column.ident)], "?target".to_owned());
        for (at, (reference, _)) in self.steps.iter().enumerate() {
            let next = format!("?via{number}-{at}");
            clauses.push(format!("[{holder} {reference} {next}]"));
            holder = next;
        }
        clauses.push(format!("[{holder} {} {key}]", self.key.ident));
        let operands = [(own, &self.column.value_type), (key, &self.key.value_type)];
        let [own, key] = operands.map(|(value, value_type)| {
            self.equality.conversions(value_type).into_iter().fold(value, |value, conversion| {
                clauses.push(conversion.clauses(&value, &format!("{value}*")));
                value + "*"
            })
        });
        format!("{} {}", clauses.join(" "), self.equality.test(&own, &key))
    }
}

impl Equality {
    /// `None` if the source's comparison of a column and a key with these types cannot be reproduced.
    fn of([column, key]: [&Type; 2], ignored: Ignored, is_respelled: bool) -> Option<Equality> {
        let is_number =
            |it: &Type| matches!(it, Type::Long | Type::Bigint | Type::Double | Type::Float | Type::Bigdec);
        let is_numeric = |it: &Type| is_number(it) || *it == Type::Boolean;
        Some(match (column, key) {
            (Type::String, Type::String) if is_respelled && ignored == Ignored::default() => return None,
            (Type::String | Type::Long, Type::String) => Equality::Text(ignored),
            _ if column == key && *key != Type::Bigdec => Equality::Identical,
            _ if is_numeric(column) && is_numeric(key) => Equality::Numeric,
            (Type::String, _) if is_number(key) => Equality::ParsedNumber,
            (Type::String, Type::Uuid) | (Type::Uuid, Type::String) => Equality::ParsedUuid,
            _ => return None,
        })
    }

    /// What is applied to an operand before the test.
    fn conversions(self, value_type: &Type) -> Vec<Conversion> {
        match (self, value_type) {
            (Equality::Numeric, Type::Boolean) => vec![Conversion::Call("if", " 1 0")],
            (Equality::ParsedUuid, Type::String) => vec![Conversion::Call("parse-uuid", "")],
            (Equality::Text(_), Type::Long) => vec![Conversion::Call("str", "")],
            (Equality::Text(Ignored { trailing_blanks: true, .. }), _) => vec![Conversion::Remove(" +$")],
            _ => Vec::new(),
        }
    }

    /// The clauses that the converted operands are equal.
    fn test(self, own: &str, key: &str) -> String {
        let after = |conversion: Conversion, name: &str| {
            let converted = [own, key].map(|value| conversion.clauses(value, &format!("{value}-{name}")));
            format!("{} [(= {own}-{name} {key}-{name})]", converted.join(" "))
        };
        let folded = || after(Conversion::Call("clojure.string/lower-case", ""), "lower");
        match self {
            Equality::Numeric => format!("[(== {own} {key})]"),
            // A double cannot tell large integers apart.
            Equality::ParsedNumber => format!(
                "[(clojure.string/trim {own}) {own}-digits] \
                 (or-join [{own}-digits {key}] (and [(parse-long {own}-digits) ?long] [(== ?long {key})]) \
                 (and (not [(parse-long {own}-digits)]) [(parse-double {own}-digits) ?double] [(== ?double {key})]))"
            ),
            Equality::Text(Ignored { case: Some(Letters::All), .. }) => folded(),
            Equality::Text(Ignored { case: Some(Letters::Ascii), .. }) => {
                format!("{} {}", folded(), after(Conversion::Remove("[A-Za-z]"), "rest"))
            }
            _ => format!("[(= {own} {key})]"),
        }
    }
}

impl Conversion {
    /// The clauses that bind `result` to the converted `value`.
    fn clauses(self, value: &str, result: &str) -> String {
        match self {
            Conversion::Call(function, arguments) => format!("[({function} {value}{arguments}) {result}]"),
            Conversion::Remove(pattern) => format!(
                r#"[(re-pattern "{pattern}") {result}-pattern] [(clojure.string/replace {value} {result}-pattern "") {result}]"#
            ),
        }
    }
}

fn joined(clauses: impl Iterator<Item = String>) -> String {
    clauses.collect::<Vec<_>>().join(" ")
}
