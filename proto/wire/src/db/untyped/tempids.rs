//! Finds the tempids that a transaction defines: the typed and untyped strings that it uses as entities.

use std::collections::HashSet;
use std::sync::Arc;

use annals_edn::{Edn, Node};

use super::{Key, Operation, Untyped, scalars};
use crate::value::untyped::Literal;

/// The tempids of one transaction.
#[derive(Default)]
pub(super) struct Tempids {
    names: HashSet<Arc<str>>,
    calls_functions: bool,
}

impl Tempids {
    pub(super) fn of(untyped: Untyped<'_>, forms: &[Edn]) -> Tempids {
        let mut tempids = Tempids::default();
        for form in forms {
            let Some([operation, arguments @ ..]) = form.as_seq() else {
                tempids.add_nested(untyped, form);
                continue;
            };
            match (Operation::of(operation), arguments.first()) {
                (Operation::Add, Some(entity)) => tempids.add(entity),
                (Operation::StoredFunction, _) => {
                    tempids.calls_functions = true;
                    arguments.iter().for_each(|argument| tempids.add_nested(untyped, argument));
                }
                _ => {
                    let patch = arguments.get(1).and_then(Edn::as_map).unwrap_or_default();
                    patch.iter().for_each(|(_, value)| tempids.add_nested(untyped, value));
                }
            }
        }
        tempids
    }

    pub(super) fn contains(&self, text: &str) -> bool {
        matches!(text, "annals.tx" | "datomic.tx") || self.names.contains(text)
    }

    /// Whether a stored function can define further tempids.
    pub(super) fn may_be_incomplete(&self) -> bool {
        self.calls_functions
    }

    /// Adds the tempids of all entity maps in `form`.
    fn add_nested(&mut self, untyped: Untyped<'_>, form: &Edn) {
        let is_ident = |text: &str| scalars::keyword(text).is_some_and(|ident| untyped.is_ident(&ident));
        match &form.node {
            Node::Map(entries) => {
                for (key, value) in entries {
                    match (Key::of(key), Literal::of(&value.node)) {
                        (Key::Reverse, Some(Literal::Text(text))) if is_ident(text) => {}
                        (Key::Id | Key::Reverse, _) => self.add(value),
                        _ => self.add_nested(untyped, value),
                    }
                }
            }
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                items.iter().for_each(|item| self.add_nested(untyped, item));
            }
            _ => {}
        }
    }

    fn add(&mut self, entity: &Edn) {
        if let (Node::Str(text), _) | (_, Some(Literal::Text(text))) =
            (&entity.node, Literal::of(&entity.node))
        {
            self.names.insert(Arc::clone(text));
        }
    }
}
