//! The explanation of a plan: a tree of operators with the planner's estimates and, after a measured run, the actual
//! costs.
//!
//! [`words`] describes each step, and [`show`] renders the tree as text and as EDN.

mod show;
mod words;

use annals_edn::Span;
use annals_edn::counted;

use crate::plan::logical::{Call, ClauseId, LogicalPlan};
use crate::plan::steps::{Edge, Pipeline, Plan, Step, StepKind};
use crate::run::meter::RunMeasurements;
use crate::run::meter::Spent;
use crate::syntax::ast::{FindElem, Query};
use crate::syntax::check::CheckedQuery;
use crate::syntax::clause_text;
use crate::values::variable::{VarId, VarSet};

use words::VariableNames;

/// The plan of a query, with measurements if it was run. `Display` formats it as text, and [`Explanation::to_edn`] as
/// data.
#[derive(Clone, Debug, Default)]
pub struct Explanation {
    /// The number of steps, including those of nested pipelines.
    pub steps: usize,
    /// The estimated number of rows.
    pub rows: f64,
    /// The estimated run time in nanoseconds.
    pub nanos: f64,
    /// The variable in whose order rows are streamed, or `None` if they are sorted at the end.
    pub streams: Option<String>,
    /// Whether the plan cannot produce duplicates, so that deduplication is skipped.
    pub distinct: bool,
    /// How the plan was obtained.
    pub planned: Option<Planned>,
    /// The measurements of the run.
    pub ran: Option<Ran>,
    /// The steps in execution order.
    pub operators: Vec<Operator>,
    /// The operators that build the result.
    pub result: Vec<Operator>,
}

/// How a plan was obtained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Planned {
    /// Whether the plan came from the cache.
    pub cached: bool,
    /// The planning time in nanoseconds. For a cached plan, the time that it took to find it.
    pub nanos: u64,
}

/// The measurements of a complete run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ran {
    /// The number of result rows.
    pub rows: u64,
    /// The run time in nanoseconds, excluding planning and pulls.
    pub nanos: u64,
    /// The number of rows read by scans and lookups.
    pub datoms: u64,
    /// The number of rows produced by all steps.
    pub produced: u64,
    /// The number of segments read from the cache or the store.
    pub segments: u64,
    /// The decoded size of those segments in bytes.
    pub bytes: u64,
}

/// One operator of a plan.
#[derive(Clone, Debug, Default)]
pub struct Operator {
    /// The step number, or `None` for an operator that builds the result.
    pub step: Option<usize>,
    /// The kind of operator, such as `scan`, `look-up` or `hash-join`.
    pub kind: &'static str,
    /// A description of the operator.
    pub text: String,
    /// The source clause.
    pub clause: Option<String>,
    /// The rule that contains the clause.
    pub rule: Option<String>,
    /// The index that is read.
    pub index: Option<&'static str>,
    /// The range of the index that is read.
    pub range: Option<String>,
    /// The join keys.
    pub keys: Vec<String>,
    /// The variables that it binds for later steps.
    pub binds: Vec<String>,
    /// The estimated rows and nanoseconds, if there is an estimate.
    pub expected: Option<(f64, f64)>,
    /// The measurements, including those of nested operators.
    pub actual: Option<Actual>,
    /// The nested pipelines.
    pub inner: Vec<Inner>,
}

/// The measurements of one operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Actual {
    /// The number of input rows.
    pub rows_in: u64,
    /// The number of output rows.
    pub rows_out: u64,
    /// The time, batches and segments, or `None` if only rows were counted.
    pub spent: Option<Spent>,
}

/// A pipeline nested in an operator.
#[derive(Clone, Debug, Default)]
pub struct Inner {
    /// A label such as "branch 1" or "body".
    pub label: String,
    /// The steps of the pipeline.
    pub operators: Vec<Operator>,
}

/// Returns the pipelines of a call's nested query.
pub(crate) type NestedPlans<'a> = &'a dyn Fn(&Call) -> Vec<Inner>;

/// A plan, with the query information and measurements needed to explain it.
pub(crate) struct Explain<'a> {
    checked: &'a CheckedQuery,
    logic: &'a LogicalPlan,
    plan: &'a Plan,
    names: VariableNames<'a>,
    measured: Option<&'a RunMeasurements>,
    nested: NestedPlans<'a>,
}

/// The step that an error is attributed to.
pub(crate) struct FailedStep {
    /// its description
    pub operator: String,
    /// its clause
    pub clause: Option<String>,
    /// the clause's position in the query text
    pub at: Option<Span>,
}

