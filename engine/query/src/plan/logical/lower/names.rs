//! Resolves identifiers that are computed at run time: keywords found by the query, lookup refs that it builds, and
//! attribute names.
//!
//! Pattern positions require ids, or numbers of the attribute's type. If another clause binds the variable in such a
//! position to an identifier or to a number of another type, the variable is split in two. The original value is used
//! by functions and in the result, and [`Function::Identify`] converts it to the value that the pattern uses. The
//! values that a clause can produce are inferred from types ([`given`]), so nothing changes if they already match.
//! Inputs are split earlier ([`crate::syntax::check::Given`]).
//!
//! Each conjunction is visited once, outermost first. The output types of an `or` are computed when it is built.

mod given;
mod places;

use std::sync::Arc;

use annals_db::{Attribute, Db, ValueType};
use annals_edn::{Edn, Error, Span};
use rustc_hash::FxHashMap;

use super::Lowering;
use crate::functions::Function;
use crate::plan::logical::{
    AttributeLookup, Call, CallArg, ClauseId, Conjunction, Node, NotNode, RecursiveRule, RestrictedPlace,
    RuleBranch, RuleComponent, RuleNode, RuleParam,
};
use crate::syntax::ast::{Binding, SourceId};
use crate::values::datum::Datum;
use crate::values::identify;
use crate::values::variable::{VarId, VarSet};
pub(super) use given::has_bigint;
use given::{BIGINTS, NAMES, PossibleValues, PossibleValuesByVariable};
use places::{RestrictedVariables, put};

/// Added calls are numbered downward from here, so that errors of the query's own calls are reported first.
const LAST_CALL: u32 = u32::MAX - 1;

/// The context of a conjunction.
#[derive(Default)]
pub(super) struct OuterNames {
    /// the values that the enclosing clauses can bind the shared variables to
    held: PossibleValuesByVariable,
    /// the outer positions in which these variables occur without conversion
    places: FxHashMap<VarId, RestrictedPlace>,
    /// the variables that are bound before it runs
    given: VarSet,
}

/// A conjunction as the context of its `not` and `or` nodes.
struct ConjunctionNames<'a> {
    around: &'a OuterNames,
    held: PossibleValuesByVariable,
    places: FxHashMap<VarId, RestrictedPlace>,
    /// for each variable shared with an `or`: the nodes that bind it, and their possible values
    givers: FxHashMap<VarId, Vec<(usize, PossibleValues)>>,
    /// the variables that need conversion for some position
    apart: VarSet,
}

impl ConjunctionNames<'_> {
    /// The context of node `at`.
    fn around(&self, at: usize, node: &Node) -> OuterNames {
        let mut around = OuterNames::default();
        for var in node.vars().iter() {
            let mut held = self.around.held.get(&var).copied();
            for (_, given) in self.givers.get(&var).into_iter().flatten().filter(|(giver, _)| *giver != at) {
                held.get_or_insert_default().join(*given);
            }
            // A `not` binds nothing, so the values from all nodes equal those from the other nodes.
            let held = if let Node::Not(_) = node { self.held.get(&var).copied() } else { held };
            around.held.extend(held.map(|held| (var, held)));
            let place = self.places.get(&var).or_else(|| self.around.places.get(&var));
            around.places.extend(place.map(|place| (var, *place)));
        }
        around
    }
}

