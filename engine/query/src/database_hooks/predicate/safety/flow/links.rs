//! How a predicate gets from a datom to the other facts that it reads, so that the change feed can go the opposite way.
//!
//! A read is *linked* if a chain of references leads to it from the datom's entity or value, through clauses that hold
//! wherever the read matters. A change of such a fact affects only the entities from which that chain leads to it. A change
//! of any other fact can affect every datom.

use annals_db::bootstrap::attr;
use annals_db::{AttrId, Attribute, Db, Schema, Value};
use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::{Atom, Flow, Form, Values};
use crate::database_hooks::predicate::call::Part;
use crate::functions::Function;
use crate::syntax::ast::VarId;
use crate::values::datum::Datum;
use crate::values::identify;

/// The reads of a policy, apart from those of the datom's own entity.
#[derive(Default)]
pub(in crate::database_hooks) struct Links {
    /// the linked reads
    pub reads: Vec<Link>,
    /// the references of which the chains consist
    pub references: Vec<Link>,
    /// whether a chain starts at the value of the datom
    pub starts_at_value: bool,
    /// the attributes that it reads of the datom's transaction
    pub of_transaction: Vec<Option<AttrId>>,
    pub unlinked: Vec<UnlinkedRead>,
}

/// An attribute, and the end of its facts at which the predicate arrives.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::database_hooks) struct Link {
    /// `None` stands for an attribute that is known only at run time
    pub a: Option<AttrId>,
    pub is_reached_by_value: bool,
}

/// A read to which no chain leads.
pub(in crate::database_hooks) struct UnlinkedRead {
    pub a: Option<AttrId>,
    /// if it reads only the entities that have one of these facts, such as the caller's id
    pub anchors: Option<Vec<(AttrId, Value)>>,
}

/// One attribute that an atom reads.
struct FactRead<'a> {
    atom: &'a Atom,
    e: Option<VarId>,
    attribute: Option<&'a Attribute>,
    v: Option<VarId>,
}

/// The number of references from the datom to each variable that they lead to.
type Distances = FxHashMap<VarId, u32>;

impl Flow {
    /// The links for a caller for whom the fixed variables have `values`.
    ///
    /// # Errors
    /// Store errors.
    pub(in super::super) fn links(&self, db: &Db, values: &Values) -> Result<Links, Error> {
        let reads = self.fact_reads(db.schema());
        let mut known: FxHashMap<&[u32], Distances> = FxHashMap::default();
        for atom in &self.atoms {
            known.entry(&atom.site.conjunctions).or_insert_with(|| self.distances(&reads, atom));
        }
        let distances = |atom: &Atom| &known[&atom.site.conjunctions[..]];
        // The body of a recursive rule is listed once, but also runs for the arguments of the recursive call.
        let is_linked_call = |at: &usize| {
            let atom = &self.atoms[*at];
            atom.vars().iter().all(|var| self.var(*var).is_fixed || distances(atom).contains_key(var))
        };
        let has_chains = !self.omits_rows && self.recursions.iter().all(is_linked_call);
        let is_plain = !self.omits_rows && self.recursions.is_empty();
        let mut links = Links::default();
        for read in &reads {
            let a = read.attribute.map(|attribute| attribute.id);
            let distance = |var: Option<VarId>| distances(read.atom).get(&var?).copied();
            let (to_entity, to_value) = (distance(read.e), distance(read.reference()));
            if is_plain && self.is_part(Part::Tx, read.e) {
                links.of_transaction.push(a);
            } else if has_chains && to_entity.or(to_value).is_some() {
                let is_reached_by_value = to_value.unwrap_or(u32::MAX) < to_entity.unwrap_or(u32::MAX);
                let link = Link { a, is_reached_by_value };
                links.references.extend(read.reference().map(|_| link));
                links.reads.extend((!is_plain || !self.is_part(Part::E, read.e)).then_some(link));
                links.starts_at_value |=
                    self.is_part(Part::V, read.e) || self.is_part(Part::V, read.reference());
            } else {
                let anchors = if is_plain { self.anchors(db, values, &reads, read)? } else { None };
                links.unlinked.push(UnlinkedRead { a, anchors });
            }
        }
        links.unlinked.extend(self.lookup_refs(db, values)?);
        Ok(links)
    }

