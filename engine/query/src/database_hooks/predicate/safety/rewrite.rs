//! Replaces single clauses of a predicate's query. A clause is identified by its span, which [`number_forms`] makes
//! unique.

use annals_edn::{Edn, Node, Span, read_one};

use crate::database_hooks::predicate::call::CallQuery;
use crate::syntax::parse::variable;
use crate::syntax::stored::renames::has_source;
use crate::syntax::stored::template::variables;

/// A pattern or a call that is being replaced.
pub(super) struct Draft {
    /// the elements of the clause
    pub items: Vec<Edn>,
    /// the clauses that are added to it
    pub added: Vec<Edn>,
    /// the variables that the clause shares with its context
    shared: Vec<Edn>,
    /// distinguishes the new variables from those of other rewrites
    prefix: &'static str,
    variables: usize,
}

/// Gives every form a span of its own, and parses the nested queries that are written as strings.
pub(super) fn number_forms(call: &mut CallQuery) {
    let mut count = 0;
    for form in [&mut call.query, &mut call.rules] {
        visit(form, &mut |form| {
            count += 1;
            form.span = Span { start: count, end: count + 1 };
            if let Node::List(items) | Node::Vector(items) = &mut form.node
                && let [head, query, ..] = &mut items[..]
                && head.as_symbol().is_some_and(|name| name.name() == "q")
                && let Some(Ok(parsed)) = query.as_str().map(read_one)
            {
                *query = parsed;
            }
        });
    }
}

/// Calls `change` for `form`, and then for its parts.
pub(super) fn visit(form: &mut Edn, change: &mut impl FnMut(&mut Edn)) {
    change(form);
    parts(form).into_iter().for_each(|part| visit(part, change));
}

/// Lets `edit` change each clause whose span satisfies `is_edited`.
pub(super) fn edit_clauses(
    call: &mut CallQuery,
    prefix: &'static str,
    is_edited: &dyn Fn(Span) -> bool,
    edit: &dyn Fn(Span, &mut Draft),
) {
    let mut replace = |form: &mut Edn| {
        if let Some(items) = form.as_seq().filter(|_| !form.span.is_none() && is_edited(form.span)) {
            let mut draft = Draft::new(items.to_vec(), prefix);
            edit(form.span, &mut draft);
            *form = draft.finish();
        }
    };
    visit_parts_first(&mut call.query, &mut replace);
    visit_parts_first(&mut call.rules, &mut replace);
}

fn visit_parts_first(form: &mut Edn, change: &mut impl FnMut(&mut Edn)) {
    parts(form).into_iter().for_each(|part| visit_parts_first(part, change));
    change(form);
}

pub(super) fn parts(form: &mut Edn) -> Vec<&mut Edn> {
    match &mut form.node {
        Node::List(items) | Node::Vector(items) | Node::Set(items) => items.iter_mut().collect(),
        Node::Map(entries) => entries.iter_mut().flat_map(|(key, value)| [key, value]).collect(),
        _ => Vec::new(),
    }
}

/// `[(function args…)]`, or `[(function args…) result]`.
pub(super) fn call_clause(function: &str, args: Vec<Edn>, result: Option<Edn>) -> Edn {
    let call = Edn::list(std::iter::once(Edn::symbol(function)).chain(args).collect());
    Edn::vector(std::iter::once(call).chain(result).collect())
}

impl Draft {
    fn new(items: Vec<Edn>, prefix: &'static str) -> Draft {
        let mut draft = Draft { items, added: Vec::new(), shared: Vec::new(), prefix, variables: 0 };
        // The variables of a nested query are its own.
        let arguments = draft.call().unwrap_or_default().into_iter().filter(|arg| variable(arg).is_some());
        let rest = draft.items.iter().skip(usize::from(draft.call().is_some())).cloned();
        let mut shared = Vec::new();
        arguments.chain(rest).for_each(|form| variables(&form, &mut shared));
        draft.shared = shared.into_iter().map(|name| Edn::new(Node::Symbol(name))).collect();
        draft
    }

    /// The function and the arguments, if the clause is a call.
    pub(super) fn call(&self) -> Option<Vec<Edn>> {
        // A pattern can start with a lookup ref.
        let first = &self.items[0];
        let is_call = |items: &&[Edn]| first.as_list().is_some() || items[0].as_symbol().is_some();
        first.as_seq().filter(is_call).map(<[Edn]>::to_vec)
    }

    /// The binding form of a call, or the value of a pattern.
    pub(super) fn result(&mut self) -> &mut Edn {
        let at = if self.call().is_some() { 1 } else { 2 + usize::from(has_source(&self.items)) };
        &mut self.items[at]
    }

    /// A new variable.
    pub(super) fn variable(&mut self) -> Edn {
        self.variables += 1;
        Edn::symbol(format!("?annals/{}{}", self.prefix, self.variables))
    }

    /// One clause that has the same variables as the original, and is therefore valid wherever that was.
    fn finish(self) -> Edn {
        let original = Some(Edn::vector(self.items)).filter(|clause| clause.as_seq() != Some(&[]));
        let clauses = std::iter::once(Edn::symbol("and")).chain(original).chain(self.added).collect();
        Edn::list(vec![Edn::symbol("or-join"), Edn::vector(self.shared), Edn::list(clauses)])
    }
}
