//! Makes the names in a policy follow their entities.
//!
//! Stored functions do that for a literal in `[?a :db/ident :old/name]`. A policy also handles names in variables:
//!
//! - A name that comes from elsewhere, such as an argument or a stored keyword, matches any name of the entity.
//! - A name that the predicate reads is equal to the other names of its entity.
//! - If a function such as `namespace` inspects a name, the predicate must also hold for each name that the entity has
//!   had since the predicate was defined.
//! - An argument whose name has passed to another entity since then makes the predicate false.

use std::collections::BTreeMap;

use annals_db::bootstrap::attr;
use annals_db::{Batch, Columns, Datom, Db, EntityId, Keyword, Range, T, Value};
use annals_edn::{Code, Edn, Error, Node};

use super::flow::{Atom, Flow, Form};
use super::rewrite::{self, Edit, Edits};
use crate::database_hooks::predicate::call::CallQuery;
use crate::functions::Function;
use crate::syntax::ast::{Binding, VarId};
use crate::values::datum::Datum;

/// Names by entity.
type Names = BTreeMap<EntityId, Vec<Keyword>>;

/// The renames that concern one predicate.
#[derive(Default)]
pub(super) struct Renames {
    /// for each entity with several names that resolve, those names, the current one first
    aliases: Vec<Vec<Keyword>>,
    /// maps from current names to vectors of one former name; together they have all that must be checked
    former_namings: Vec<Edn>,
    /// the names that have passed to another entity since the predicate was defined
    reassigned: Vec<Keyword>,
}

/// How a call uses a name that the predicate has read.
#[derive(PartialEq)]
enum NameUse {
    Compared,
    Sought,
    Inspected,
}

impl Renames {
    /// # Errors
    /// `POLICY_DENIED` if the predicate reads names in a way that cannot follow a rename, and there has been one; store
    /// errors.
    pub(super) fn of(present: &Db, call: &CallQuery, flow: &Flow) -> Result<Renames, Error> {
        let reads_names = flow.atoms.iter().any(|atom| bound_name(flow, atom).is_some());
        let is_opaque = reads_names_opaquely(flow, call);
        if !reads_names && !is_opaque && !takes_identifiers(flow) {
            return Ok(Renames::default());
        }
        let (defined, schema) = (defined_at(present, call)?, present.schema());
        let mut aliases = Names::new();
        for (name, e) in schema.former_idents() {
            if let Some(current) = schema.ident(e) {
                aliases.entry(e).or_insert_with(|| vec![current.clone()]).push(name.clone());
            }
        }
        let changes = ident_changes(present, defined, &aliases)?;
        let mut former = Names::new();
        let mut reassigned = Vec::new();
        for (datom, name) in changes.iter().filter_map(|datom| Some((datom, keyword(&datom.v)?))) {
            let is_elsewhere = |other: &Datom| other.e != datom.e && other.v == datom.v && !other.added;
            match (datom.added, schema.ident(datom.e)) {
                _ if datom.t <= defined => {}
                (true, _) if changes.iter().any(is_elsewhere) => reassigned.push(name.clone()),
                (false, Some(current)) if current != name => {
                    former.entry(datom.e).or_insert_with(|| vec![current.clone()]).push(name.clone());
                }
                _ => {}
            }
        }
        if is_opaque && let Some(names) = former.values().next() {
            let message = format!("{} has been renamed, and the predicate pulls :db/ident", names[1]);
            return Err(Error::new(Code::PolicyDenied, message)
                .hint("match names with a pattern, as in [?a :db/ident ?name], which follows renames"));
        }
        let inspects = flow.atoms.iter().any(|atom| name_use(flow, atom) == Some(NameUse::Inspected));
        let former_namings = if inspects { namings(&former) } else { Vec::new() };
        Ok(Renames { aliases: aliases.into_values().collect(), former_namings, reassigned })
    }

    pub(super) fn former_namings(&self) -> &[Edn] {
        &self.former_namings
    }

