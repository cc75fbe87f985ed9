//! Constant folding. A clause of the main conjunction that has only fixed inputs and at most one solution is evaluated
//! when the arguments are bound, and its variables become fixed. The planner can then count the ranges that they
//! select, and start with a scan of one.
//!
//! Such clauses are cheap calls, the entity of a unique value, and the cardinality-one value of an entity. In a history
//! view, a unique value is assumed to have had only one entity.

use annals_db::bootstrap::attr;
use annals_db::{Cardinality, ValueType};
use rustc_hash::FxHashMap;

use super::{Rewriter, value_type};
use crate::functions::Function;
use crate::plan::logical::computed::{Computed, SourceAttribute};
use crate::plan::logical::{AttributeTerm, Call, CallArg, DataPattern, Fixed, Node};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// No more clauses are folded once there are this many computed values, because binding cannot be cancelled.
const MAX_COMPUTED: usize = 512;

/// The positions in which variables occur. Sources resolve a fixed variable as an identifier, but match any other by
/// identity. Both agree if the value has the type of its position.
#[derive(Default)]
struct Positions {
    /// the type of each pattern position of a variable
    types: FxHashMap<VarId, Vec<ValueType>>,
    /// variables in positions that have no type, or that need a variable
    excluded: VarSet,
}

impl Rewriter<'_> {
    /// Folds the clauses of the main conjunction, transitively.
    pub(super) fn fold_constants(&mut self) {
        if !self.optimistic {
            return;
        }
        let mut nodes = std::mem::take(&mut self.logic.main);
        let mut positions = Positions::default();
        positions.add(&nodes, false);
        self.logic.stages.iter().for_each(|stage| positions.add(&stage.nodes, false));
        let (first, mut before) = (self.logic.fixed.len(), usize::MAX);
        while nodes.len() < before {
            before = nodes.len();
            nodes.retain(|node| self.logic.computed.len() >= MAX_COMPUTED || !self.fold(node, &positions));
        }
        self.logic.main = nodes;
        for (var, _) in &self.logic.fixed[first..] {
            let mut types = positions.types.remove(var).unwrap_or_default();
            types.dedup();
            self.logic.assumed_types.extend(types.into_iter().map(|ty| (*var, ty)));
        }
        if self.logic.fixed.len() > first {
            self.each_conjunction(|rewriter, nodes, _| rewriter.end_prefixes(nodes));
        }
    }

    /// Makes the variables of `node` fixed, if possible. True if the node is no longer needed.
    fn fold(&mut self, node: &Node, positions: &Positions) -> bool {
        match node {
            Node::Data(pattern) => self.fold_pattern(pattern, positions),
            Node::Bind(call, binding) => self.fold_call(call, binding, positions),
            Node::Same(x, y) => {
                let (var, from) = if self.fixed.has(*x) { (*y, *x) } else { (*x, *y) };
                let folds = self.fixed.has(from) && !self.fixed.has(var) && positions.allow(var, None);
                if folds {
                    self.fix(var, Computed::Copy(from));
                }
                folds
            }
            _ => false,
        }
    }

    fn fold_pattern(&mut self, pattern: &DataPattern, positions: &Positions) -> bool {
        let fixed = |var: Option<VarId>| var.filter(|var| self.fixed.has(*var));
        let (e, v, ty) = (fixed(pattern.e), fixed(pattern.v), value_type(pattern));
        let of = self.constrained_attribute(pattern);
        let Some(of) = of.or_else(|| self.history_attribute(pattern).filter(|_| e.is_none())) else {
            return false;
        };
        // Client ids are not stored as datoms.
        if ty.is_none() || of.attribute.id == attr::TX_ID {
            return false;
        }
        let (var, value) = match (e, v) {
            (Some(e), Some(v)) => (None, Computed::Holds(of, e, v)),
            (Some(e), None) if of.attribute.cardinality == Cardinality::One => {
                (pattern.v, Computed::ValueOf(of, e))
            }
            (None, Some(v)) if of.attribute.unique.is_some() => (pattern.e, Computed::EntityWith(of, v)),
            _ => return false,
        };
        if var.is_some_and(|var| !positions.allow(var, ty)) {
            return false;
        }
        let var = var.unwrap_or_else(|| self.fresh());
        self.fix(var, value);
        true
    }

    /// The attribute of `pattern`, if it reads a history view and ignores transactions.
    fn history_attribute(&self, pattern: &DataPattern) -> Option<SourceAttribute> {
        let AttributeTerm::Known(attribute) = &pattern.a else { return None };
        let is_history = self.histories.get(usize::from(pattern.source.0)) == Some(&true);
        (is_history && (pattern.tx, pattern.op) == (None, None))
            .then(|| SourceAttribute { source: pattern.source, attribute: attribute.clone() })
    }

    fn fold_call(&mut self, call: &Call, binding: &Binding, positions: &Positions) -> bool {
        let is_fixed = |arg: &CallArg| match arg {
            CallArg::Var(var) => self.fixed.has(*var),
            CallArg::Source(_) => call.function.reads(),
            CallArg::Form(_) => false,
        };
        let mut bound = self.fixed.clone();
        if !call.args.iter().all(is_fixed)
            || !call.function.is_cheap()
            || !binding.vars().all(|var| bound.add(var) && positions.allow(var, None))
        {
            return false;
        }
        match binding {
            Binding::Scalar(var) => self.fix(*var, Computed::Call(call.clone())),
            Binding::Tuple(slots) if binding.vars().next().is_some() => {
                let of = self.computed(Computed::Call(call.clone()));
                for (slot, var) in slots.iter().enumerate() {
                    if let Some(var) = var {
                        self.fix(*var, Computed::Slot { of, slot, slots: slots.len() });
                    }
                }
            }
            _ => return false,
        }
        true
    }

    /// Adds the end of the range of each prefix that has become fixed.
    fn end_prefixes(&mut self, nodes: &[Node]) {
        for node in nodes {
            if let Node::Filter(call) = node
                && let Some((_, prefix)) = call.prefix()
                && self.fixed.has(prefix)
                && !self.logic.fixed.iter().any(|(_, from)| *from == Fixed::After(prefix))
            {
                let end = self.fresh();
                self.logic.fixed.push((end, Fixed::After(prefix)));
                self.fixed.add(end);
            }
        }
    }
}

