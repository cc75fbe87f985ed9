//! Checks what is matched or compared with the elements of a tuple attribute.

use annals_db::schema::TupleKind;
use annals_db::{Attribute, ValueType};
use annals_edn::{Edn, Error};

use super::Checker;
use super::operands::{Site, Target};
use crate::syntax::ast::{Arg, SourceId, VarId};
use crate::syntax::check::mistakes::conversion::{converted_or_same, identifier_in_tuple};
use crate::syntax::check::mistakes::types::{Kind, Relation, Types};

/// The maximum number of elements of a stored tuple.
const MAX_SLOTS: usize = 8;

/// A tuple attribute of a database.
#[derive(Clone, Copy)]
pub(super) struct StoredTuple<'q> {
    pub attribute: &'q Attribute,
    pub source: SourceId,
}

impl<'q> Checker<'_, 'q> {
    /// `slots`, converted to the types of the elements of `stored`.
    pub(super) fn literal_slots(
        &self,
        slots: &[Edn],
        stored: StoredTuple<'q>,
        relation: Relation,
    ) -> Result<Edn, Error> {
        let name = &stored.attribute.ident;
        let slot = |(at, form): (usize, &Edn)| match self.slot_type(stored, at) {
            Some(ValueType::Ref) if Types::of_form(form).meets(Types::NAMES) => {
                Err(identifier_in_tuple(name, form).at(form.span))
            }
            Some(ty) if !form.is_nil() => converted_or_same(name, form, ty, relation),
            _ => Ok(form.clone()),
        };
        Ok(Edn::vector(slots.iter().enumerate().map(slot).collect::<Result<_, _>>()?))
    }

    /// Compares the arguments of `site`, which builds a tuple, with the elements of `key`, which is a value of `stored`.
    pub(super) fn computed_slots(
        &mut self,
        site: Site<'_, 'q>,
        key: VarId,
        stored: StoredTuple<'q>,
        relation: Relation,
    ) -> Result<(), Error> {
        for (at, arg) in site.call.args.iter().enumerate() {
            let kind = match self.slot_type(stored, at) {
                Some(ValueType::Ref) => Kind::id(stored.source),
                Some(ty) => Kind::of(ty.into()),
                None => continue,
            };
            let target = Target { var: key, kind, relation, is_lenient: false };
            match *arg {
                Arg::Var(var) => self.variable(site, at, var, target)?,
                Arg::Const(id) if !self.constant(id).is_nil() => self.literal(site, (at, at), id, target)?,
                Arg::Const(_) | Arg::Source(_) => {}
            }
        }
        Ok(())
    }

    pub(super) fn slot_types(&self, stored: StoredTuple<'q>) -> Vec<Types> {
        (0..MAX_SLOTS).map(|at| self.slot_type(stored, at).map_or(Types::ANY, Types::from)).collect()
    }

    fn slot_type(&self, StoredTuple { attribute, source }: StoredTuple<'q>, at: usize) -> Option<ValueType> {
        match attribute.tuple.as_ref()? {
            TupleKind::Homogeneous(ty) => Some(*ty),
            TupleKind::Heterogeneous(types) => types.get(at).copied(),
            TupleKind::Composite(members) => {
                self.inference.schema(source)?.attribute(*members.get(at)?)?.value_type
            }
        }
    }
}
