//! Infers from types and constants which kinds of values a clause binds, to the extent that pattern positions
//! distinguish them.

use annals_db::schema::TupleKind;
use annals_db::{AttrId, Attribute, ValueType};
use annals_edn::{Edn, Node as Form};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::functions::{Function, search};
use crate::plan::logical::lower::Lowering;
use crate::plan::logical::{
    AttributeTerm, Call, CallArg, Conjunction, DataPattern, Fixed, Node, RuleParam, ValueKinds,
};
use crate::syntax::ast::{Binding, SourceId};
use crate::values::identify::Role;
use crate::values::variable::{VarId, VarSet};

/// Ids and longs.
pub(super) const INTEGERS: ValueKinds = 1;
pub(super) const BIGINTS: ValueKinds = 2;
/// Values that can identify an entity or an attribute: keywords, symbols, strings and lookup refs.
pub(super) const NAMES: ValueKinds = 4;
const ANY: ValueKinds = INTEGERS | BIGINTS | NAMES;

/// The kinds of values that a variable may hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PossibleValues {
    pub(super) kinds: ValueKinds,
    /// bound by a clause that no position can invert: a computed value, or an identifier read from data. Otherwise the
    /// first clause in written order determines the kinds.
    pub(super) firm: bool,
}

impl PossibleValues {
    const ID: PossibleValues = PossibleValues { kinds: INTEGERS, firm: false };
    const NOTHING: PossibleValues = PossibleValues { kinds: 0, firm: false };

    fn firm(kinds: ValueKinds) -> PossibleValues {
        PossibleValues { kinds, firm: kinds != 0 }
    }

    /// Merges in the values that another clause binds.
    pub(super) fn join(&mut self, other: PossibleValues) {
        match (self.firm, other.firm) {
            (true, true) => self.kinds |= other.kinds,
            (false, true) => *self = other,
            (false, false) if self.kinds == 0 => *self = other,
            _ => {}
        }
    }
}

pub(super) type GivenByNode = SmallVec<(VarId, PossibleValues), 4>;

/// The possible values of each variable.
pub(super) type PossibleValuesByVariable = FxHashMap<VarId, PossibleValues>;

impl Lowering<'_> {
    /// The possible values of each variable, from `nodes` and the enclosing clauses.
    pub(super) fn holdings(
        &self,
        nodes: &[Node],
        outside: &PossibleValuesByVariable,
    ) -> PossibleValuesByVariable {
        let mut held = outside.clone();
        for (var, given) in nodes.iter().flat_map(|node| self.gives(node)) {
            held.entry(var).or_default().join(given);
        }
        spread_bigints(nodes, &mut held);
        held
    }

    /// The kinds of values that the branches of an `or` bind each variable of `join` to.
    pub(in crate::plan::logical::lower) fn given_by(
        &self,
        join: &[VarId],
        branches: &[Conjunction],
    ) -> Vec<ValueKinds> {
        let mut gives = vec![0; join.len()];
        for branch in branches {
            let held = self.holdings(branch, &PossibleValuesByVariable::default());
            for (kinds, var) in gives.iter_mut().zip(join) {
                *kinds |= held.get(var).map_or(0, |held| held.kinds);
            }
        }
        gives
    }

    /// The variables that one node binds, with their possible values.
    pub(super) fn gives(&self, node: &Node) -> GivenByNode {
        let args = |vars: &[VarId], params: &[RuleParam]| {
            vars.iter().zip(params).map(|(var, param)| (*var, PossibleValues::firm(param.gives))).collect()
        };
        match node {
            Node::Data(pattern) => {
                let ids =
                    pattern.vars().filter(|var| Some(*var) != pattern.v).map(|var| (var, PossibleValues::ID));
                ids.chain(pattern.v.map(|v| (v, self.stored(pattern)))).collect()
            }
            Node::Tuple(pattern) => {
                pattern.terms.iter().flatten().map(|var| (*var, PossibleValues::firm(ANY))).collect()
            }
            Node::Rows(rows) => {
                let role = |given: usize| match self.given[given].role {
                    Role::ValueOf(a) if self.is_bigint(self.given[given].source, a) => BIGINTS,
                    _ => INTEGERS,
                };
                let resolved = rows.resolved.iter();
                resolved
                    .map(|(_, at, var)| (*var, PossibleValues { kinds: role(*at), firm: false }))
                    .collect()
            }
            Node::Bind(call, binding) => results(call, binding, self.makes_bigints(call)),
            Node::Or(or) => or
                .join
                .iter()
                .zip(&or.gives)
                .map(|(var, kinds)| (*var, PossibleValues::firm(*kinds)))
                .collect(),
            Node::Rule(rule) => args(&rule.args, &rule.program.preds[rule.goal].params),
            // The parameters are not known yet while the rule bodies are being lowered.
            Node::Table(table) => {
                self.params.get(table.pred).map_or(GivenByNode::new(), |params| args(&table.args, params))
            }
            Node::Same(..) | Node::Filter(_) | Node::Not(_) => GivenByNode::new(),
        }
    }

    /// The possible values in a pattern's value position.
    fn stored(&self, pattern: &DataPattern) -> PossibleValues {
        use ValueType::{BigInt, Keyword, Long, Ref, String, Symbol, Tuple};
        // With an unknown attribute, only references are resolved; other values are compared unchanged.
        let AttributeTerm::Known(attribute) = &pattern.a else { return PossibleValues::ID };
        match attribute.value_type {
            Some(Long | Ref) => PossibleValues::ID,
            Some(BigInt) => PossibleValues { kinds: BIGINTS, firm: false },
            Some(Tuple) if self.holds_bigints(pattern.source, attribute) => {
                PossibleValues::firm(NAMES | BIGINTS)
            }
            Some(Keyword | Symbol | String | Tuple) => PossibleValues::firm(NAMES),
            None => PossibleValues::firm(ANY),
            Some(_) => PossibleValues::NOTHING,
        }
    }

    /// Whether a call may return a bigint even if no clause passes it one.
    fn makes_bigints(&self, call: &Call) -> bool {
        match call.function {
            Function::Query | Function::Entity | Function::TxData => true,
            Function::GetElse | Function::GetSome if self.reads_bigints(call) => true,
            Function::Scalar(_) if matches!(call.function.name(), "bigint" | "clojure.edn/read-string") => {
                true
            }
            _ => call.vars().any(|var| self.bigints.has(var)),
        }
    }

    /// Whether an attribute named in the call may contain bigints.
    fn reads_bigints(&self, call: &Call) -> bool {
        let Some(CallArg::Source(source)) = call.args.first() else { return false };
        let Some(db) = self.databases.get(source.0 as usize).copied().flatten() else { return false };
        let constants = self.fixed.iter().filter_map(|(var, value)| match value {
            Fixed::Const(id) if call.vars().any(|arg| arg == *var) => Some(self.query.constant(*id)),
            _ => None,
        });
        let mut attributes = constants.filter_map(|form| self.attribute(*source, db, form).ok());
        attributes.any(|attribute| self.holds_bigints(*source, &attribute))
    }

    fn holds_bigints(&self, source: SourceId, attribute: &Attribute) -> bool {
        match &attribute.tuple {
            Some(TupleKind::Composite(parts)) => parts.iter().any(|part| self.is_bigint(source, *part)),
            Some(TupleKind::Heterogeneous(types)) => types.contains(&ValueType::BigInt),
            Some(TupleKind::Homogeneous(ty)) => *ty == ValueType::BigInt,
            None => matches!(attribute.value_type, None | Some(ValueType::BigInt)),
        }
    }

    fn is_bigint(&self, source: SourceId, a: AttrId) -> bool {
        let db = self.databases.get(source.0 as usize).copied().flatten();
        let attribute = db.and_then(|db| db.schema().attribute(a));
        attribute.is_some_and(|attribute| attribute.value_type == Some(ValueType::BigInt))
    }
}

