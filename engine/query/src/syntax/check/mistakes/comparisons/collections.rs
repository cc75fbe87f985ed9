//! Checks the elements of the tuples and collections that a query computes, where it compares them.

use annals_db::ValueType;
use annals_edn::{Edn, Error, Node};

use super::Checker;
use super::operands::{Site, Target};
use crate::functions::Function;
use crate::syntax::ast::{Arg, Binding, Call, ConstId, VarId};
use crate::syntax::check::mistakes::conversion::incomparable;
use crate::syntax::check::mistakes::types::{Kind, Relation, Types};

impl<'q> Checker<'_, 'q> {
    /// If the argument at `own` is a stored or computed tuple, compares its elements with those of the one at `other`.
    pub(super) fn tuple_elements(
        &mut self,
        site: Site<'_, 'q>,
        (own, other): (usize, usize),
        relation: Relation,
    ) -> Result<(), Error> {
        if let Arg::Var(key) = site.call.args[own]
            && let Some(&stored) = self.stored_tuples.get(&key)
        {
            if let Arg::Const(id) = site.call.args[other]
                && let Some(slots) = self.constant(id).as_seq()
            {
                let converted = self.literal_slots(slots, stored, relation)?;
                self.replace_if_changed(id, converted);
            } else if let Some(call) = self.tuple(site.call.args[other]) {
                self.computed_slots(Site { call, ..site }, key, stored, relation)?;
            }
            return Ok(());
        }
        let Some(tuple) = self.tuple(site.call.args[own]) else { return Ok(()) };
        let inside = Site { call: tuple, ..site };
        if let Arg::Const(id) = site.call.args[other] {
            return self.literal_tuple(inside, id, relation);
        }
        let Some(call) = self.tuple(site.call.args[other]) else { return Ok(()) };
        for (at, (x, y)) in tuple.args.iter().zip(&call.args).enumerate() {
            let Some(target) = self.target(inside, at, relation) else { continue };
            self.compare_by_value(site, (*x, *y), relation);
            match *y {
                Arg::Var(var) => self.variable(Site { call, ..site }, at, var, target)?,
                Arg::Const(id) if !self.constant(id).is_nil() => {
                    self.literal(Site { call, ..site }, (at, at), id, target)?;
                }
                Arg::Const(_) | Arg::Source(_) => {}
            }
        }
        Ok(())
    }

    /// Converts the elements of the constant `id`, which is compared with the tuple that `site` computes.
    fn literal_tuple(&mut self, site: Site<'_, 'q>, id: ConstId, relation: Relation) -> Result<(), Error> {
        let written = self.constant(id);
        let Some(mut items) = written.as_seq().map(<[Edn]>::to_vec) else { return Ok(()) };
        let mut is_changed = false;
        for (at, item) in items.iter_mut().enumerate().take(site.call.args.len()) {
            let Some(target) = self.target(site, at, relation).filter(|_| !item.is_nil()) else { continue };
            if let Some(converted) = self.element(site, item, target)? {
                item.node = converted.node;
                is_changed = true;
            }
            if target.kind.types() == ValueType::Ref.into() && Types::of_form(item).meets(Types::NAMES) {
                let error = incomparable("an element of the tuple", target.kind.types(), item);
                return Err(error
                    .at(item.span)
                    .hint(format!("build the other tuple too: (tuple … {item} …)")));
            }
        }
        if is_changed {
            self.edits.replace(id, written, Edn::vector(items));
        }
        Ok(())
    }

    /// Resolves the key of `contains?` if `collection` holds references.
    pub(super) fn key_among_references(
        &mut self,
        site: Site<'_, 'q>,
        collection: VarId,
    ) -> Result<(), Error> {
        let Some(target) = self.references_in(site, collection) else { return Ok(()) };
        match site.call.args[1] {
            Arg::Var(var) => self.variable(site, 1, var, target),
            Arg::Const(id) => self.literal(site, (0, 1), id, target),
            Arg::Source(_) => Ok(()),
        }
    }

    /// Resolves the set in a call such as `(some #{:status/paid} ?statuses)` if the collection holds references.
    pub(super) fn set_as_predicate(&mut self, site: Site<'_, 'q>) -> Result<(), Error> {
        if let [Arg::Const(id), Arg::Var(collection)] = site.call.args[..]
            && matches!(self.constant(id).node, Node::Set(_))
            && let Some(target) = self.references_in(site, collection)
        {
            return self.literal_collection(site, id, Some(target));
        }
        Ok(())
    }

    /// An element of `collection`, if all of them are known to be entity ids.
    fn references_in(&self, site: Site<'_, 'q>, collection: VarId) -> Option<Target> {
        let (call, binding) = (*self.binders.get(&collection)?)?;
        let kind = match (call.function.name(), &call.args[..], binding) {
            ("q", [Arg::Const(form), ..], _) => {
                self.inference.subqueries.get(form)?.members(binding, collection)?
            }
            ("tuple" | "vector" | "list" | "hash-set", args, Binding::Scalar(_)) => {
                let kind =
                    |arg: &Arg| if let Arg::Var(var) = arg { site.scope.copy(*var) } else { Kind::UNKNOWN };
                args.iter().map(kind).reduce(Kind::or)?
            }
            _ => return None,
        };
        let target = Target { var: collection, kind, relation: Relation::Equality, is_lenient: false };
        (kind.entities().is_some() && !kind.may_be_name()).then_some(target)
    }

    /// The types of the elements of `target`, as far as it is known to be a tuple of them.
    pub(super) fn element_types(&self, site: Site<'_, 'q>, target: Target) -> Vec<Types> {
        if target.kind.types() != Types::VECTOR {
            return Vec::new();
        }
        if let Some(stored) = self.stored_tuples.get(&target.var) {
            return self.slot_types(*stored);
        }
        let types = |arg: &Arg| match *arg {
            Arg::Var(var) => site.scope.copy(var).types(),
            Arg::Const(_) | Arg::Source(_) => Types::ANY,
        };
        self.tuple(Arg::Var(target.var)).map_or_default(|call| call.args.iter().map(types).collect())
    }

    /// The call that builds the tuple `arg`.
    pub(super) fn tuple(&self, arg: Arg) -> Option<&'q Call> {
        let Arg::Var(var) = arg else { return None };
        let (call, Binding::Scalar(_)) = (*self.binders.get(&var)?)? else { return None };
        (call.function == Function::Tuple || matches!(call.function.name(), "vector" | "list"))
            .then_some(call)
    }
}