    /// Adds the edits for the current names, or for one of [`Renames::former_namings`].
    ///
    /// # Errors
    /// `POLICY_DENIED` if one clause would need contradictory edits.
    pub(super) fn edit(&self, flow: &Flow, naming: Option<&Edn>, edits: &mut Edits) -> Result<(), Error> {
        if self.aliases.is_empty() && naming.is_none() {
            return Ok(());
        }
        let by_name = |entry: fn(&[Keyword]) -> Edn| {
            let entries = self
                .aliases
                .iter()
                .flat_map(|names| names.iter().map(move |name| (form(name), entry(names))));
            Edn::map(entries.collect())
        };
        let current = by_name(|names| form(&names[0]));
        let all = by_name(|names| Edn::vector(names.iter().map(form).collect()));
        let (mut read, mut joined) = (Vec::new(), Vec::new());
        for atom in &flow.atoms {
            let span = atom.site.span;
            match (bound_name(flow, atom), name_use(flow, atom)) {
                (Some(name), _) if is_read(flow, name) => {
                    read.push(span);
                    naming.into_iter().for_each(|map| rewrite::add(edits, span, Edit::Results(map.clone())));
                }
                (Some(name), _) if !self.is_plain_literal(flow, name) => {
                    joined.push(span);
                    rewrite::add(edits, span, Edit::Results(all.clone()));
                }
                (_, Some(NameUse::Compared)) => rewrite::add(edits, span, Edit::Arguments(current.clone())),
                (_, Some(NameUse::Sought)) => rewrite::add(edits, span, Edit::Keys(all.clone())),
                _ => {}
            }
        }
        if read.iter().any(|span| joined.contains(span)) {
            let message =
                "a rule of the predicate both reads and looks up :db/ident, so it cannot follow renames";
            return Err(Error::new(Code::PolicyDenied, message).hint("use a separate rule for each purpose"));
        }
        Ok(())
    }

    /// A name among the arguments that has passed to another entity.
    pub(super) fn reassigned(&self, arguments: &[Datum]) -> Option<&Keyword> {
        self.reassigned.iter().find(|name| arguments.iter().any(|argument| mentions(argument, name)))
    }

    pub(super) fn warnings(&self, arguments: &[Datum]) -> Vec<String> {
        let reassigned = self.reassigned(arguments).map(|name| {
            format!(
                "the name {name} has passed to another entity since the function was defined, so the predicate is \
                 false; correct the argument, or confirm it by changing the function, such as its :doc"
            )
        });
        reassigned.into_iter().collect()
    }

    /// True for a literal that needs no edit, because it is the only name of its entity or the current one. A former
    /// name is always accompanied by the current one, but not if a rule receives it.
    fn is_plain_literal(&self, flow: &Flow, name: VarId) -> bool {
        let is_former =
            |literal| self.aliases.iter().flat_map(|names| &names[1..]).any(|name| mentions(literal, name));
        flow.var(name).literal.as_ref().is_some_and(|literal| !is_former(literal))
    }
}

/// The variable that an atom binds to the ident of an entity.
fn bound_name(flow: &Flow, atom: &Atom) -> Option<VarId> {
    let is_ident =
        |var: &VarId| flow.var(*var).literal.as_ref().is_some_and(|a| mentions(a, &Keyword::new("db/ident")));
    let name = match &atom.form {
        Form::Pattern { terms, attribute: Some(attribute) } if attribute.id == attr::IDENT => terms[2],
        Form::Call { function, args, result: Binding::Scalar(name), is_predicate: false } => match function {
            Function::Ident => *name,
            Function::GetElse if is_ident(&args[2]) => *name,
            _ => return None,
        },
        _ => return None,
    };
    Some(name).filter(|name| flow.var(*name).name.is_some() || flow.var(*name).literal.is_some())
}

/// True if `var` is bound to idents and by nothing else.
fn is_read(flow: &Flow, var: VarId) -> bool {
    let binds = |atom: &&Atom| match &atom.form {
        Form::Pattern { terms, .. } => terms[2] == var,
        Form::Call { result, .. } => result.vars().any(|result| result == var),
        Form::Opaque(_) => false,
    };
    let mut binders = flow.atoms.iter().filter(binds).peekable();
    let is_free = !flow.var(var).is_fixed && !flow.var(var).is_parameter;
    is_free && binders.peek().is_some() && binders.all(|atom| bound_name(flow, atom) == Some(var))
}

fn name_use(flow: &Flow, atom: &Atom) -> Option<NameUse> {
    let is_name = |var: &VarId| flow.var(*var).name.is_some() && is_read(flow, *var);
    let (function, args, is_predicate) = match &atom.form {
        Form::Call { function, args, is_predicate, .. } => (function, args, *is_predicate),
        Form::Opaque(vars) => return vars.iter().any(is_name).then_some(NameUse::Inspected),
        Form::Pattern { .. } => return None,
    };
    args.iter().any(is_name).then(|| match (function.name(), &args[..]) {
        ("=" | "not=" | ".equals" | "distinct?", _) => NameUse::Compared,
        ("contains?" | "get", [_, key]) if is_predicate && is_name(key) => NameUse::Sought,
        _ => NameUse::Inspected,
    })
}

