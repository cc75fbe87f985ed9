//! Factors the cardinality-one patterns that all branches of an `or` share out of it, so that only predicates remain,
//! which are evaluated on whole columns.
//!
//! `(or (and [?p :brand "a"] [?l :mode :air]) (and [?p :brand "b"] [?l :mode :sea]))` becomes `[?p :brand ?x] [?l :mode
//! ?y]` and an `or` of equalities. Two kinds of redundant clauses are added. The condition that the branches put on
//! each entity alone filters it before the join. If every branch could start with an index, an `or` of those patterns
//! keeps that plan available. A literal list of values counts as a predicate.
//!
//! A branch on entities that only the enclosing clauses join is a cross product on its own. There, an attribute that
//! some branches do not read is factored out too, as a `get-else` whose default is NaN and so fails every comparison.

use annals_db::{Value, ValueType};
use annals_edn::Node as Form;

use super::{Rewriter, added_call, indexed_value, pair, patterns, test, type_of, value_type, variables};
use crate::functions::Function;
use crate::plan::logical::computed::Computed;
use crate::plan::logical::{Call, CallArg, ClauseId, Conjunction, DataPattern, Node, OrNode};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// An `or` with more nodes than this is not factored.
const MAX_NODES: usize = 128;

/// An `or` that is being factored.
struct Factored {
    /// the patterns that now bind the values outside it
    patterns: Vec<DataPattern>,
    /// the values of those that need not match, because only some branches had them
    optional: VarSet,
    branches: Vec<Conjunction>,
    /// the variables that the branches share with the enclosing conjunction
    shared: VarSet,
    /// the subset of `shared` that the enclosing conjunction binds
    given: VarSet,
}

