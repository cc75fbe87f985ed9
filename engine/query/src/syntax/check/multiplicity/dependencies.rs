//! Functional dependencies between variables. A closure takes time linear in their size.

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::values::variable::{VarId, VarSet};

/// When a dependency holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certainty {
    /// The database enforces it.
    Certain,
    /// The schema intends it, as that a component has one owner.
    Intended,
    /// In the rows in which the `optional` of this number has matched.
    Matched(usize),
    /// In the rows in which some `optional` of a rule, an `or` or a subquery has matched.
    Assumed,
    /// Within each branch of a rule or an `or`.
    PerBranch,
}

/// Which dependencies a closure uses. Each level includes those before it.
#[derive(Clone, Copy)]
pub(super) enum Trust<'t> {
    Certain,
    Intended,
    /// Those that hold in the rows in which this variable is not nil.
    Present(VarId),
    /// All, but one that holds per branch only for these variables. They are kept, so no rows are merged if it fails.
    Assumed(&'t VarSet),
}

struct Dependency {
    from: SmallVec<VarId, 2>,
    to: VarId,
    certainty: Certainty,
}

/// The dependencies of a conjunction.
#[derive(Default)]
pub(super) struct Dependencies {
    all: Vec<Dependency>,
    /// by variable: the dependencies that have it in `from`
    users: FxHashMap<VarId, Vec<usize>>,
    /// the outputs of each `optional`
    optionals: Vec<VarSet>,
}

/// The variables that some others determine.
struct Closure<'d> {
    dependencies: &'d Dependencies,
    trust: Trust<'d>,
    known: VarSet,
    /// by dependency: the number of its variables in `from` that are not known
    missing: Vec<usize>,
}

impl Dependencies {
    pub(super) fn add(&mut self, from: &[VarId], to: VarId, certainty: Certainty) {
        from.iter().for_each(|var| self.users.entry(*var).or_default().push(self.all.len()));
        self.all.push(Dependency { from: from.iter().copied().collect(), to, certainty });
    }

    /// Where the dependencies that are added next begin.
    pub(super) fn end(&self) -> usize {
        self.all.len()
    }

    /// Adapts the dependencies from `start` on to being those of an `optional`, whose `outputs` are nil without a match.
    pub(super) fn make_optional(&mut self, start: usize, keys: &[VarId], outputs: VarSet) {
        for at in start..self.all.len() {
            let Dependency { from, to, certainty } = &self.all[at];
            let is_unconditional = matches!(certainty, Certainty::Certain | Certainty::Intended);
            let binds_output = outputs.has(*to);
            if !is_unconditional || (binds_output && from.iter().any(|var| outputs.has(*var))) {
                continue;
            }
            // The keys decide whether there is a match.
            if binds_output {
                let (from, to, certainty) = ([&from[..], keys].concat(), *to, *certainty);
                self.add(&from, to, certainty);
            }
            self.all[at].certainty = Certainty::Matched(self.optionals.len());
        }
        self.optionals.push(outputs);
    }

    /// Whether an `optional` binds `var`.
    pub(super) fn is_optional(&self, var: VarId) -> bool {
        self.optionals.iter().any(|outputs| outputs.has(var))
    }

    /// `vars`, and all that they determine.
    pub(super) fn closure(&self, vars: impl IntoIterator<Item = VarId>, trust: Trust<'_>) -> VarSet {
        let mut closure = Closure::new(self, trust);
        closure.extend(vars);
        closure.known
    }

    /// Some of `candidates` that, with `known`, determine the others. Earlier ones are preferred.
    pub(super) fn keys(&self, known: &VarSet, candidates: Vec<VarId>, trust: Trust<'_>) -> Vec<VarId> {
        let needed = |mut candidates: Vec<VarId>| {
            let mut closure = Closure::new(self, trust);
            closure.extend(known.iter());
            candidates.retain(|var| {
                let is_new = !closure.known.has(*var);
                closure.extend([*var]);
                is_new
            });
            candidates.reverse();
            candidates
        };
        // The second pass drops a key that a later one determines.
        needed(needed(candidates))
    }
}

impl<'d> Closure<'d> {
    fn new(dependencies: &'d Dependencies, trust: Trust<'d>) -> Closure<'d> {
        let missing = dependencies.all.iter().map(|dependency| dependency.from.len()).collect();
        let mut closure = Closure { dependencies, trust, known: VarSet::default(), missing };
        let constants = dependencies.all.iter().filter(|it| it.from.is_empty() && closure.trusts(it));
        let constants = Vec::from_iter(constants.map(|dependency| dependency.to));
        closure.extend(constants);
        closure
    }

    fn extend(&mut self, vars: impl IntoIterator<Item = VarId>) {
        let mut open = Vec::from_iter(vars);
        while let Some(var) = open.pop() {
            if !self.known.add(var) {
                continue;
            }
            for at in self.dependencies.users.get(&var).into_iter().flatten() {
                let dependency = &self.dependencies.all[*at];
                self.missing[*at] -= 1;
                if self.missing[*at] == 0 && self.trusts(dependency) {
                    open.push(dependency.to);
                }
            }
        }
    }

    fn trusts(&self, dependency: &Dependency) -> bool {
        match (dependency.certainty, self.trust) {
            (Certainty::Certain, _) => true,
            (_, Trust::Certain) => false,
            (Certainty::Intended, _) => true,
            (Certainty::Matched(at), Trust::Present(var)) => self.dependencies.optionals[at].has(var),
            (Certainty::PerBranch, Trust::Assumed(kept)) => kept.has(dependency.to),
            (_, trust) => matches!(trust, Trust::Assumed(_)),
        }
    }
}
