//! Finds the comparisons whose operands can have different types with the same meaning, such as `4` and `4M`, and
//! makes them compare by value ([`crate::functions::by_value`]). The others keep the functions that the planner knows.

use annals_db::ValueType;
use annals_edn::{Edn, Node};

use super::Checker;
use super::operands::Site;
use crate::functions::by_value::Idents;
use crate::syntax::ast::Arg;
use crate::syntax::check::mistakes::conversion::{Conversion, convert};
use crate::syntax::check::mistakes::types::{Relation, Types};

impl<'q> Checker<'_, 'q> {
    /// Adapts the comparison of the arguments at `left` and `right`, if their types can differ.
    pub(super) fn mixed_operands(
        &mut self,
        site: Site<'_, 'q>,
        (left, right): (usize, usize),
        relation: Relation,
    ) {
        let (x, y) = (site.call.args[left], site.call.args[right]);
        if !self.compare_by_value(site, (x, y), relation) || relation == Relation::Order {
            return;
        }
        if let (Some(first), Some(second)) =
            (self.target(site, left, relation), self.target(site, right, relation))
            && [x, y].into_iter().all(|arg| self.operand_types(site, arg) == Some(Types::ANY))
        {
            self.resolve_like(site, left, second);
            self.resolve_like(site, right, first);
        }
    }

    /// Makes the call of `site` compare by value if `x` and `y` need that. Returns whether it does.
    pub(super) fn compare_by_value(
        &mut self,
        site: Site<'_, 'q>,
        (x, y): (Arg, Arg),
        relation: Relation,
    ) -> bool {
        let (Some(left), Some(right)) = (self.operand_types(site, x), self.operand_types(site, y)) else {
            return false;
        };
        let idents = if self.has_database() { Idents::Resolved } else { Idents::Unresolved };
        let can_differ = |own: Types, other: Types, arg: Arg| match (own, relation) {
            (Types::ANY, _) if other == Types::ANY => !self.is_join(x, y),
            // An input is tested against a variable of a known type, and can be the bound of an index.
            (Types::ANY, Relation::Equality) => {
                (matches!(arg, Arg::Const(_)) && other.meets(Types::NUMBERS))
                    || (idents == Idents::Unresolved && other.has(ValueType::Keyword))
            }
            (Types::ANY, Relation::Order) => false,
            _ => {
                let times = Types::of(&[ValueType::Instant, ValueType::String]);
                (times.is_within(own) && other.meets(times))
                    || (relation == Relation::Equality
                        && own.number_kinds() > 1
                        && other.meets(Types::NUMBERS))
            }
        };
        let is_mixed = can_differ(left, right, y) || can_differ(right, left, x);
        let Some(function) = site.call.function.by_value(idents).filter(|_| is_mixed) else { return false };
        self.edits.compare_by_value(site.call, function);
        true
    }

    /// `None` for an entity, and for stored values of any type, which keep their total order.
    fn operand_types(&self, site: Site<'_, 'q>, arg: Arg) -> Option<Types> {
        match arg {
            Arg::Const(id) => Some(Types::of_form(self.constant(id))),
            Arg::Var(var) => {
                let kind = site.scope.kind(var);
                let is_untyped =
                    kind.types() == Types::ANY && (kind.source.is_some() || self.stored.has(var));
                (!kind.is_entity && !is_untyped).then(|| kind.types())
            }
            Arg::Source(_) => None,
        }
    }

    /// Whether they come from two collections, which the planner must be able to join.
    fn is_join(&self, x: Arg, y: Arg) -> bool {
        let (Arg::Var(x), Arg::Var(y)) = (x, y) else { return false };
        matches!((self.repeated.get(&x), self.repeated.get(&y)), (Some(x), Some(y)) if x != y)
    }
}

/// Adds to a literal set the other forms of its numbers, if `types` has several kinds of them. True if it has changed.
pub(super) fn add_other_numbers(set: &mut Edn, types: Types) -> bool {
    let Node::Set(items) = &mut set.node else { return false };
    if types == Types::ANY || types.number_kinds() < 2 {
        return false;
    }
    let written = items.len();
    for at in 0..written {
        for ty in types.stored().filter(|ty| Types::NUMBERS.has(*ty) && *ty != ValueType::Ref) {
            if Types::of_form(&items[at]).meets(Types::NUMBERS)
                && let Conversion::To(node) = convert(&items[at], ty.into(), Relation::Equality)
            {
                items.push(Edn::new(node));
            }
        }
    }
    items.len() > written
}
