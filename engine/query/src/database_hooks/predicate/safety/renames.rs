//! Makes the names in a policy follow their entities.
//!
//! Stored functions do that for a literal in `[?a :db/ident :old/name]`. A policy can also hold names in variables, and
//! compare them with literals, arguments or stored keywords. Such a predicate is evaluated under a *naming*, which maps
//! all names of an entity to one, and is applied to every keyword that enters the predicate.
//!
//! The text of a name can matter too, as to `namespace`, and a name can pass to another entity. The predicate must
//! therefore hold under the current names, and under each that an entity has had since the predicate was defined.

use std::collections::BTreeMap;

use annals_db::bootstrap::attr;
use annals_db::{Batch, Columns, Datom, Db, EntityId, Keyword, Range, Schema, T, Value, ValueType};
use annals_edn::{Edn, Error, Node, Span};
use rustc_hash::FxHashSet;

use super::flow::{Flow, Form, slot_types};
use super::rewrite::{Draft, call_clause, edit_clauses, parts, visit};
use crate::database_hooks::predicate::call::CallQuery;
use crate::functions::Function;
use crate::syntax::ast::VarId;
use crate::syntax::parse::variable;
use crate::values::datum::Datum;

/// Names by entity.
type Names = BTreeMap<EntityId, Vec<Keyword>>;

/// For each name of a renamed entity, the one that stands for it.
#[derive(PartialEq)]
pub(super) struct Naming(BTreeMap<Keyword, Keyword>);

/// The renames that concern one predicate.
#[derive(Default, PartialEq)]
pub(super) struct Renames {
    /// the current naming first; empty if the predicate needs none
    pub namings: Vec<Naming>,
    /// the names that have passed to another entity since the predicate was defined
    reassigned: Vec<Keyword>,
}

impl Renames {
    /// # Errors
    /// Store errors.
    pub(super) fn of(present: &Db, call: &CallQuery, flow: &Flow) -> Result<Renames, Error> {
        if !flow.reads_names && !takes_identifiers(flow) {
            return Ok(Renames::default());
        }
        let (defined, schema) = (defined_at(present, call)?, present.schema());
        let mut aliases = Names::new();
        schema.former_idents().for_each(|(name, e)| aliases.entry(e).or_default().push(name.clone()));
        let changes = ident_changes(present, defined, &aliases)?;
        let (assertions, retractions): (Vec<&Datom>, Vec<&Datom>) =
            changes.iter().partition(|datom| datom.added);
        let recent: FxHashSet<&Value> = assertions.iter().map(|datom| &datom.v).collect();
        let (mut former, mut reassigned) = (Names::new(), Vec::new());
        for datom in retractions {
            let Value::Keyword(name) = &datom.v else { continue };
            let is_reassigned = recent.contains(&datom.v) && schema.entid(name) != Some(datom.e);
            reassigned.extend(is_reassigned.then(|| name.clone()));
            if (datom.t > defined || is_reassigned)
                && schema.ident(datom.e).is_some_and(|current| current != name)
            {
                let names = former.entry(datom.e).or_default();
                names.extend(Some(name.clone()).filter(|name| !names.contains(name)));
            }
        }
        let steps = former.values().map(Vec::len).max().unwrap_or(0);
        let naming = |step: Option<usize>| {
            let entries = aliases.keys().chain(former.keys()).filter_map(|e| {
                let current = schema.ident(*e)?;
                let chosen = step.and_then(|step| former.get(e)?.get(step)).unwrap_or(current);
                let all = aliases.get(e).into_iter().flatten().chain([current]);
                Some(all.map(move |name| (name.clone(), chosen.clone())))
            });
            Naming(entries.flatten().collect())
        };
        let is_needed = flow.reads_names && !(aliases.is_empty() && former.is_empty());
        let all = std::iter::once(None).chain((0..steps).map(Some)).filter(|_| is_needed);
        Ok(Renames { namings: all.map(naming).collect(), reassigned })
    }

    /// A name among the arguments that has passed to another entity.
    pub(super) fn reassigned(&self, arguments: &[Datum]) -> Option<&Keyword> {
        self.reassigned.iter().find(|name| arguments.iter().any(|argument| mentions(argument, name)))
    }
}

impl Naming {
    /// The naming as a map.
    pub(super) fn form(&self) -> Edn {
        let form = |name: &Keyword| Edn::new(Node::Keyword(name.clone()));
        Edn::map(self.0.iter().map(|(name, chosen)| (form(name), form(chosen))).collect())
    }