impl Rewriter<'_> {
    /// Factors each `or` of `nodes`, where that is possible and loses no plan.
    pub(super) fn factor_disjunctions(&mut self, nodes: &mut Conjunction, _: &[DataPattern]) {
        for at in 0..nodes.len() {
            let Node::Or(or) = &nodes[at] else { continue };
            if or.branches.len() < 2 || size(or).is_none_or(|size| size > MAX_NODES) {
                continue;
            }
            let present: Vec<DataPattern> = patterns(nodes).cloned().collect();
            let before =
                (self.logic.width, self.logic.fixed.len(), self.logic.computed.len(), self.fixed.clone());
            if let Some((replacement, added)) = self.replacement(or, present) {
                nodes[at] = replacement;
                nodes.extend(added);
                continue;
            }
            let (width, fixed, computed, fixed_vars) = before;
            (self.logic.width, self.fixed) = (width, fixed_vars);
            self.logic.fixed.truncate(fixed);
            self.logic.computed.truncate(computed);
            self.logic.names.retain(|var, _| (var.0 as usize) < width);
        }
    }

    /// The `or` of predicates that replaces `or`, and the nodes to add next to it and the patterns that are `present`.
    fn replacement(&mut self, or: &OrNode, mut present: Vec<DataPattern>) -> Option<(Node, Conjunction)> {
        let Factored { patterns: mut factored, optional, branches, .. } = self.factor(or, &present)?;
        if !optional.is_empty() && !is_cross_product(or) {
            return None;
        }
        let mut added = self.entry_points(&factored, &branches, or.origin)?;
        let optional: Vec<DataPattern> =
            factored.extract_if(.., |pattern| pattern.v.is_some_and(|v| optional.has(v))).collect();
        for pattern in factored {
            if !present.iter().any(|known| known.v == pattern.v && self.same_datom(known, &pattern)) {
                added.push(Node::Data(pattern.clone()));
                present.push(pattern);
            }
        }
        for pattern in &optional {
            added.push(self.optional_read(pattern, &present)?);
        }
        present.extend(optional);
        let alone = self.conditions_by_entity(present, &branches);
        added.extend(alone.into_iter().map(|branches| self.of_predicates(branches, or.origin)));
        Some((self.of_predicates(branches, or.origin), added))
    }

    /// Moves all patterns out of `or`; `None` if one has to stay.
    fn factor(&mut self, or: &OrNode, present: &[DataPattern]) -> Option<Factored> {
        let mut branches = or.branches.clone();
        for branch in &mut branches {
            for at in 0..branch.len() {
                let Node::Or(inner) = &branch[at] else { continue };
                let (origin, inner) =
                    (inner.origin, self.factor(inner, &[]).filter(|inner| inner.optional.is_empty())?);
                branch[at] = self.of_predicates(inner.branches, origin);
                branch.extend(inner.patterns.into_iter().map(Node::Data));
            }
        }
        let shared = or.join.iter().copied().collect::<VarSet>().without(&self.fixed);
        let (hoisted, optional) = Default::default();
        let mut factored =
            Factored { patterns: hoisted, optional, branches, shared, given: or.required.clone() };
        while let Some(pattern) = factored.next_pattern() {
            self.hoist(&mut factored, pattern, present)?;
        }
        // A list is a predicate if its variable is bound anyway. Next to an index, it may be the best start instead.
        let mut tested = factored.given.clone();
        let indexed: VarSet = present.iter().flat_map(|at| [at.e, indexed_value(at)]).flatten().collect();
        tested.extend(
            present.iter().filter_map(|at| at.v).filter(|v| factored.shared.has(*v) && !indexed.has(*v)),
        );
        let is_done = |branch: &Conjunction| {
            !branch.is_empty()
                && patterns(branch).next().is_none()
                && branch.iter().filter_map(Node::listed).all(|var| tested.has(var))
        };
        factored.branches.iter().all(is_done).then_some(factored)
    }

    /// Moves the patterns for the datom that `pattern` matches out of the branches.
    fn hoist(&mut self, or: &mut Factored, pattern: DataPattern, present: &[DataPattern]) -> Option<()> {
        let in_all = |value: Option<VarId>| {
            let is_it = |other: &DataPattern| {
                self.same_datom(other, &pattern) && (value.is_none() || other.v == value)
            };
            or.branches.iter().all(|branch| patterns(branch).any(is_it))
        };
        let joined = pattern.v.filter(|v| or.shared.has(*v) && pattern.e != pattern.v && in_all(pattern.v));
        let outer =
            present.iter().filter(|outer| self.same_datom(outer, &pattern)).filter_map(|outer| outer.v);
        let value = match joined.into_iter().chain(outer).find(|var| !self.fixed.has(*var)) {
            Some(var) => var,
            None if in_all(None) => self.fresh(),
            None if self.same_datom(&pattern, &pattern) => {
                let value = self.fresh();
                or.optional.add(value);
                value
            }
            None => return None,
        };
        for branch in &mut or.branches {
            let is_optional =
                or.optional.has(value) && patterns(branch).any(|own| self.same_datom(own, &pattern));
            while let Some(at) = branch
                .iter()
                .position(|node| matches!(node, Node::Data(other) if self.same_datom(other, &pattern)))
            {
                let Node::Data(own) = branch.remove(at) else { continue };
                match own.v.filter(|v| *v != value) {
                    None => {}
                    Some(v) if self.fixed.has(v) => branch.push(self.equal_to_constant(value, &own, v)?),
                    Some(v) if or.given.has(v) => branch.push(Node::Same(value, v)),
                    Some(v) if or.shared.has(v) => return None,
                    Some(v) => self.merge_local(branch, v, value),
                }
            }
            if is_optional && !rejects_nan(branch, value) {
                return None;
            }
        }
        or.shared.add(value);
        or.given.add(value);
        or.patterns.push(DataPattern { v: Some(value), ..pattern });
        Some(())
    }

    /// Binds the value of `pattern`, or NaN if there is none. A pattern that is `present` must bind the entity.
    fn optional_read(&mut self, pattern: &DataPattern, present: &[DataPattern]) -> Option<Node> {
        let e = pattern.e.filter(|e| self.optimistic && type_of(*e, present) == Some(ValueType::Ref))?;
        let ident = self.constrained_attribute(pattern)?.attribute.ident.clone();
        let [a, nan] = [Value::Keyword(ident), Value::Double(f64::NAN)]
            .map(|value| self.computed(Computed::Literal(value)));
        let args = vec![CallArg::Source(pattern.source), CallArg::Var(e), CallArg::Var(a), CallArg::Var(nan)];
        Some(Node::Bind(added_call(Function::GetElse, args, pattern.origin), Binding::Scalar(pattern.v?)))
    }

    /// The predicate on `value` that is equivalent to `constant` in the value position of `pattern`.
    fn equal_to_constant(&mut self, value: VarId, pattern: &DataPattern, constant: VarId) -> Option<Node> {
        use ValueType::{Boolean, Instant, Keyword, Long, Ref, String, Uuid};
        let is_identity =
            matches!(value_type(pattern)?, Boolean | Instant | Keyword | Long | Ref | String | Uuid);
        let attribute = self.constrained_attribute(pattern).filter(|_| is_identity && self.optimistic)?;
        let operand = self.computed(Computed::Operand(attribute, constant));
        Some(test(Function::Equal, value, operand, pattern.origin))
    }

    /// Replaces a branch's variable `local` with `value`, which inherits its name if it has none.
    fn merge_local(&mut self, branch: &mut Conjunction, local: VarId, value: VarId) {
        if value.0 as usize >= self.query.vars.len() {
            let written = self.logic.names.get(&local).copied().unwrap_or(local);
            self.logic.names.entry(value).or_insert(written);
        }
        rename(branch, local, value);
    }

    /// An `or` that only tests variables that are already bound.
    fn of_predicates(&self, branches: Vec<Conjunction>, origin: ClauseId) -> Node {
        let required = variables(branches.iter().flatten()).without(&self.fixed);
        Node::Or(OrNode { join: required.iter().collect(), required, gives: Vec::new(), branches, origin })
    }

    /// The conditions that `branches` imply for each entity of the `present` patterns alone, if there are several.
    fn conditions_by_entity(
        &self,
        mut present: Vec<DataPattern>,
        branches: &[Conjunction],
    ) -> Vec<Vec<Conjunction>> {
        let values: VarSet = present.iter().filter_map(|pattern| pattern.v).collect();
        let used = variables(branches.iter().flatten()).without(&self.fixed);
        present.retain(|pattern| pattern.v.is_some_and(|v| used.has(v)));
        let of_entity = |e: VarId| Some((e, self.condition_on(e, &present, branches)?));
        let mut alone: Vec<(VarId, Vec<Conjunction>)> =
            entities(&present).into_iter().filter_map(of_entity).collect();
        if alone.len() < 2 {
            return Vec::new();
        }
        // The referring side of a join is the larger one, and the ranges of several branches tend to cover all of it.
        let is_range =
            |node: &Node| matches!(node, Node::Filter(Call { function: Function::Compare(_), .. }));
        alone.retain(|(e, branches)| values.has(*e) || !branches.iter().flatten().all(is_range));
        alone.into_iter().map(|(_, branches)| branches).collect()
    }

    /// The predicates of each branch that concern only entity `e` and cannot fail, if every branch has some.
    fn condition_on(
        &self,
        e: VarId,
        values: &[DataPattern],
        branches: &[Conjunction],
    ) -> Option<Vec<Conjunction>> {
        let mut own = self.fixed.clone();
        own.extend(values.iter().filter(|pattern| pattern.e == Some(e)).filter_map(|pattern| pattern.v));
        let of_branch = |branch: &Conjunction| {
            let nodes = branch.iter().filter(|node| own.covers(&node.vars()) && self.is_infallible(node));
            Some(nodes.cloned().collect::<Conjunction>()).filter(|nodes| !nodes.is_empty())
        };
        branches.iter().map(of_branch).collect()
    }

    fn is_infallible(&self, node: &Node) -> bool {
        match node {
            Node::Filter(call) if call.function.name() == "contains?" => {
                pair(call).is_some_and(|(set, _)| matches!(self.literal(set), Some(Form::Set(_))))
            }
            Node::Filter(call) => {
                matches!(call.function, Function::Compare(_) | Function::Equal | Function::NotEqual)
            }
            Node::Or(or) => or.branches.iter().flatten().all(|node| self.is_infallible(node)),
            _ => node.listed().is_some(),
        }
    }

    /// The nodes that let a plan start with the indexes that the original branches could use. `None` if the original
    /// `or` is better kept, because it concerns one entity or its branches start at different entities.
    fn entry_points(
        &mut self,
        values: &[DataPattern],
        branches: &[Conjunction],
        origin: ClauseId,
    ) -> Option<Conjunction> {
        let indexed: VarSet = values.iter().filter_map(indexed_value).collect();
        if !branches.iter().all(|branch| variables(branch).meets(&indexed)) {
            return Some(Vec::new());
        }
        let used = variables(branches.iter().flatten());
        let tested: Vec<DataPattern> =
            values.iter().filter(|at| at.v.is_some_and(|v| used.has(v))).cloned().collect();
        let entities = Some(entities(&tested)).filter(|entities| entities.len() > 1)?;
        [false, true].into_iter().find_map(|ranges| {
            let of_entity =
                |e: &VarId| self.entry_point(EntryPoint { e: *e, values, ranges, origin }, branches);
            Some(entities.iter().filter_map(of_entity).collect::<Conjunction>())
                .filter(|nodes| !nodes.is_empty())
        })
    }

    /// An `or` that binds the entity from an index in every branch.
    fn entry_point(&mut self, entry: EntryPoint<'_>, branches: &[Conjunction]) -> Option<Node> {
        let of_branch =
            |branch: &Conjunction| Some(self.index_reads(entry, branch)).filter(|nodes| !nodes.is_empty());
        let branches = branches.iter().map(of_branch).collect::<Option<_>>()?;
        let (required, gives) = Default::default();
        Some(Node::Or(OrNode { join: vec![entry.e], required, gives, branches, origin: entry.origin }))
    }

    /// The predicates of `branch` that an index can serve, each with a pattern of its own.
    fn index_reads(&mut self, entry: EntryPoint<'_>, branch: &[Node]) -> Conjunction {
        let (mut reads, mut locals) = (Conjunction::new(), Vec::new());
        for node in branch {
            match node {
                Node::Or(or) => reads.extend(self.entry_point(entry, &or.branches)),
                _ => {
                    let Some((value, pattern)) = entry.serving(node, &self.fixed) else { continue };
                    if !locals.iter().any(|(known, _)| *known == value) {
                        let local = self.fresh();
                        locals.push((value, local));
                        reads.push(Node::Data(DataPattern { v: Some(local), ..pattern.clone() }));
                    }
                    reads.push(node.clone());
                }
            }
        }
        locals.into_iter().for_each(|(value, local)| rename(&mut reads, value, local));
        reads
    }
}