/// Describes step `id` for an error.
pub(crate) fn blamed(
    checked: &CheckedQuery,
    logic: &LogicalPlan,
    plan: &Plan,
    id: usize,
) -> Option<FailedStep> {
    let names = VariableNames::new(&checked.query, logic);
    let plans = std::iter::successors(Some(plan), |plan| plan.fallback.as_deref());
    let mut open: Vec<&Pipeline> = plans.map(|plan| &plan.root).collect();
    while let Some(pipeline) = open.pop() {
        for step in &pipeline.steps {
            if step.id == id {
                let origin = logic.written.get(step.origin.0 as usize);
                let at = origin.map(|origin| origin.clause.span());
                return Some(FailedStep {
                    operator: names.step(step),
                    clause: origin.map(|origin| clause_text::clause(&checked.query, &origin.clause)),
                    at: at.filter(|at| at.end > at.start),
                });
            }
            open.extend(inner(step).into_iter().map(|(_, pipeline, _)| pipeline));
        }
    }
    None
}

/// The pipelines nested in a step, each with its label and the variables bound at its start.
fn inner(step: &Step) -> Vec<(String, &Pipeline, VarSet)> {
    let seeded = |vars: &[VarId], seed: VarId| vars.iter().copied().chain([seed]).collect::<VarSet>();
    match &step.kind {
        StepKind::Hash(hash) => vec![("built from".to_owned(), &hash.build, VarSet::default())],
        StepKind::Conditions(step) => vec![("built from".to_owned(), &step.join.build, VarSet::default())],
        StepKind::Not(not) => vec![("without".to_owned(), &not.body, seeded(&not.join, not.seed))],
        StepKind::Extremum(step) => {
            let label = if step.wanted { "with" } else { "without" };
            vec![(label.to_owned(), &step.body, seeded(&step.join, step.seed))]
        }
        StepKind::Exists(exists) => branches(&exists.bodies, &seeded(&exists.join, exists.seed)),
        StepKind::Union(union) | StepKind::Optional(union, _) => {
            branches(&union.branches, &seeded(&union.bound, union.seed))
        }
        StepKind::Fixpoint(fix) => {
            let rule = |rule: &crate::plan::steps::FixpointRule| match rule.delta {
                Some(delta) => format!("into table {}, for new rows of table {delta}", rule.table),
                None => format!("into table {}, once", rule.table),
            };
            let rules = fix.program.rules.iter();
            rules.map(|each| (rule(each), &each.body, VarSet::default())).collect()
        }
        StepKind::Closure(closure) => match &closure.edge {
            Edge::Attribute(_) => Vec::new(),
            Edge::Body(body) => match closure.bound {
                (true, _) => {
                    vec![("each step".to_owned(), &body.forward, [body.ends.0].into_iter().collect())]
                }
                (false, true) => {
                    vec![("each step back".to_owned(), &body.backward, [body.ends.1].into_iter().collect())]
                }
                (false, false) => vec![("every step".to_owned(), &body.whole, VarSet::default())],
            },
        },
        _ => Vec::new(),
    }
}

fn branches<'p>(branches: &'p [Pipeline], bound: &VarSet) -> Vec<(String, &'p Pipeline, VarSet)> {
    if let [only] = branches {
        return vec![("with".to_owned(), only, bound.clone())];
    }
    let numbered = (1..).zip(branches);
    numbered.map(|(i, branch)| (format!("branch {i}"), branch, bound.clone())).collect()
}

