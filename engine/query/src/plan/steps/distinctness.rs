//! Proves that rows are distinct, so that deduplication can be skipped. The retained variables must functionally
//! determine every variable that produced rows, based on the cardinality and uniqueness of attributes.

use annals_db::{Cardinality, CompactSort, Unique};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// The variables that have produced rows so far, and the functional dependencies between them.
#[derive(Clone, Debug)]
pub(crate) struct Distinctness {
    /// the variables, including placeholders for blanks, that may take several values
    all: VarSet,
    /// for each dependency: the number of determining variables, and the dependent variables
    rules: Vec<(u32, VariableList)>,
    /// by variable: the dependencies in which it is a determinant
    users: FxHashMap<VarId, SmallVec<u32, 4>>,
    /// variables determined from the start
    given: VariableList,
    /// the next placeholder for a blank
    next: u32,
    fixed: VarSet,
}

type VariableList = SmallVec<VarId, 2>;

/// How a source's facts can repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FactRepetition {
    /// the schema's cardinality and uniqueness constraints hold
    AsDeclared,
    /// each fact occurs once, but those constraints may not hold
    Older,
    /// a fact occurs once per assertion and retraction
    Events,
}

impl Distinctness {
    /// Starts with the `fixed` variables and with rows that are distinct on `seeds`. Blanks are numbered after `width`.
    pub(crate) fn new(fixed: &VarSet, seeds: &VarSet, width: u32) -> Distinctness {
        let (rules, users, given) = Default::default();
        Distinctness { all: seeds.clone(), rules, users, given, next: width + 64, fixed: fixed.clone() }
    }

    /// Adds the variables and dependencies of `node`.
    pub(crate) fn add(&mut self, node: &Node, facts: FactRepetition) {
        match node {
            Node::Data(pattern) => self.data(pattern, facts),
            Node::Tuple(_) => {
                self.all.join(&node.vars());
                self.blank();
            }
            Node::Same(x, y) => {
                self.all.extend([*x, *y]);
                self.rule([*x], [*y]);
                self.rule([*y], [*x]);
            }
            Node::Filter(_) | Node::Not(_) => {}
            Node::Bind(call, binding) => {
                self.all.extend(binding.vars());
                match binding {
                    _ if call.listed_rows.is_some() => {}
                    Binding::Collection(_) | Binding::Relation(_) => {
                        self.blank();
                    }
                    _ => self.rule(call.vars(), binding.vars()),
                }
            }
            Node::Rows(input) => {
                self.all.extend(input.vars());
                for (slot, _, resolved) in &input.resolved {
                    input.slots[*slot].into_iter().for_each(|given| self.rule([given], [*resolved]));
                }
            }
            Node::Or(_) | Node::Rule(_) | Node::Table(_) => self.all.join(&node.vars()),
        }
    }

    /// Adds a semi-join: its dependencies hold, but it does not multiply rows, so its variables need not be determined.
    pub(crate) fn add_test(&mut self, node: &Node, facts: FactRepetition) {
        let all = self.all.clone();
        self.add(node, facts);
        self.all = all;
    }

    /// Records that a step has made the rows distinct on `kept`, or with `by_scale`, on `kept` and its scales.
    pub(crate) fn reset(&mut self, kept: &VarSet, by_scale: bool) {
        self.all = kept.clone();
        if by_scale {
            self.blank();
        }
    }

    /// True if rows are distinct on `kept`. Linear in the number of dependencies reachable from it.
    pub(crate) fn proven(&self, kept: &VarSet) -> bool {
        let mut known = self.fixed.clone();
        let mut open: Vec<VarId> = kept.iter().chain(self.given.iter().copied()).collect();
        let mut missing: FxHashMap<u32, u32> = FxHashMap::default();
        while let Some(var) = open.pop() {
            if !known.add(var) {
                continue;
            }
            for rule in self.users.get(&var).into_iter().flatten() {
                let (needed, right) = &self.rules[*rule as usize];
                let missing = missing.entry(*rule).or_insert(*needed);
                *missing -= 1;
                if *missing == 0 {
                    open.extend(right);
                }
            }
        }
        known.covers(&self.all)
    }

    /// Records that `left` functionally determines `right`.
    pub(crate) fn rule(
        &mut self,
        left: impl IntoIterator<Item = VarId>,
        right: impl IntoIterator<Item = VarId>,
    ) {
        let mut left: VariableList = left.into_iter().filter(|var| !self.fixed.has(*var)).collect();
        left.compact().sort_unstable();
        left.dedup();
        if left.is_empty() {
            return self.given.extend(right);
        }
        for var in &left {
            self.users.entry(*var).or_default().push(self.rules.len() as u32);
        }
        self.rules.push((left.len() as u32, right.into_iter().collect()));
    }

    fn blank(&mut self) -> VarId {
        self.next += 1;
        self.all.add(VarId(self.next));
        VarId(self.next)
    }

    fn data(&mut self, pattern: &DataPattern, facts: FactRepetition) {
        self.all.extend(pattern.vars());
        let e = pattern.e.unwrap_or_else(|| self.blank());
        let v = pattern.v.unwrap_or_else(|| self.blank());
        let a = match pattern.a {
            AttributeTerm::Known(_) => None,
            AttributeTerm::Var(var) => Some(var),
            AttributeTerm::Blank => Some(self.blank()),
        };
        if facts == FactRepetition::Events {
            if pattern.tx.is_none() || pattern.op.is_none() {
                self.blank();
            }
            return;
        }
        self.rule(
            [Some(e), a, Some(v)].into_iter().flatten(),
            [pattern.tx, pattern.op].into_iter().flatten(),
        );
        if let AttributeTerm::Known(attribute) = &pattern.a
            && facts == FactRepetition::AsDeclared
        {
            if attribute.cardinality == Cardinality::One {
                self.rule([e], [v]);
            }
            if matches!(attribute.unique, Some(Unique::Identity | Unique::Value)) {
                self.rule([v], [e]);
            }
        }
    }
}
