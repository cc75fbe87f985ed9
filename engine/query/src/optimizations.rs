//! The table of optimizations, with a switch and a counter for each. Only tests and benchmarks use those.
//!
//! An optimization changes the work of a query, and never its rows. A new one needs an entry here, and a query in
//! `tests/engine/optimizations/queries.edn` that triggers it.

use std::cell::Cell;

macro_rules! optimizations {
    ($($(#[$doc:meta])* $variant:ident $name:literal,)*) => {
        /// A rewrite, a special plan or a special operator that a query does not need for its result.
        #[derive(Clone, Copy)]
        pub(crate) enum Optimization {
            $($(#[$doc])* $variant,)*
        }

        /// The names of all optimizations.
        pub const OPTIMIZATIONS: &[&str] = &[$($name),*];
    };
}

optimizations! {
    /// Drops the partitions of a window that a later clause rejects before the window.
    PartitionFilters "partition-filters",
    /// Evaluates clauses with one solution when the arguments are bound.
    ConstantFolding "constant-folding",
    /// Reads the text of a search's match after the filters and the limit.
    SearchTexts "search-texts",
    /// Counts the literal lists of `ground`, so that they can be filters.
    LiteralLists "literal-lists",
    /// Replaces other spellings of comparisons with the operators, and marks sort keys.
    ComparisonSpellings "comparison-spellings",
    /// Factors shared patterns out of an `or`.
    DisjunctionFactoring "disjunction-factoring",
    /// Turns `=` into a join or a constant.
    EqualityJoins "equality-joins",
    /// Computes the outer sort key of a `not` in front of it.
    SortKeyHoisting "sort-key-hoisting",
    /// Splits a `not` that breaks ties into one per key.
    TieBreaks "tie-breaks",
    /// Drops the join variables that a `not` does not use.
    JoinPruning "join-pruning",
    /// Combines the clauses that test for a greater value into one node.
    ExtremumIsolation "extremum-isolation",
    /// Reads a page from the index of a composite tuple.
    CompositePages "composite-pages",
    /// Adds the comparisons that other clauses imply.
    ImpliedBounds "implied-bounds",
    /// Bounds a scan by comparisons with constants.
    RangeBounds "range-bounds",
    /// Runs a group of clauses as an existence test.
    SemiJoinGroups "semi-join-groups",
    /// Scans a page in result order.
    PageScan "page-scan",
    /// Keeps the first rows of a page as soon as their sort key is bound.
    PageOrder "page-order",
    /// Scans the log for the transactions in a range, or in their order.
    LogScan "log-scan",
    /// Looks up transactions in the log.
    LogLookups "log-lookups",
    /// Chooses for each batch between the versions of its entities and the datoms of its transactions.
    KeyChoice "key-choice",
    /// Orders a page by transaction instead of by its instant.
    TimeOrder "time-order",
    /// Keeps the first versions of a page before joining them, even if few are expected.
    LatestVersions "latest-versions",
    /// Reads a history view without merging its sources.
    UnorderedHistory "unordered-history",
    /// Looks up an attribute without retractions in a history view as in any other.
    UnretractedFacts "unretracted-facts",
    /// Intersects the adjacency lists of a cyclic pattern.
    Intersections "intersections",
    /// Reads the range of an index that each row bounds.
    RangeJoin "range-join",
    /// Evaluates a group of clauses once, and joins it by computed keys or by ranges.
    ConditionJoin "condition-join",
    /// Runs an `optional` whose output must be nil as a `not`.
    NilTests "nil-tests",
    /// Sorts rows by entity before their lookups.
    SortedLookups "sorted-lookups",
    /// Removes duplicates before a step multiplies them.
    IntermediateDistinct "intermediate-distinct",
    /// Compares with the maximum of a group, instead of with each member.
    ExtremumTest "extremum-test",
    /// Does so although the test excludes the row's own entity.
    RunnersUp "runners-up",
    /// Evaluates the body of a `not` or an `or` once, and joins it.
    IndependentBodies "independent-bodies",
    /// Evaluates a transitive closure by a graph search.
    TransitiveClosure "transitive-closure",
    /// Attributes the answers of tail calls to the initial call.
    TailRecursion "tail-recursion",
    /// Counts a depth before the recursive call.
    DepthCounters "depth-counters",
    /// Drops the variables that only tell the rows of an aggregate apart.
    UnreadVariables "unread-variables",
    /// Prefers plans with few recorded reads.
    NarrowReads "narrow-reads",
    /// Estimates under a policy from a sample of the tenant.
    TenantSample "tenant-sample",
    /// Evaluates a subquery for many rows in one run.
    BatchedSubqueries "batched-subqueries",
    /// Discards the rows after the limit of each group early, in such a run or in a window.
    GroupLimit "group-limit",
    /// Joins the result of a subquery or a list as columns.
    SubqueryJoin "subquery-join",
    /// Evaluates a `not` or an `or` of predicates on whole columns.
    DirectConditions "direct-conditions",
    /// Looks up a few keys individually.
    FewKeys "few-keys",
    /// Pairs rows with the matches of a lookup by all their common variables at once.
    CompoundKeys "compound-keys",
    /// Looks up many scattered keys in a table or in large batches.
    ScatteredLookups "scattered-lookups",
    /// Hashes pairs with repeated strings as integers.
    CodedKeys "coded-keys",
    /// Removes frequent duplicates before the result is sorted.
    EarlyDistinct "early-distinct",
}

/// The optimizations that are turned off on a thread, one bit each.
#[derive(Clone, Copy)]
pub(crate) struct Switches(u64);

thread_local! {
    /// `None` outside [`without_optimizations`].
    static SWITCHES: Cell<Option<Switches>> = const { Cell::new(None) };
    static COUNTERS: [Cell<u64>; OPTIMIZATIONS.len()] = const { [const { Cell::new(0) }; OPTIMIZATIONS.len()] };
}

impl Switches {
    /// Those of this thread. The WebAssembly module has none, so that it does not contain their code.
    pub(crate) fn current() -> Option<Switches> {
        if cfg!(target_family = "wasm") { None } else { SWITCHES.get() }
    }

    /// Gives a thread that helps with a query the switches of the thread that started it.
    pub(crate) fn inherit(switches: Option<Switches>) {
        SWITCHES.set(switches);
    }
}

impl Optimization {
    pub(crate) fn is_enabled(self) -> bool {
        Switches::current().is_none_or(|off| off.0 & (1 << self as u32) == 0)
    }

    /// Counts one application.
    pub(crate) fn count(self) {
        if Switches::current().is_some() {
            COUNTERS.with(|counters| counters[self as usize].update(|count| count + 1));
        }
    }

    /// Whether to apply it where it is `possible`. That counts as an application.
    pub(crate) fn applies(self, possible: bool) -> bool {
        self.attempt(|| possible.then_some(())).is_some()
    }

    /// Calls `apply` unless it is turned off. A result counts as an application.
    pub(crate) fn attempt<T>(self, apply: impl FnOnce() -> Option<T>) -> Option<T> {
        self.is_enabled().then(apply).flatten().inspect(|_| self.count())
    }
}

/// Calls `run` with the optimizations `names` turned off. Also returns how often each of the others was applied on this
/// thread, if at all. A prepared query keeps its rewrites and plans, so prepare it inside `run`.
///
/// # Panics
/// If a name is not in [`OPTIMIZATIONS`].
pub fn without_optimizations<R>(names: &[&str], run: impl FnOnce() -> R) -> (R, Vec<(&'static str, u64)>) {
    let bit = |name: &&str| 1 << OPTIMIZATIONS.iter().position(|known| known == name).expect("a known name");
    SWITCHES.set(Some(Switches(names.iter().map(bit).fold(0, |all, bit: u64| all | bit))));
    let result = run();
    SWITCHES.set(None);
    let counts = COUNTERS.with(|counters| counters.each_ref().map(Cell::take));
    (result, OPTIMIZATIONS.iter().copied().zip(counts).filter(|(_, count)| *count > 0).collect())
}