    /// `call`, whose flow is `flow`, with the naming applied to its literals and to what its clauses find.
    pub(super) fn apply(&self, call: &CallQuery, flow: &Flow, schema: &Schema) -> CallQuery {
        let (mut call, mut identifiers) = (call.clone(), identifiers(flow));
        for form in [&mut call.query, &mut call.rules] {
            visit(form, &mut |form| {
                let is_identifier = identifiers.contains(&form.span);
                if is_identifier {
                    identifiers.extend(parts(form).iter().map(|part| part.span));
                }
                // A former name may belong to another entity by now.
                if let Node::Keyword(name) = &mut form.node
                    && let Some(chosen) = self.0.get(name)
                    && (!is_identifier || schema.entid(chosen) == schema.entid(name))
                {
                    name.clone_from(chosen);
                }
            });
        }
        let (sources, map) = (self.sources(flow, schema), self.form());
        edit_clauses(&mut call, "name", &|span| sources.contains(&span), &|_, draft| {
            replace_names(draft, &map)
        });
        call
    }

    /// The clauses that can find a name.
    fn sources(&self, flow: &Flow, schema: &Schema) -> FxHashSet<Span> {
        let mut passed: FxHashSet<VarId> = FxHashSet::default();
        for atom in &flow.atoms {
            match &atom.form {
                Form::Pattern { terms, attribute: Some(a) } if a.id == attr::IDENT => {
                    passed.extend([terms[2]])
                }
                Form::Call { args, .. } => passed.extend(args),
                _ => {}
            }
        }
        let patterns = flow.atoms.iter().filter(|atom| {
            let Form::Pattern { terms: [.., v, _], attribute: Some(attribute) } = &atom.form else {
                return false;
            };
            let is_name = |literal: &Datum| self.0.keys().any(|name| mentions(literal, name));
            let has_keywords = slot_types(schema, attribute).contains(&Some(ValueType::Keyword));
            match (if has_keywords { Some(ValueType::Keyword) } else { attribute.value_type }, flow.var(*v)) {
                (Some(ValueType::Keyword) | None, v) if v.literal.is_some() => v.literal.iter().any(is_name),
                (Some(ValueType::Keyword), v) => v.name.is_some(),
                (ty, _) => ty.is_none() && passed.contains(v),
            }
        });
        let calls = flow.results.iter().filter(|result| result.binding.vars().next().is_some());
        patterns.map(|atom| atom.site.span).chain(calls.map(|result| result.site.span)).collect()
    }
}

/// The forms of the literals that are resolved to entities.
fn identifiers(flow: &Flow) -> FxHashSet<Span> {
    let resolved = flow.atoms.iter().flat_map(|atom| match &atom.form {
        Form::Pattern { terms, attribute } if attribute.as_ref().is_some_and(|a| a.is_ref()) => &terms[..],
        Form::Pattern { terms, .. } => &terms[..2],
        Form::Call { function: Function::GetElse, args, .. } => &args[..3],
        Form::Call { function, args, .. } if function.reads() => &args[..],
        Form::Call { function, args, .. }
            if matches!(function.name(), "=" | "not=" | "contains?" | "get")
                && args.iter().any(|arg| flow.var(*arg).value_type() == Some(ValueType::Ref)) =>
        {
            &args[..]
        }
        _ => &[],
    });
    resolved.map(|var| flow.var(*var).span).collect()
}

fn replace_names(draft: &mut Draft, naming: &Edn) {
    let found = draft.variable();
    let sought = std::mem::replace(draft.result(), found.clone());
    let is_bound = draft.call().is_some() || variable(&sought).is_some();
    let result = if is_bound { sought.clone() } else { draft.variable() };
    draft.added.push(call_clause("replace-keywords", vec![naming.clone(), found], Some(result.clone())));
    draft.added.extend((!is_bound).then(|| call_clause("=", vec![result, sought], None)));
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
        Form::Call { function, args, .. } => {
            let has_reference = args.iter().any(|arg| flow.var(*arg).value_type() == Some(ValueType::Ref));
            (function.reads() && *function != Function::Claim || has_reference)
                && args.iter().any(is_argument)
        }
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
        let former = aliases.get(&datom.e).into_iter().flatten();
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

fn mentions(datum: &Datum, name: &Keyword) -> bool {
    match datum.value() {
        Some(Value::Keyword(own)) => own == name,
        Some(Value::String(text)) => text.strip_prefix(':') == Some(name.as_str()),
        _ => datum.items().unwrap_or_default().iter().any(|item| mentions(item, name)),
    }
}
