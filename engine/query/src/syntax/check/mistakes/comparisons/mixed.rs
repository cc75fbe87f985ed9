//! Finds the comparisons whose operands can have different types with the same meaning, such as `4` and `4M`, and
//! makes them compare by value ([`crate::functions::by_value`]), or converts one operand in each row.

use annals_db::ValueType;
use annals_edn::{Edn, Keyword, Node};

use super::Checker;
use super::operands::{Site, keys};
use crate::functions::Function;
use crate::functions::by_value::Idents;
use crate::functions::conversion::spelled_instant;
use crate::syntax::ast::{Arg, Binding, SourceId, VarId};
use crate::syntax::check::mistakes::conversion::{Conversion, convert};
use crate::syntax::check::mistakes::edits::{Adaptation, sample};
use crate::syntax::check::mistakes::types::{Relation, Types};
use crate::syntax::check::mistakes::usage::{Expected, LiteralTest, Subject, Use};
use crate::values::variable::VarSet;

impl<'q> Checker<'_, 'q> {
    /// Adapts the comparison of the arguments at `left` and `right`, if their types can differ.
    pub(super) fn mixed_operands(
        &mut self,
        site: Site<'_, 'q>,
        (left, right): (usize, usize),
        relation: Relation,
    ) {
        let (x, y) = (site.call.args[left], site.call.args[right]);
        self.convert_unknown(site, (left, right), relation);
        self.convert_unknown(site, (right, left), relation);
        if !self.compare_by_value(site, (x, y), relation)
            || relation == Relation::Order
            || self.are_of_rows(x, y)
        {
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
        // Resolving each side by the other would keep the planner from joining them.
        let is_unresolved = left == Types::ANY && right == Types::ANY && self.are_of_rows(x, y);
        let idents =
            if self.has_database() && !is_unresolved { Idents::Resolved } else { Idents::Unresolved };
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

    /// If only a row reveals the type of the argument at `own`, converts it, or the string at `other`, in each row.
    fn convert_unknown(&mut self, site: Site<'_, 'q>, (own, other): (usize, usize), relation: Relation) {
        let (Arg::Var(var), operand) = (site.call.args[own], site.call.args[other]) else { return };
        let kind = site.scope.kind(var);
        let text = if let Arg::Const(id) = operand { self.constant(id).as_str() } else { None };
        let query = self.inference.query;
        if !self.is_computed_unknown(site, var) {
            let is_of_any_attribute = kind.held.is_none() && !kind.is_entity && kind.source.is_some();
            if is_of_any_attribute && relation == Relation::Order && text.and_then(spelled_instant).is_some()
            {
                self.edits.adapt(query, site.call, other, Adaptation::ConvertLike(var, Relation::Equality));
            }
            return;
        }
        // A query that tells the types apart itself can order any values.
        let is_lenient = site.scope.is_alternative || self.usages.type_tested.has(var);
        let conversion = if is_lenient { Relation::Equality } else { relation };
        if text.is_some() {
            return self.edits.adapt(query, site.call, other, Adaptation::ConvertLike(var, conversion));
        }
        let types = self.operand_types(site, operand).unwrap_or(Types::ANY);
        let ty = match relation {
            Relation::Order if types != Types::NONE && types.is_within(Types::NUMBERS) => {
                Some(ValueType::Long)
            }
            _ => types.stored().next().filter(|ty| types == (*ty).into() && sample(*ty).is_some()),
        };
        let is_needed = match (relation, ty) {
            (Relation::Order, _) => !is_lenient || ty == Some(ValueType::Instant),
            // A literal number is compared by value, and no number is read as a string.
            (Relation::Equality, _) => {
                ty != Some(ValueType::String)
                    && (matches!(operand, Arg::Var(_)) || ty == Some(ValueType::Instant))
            }
        };
        // An element of a collection can be nil, which no call can return.
        if let (true, Some(ty), Some(Some((_, Binding::Scalar(_))))) = (is_needed, ty, self.binders.get(&var))
        {
            self.edits.adapt(query, site.call, own, Adaptation::ConvertTo(ty, conversion));
        }
    }

    /// Makes the key of `contains?` or `get` find its other forms, if they can be in the collection.
    pub(super) fn key_by_meaning(&mut self, site: Site<'_, 'q>) {
        let (collection, key @ Arg::Var(var)) = (site.call.args[0], site.call.args[1]) else { return };
        let is_unknown = self.operand_types(site, key) == Some(Types::ANY);
        let is_needed = match collection {
            Arg::Var(all) => {
                let is_reference =
                    site.scope.kind(var).entities().is_some() && site.call.function.name() == "get";
                (is_unknown || is_reference)
                    && site.scope.kind(all).types().meets(Types::KEYED | Types::VECTOR)
            }
            Arg::Const(id) => {
                let keys = keys(self.constant(id)).unwrap_or_default();
                self.is_computed_unknown(site, var)
                    && keys.iter().any(|key| Types::of_form(key).meets(Types::NUMBERS))
                    && !keys.iter().any(|key| key.is_nil())
            }
            Arg::Source(_) => false,
        };
        if let (true, Some(target)) = (is_needed, self.target(site, 1, Relation::Equality))
            && let Some(source) = self.likely_database(site, target)
        {
            self.edits.adapt(self.inference.query, site.call, 1, Adaptation::KeyIn(site.source(source)));
        }
    }

    /// Requires `form`, which may meet a reference, to be an ident if it looks like one. A keyword that the query
    /// contains twice can be its own marker, such as the default of `get-else`.
    pub(super) fn reject_misspelled_ident(&mut self, site: Site<'_, 'q>, form: &Edn, source: SourceId) {
        let Some(name) = form.as_keyword() else { return };
        if self.inference.schema(source).is_none_or(|schema| schema.entid(name).is_some()) {
            return;
        }
        let constants = self.inference.query.constants.iter();
        let is_marker = constants.filter(|it| it.form.span != form.span).any(|it| it.form == *form);
        if !is_marker && self.is_like_ident(name, source) {
            let expected = vec![Expected::new(Use::Reference(source), Subject::Value, site.call.at.0)];
            self.literals.push(LiteralTest { form: form.clone(), expected });
        }
    }

    /// Whether `name` is an ident, or has the namespace of one that is not an attribute.
    pub(super) fn is_like_ident(&self, name: &Keyword, source: SourceId) -> bool {
        let Some(schema) = self.inference.schema(source) else { return false };
        let is_sibling =
            |ident: &Keyword| ident.namespace() == name.namespace() && schema.attribute_of(ident).is_none();
        schema.entid(name).is_some() || (name.namespace().is_some() && schema.idents().any(is_sibling))
    }

    /// Whether a function binds `var`, and can return any type. A claim has its own rules, by which it fails closed.
    fn is_computed_unknown(&self, site: Site<'_, 'q>, var: VarId) -> bool {
        self.operand_types(site, Arg::Var(var)) == Some(Types::ANY)
            && matches!(self.binders.get(&var), Some(Some((call, _))) if call.function != Function::Claim)
    }

    /// Whether both are computed from rows, and not only from scalar inputs.
    fn are_of_rows(&self, x: Arg, y: Arg) -> bool {
        let is_of_rows = |arg: Arg| {
            let (mut open, mut seen) = (vec![arg], VarSet::default());
            while let Some(arg) = open.pop() {
                let Arg::Var(var) = arg else { continue };
                if self.stored.has(var) || self.repeated.contains_key(&var) {
                    return true;
                }
                if let (true, Some(Some((call, _)))) = (seen.add(var), self.binders.get(&var)) {
                    open.extend(&call.args);
                }
            }
            false
        };
        is_of_rows(x) && is_of_rows(y)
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