impl Positions {
    fn add(&mut self, nodes: &[Node], negated: bool) {
        for node in nodes {
            match node {
                Node::Data(pattern) => self.add_pattern(pattern),
                Node::Tuple(_) | Node::Rows(_) => self.excluded.join(&node.vars()),
                // The body of a `not` may have become a rule that binds the same variables.
                Node::Rule(_) if negated => self.excluded.join(&node.vars()),
                Node::Bind(call, _) if call.function == Function::NO_MATCH => {
                    self.excluded.join(&node.vars())
                }
                Node::Not(not) => self.add(&not.body, true),
                Node::Or(or) => or.branches.iter().for_each(|branch| self.add(branch, negated)),
                _ => {}
            }
        }
    }

    fn add_pattern(&mut self, pattern: &DataPattern) {
        let a = if let AttributeTerm::Var(var) = pattern.a { Some(var) } else { None };
        self.excluded.extend([a, pattern.tx, pattern.op].into_iter().flatten());
        let ty = value_type(pattern).filter(|ty| *ty != ValueType::Bytes);
        for (var, ty) in [(pattern.e, Some(ValueType::Ref)), (pattern.v, ty)] {
            match (var, ty) {
                (Some(var), Some(ty)) => self.types.entry(var).or_default().push(ty),
                (var, _) => self.excluded.extend(var),
            }
        }
    }

    /// Whether `var` may become fixed. `own` is the value type of the pattern that would compute it.
    fn allow(&self, var: VarId, own: Option<ValueType>) -> bool {
        // A lookup finds a decimal in the index, but a constant one, which must match every scale, filters a scan.
        let decimals = self.types.get(&var).into_iter().flatten().filter(|ty| **ty == ValueType::BigDec);
        !self.excluded.has(var) && decimals.count() <= usize::from(own == Some(ValueType::BigDec))
    }
}
