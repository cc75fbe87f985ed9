//! What data patterns add to a model.

use annals_db::schema::TupleKind;
use annals_db::{AttrId, Attribute, Cardinality, EntityId};
use annals_edn::{Edn, Keyword, Node};
use rustc_hash::FxHashMap;

use super::{Binder, Certainty, Database, Origin, Place, RowModel};
use crate::syntax::ast::{Clause, Pattern, SourceId, Term};
use crate::values::variable::{VarId, VarSet};

/// The values that a conjunction reads from one entity. A constant has no variable.
type EntityValues = FxHashMap<AttrId, Option<VarId>>;

/// The variables in the transaction position of the patterns among `clauses`.
pub(super) fn transactions(clauses: &[Clause]) -> VarSet {
    patterns(clauses).filter_map(|pattern| variable(pattern.tx())).collect()
}

fn patterns(clauses: &[Clause]) -> impl Iterator<Item = &Pattern> {
    clauses.iter().filter_map(|clause| if let Clause::Pattern(it) = clause { Some(it) } else { None })
}

fn variable(term: Term) -> Option<VarId> {
    if let Term::Var(var) = term { Some(var) } else { None }
}

impl<'q> Database<'q> {
    pub(super) fn attribute(self, form: &Edn) -> Option<&'q Attribute> {
        let found = match &form.node {
            Node::Keyword(ident) => self.schema.attribute_of(ident),
            Node::Str(text) => self.schema.attribute_of(&Keyword::new(text.strip_prefix(':')?)),
            Node::Long(id) => self.schema.attribute(EntityId::from_long(*id)?.as_attr()?),
            _ => None,
        };
        found.map(|attribute| &**attribute)
    }
}

impl<'c> RowModel<'c> {
    pub(super) fn add_pattern(&mut self, pattern: &Pattern, transactions: &VarSet, place: Place) {
        let Some(db) = self.catalog.database(self.source(pattern.source)) else {
            return self.add_tuple_pattern(pattern, place);
        };
        let [e, a, v, tx, op] = [0, 1, 2, 3, 4].map(|at| self.term(pattern.term(at), place, at));
        self.rows.extend([e, a, v].into_iter().chain(pattern.terms.iter().copied().filter_map(variable)));
        self.entities.extend([e, a, tx]);
        let name = if let Term::Const(id) = pattern.a() { Some(self.query().constant(id)) } else { None };
        let attribute = name.and_then(|name| db.attribute(name));
        // An unknown attribute has no facts. If it is misspelled, that is reported later.
        let is_unknown = attribute.is_none() && name.is_some_and(|name| name.as_keyword().is_some());
        // What is said about a transaction does not change.
        let has_versions = db.view.is_history && !is_unknown && !transactions.has(e);
        let datom = if has_versions { vec![e, a, v, tx, op] } else { vec![e, a, v] };
        self.entities.extend(attribute.is_some_and(Attribute::is_ref).then_some(v));
        self.set_origin(v, Origin { attribute, ..Origin::new(Binder::Pattern, datom.clone(), Vec::new()) });
        for var in [tx, op] {
            self.set_origin(var, Origin::new(Binder::Pattern, datom.clone(), Vec::new()));
        }
        if has_versions {
            return self.dependencies.add(&[e, a, v, tx], op, Certainty::Certain);
        }
        let is_enforced = !db.view.is_history && !db.view.is_loose;
        let certainty = if is_enforced { Certainty::Certain } else { Certainty::Intended };
        [tx, op].into_iter().for_each(|var| self.dependencies.add(&datom, var, certainty));
        if is_unknown || attribute.is_some_and(|it| it.cardinality == Cardinality::One) {
            self.dependencies.add(&[e], v, certainty);
        }
        if is_unknown || attribute.is_some_and(|it| it.unique.is_some() && !db.view.is_loose) {
            self.dependencies.add(&[v], e, certainty);
        } else if attribute.is_some_and(|it| it.component) {
            self.dependencies.add(&[v], e, Certainty::Intended);
        }
    }

    /// A collection of tuples is a set, whose first column takes the place of the entity.
    fn add_tuple_pattern(&mut self, pattern: &Pattern, place: Place) {
        let terms = pattern.terms.iter().enumerate();
        let tuple = Vec::from_iter(terms.map(|(at, term)| self.term(*term, place, at)));
        self.rows.extend(tuple.iter().copied());
        self.entities.extend(tuple.first().copied());
        for var in &tuple {
            self.set_origin(*var, Origin::new(Binder::Pattern, tuple.clone(), Vec::new()));
        }
    }

    /// The members of a unique composite determine their entity.
    pub(super) fn add_composite_keys(&mut self, clauses: &[Clause]) {
        let mut entities: FxHashMap<(SourceId, VarId), EntityValues> = FxHashMap::default();
        for pattern in patterns(clauses) {
            let source = self.source(pattern.source);
            if let Some(db) = self.catalog.database(source)
                && !(db.schema.composites().is_empty() || db.view.is_history || db.view.is_loose)
                && let (Term::Var(e), Term::Const(name)) = (pattern.e(), pattern.a())
                && let Some(attribute) = db.attribute(self.query().constant(name))
                && pattern.v() != Term::Blank
            {
                entities.entry((source, e)).or_default().insert(attribute.id, variable(pattern.v()));
            }
        }
        for ((source, e), values) in entities {
            let Some(Database { schema, .. }) = self.catalog.database(source) else { continue };
            for composite in schema.composites().iter().filter_map(|a| schema.attribute(*a)) {
                if let (Some(TupleKind::Composite(members)), Some(_)) = (&composite.tuple, composite.unique)
                    && members.iter().all(|member| values.contains_key(member))
                {
                    let key = Vec::from_iter(members.iter().filter_map(|member| values[member]));
                    // Entities that are older than the composite may not have it.
                    self.dependencies.add(&key, e, Certainty::Intended);
                }
            }
        }
    }
}