impl Lowering<'_> {
    /// The attribute that a constant identifies. This is the only place where lowering may read facts.
    pub(super) fn attribute(&self, source: SourceId, db: &Db, form: &Edn) -> Result<Arc<Attribute>, Error> {
        let datum = Datum::from_edn(form)?;
        let found = identify::attribute(db, &datum);
        if form.is_collection() {
            let attribute = found.as_ref().ok().map(|attribute| attribute.id);
            self.lookups.borrow_mut().push(AttributeLookup { source, lookup_ref: datum, attribute });
        }
        found
    }

    /// The context of the stage after `nodes`, in which the `given` variables are bound.
    pub(super) fn names_after(&self, nodes: &[Node], around: &OuterNames, given: VarSet) -> OuterNames {
        OuterNames { held: self.holdings(nodes, &around.held), places: FxHashMap::default(), given }
    }

    /// Splits the variables of `nodes` whose values need conversion for their positions. True if any were split, here
    /// or inside an `or`.
    pub(super) fn resolve_names(&mut self, nodes: &mut Conjunction, around: &OuterNames) -> bool {
        let held = self.holdings(nodes, &around.held);
        let places = RestrictedVariables::of(nodes, &self.params);
        let is_apart = |(var, place): &&(VarId, RestrictedPlace)| self.is_apart(&held, *var, place);
        let apart: VarSet = places.of_var.iter().filter(is_apart).map(|(var, _)| *var).collect();
        let holds_others = nodes.iter().any(|node| matches!(node, Node::Not(_) | Node::Or(_)));
        let neighbours = holds_others.then(|| self.neighbours(nodes, &held, &places, &apart, around));
        let mut changed = !apart.is_empty() && self.take_apart(nodes, &held, &places, &around.given);
        let Some(neighbours) = neighbours else { return changed };
        for at in 0..nodes.len() {
            match &mut nodes[at] {
                Node::Not(_) | Node::Or(_) => {
                    let inside = neighbours.around(at, &nodes[at]);
                    changed |= self.resolve_names_inside(nodes, at, inside, &neighbours);
                }
                _ => {}
            }
        }
        changed
    }

    /// Resolves identifiers in the rule bodies of a component, and infers the parameters of its rules.
    pub(super) fn resolve_names_in_rules(&mut self, rules: &mut [RecursiveRule]) {
        let none = rules.iter().map(|rule| rule.params.clone()).collect();
        let outer = std::mem::replace(&mut self.params, none);
        while self.learn_params(rules) {}
        for RuleBranch { head, body } in rules.iter_mut().flat_map(|rule| &mut rule.branches) {
            // Callers must bind the arguments that a body cannot.
            let bound = self.binds(body, &VarSet::default());
            let given = head.iter().copied().filter(|var| !bound.has(*var)).collect();
            self.resolve_names(body, &OuterNames { given, ..OuterNames::default() });
        }
        let known = std::mem::replace(&mut self.params, outer);
        rules.iter_mut().zip(known).for_each(|(rule, params)| rule.params = params);
    }

    /// Runs one round of parameter inference over the bodies. False if nothing changed.
    fn learn_params(&mut self, rules: &[RecursiveRule]) -> bool {
        let mut learnt = false;
        for (at, rule) in rules.iter().enumerate() {
            for branch in &rule.branches {
                let held = self.holdings(&branch.body, &PossibleValuesByVariable::default());
                let places = RestrictedVariables::of(&branch.body, &self.params);
                for (number, head) in branch.head.iter().enumerate() {
                    let RuleParam { takes, gives } = self.params[at][number];
                    let gives = gives | held.get(head).map_or(0, |held| held.kinds);
                    let place = places.of_var.iter().find(|(var, _)| var == head).map(|(_, place)| *place);
                    // An argument that can produce identifiers accepts its input unconverted.
                    let takes = takes.or(place).filter(|_| gives & NAMES == 0);
                    let param = RuleParam { takes, gives };
                    learnt |= param != self.params[at][number];
                    self.params[at][number] = param;
                }
            }
        }
        learnt
    }

    fn neighbours<'a>(
        &self,
        nodes: &[Node],
        held: &PossibleValuesByVariable,
        places: &RestrictedVariables,
        apart: &VarSet,
        around: &'a OuterNames,
    ) -> ConjunctionNames<'a> {
        let mut shared = VarSet::default();
        nodes.iter().filter(|node| matches!(node, Node::Or(_))).for_each(|or| shared.join(&or.vars()));
        let mut givers: FxHashMap<VarId, Vec<(usize, PossibleValues)>> = FxHashMap::default();
        for (at, node) in nodes.iter().enumerate().filter(|_| !shared.is_empty()) {
            for (var, mut given) in self.gives(node).into_iter().filter(|(var, _)| shared.has(*var)) {
                if let Node::Bind(..) = node {
                    given.kinds |= held[&var].kinds & BIGINTS;
                }
                givers.entry(var).or_default().push((at, given));
            }
        }
        let mut standing = FxHashMap::default();
        for (var, place) in &places.of_var {
            if held.get(var).is_some_and(|held| held.kinds & place.converts == 0) {
                standing.entry(*var).or_insert(*place);
            }
        }
        ConjunctionNames { around, held: held.clone(), places: standing, givers, apart: apart.clone() }
    }

    /// Gives each position that needs a conversion its own variable, and returns whether there were any. If a value can
    /// only be computed from the pattern's own result, nothing is split and the pattern binds ids as usual.
    fn take_apart(
        &mut self,
        nodes: &mut Conjunction,
        held: &PossibleValuesByVariable,
        places: &RestrictedVariables,
        given: &VarSet,
    ) -> bool {
        let (before, count) = (self.binds(nodes, given), nodes.len());
        let (mut twins, mut made, mut replaced) = (FxHashMap::default(), Conjunction::new(), Vec::new());
        for (at, node) in nodes.iter_mut().enumerate() {
            for (slot, var, place) in places.within(node, &self.params) {
                if self.is_apart(held, var, &place) {
                    let span = if let Node::Data(pattern) = node { pattern.at } else { Span::NONE };
                    let twin = *twins
                        .entry((var, place.source, place.role))
                        .or_insert_with(|| self.identified(var, &place, span, &mut made));
                    put(node, slot, twin);
                    replaced.push((at, slot, var));
                }
            }
        }
        nodes.append(&mut made);
        if self.binds(nodes, given).covers(&before) {
            return !replaced.is_empty();
        }
        nodes.truncate(count);
        replaced.into_iter().for_each(|(at, slot, var)| put(&mut nodes[at], slot, var));
        false
    }

    /// Resolves identifiers in node `at`, a `not` or an `or`. True if it may now require more variables.
    fn resolve_names_inside(
        &mut self,
        nodes: &mut Conjunction,
        at: usize,
        mut inside: OuterNames,
        neighbours: &ConjunctionNames<'_>,
    ) -> bool {
        let nothing =
            Node::Not(NotNode { join: Vec::new(), body: Conjunction::new(), origin: ClauseId::NONE });
        let mut node = std::mem::replace(&mut nodes[at], nothing);
        let mut changed = false;
        match &mut node {
            Node::Not(not) => self.resolve_names_in_not(not, inside),
            Node::Or(or) => {
                inside.given = or.required.clone();
                // Identifiers that only the `or` itself can bind are not its inputs.
                if or.join.iter().any(|var| neighbours.apart.has(*var)) {
                    let bound = self.binds(nodes, &neighbours.around.given);
                    inside.given.extend(or.join.iter().copied().filter(|var| bound.has(*var)));
                    inside.held.retain(|var, _| bound.has(*var));
                }
                for branch in &mut or.branches {
                    changed |= self.resolve_names(branch, &inside);
                }
                if changed {
                    self.require(&or.join, &or.branches, &mut or.required);
                }
            }
            _ => {}
        }
        nodes[at] = node;
        changed
    }

    fn resolve_names_in_not(&mut self, not: &mut NotNode, mut inside: OuterNames) {
        let named = self.named_in(not, &inside);
        let is_named = |var: &VarId| named.iter().any(|(known, _)| known == var);
        inside.given = not.join.iter().copied().filter(|var| !is_named(var)).collect();
        inside.held.retain(|var, _| !is_named(var));
        inside.places.retain(|var, _| !is_named(var));
        self.resolve_names(&mut not.body, &inside);
        if !named.is_empty() {
            self.join_by_ids(not, &named);
        }
    }

    /// The variables that hold ids or numbers outside a `not` but are bound to other identifiers in its body, with the
    /// positions that determine how to resolve them.
    fn named_in(&self, not: &NotNode, around: &OuterNames) -> Vec<(VarId, RestrictedPlace)> {
        if around.places.is_empty() {
            return Vec::new();
        }
        let found = self.holdings(&not.body, &PossibleValuesByVariable::default());
        let named = |var: &VarId| {
            let (place, outside) = (around.places.get(var)?, around.held.get(var)?);
            let stands = outside.kinds != 0 && outside.kinds & place.converts == 0;
            let is_named = stands && found.get(var)?.firm && self.is_apart(&found, *var, place);
            is_named.then_some((*var, *place))
        };
        let mut named: Vec<(VarId, RestrictedPlace)> = not.join.iter().filter_map(named).collect();
        if !named.is_empty() {
            let is_other = |var: &VarId| named.iter().all(|(known, _)| known != var);
            let bound = self.binds(&not.body, &not.join.iter().copied().filter(is_other).collect());
            named.retain(|(var, _)| bound.has(*var));
        }
        named
    }

    /// Makes the body of a `not` bind these variables itself, and joins on the resolved ids. The body becomes a rule,
    /// whose plan can start with it; inline, it would be evaluated again for each outer row.
    fn join_by_ids(&mut self, not: &mut NotNode, named: &[(VarId, RestrictedPlace)]) {
        let args: Vec<VarId> = not.join.iter().copied().filter(|var| !self.is_fixed(*var)).collect();
        let (arity, mut made) = (args.len(), Conjunction::new());
        let mut id = |var: &VarId| match named.iter().find(|(known, _)| known == var) {
            Some((_, place)) => self.identified(*var, place, Span::NONE, &mut made),
            None => *var,
        };
        let head = args.iter().map(&mut id).collect();
        let mut body = std::mem::take(&mut not.body);
        body.append(&mut made);
        let (required, params) = (vec![false; arity], vec![RuleParam::default(); arity]);
        let mut preds =
            vec![RecursiveRule { arity, required, branches: vec![RuleBranch { head, body }], params }];
        self.require_arguments(&mut preds);
        let program = Arc::new(RuleComponent { preds });
        not.body = vec![Node::Rule(RuleNode { program, goal: 0, args, origin: not.origin })];
    }

    /// Whether `var` may hold a value that `place` must convert. Sources convert fixed variables themselves.
    fn is_apart(&self, held: &PossibleValuesByVariable, var: VarId, place: &RestrictedPlace) -> bool {
        held.get(&var).is_some_and(|held| held.kinds & place.converts != 0) && !self.is_fixed(var)
    }

    fn is_fixed(&self, var: VarId) -> bool {
        self.fixed.iter().any(|(fixed, _)| *fixed == var)
    }

    /// Creates a variable for the resolved value of `var` in `place`, and the call that binds it.
    fn identified(&mut self, var: VarId, place: &RestrictedPlace, at: Span, made: &mut Conjunction) -> VarId {
        let twin = self.fresh();
        self.names.insert(twin, self.names.get(&var).copied().unwrap_or(var));
        let call = Call {
            function: Function::Identify(place.role),
            args: vec![CallArg::Source(place.source), CallArg::Var(var)],
            is_sort_key: false,
            listed_rows: None,
            defers_text: false,
            number: LAST_CALL - self.calls,
            at,
            origin: ClauseId::NONE,
        };
        self.calls += 1;
        made.push(Node::Bind(call, Binding::Scalar(twin)));
        twin
    }
}

/// Whether the attribute's values are ids or numbers, so that inputs must be used in their resolved form.
pub(super) fn takes_ids_or_numbers(attribute: &Attribute) -> bool {
    use ValueType::{BigInt, Float, Long, Ref};
    matches!(attribute.value_type, Some(Ref | Long | BigInt | Float))
}
