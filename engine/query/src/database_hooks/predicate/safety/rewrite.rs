//! Replaces single clauses of a predicate's query. A clause is identified by its span, which [`number_forms`] makes
//! unique.

use annals_edn::{Edn, Node, Span, read_one};
use rustc_hash::FxHashMap;

use crate::database_hooks::predicate::call::CallQuery;
use crate::syntax::parse::variable;
use crate::syntax::stored::template::variables;

/// The changes to each clause.
pub(super) type Edits = FxHashMap<Span, Vec<Edit>>;

/// A change to a pattern or a call.
#[derive(Clone, PartialEq)]
pub(super) enum Edit {
    /// The arguments of the call, or the stored value of the pattern and the one sought, must have the same type.
    SameTypes,
    /// Each argument is replaced by its entry in this map, if it has one.
    Arguments(Edn),
    /// The second argument is replaced by each element of its entry in this map, if it has one.
    Keys(Edn),
    /// The value that the clause binds is replaced by each element of its entry in this map, if it has one.
    Results(Edn),
}

/// A clause that is being edited, with the clauses that are added to it.
struct Draft {
    items: Vec<Edn>,
    added: Vec<Edn>,
    variables: usize,
}

/// Gives every form a span of its own, and parses the nested queries that are written as strings.
pub(in super::super) fn number_forms(form: &mut Edn, count: &mut u32) {
    *count += 1;
    form.span = Span { start: *count, end: *count + 1 };
    match &mut form.node {
        Node::List(items) | Node::Vector(items) => {
            if let [head, query, ..] = &mut items[..]
                && head.as_symbol().is_some_and(|name| name.name() == "q")
                && let Some(Ok(parsed)) = query.as_str().map(read_one)
            {
                *query = parsed;
            }
            items.iter_mut().for_each(|item| number_forms(item, count));
        }
        Node::Map(entries) => entries.iter_mut().for_each(|(_, value)| number_forms(value, count)),
        _ => {}
    }
}

/// Adds an edit, unless the clause has it already because its rule is called twice.
pub(super) fn add(edits: &mut Edits, span: Span, edit: Edit) {
    let known = edits.entry(span).or_default();
    if !known.contains(&edit) {
        known.push(edit);
    }
}

pub(super) fn rewritten(call: &CallQuery, edits: &Edits) -> CallQuery {
    let mut call = call.clone();
    rewrite(&mut call.query, edits);
    rewrite(&mut call.rules, edits);
    call
}

fn rewrite(form: &mut Edn, edits: &Edits) {
    let own = edits.get(&form.span).filter(|_| !form.span.is_none());
    match (&mut form.node, own) {
        (Node::List(items) | Node::Vector(items), Some(own)) => {
            let mut draft = Draft { items: items.clone(), added: Vec::new(), variables: 0 };
            own.iter().for_each(|edit| draft.apply(edit));
            *form = draft.finish(form);
        }
        (Node::List(items) | Node::Vector(items), None) => {
            items.iter_mut().for_each(|item| rewrite(item, edits));
        }
        (Node::Map(entries), _) => entries.iter_mut().for_each(|(_, value)| rewrite(value, edits)),
        _ => {}
    }
}

impl Draft {
    fn apply(&mut self, edit: &Edit) {
        // A pattern can start with a lookup ref, which is not a call.
        let is_call = |items: &&[Edn]| self.items[0].as_list().is_some() || items[0].as_symbol().is_some();
        let Some(mut call) = self.items[0].as_seq().filter(is_call).map(<[Edn]>::to_vec) else {
            let has_source = self.items[0].as_symbol().is_some_and(|name| name.as_str().starts_with('$'));
            return self.replace_result(2 + usize::from(has_source), edit);
        };
        // In `(#{1 2} ?x)`, the collection is an argument too.
        if call[0].as_symbol().is_none() && call[0].as_keyword().is_none() {
            call.insert(0, Edn::symbol("get"));
        }
        match edit {
            Edit::Results(_) => return self.replace_result(1, edit),
            Edit::Keys(map) => call[2] = self.each_entry(map, call[2].clone(), None),
            Edit::SameTypes => {
                let args = call[1..].to_vec();
                call[1] = self.call("same-type", args);
            }
            Edit::Arguments(map) => {
                for arg in call.iter_mut().skip(1).filter(|arg| !arg.is_nil()) {
                    *arg = self.call("get", vec![map.clone(), arg.clone(), arg.clone()]);
                }
            }
        }
        self.items[0] = Edn::list(call);
    }

    /// Binds a new variable at position `at`, and relates it to the form that was there.
    fn replace_result(&mut self, at: usize, edit: &Edit) {
        let found = self.variable();
        let sought = std::mem::replace(&mut self.items[at], found.clone());
        if let Edit::Results(map) = edit {
            let entry = self.each_entry(map, found, variable(&sought).map(|_| sought.clone()));
            self.added.extend((entry != sought).then(|| equality(entry, sought)));
        } else {
            let checked = self.call("same-type", vec![found, sought.clone()]);
            self.added.push(equality(checked, sought));
        }
    }

    /// Binds `into`, or a new variable, to each element of the entry of `key`, or else to `key`.
    fn each_entry(&mut self, map: &Edn, key: Edn, into: Option<Edn>) -> Edn {
        let alone = self.call("vector", vec![key.clone()]);
        let into = into.unwrap_or_else(|| self.variable());
        let call = Edn::list(vec![Edn::symbol("get"), map.clone(), key, alone]);
        self.added.push(Edn::vector(vec![call, Edn::vector(vec![into.clone(), Edn::symbol("...")])]));
        into
    }

    /// Adds a call, and returns the variable of its result.
    fn call(&mut self, function: &str, mut args: Vec<Edn>) -> Edn {
        args.insert(0, Edn::symbol(function));
        let result = self.variable();
        self.added.push(Edn::vector(vec![Edn::list(args), result.clone()]));
        result
    }

    fn variable(&mut self) -> Edn {
        self.variables += 1;
        Edn::symbol(format!("?annals/edit{}", self.variables))
    }

    /// One clause that has the same variables as `original`, and is therefore valid wherever that was.
    fn finish(self, original: &Edn) -> Edn {
        let mut shared = Vec::new();
        variables(original, &mut shared);
        let shared = shared.into_iter().map(|name| Edn::new(Node::Symbol(name))).collect();
        let clauses = [Edn::symbol("and"), Edn::vector(self.items)].into_iter().chain(self.added).collect();
        Edn::list(vec![Edn::symbol("or-join"), Edn::vector(shared), Edn::list(clauses)])
    }
}

fn equality(x: Edn, y: Edn) -> Edn {
    Edn::vector(vec![Edn::list(vec![Edn::symbol("="), x, y])])
}