impl Factored {
    /// A pattern of a branch whose entity is visible outside.
    fn next_pattern(&self) -> Option<DataPattern> {
        let mut all = self.branches.iter().flat_map(|branch| patterns(branch));
        all.find(|pattern| pattern.e.is_some_and(|e| self.shared.has(e))).cloned()
    }
}

/// The entity that a plan could start with.
#[derive(Clone, Copy)]
struct EntryPoint<'p> {
    e: VarId,
    /// the patterns that were factored out
    values: &'p [DataPattern],
    /// ranges count as well as single values
    ranges: bool,
    origin: ClauseId,
}

impl<'p> EntryPoint<'p> {
    /// The value that `node` compares with a constant or a list, and its pattern, if an index has it.
    fn serving(self, node: &Node, fixed: &VarSet) -> Option<(VarId, &'p DataPattern)> {
        let value = match node {
            Node::Filter(call) => {
                let is_range = matches!(call.function, Function::Compare(_));
                let (x, y) =
                    pair(call).filter(|_| call.function == Function::Equal || (is_range && self.ranges))?;
                if fixed.has(x) { y } else { fixed.has(y).then_some(x)? }
            }
            _ => node.listed()?,
        };
        let pattern =
            self.values.iter().find(|at| at.e == Some(self.e) && indexed_value(at) == Some(value))?;
        Some((value, pattern))
    }
}