    /// The reads of the lookup refs, each of which can come to identify another entity.
    fn lookup_refs(&self, db: &Db, values: &Values) -> Result<Vec<UnlinkedRead>, Error> {
        let mut reads = Vec::new();
        for datum in values.0.iter().flatten() {
            let items = datum.items().unwrap_or_default();
            if let [Datum::Value(Value::Keyword(ident)), key] = &items[..]
                && let Some(attribute) = db.schema().attribute_of(ident)
            {
                let anchor = identify::value(db, attribute, key)?.map(|key| vec![(attribute.id, key)]);
                reads.push(UnlinkedRead { a: Some(attribute.id), anchors: anchor });
            }
        }
        // The others are built from stored values.
        for a in self.lookup_attributes(db.schema()).map(Some) {
            if reads.iter().all(|read| read.a != a) {
                reads.push(UnlinkedRead { a, anchors: None });
            }
        }
        Ok(reads)
    }

    fn is_part(&self, part: Part, var: Option<VarId>) -> bool {
        var.is_some_and(|var| self.parts.contains(&(part, var)))
    }

    fn fact_reads<'a>(&'a self, schema: &'a Schema) -> Vec<FactRead<'a>> {
        let named = |var: &VarId| match self.var(*var).literal.as_ref()?.value()? {
            Value::Keyword(ident) => schema.attribute_of(ident).map(|attribute| &**attribute),
            _ => None,
        };
        let mut reads = Vec::new();
        for atom in &self.atoms {
            let mut add = |e, attribute, v| reads.push(FactRead { atom, e, attribute, v });
            match &atom.form {
                Form::Pattern { terms, attribute } => {
                    add(Some(terms[0]), attribute.as_deref(), Some(terms[2]))
                }
                Form::Call { function, args, .. } => match function {
                    // Its result is not a reference to follow, because it can be the default.
                    Function::GetElse => add(Some(args[1]), named(&args[2]), None),
                    Function::Missing | Function::GetSome => {
                        args[2..].iter().for_each(|a| add(Some(args[1]), named(a), None));
                    }
                    Function::Claim | Function::Principal | Function::Ident => {}
                    _ if function.reads() => add(None, None, None),
                    _ => {}
                },
                // What it reads is among the atoms, unless it is a pull.
                Form::Opaque(_) if self.has_pull => add(None, None, None),
                Form::Opaque(_) => {}
            }
        }
        // The feed treats renames separately.
        reads.retain(|read| read.attribute.is_none_or(|attribute| attribute.id != attr::IDENT));
        reads
    }

    /// Follows the references that hold wherever `atom` matters.
    fn distances(&self, reads: &[FactRead<'_>], atom: &Atom) -> Distances {
        let holding = reads.iter().filter(|read| read.holds_for(atom));
        let edges: Vec<(VarId, VarId)> = holding.filter_map(|read| read.e.zip(read.reference())).collect();
        let roots = self.parts.iter().filter(|(part, _)| matches!(part, Part::E | Part::V));
        let mut open: Vec<VarId> = roots.map(|(_, var)| *var).collect();
        let mut distances: Distances = open.iter().map(|var| (*var, 0)).collect();
        let mut next = 0;
        while let Some(&near) = open.get(next) {
            for far in
                edges.iter().filter_map(|&(e, v)| (e == near).then_some(v).or((v == near).then_some(e)))
            {
                if !distances.contains_key(&far) {
                    distances.insert(far, distances[&near] + 1);
                    open.push(far);
                }
            }
            next += 1;
        }
        distances
    }

    /// The facts by which a claim or a unique value selects the entity of `read`, if one does.
    fn anchors(
        &self,
        db: &Db,
        values: &Values,
        reads: &[FactRead<'_>],
        read: &FactRead<'_>,
    ) -> Result<Option<Vec<(AttrId, Value)>>, Error> {
        for other in reads {
            let (Form::Pattern { .. }, Some(attribute), Some(v)) =
                (&other.atom.form, other.attribute, other.v)
            else {
                continue;
            };
            let is_selective = self.var(v).is_fixed && (self.var(v).is_claim || attribute.unique.is_some());
            // A reference may be given by a name, and a value without a type may be spelled in several ways.
            let is_literal = attribute.value_type.is_some() && !attribute.is_ref();
            if is_selective && is_literal && other.e == read.e && other.holds_for(read.atom) {
                let mut anchors = Vec::new();
                for datum in values.of(v) {
                    anchors.extend(identify::value(db, attribute, datum)?.map(|value| (attribute.id, value)));
                }
                return Ok(Some(anchors).filter(|anchors| !anchors.is_empty()));
            }
        }
        Ok(None)
    }
}

impl FactRead<'_> {
    /// The variable of its value, if that is an entity.
    fn reference(&self) -> Option<VarId> {
        self.attribute?.is_ref().then_some(self.v?)
    }

    /// Whether it is in the conjunction of `atom`, or in one around that.
    fn holds_for(&self, atom: &Atom) -> bool {
        atom.site.conjunctions.starts_with(&self.atom.site.conjunctions)
    }
}
