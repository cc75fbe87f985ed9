//! Constraints beyond value types: attribute predicates, entity specs that are always enforced, and checked references.

use std::sync::Arc;

use annals_edn::{Keyword, Symbol};

use super::built_in::attr;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;

/// The checks of one schema, each list ascending. Versions of a schema share them until one changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checks {
    predicates: Arc<Vec<(AttrId, Symbol)>>,
    always: Arc<Vec<(Keyword, EntityId)>>,
    /// the values of `:db.ref/target`, and those of `:db.ref/onDelete`
    references: [Arc<Vec<(AttrId, Keyword)>>; 2],
}

impl Checks {
    /// Applies one fact, ignoring it unless it defines a check. False if its value is invalid.
    pub(super) fn note(&mut self, e: EntityId, a: AttrId, v: &Value, added: bool) -> bool {
        match (a, v, e.as_attr()) {
            (attr::ATTR_PREDS, Value::Symbol(name), Some(of)) => {
                change(&mut self.predicates, (of, name.clone()), added);
            }
            (attr::ENTITY_ALWAYS, Value::Keyword(ident), _) => {
                change(&mut self.always, (ident.clone(), e), added);
            }
            (attr::ATTR_PREDS | attr::ENTITY_ALWAYS, ..) => return false,
            _ => {}
        }
        true
    }

    /// The predicates of an attribute. O(log predicates).
    pub(crate) fn predicates_of(&self, a: AttrId) -> impl Iterator<Item = &Symbol> {
        let start = self.predicates.partition_point(|(of, _)| *of < a);
        self.predicates[start..].iter().take_while(move |(of, _)| *of == a).map(|(_, name)| name)
    }

    /// All pairs of attribute and predicate.
    pub(crate) fn predicates(&self) -> &[(AttrId, Symbol)] {
        &self.predicates
    }

    /// The specs that are enforced on every entity that has the paired attribute.
    pub(crate) fn always(&self) -> &[(Keyword, EntityId)] {
        &self.always
    }

    /// Applies a fact of the first or the second property of references.
    pub(crate) fn note_reference(&mut self, property: usize, fact: (AttrId, Keyword), added: bool) {
        change(&mut self.references[property], fact, added);
    }

    /// For each property of references, the attributes that have it, with their values.
    pub(crate) fn references(&self) -> [&[(AttrId, Keyword)]; 2] {
        self.references.each_ref().map(|facts| &facts[..])
    }

    /// The value that attribute `a` has for each property of references.
    pub(crate) fn reference_of(&self, a: AttrId) -> [Option<&Keyword>; 2] {
        self.references().map(|facts| Some(&facts[facts.binary_search_by_key(&a, |(of, _)| *of).ok()?].1))
    }

    /// Builds the checks from their stored lists.
    pub(crate) fn of(mut predicates: Vec<(AttrId, Symbol)>, mut always: Vec<(Keyword, EntityId)>) -> Checks {
        predicates.compact().sort_unstable();
        always.compact().sort_unstable();
        Checks { predicates: Arc::new(predicates), always: Arc::new(always), ..Checks::default() }
    }
}

fn change<X: Ord + Clone>(list: &mut Arc<Vec<X>>, item: X, added: bool) {
    let list = Arc::make_mut(list);
    match (list.binary_search(&item), added) {
        (Err(at), true) => list.insert(at, item),
        (Ok(at), false) => drop(list.remove(at)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_come_and_go() {
        let mut checks = Checks::default();
        let (one, two) = (AttrId(1001), AttrId(1002));
        let pred = |name: &str| Value::Symbol(Symbol::new(name));
        for (a, name) in [(two, "b"), (one, "b"), (two, "a"), (two, "a")] {
            assert!(checks.note(a.entity(), attr::ATTR_PREDS, &pred(name), true));
        }
        let names = |checks: &Checks, a| checks.predicates_of(a).map(Symbol::to_string).collect::<Vec<_>>();
        assert_eq!(names(&checks, two), ["a", "b"]);
        checks.note(two.entity(), attr::ATTR_PREDS, &pred("a"), false);
        assert_eq!((names(&checks, two), names(&checks, one)), (vec!["b".to_owned()], vec!["b".to_owned()]));
        assert!(!checks.note(two.entity(), attr::ATTR_PREDS, &Value::Long(1), true));
        assert!(checks.note(two.entity(), attr::DOC, &Value::Long(1), true), "nothing about checks");
    }
}