/// The number of patterns, lists and predicates in `or`; `None` if it has other nodes.
fn size(or: &OrNode) -> Option<usize> {
    let of_node = |node: &Node| match node {
        Node::Data(_) => Some(1),
        Node::Filter(call) if call.function != Function::Query => Some(1),
        Node::Or(inner) => size(inner),
        _ => node.listed().map(|_| 1),
    };
    or.branches.iter().flatten().map(of_node).sum()
}

/// True if a branch reads several of the shared entities, and has no pattern that could join them.
fn is_cross_product(or: &OrNode) -> bool {
    or.branches.iter().any(|branch| {
        let shared = |var: Option<VarId>| var.filter(|var| or.join.contains(var));
        let read: VarSet = patterns(branch).filter_map(|pattern| shared(pattern.e)).collect();
        read.iter().count() > 1 && !patterns(branch).any(|pattern| pattern.v.is_some_and(|v| read.has(v)))
    })
}

/// True if `nodes` have no solution when `var` is NaN.
fn rejects_nan(nodes: &[Node], var: VarId) -> bool {
    nodes.iter().any(|node| match node {
        Node::Filter(call @ Call { function: Function::Compare(_) | Function::Equal, .. }) => {
            pair(call).is_some_and(|(x, y)| x == var || y == var)
        }
        Node::Or(or) => or.branches.iter().all(|branch| rejects_nan(branch, var)),
        _ => false,
    })
}

/// The distinct entity variables of `patterns`.
fn entities(patterns: &[DataPattern]) -> Vec<VarId> {
    patterns.iter().filter_map(|pattern| pattern.e).collect::<VarSet>().iter().collect()
}

/// Replaces `from` with `to` in patterns, lists, predicates and disjunctions of them.
pub(super) fn rename(nodes: &mut [Node], from: VarId, to: VarId) {
    let replace = |var: &mut VarId| *var = if *var == from { to } else { *var };
    for node in nodes {
        match node {
            Node::Data(pattern) => [&mut pattern.e, &mut pattern.v].into_iter().flatten().for_each(replace),
            Node::Bind(_, Binding::Collection(Some(var))) => replace(var),
            Node::Same(x, y) => [x, y].into_iter().for_each(replace),
            Node::Filter(call) => {
                let args = call.args.iter_mut().filter(|arg| **arg == CallArg::Var(from));
                args.for_each(|arg| *arg = CallArg::Var(to));
            }
            Node::Or(or) => {
                or.required = or.required.iter().map(|var| if var == from { to } else { var }).collect();
                or.join.iter_mut().for_each(replace);
                or.join = or.join.iter().copied().collect::<VarSet>().iter().collect();
                or.branches.iter_mut().for_each(|branch| rename(branch, from, to));
            }
            _ => {}
        }
    }
}