/// True if `:db/ident` is read by `pull` or `entity`.
fn reads_names_opaquely(flow: &Flow, call: &CallQuery) -> bool {
    let ident = Keyword::new("db/ident");
    let is_opaque = |atom: &Atom| match &atom.form {
        Form::Call { args, .. } if bound_name(flow, atom).is_none() => {
            args.iter().filter_map(|arg| flow.var(*arg).literal.as_ref()).any(|arg| mentions(arg, &ident))
        }
        _ => false,
    };
    flow.atoms.iter().any(is_opaque) || pulls_ident(&call.query) || pulls_ident(&call.rules)
}

fn pulls_ident(form: &Edn) -> bool {
    match &form.node {
        Node::List(items)
            if items.first().and_then(Edn::as_symbol).is_some_and(|head| head.name() == "pull") =>
        {
            form.to_string().contains(":db/ident")
        }
        Node::List(items) | Node::Vector(items) => items.iter().any(pulls_ident),
        Node::Map(entries) => entries.iter().any(|(_, value)| pulls_ident(value)),
        _ => false,
    }
}

/// True if a value that is not a literal may be resolved as the name of an entity.
fn takes_identifiers(flow: &Flow) -> bool {
    let is_argument = |var: &VarId| flow.var(*var).is_fixed && flow.var(*var).literal.is_none();
    flow.atoms.iter().any(|atom| match &atom.form {
        Form::Pattern { terms: [e, a, v, _], attribute } => {
            is_argument(e)
                || is_argument(a)
                || is_argument(v) && attribute.as_ref().is_some_and(|a| a.is_ref())
        }
        Form::Call { function, args, .. } => function.reads() && args.iter().any(is_argument),
        Form::Opaque(_) => false,
    })
}

/// The t of the oldest function of the predicate.
fn defined_at(present: &Db, call: &CallQuery) -> Result<T, Error> {
    let mut oldest = present.basis();
    for e in call.functions.iter().filter_map(|function| present.schema().entid(&function.name)) {
        oldest = present.values(e, attr::FN)?.into_iter().map(|(_, t)| t).fold(oldest, T::min);
    }
    Ok(oldest)
}

/// The retractions of idents, and the assertions after `defined`. A database without history has only the current
/// idents, so the transactions that asserted them are read from the log, and the aliases count as retracted then.
fn ident_changes(present: &Db, defined: T, aliases: &Names) -> Result<Vec<Datom>, Error> {
    let (history, mut batch, mut changes) = (present.history(), Batch::new(None), Vec::new());
    let mut scan = history.scan(&Range::attr(attr::IDENT), Columns::ALL);
    while scan.next(&mut batch)? {
        for row in (0..batch.rows).filter(|row| !batch.added[*row] || batch.t[*row] > defined.0) {
            let (e, v, t) = (EntityId(batch.e[row]), batch.v.get(row).to_value(), T(batch.t[row]));
            changes.push(Datom { e, a: attr::IDENT, v, t, added: batch.added[row] });
        }
    }
    if present.options().keep_history {
        return Ok(changes);
    }
    let mut recent: Vec<T> = changes.iter().map(|datom| datom.t).collect();
    recent.sort_unstable();
    recent.dedup();
    for datom in changes.clone() {
        let former = aliases.get(&datom.e).into_iter().flat_map(|names| &names[1..]);
        changes.extend(former.map(|name| Datom { v: Value::Keyword(name.clone()), added: false, ..datom }));
    }
    for t in recent {
        for body in present.log(t, T(t.0 + 1), 1)? {
            changes
                .extend(body.datoms.iter().filter(|datom| datom.a == attr::IDENT && !datom.added).cloned());
        }
    }
    Ok(changes)
}

/// Maps from the current names to their first former names, to their second ones, and so on.
fn namings(names: &Names) -> Vec<Edn> {
    let most = names.values().map(Vec::len).max().unwrap_or(0);
    let naming = |at: usize| {
        let entry = |names: &Vec<Keyword>| Some((form(&names[0]), Edn::vector(vec![form(names.get(at)?)])));
        Edn::map(names.values().filter_map(entry).collect())
    };
    (1..most).map(naming).collect()
}

fn mentions(datum: &Datum, name: &Keyword) -> bool {
    match datum.value() {
        Some(Value::Keyword(own)) => own == name,
        Some(Value::String(text)) => text.strip_prefix(':') == Some(name.as_str()),
        _ => datum.items().unwrap_or_default().iter().any(|item| mentions(item, name)),
    }
}

fn keyword(value: &Value) -> Option<&Keyword> {
    if let Value::Keyword(name) = value { Some(name) } else { None }
}

fn form(name: &Keyword) -> Edn {
    Edn::new(Node::Keyword(name.clone()))
}