impl<'a> Explain<'a> {
    /// Prepares to explain `plan`. `measured` holds the measurements of a run, if any.
    pub(crate) fn new(
        checked: &'a CheckedQuery,
        logic: &'a LogicalPlan,
        plan: &'a Plan,
        measured: Option<&'a RunMeasurements>,
        nested: NestedPlans<'a>,
    ) -> Explain<'a> {
        let names = VariableNames::new(&checked.query, logic);
        Explain { checked, logic, plan, names, measured, nested }
    }

    /// Builds the complete explanation.
    pub(crate) fn explanation(&self) -> Explanation {
        let (plan, query) = (self.plan, &self.checked.query);
        let streams = plan.lead.map(|lead| self.names.of(lead));
        Explanation {
            steps: plan.steps,
            rows: plan.root.rows,
            nanos: plan.root.cost,
            distinct: plan.distinct,
            planned: None,
            ran: self.measured.map(|measured| self.ran(measured)),
            operators: self.pipeline(&plan.root, VarSet::default()),
            result: self.result(query, streams.as_deref()),
            streams,
        }
    }

    fn ran(&self, measured: &RunMeasurements) -> Ran {
        let whole = measured.spent.get(self.plan.steps + 1).copied().unwrap_or_default();
        Ran {
            rows: measured.rows,
            nanos: whole.nanos,
            datoms: measured.counters.datoms,
            produced: measured.counters.produced,
            segments: whole.segments,
            bytes: whole.bytes,
        }
    }

    /// The fallbacks that took over in the measured run.
    fn fallbacks(&self) -> impl Iterator<Item = Operator> {
        let has_run = |plan: &&Plan| {
            let mut actual =
                plan.root.steps.iter().filter_map(|step| Some(Actual::of(self.measured?, step.id)));
            actual.any(|actual| actual.rows_out > 0)
        };
        let plans = std::iter::successors(self.plan.fallback.as_deref(), |plan| plan.fallback.as_deref());
        plans.filter(has_run).map(|plan| Operator {
            kind: "fallback",
            text: "too few rows found; continued with another plan".to_owned(),
            inner: vec![Inner {
                label: "plan".to_owned(),
                operators: self.pipeline(&plan.root, VarSet::default()),
            }],
            ..Operator::default()
        })
    }

    fn pipeline(&self, pipeline: &Pipeline, mut bound: VarSet) -> Vec<Operator> {
        pipeline.steps.iter().map(|step| self.step(step, &mut bound)).collect()
    }

    fn step(&self, step: &Step, bound: &mut VarSet) -> Operator {
        let (clause, rule) = self.origin(step.origin);
        let (index, range) = match &step.kind {
            StepKind::Scan(scan) => self.names.range(scan).unzip(),
            _ => (None, None),
        };
        let mut inside: Vec<Inner> = inner(step)
            .into_iter()
            .map(|(label, pipeline, bound)| Inner { label, operators: self.pipeline(pipeline, bound) })
            .collect();
        match &step.kind {
            StepKind::Bind(bind) => inside.extend((self.nested)(&bind.call)),
            StepKind::Filter(call) => inside.extend((self.nested)(call)),
            _ => {}
        }
        Operator {
            step: Some(step.id),
            kind: words::kind(&step.kind),
            text: self.names.step(step),
            clause,
            rule,
            index,
            range,
            keys: self.names.keys(step),
            binds: self.names.binds(step, bound),
            expected: Some((step.rows.max(0.0), step.cost)),
            actual: self.measured.map(|measured| Actual::of(measured, step.id)),
            inner: inside,
        }
    }

    fn origin(&self, origin: ClauseId) -> (Option<String>, Option<String>) {
        match self.logic.written.get(origin.0 as usize) {
            Some(origin) => {
                let rule = origin.rule.as_ref().map(|name| name.as_str().to_owned());
                (Some(clause_text::clause(&self.checked.query, &origin.clause)), rule)
            }
            None => (None, None),
        }
    }

    /// The operators that build the result from the output of the last step.
    fn result(&self, query: &Query, streams: Option<&str>) -> Vec<Operator> {
        let actual = self.measured.map(|measured| {
            let rows_in = match self.plan.root.steps.last() {
                Some(last) => Actual::of(measured, last.id).rows_out,
                None => measured.rows,
            };
            let spent = measured.spent.get(self.plan.steps).copied();
            Actual { rows_in, rows_out: measured.rows, spent }
        });
        let duplicates = if self.plan.distinct { "" } else { ", duplicates removed" };
        let (kind, text) = match streams {
            _ if query.aggregates() => {
                let is_key = |elem: &&FindElem| !matches!(elem, FindElem::Aggregate { .. });
                let keys = self.names.all(query.find.elements.iter().filter(is_key).map(FindElem::var));
                ("aggregate", format!("aggregate by [{}]{duplicates}, groups sorted", keys.join(" ")))
            }
            Some(lead) if self.plan.single => ("stream", format!("stream rows in order of {lead}")),
            Some(lead) => {
                ("stream", format!("stream rows in order of {lead}, sorted within each {lead}{duplicates}"))
            }
            None => ("sort", format!("sort all rows{}{duplicates}", self.sorted_by(query))),
        };
        let mut result = vec![Operator { kind, text, actual, ..Operator::default() }];
        result.extend(self.fallbacks());
        if query.limit.is_some() || query.offset > 0 {
            let offset = (query.offset > 0).then(|| format!("skip {}", counted(query.offset, "row")));
            let limit = query.limit.map(|limit| format!("return at most {}", counted(limit, "row")));
            let text = offset.into_iter().chain(limit).collect::<Vec<_>>().join(", ");
            result.push(Operator { kind: "limit", text, ..Operator::default() });
        }
        for elem in &query.find.elements {
            if let FindElem::Pull { var, .. } = elem {
                let text = format!("pull for each {}", self.names.of(*var));
                result.push(Operator { kind: "pull", text, ..Operator::default() });
            }
        }
        result
    }

    fn sorted_by(&self, query: &Query) -> String {
        let name = |key: &crate::syntax::ast::OrderKey| {
            let var = query.sorted_var(key.column);
            format!("{}{}", self.names.of(var), if key.descending { " descending" } else { "" })
        };
        let keys: Vec<String> = query.order_by.iter().map(name).collect();
        if keys.is_empty() { String::new() } else { format!(" by {}", keys.join(", ")) }
    }
}

impl Actual {
    fn of(measured: &RunMeasurements, step: usize) -> Actual {
        let (rows_in, rows_out) = measured.counters.steps.get(step).copied().unwrap_or_default();
        Actual { rows_in, rows_out, spent: measured.spent.get(step).copied() }
    }
}