/// Propagates bigints through calls: a result may be a bigint if an argument is.
fn spread_bigints(nodes: &[Node], held: &mut PossibleValuesByVariable) {
    let found = held.iter().filter(|(_, held)| held.kinds & BIGINTS != 0);
    let mut found: Vec<VarId> = found.map(|(var, _)| *var).collect();
    if found.is_empty() {
        return;
    }
    let mut readers: FxHashMap<VarId, Vec<(&Call, &Binding)>> = FxHashMap::default();
    for node in nodes {
        let Node::Bind(call, binding) = node else { continue };
        call.vars().for_each(|var| readers.entry(var).or_default().push((call, binding)));
    }
    while let Some(var) = found.pop() {
        for (call, binding) in readers.remove(&var).unwrap_or_default() {
            for (result, given) in results(call, binding, true) {
                let known = held.entry(result).or_default();
                let before = known.kinds;
                known.join(given);
                if known.kinds & !before & BIGINTS != 0 {
                    found.push(result);
                }
            }
        }
    }
}

/// The possible values that a call binds. `bigints` is true if it may receive or produce bigints.
fn results(call: &Call, binding: &Binding, bigints: bool) -> GivenByNode {
    let bigints = if bigints { BIGINTS } else { 0 };
    let kinds = |slot: usize| match call.function {
        Function::Compare(_) | Function::Equal | Function::NotEqual | Function::SameNumber => 0,
        // `Identify` returns exactly what its position accepts.
        Function::Missing | Function::Identify(_) => 0,
        Function::NO_MATCH => 0,
        Function::TxIds => INTEGERS,
        Function::Arithmetic(_) => INTEGERS | bigints,
        Function::TxData if slot != 2 => INTEGERS,
        Function::Fulltext if slot != search::TEXT => INTEGERS,
        Function::GetSome if slot == 0 => INTEGERS,
        _ => INTEGERS | NAMES | bigints,
    };
    let slots: SmallVec<Option<VarId>, 4> = match binding {
        Binding::Blank => SmallVec::new(),
        Binding::Scalar(var) => SmallVec::from([Some(*var)]),
        Binding::Collection(var) => SmallVec::from([*var]),
        Binding::Tuple(slots) | Binding::Relation(slots) => slots.iter().copied().collect(),
    };
    let bound = slots.into_iter().enumerate().filter_map(|(slot, var)| Some((var?, slot)));
    // A call does not bind its own arguments.
    let own: VarSet = call.vars().collect();
    let values = |slot: usize| match binding {
        Binding::Relation(_) if call.id_columns().contains(&slot) => PossibleValues::ID,
        _ => PossibleValues::firm(kinds(slot)),
    };
    bound.filter(|(var, _)| !own.has(*var)).map(|(var, slot)| (var, values(slot))).collect()
}

/// Whether a constant is or contains a bigint.
pub(in crate::plan::logical::lower) fn has_bigint(form: &Edn) -> bool {
    match &form.node {
        Form::BigInt(_) => true,
        Form::List(items) | Form::Vector(items) | Form::Set(items) => items.iter().any(has_bigint),
        Form::Map(entries) => entries.iter().any(|(key, value)| has_bigint(key) || has_bigint(value)),
        Form::Tagged(_, form) => has_bigint(form),
        _ => false,
    }
}
