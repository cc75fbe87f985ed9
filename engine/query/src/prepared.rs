//! Prepared queries, which are parsed, validated and lowered once and can be run many times. Plans are cached by shape.
//!
//! A plan never contains a literal. It depends on the query, the schemas, the shapes of the arguments, and the order of
//! magnitude of each range that the planner counted. [`Prepared`] uses these as the cache key. It holds no facts, so
//! databases with equal schemas share it ([`argument_shape`]), and [`planning`] keeps their statistics apart.

pub mod answer;
mod argument_shape;
pub(crate) mod bind;
pub(crate) mod bounded_page;
pub(crate) mod dialects;
pub(crate) mod expectations;
mod literal_subqueries;
pub(crate) mod nested_queries;
mod paging;
pub(crate) mod plan_cache;
mod planning;
pub(crate) mod prepared_cell;
mod shared_plans;
pub(crate) mod size;
pub(crate) mod stored_rules;

use std::any::Any;
use std::ops::RangeInclusive;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, OnceLock};

use annals_db::segment::Reads;
use annals_db::unless_missed;
use annals_edn::{Code, Dialect, Edn, Error, Node as Form, Span};

use crate::explain::{Actual, Explain, Explanation, Inner, Planned};
use crate::plan::logical::point_query::is_point;
use crate::plan::logical::{Call, CallArg, LogicalPlan};
use crate::plan::result_order::WantedOrder;
use crate::plan::search::SeededChoices;
use crate::prepared::argument_shape::{ArgumentShape, has_shape, shapes};
use crate::prepared::dialects::Dialects;
use crate::prepared::nested_queries::NestedQueryRunner;
use crate::prepared::planning::Plans;
use crate::result::rows::{Position, Rows, RowsStart};
use crate::result::shape::ShapedPlan;
use crate::result::shaper::Shaper;
use crate::run::budget::QueryCtx;
use crate::run::context::BoundArguments;
use crate::run::meter::{Meter, Spent, Timer};
use crate::run::resources::Resources;
use crate::syntax::ast::{Clause, FindShape, Input, Query, visit_clauses};
use crate::syntax::check::{CheckedQuery, InputShape, check, check_for_views, expressions};
use crate::syntax::parse::sql::read_query;
use crate::syntax::parse::{parse, parse_inputs, parse_text};
use crate::syntax::stored::link::{Linked, calls_unknown, link};
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};

/// A query that can run on any arguments of the shape it was prepared for.
pub struct Prepared {
    checked: Arc<CheckedQuery>,
    logic: Arc<LogicalPlan>,
    shapes: Vec<ArgumentShape>,
    /// the stored functions that it calls, each with the index of the database argument that defines it
    stored: Vec<(usize, annals_db::Function)>,
    dialects: Dialects,
    /// its plans and nested queries
    plans: Plans,
    /// it is a point query, which needs only one plan
    point: bool,
    /// the shared cores and spill space that its runs may use
    resources: Option<Arc<Resources>>,
    /// the estimated memory of what does not change after it is prepared
    fixed_bytes: usize,
    /// its form that reads only up to the end of a page, prepared on first use
    bounded: OnceLock<Arc<Prepared>>,
    /// set in that form
    page: Option<WantedOrder>,
    /// see [`annotation`]
    annotation: OnceLock<Box<dyn Any + Send + Sync + UnwindSafe + RefUnwindSafe>>,
}

annals_db::thread_safe! {
    Prepared: checked, logic, shapes, stored, dialects, plans, point, resources, fixed_bytes, bounded, page,
    annotation
}

impl Prepared {
    /// Parses, validates and lowers `query` (a list, map or string) for arguments with the shape of `args`.
    ///
    /// # Errors
    /// Any error that can be detected before execution, with a span and a hint.
    pub fn new(query: &Edn, args: &[Argument]) -> Result<Prepared, Error> {
        Prepared::with_dialect(query, args, Dialect::Native)
    }

    /// As [`Prepared::new`], for a query in `dialect`.
    ///
    /// # Errors
    /// The same as [`Prepared::new`].
    pub fn with_dialect(query: &Edn, args: &[Argument], dialect: Dialect) -> Result<Prepared, Error> {
        Prepared::with_dialects(query, args, Dialects::new(dialect))
    }

    fn with_dialects(query: &Edn, args: &[Argument], dialects: Dialects) -> Result<Prepared, Error> {
        Prepared::compiled(query, args, input_shapes(args), dialects)
    }

    /// As [`Prepared::with_dialect`], for `inputs` that say more about the arguments than their values do.
    pub(crate) fn with_shapes(
        query: &Edn,
        args: &[Argument],
        inputs: Vec<InputShape>,
        dialect: Dialect,
    ) -> Result<Prepared, Error> {
        Prepared::compiled(query, args, inputs, Dialects::new(dialect))
    }

    fn compiled(
        query: &Edn,
        args: &[Argument],
        inputs: Vec<InputShape>,
        dialects: Dialects,
    ) -> Result<Prepared, Error> {
        let prepared = unless_missed(Prepared::of_shapes(parsed(query, args, dialects)?, args, inputs))?;
        Ok(Prepared { fixed_bytes: prepared.fixed_bytes + size::compiled_bytes(query), ..prepared })
    }

    fn of(parsed: Parsed, args: &[Argument]) -> Result<Prepared, Error> {
        Prepared::of_shapes(parsed, args, input_shapes(args))
    }

    fn of_shapes(parsed: Parsed, args: &[Argument], mut inputs: Vec<InputShape>) -> Result<Prepared, Error> {
        let Parsed { query: mut parsed, rules, stored, dialects, depends_on_facts, counts } = parsed;
        parsed.multiplicity.set_views(args);
        counts.iter().for_each(|(input, _)| inputs[*input] = InputShape::Count);
        let has_since = |at: &usize| matches!(&args[*at], Argument::Db(db) if db.view().since.is_some());
        // A query that is valid for every view is prepared once for all of them.
        let (mut checked, recent) = match check(&parsed, rules.as_ref(), &inputs) {
            Err(error) if error.code() == Code::InsufficientBinding => {
                let recent = Vec::from_iter((0..args.len()).filter(has_since));
                (check_for_views(&parsed, rules.as_ref(), &inputs, &recent)?, recent)
            }
            checked => (checked?, Vec::new()),
        };
        expressions::check_dialect(&checked.query)?;
        let logic = Arc::new(bind::lowered(&checked, args, true)?);
        if parsed.dialect == Dialect::Native {
            expectations::check_literals(&checked, args)?;
            let nested = literal_subqueries::check(&checked, &dialects, args)?;
            checked.departures.extend(nested);
        }
        let mut shapes = shapes(&parsed, args, depends_on_facts);
        counts.into_iter().for_each(|(input, shape)| shapes[input] = shape);
        for input in logic.nullable.inputs.iter().filter(|input| **input < args.len()) {
            shapes[*input] = ArgumentShape::Optional { is_nil: args[*input].is_nil() };
        }
        recent.into_iter().for_each(|input| shapes[input].require_since());
        let point = is_point(&logic);
        let forms = shapes.iter().map(|shape| match shape {
            ArgumentShape::Rules(form) => size::compiled_bytes(form),
            _ => size_of::<ArgumentShape>(),
        });
        let bodies = stored.iter().map(|(_, function)| function.body.len() * size::BYTES_PER_TEXT_BYTE);
        // The logical plan may get a fallback of the same size.
        let fixed_bytes = 2 * size::logic_bytes(&logic) + forms.chain(bodies).sum::<usize>();
        Ok(Prepared {
            checked: Arc::new(checked),
            logic,
            shapes,
            stored,
            dialects,
            plans: Plans::new(false),
            point,
            resources: None,
            fixed_bytes,
            bounded: OnceLock::new(),
            page: None,
            annotation: OnceLock::new(),
        })
    }

    /// The estimated memory of the query, with the plans and nested queries that its runs have cached so far.
    pub(crate) fn bytes(&self) -> usize {
        self.fixed_bytes + self.plans.bytes() + self.bounded.get().map_or(0, |bounded| bounded.bytes())
    }

    /// True if it fits only the databases that it was prepared for.
    pub(crate) fn is_private(&self) -> bool {
        self.shapes.iter().any(ArgumentShape::is_private)
    }

    /// Lets the query use the idle cores of `resources` if that is faster, and their disk if it runs out of memory.
    /// This does not change the result.
    #[must_use]
    pub fn using(self, resources: Arc<Resources>) -> Prepared {
        Prepared { resources: Some(resources), plans: Plans::new(false), ..self }
    }

    /// Whether the query can run on `args`. If not, it must be prepared again. It usually fits other databases with
    /// the same schema and stored functions.
    #[must_use]
    pub fn fits(&self, args: &[Argument]) -> bool {
        Linked::still_holds(&self.stored, args)
            && args.len() == self.shapes.len()
            && args
                .iter()
                .enumerate()
                .zip(&self.shapes)
                .all(|((i, argument), shape)| has_shape(&self.checked.query, i, argument, shape))
            && self
                .logic
                .lookups
                .iter()
                .all(|lookup| lookup.holds(&bind::databases(&self.checked.query, args)))
    }

    /// The validated query.
    #[must_use]
    pub fn checked(&self) -> &CheckedQuery {
        &self.checked
    }

    /// Whether the query has no rules, and no call that can take long without consulting the governor, such as `re-find`.
    #[must_use]
    pub fn is_simple(&self) -> bool {
        let query = &self.checked().query;
        let mut is_simple = query.rules.is_empty();
        visit_clauses(&query.clauses, &mut |clause| match clause {
            Clause::Predicate(call) | Clause::Function(call, _) => is_simple &= call.function.is_cheap(),
            Clause::Optional(_) | Clause::Window(_) => is_simple = false,
            _ => {}
        });
        is_simple
    }

    /// Runs the query on `args`. Rows are computed on demand.
    ///
    /// # Errors
    /// If the arguments are invalid. Execution errors are returned by [`Rows::next`].
    pub fn run<'a>(&self, args: &'a [Argument], ctx: QueryCtx<'a>) -> Result<Rows<'a>, Error> {
        self.start(args, ctx, None, None)
    }

    /// Like [`Prepared::run`], but resumes after `position`. The result is a suffix of the result of `run` on the same
    /// arguments, regardless of where the first part ran.
    ///
    /// # Errors
    /// The same as [`Prepared::run`].
    pub fn run_from<'a>(
        &self,
        args: &'a [Argument],
        ctx: QueryCtx<'a>,
        position: &Position,
    ) -> Result<Rows<'a>, Error> {
        self.start(args, ctx, Some(position), None)
    }

    /// The `:find` element by which the rows are sorted first, if the result is the concatenation of the results for
    /// consecutive ranges of its values. An aggregate, a window, `:order-by`, a limit or an offset prevents that, and so
    /// does a first column that may be nil.
    #[must_use]
    pub fn partitioning_column(&self) -> Option<usize> {
        let query = &self.checked.query;
        let is_whole = query.aggregates()
            || !self.logic.stages.is_empty()
            || !query.order_by.is_empty()
            || query.limit.is_some()
            || query.offset > 0
            || matches!(query.find.shape, FindShape::Scalar | FindShape::Tuple);
        let lead = query.basis()[self.checked.canonical.first().filter(|_| !is_whole)?.column];
        query
            .find
            .elements
            .iter()
            .position(|element| element.var() == lead && !self.logic.nullable.vars.has(lead))
    }

    /// Like [`Prepared::run`], but may skip reading for rows whose [`Prepared::partitioning_column`] is an entity id
    /// outside `ids`. The caller must discard such rows. `seed` is for tests, as in [`Prepared::run_any_plan`].
    ///
    /// # Errors
    /// The same as [`Prepared::run`].
    pub fn run_within<'a>(
        &self,
        args: &'a [Argument],
        ctx: QueryCtx<'a>,
        ids: RangeInclusive<u64>,
        seed: Option<u64>,
    ) -> Result<Rows<'a>, Error> {
        let mut bound = bind::bind(&self.checked, &self.logic, args)?;
        if ids != (0..=u64::MAX) {
            let lead = self.partitioning_column().map(|at| self.checked.query.find.elements[at].var());
            bound.sources.window = lead.map(|lead| (lead, ids));
        }
        let plan = self.planned(&bound, ctx, seed.map(SeededChoices))?;
        Ok(self.rows(plan, bound, args, ctx, None))
    }

    /// Like [`Prepared::run`], with the distinct rows of the relation at `input` given as columns.
    pub(crate) fn run_on_columns<'a>(
        &self,
        args: &'a [Argument],
        ctx: QueryCtx<'a>,
        input: usize,
        columns: &[DatumColumn],
    ) -> Result<Rows<'a>, Error> {
        let bound = bind::bind_rows(&self.checked, &self.logic, args, input, columns)?;
        let plan = self.planned(&bound, ctx, None)?;
        Ok(self.rows(plan, bound, args, ctx, None))
    }

    /// Like [`Prepared::run`], with a plan chosen at random from all valid plans. Tests use this to check that the
    /// result does not depend on the plan.
    ///
    /// # Errors
    /// The same as [`Prepared::run`].
    pub fn run_any_plan<'a>(
        &self,
        args: &'a [Argument],
        ctx: QueryCtx<'a>,
        seed: u64,
    ) -> Result<Rows<'a>, Error> {
        self.start(args, ctx, None, Some(SeededChoices(seed)))
    }

    /// Returns the plan for `args` without running it. With a timer, it also reports the planning time.
    ///
    /// # Errors
    /// The same as [`Prepared::run`].
    pub fn explain(&self, args: &[Argument], timer: Option<Timer<'_>>) -> Result<Explanation, Error> {
        let started = timer.map_or(0, |timer| timer.elapsed());
        let bound = bind::sketch(&self.checked, &self.logic, args)?;
        let (plan, cached) = self.planned_for_display(&bound, QueryCtx { timer, ..QueryCtx::default() })?;
        let planned = timer.map(|timer| Planned { cached, nanos: timer.elapsed().saturating_sub(started) });
        let nested = |call: &Call| nested(self, call, &bound, args);
        let explain = Explain::new(&self.checked, self.logic_of(&bound), &plan.plan, None, &nested);
        Ok(Explanation { planned, ..explain.explanation() })
    }

    /// Runs the query to completion, including pulls, and reports the cost of each step. The rows are discarded. As in
    /// a normal run, rows up to `position` and beyond `limit` are skipped.
    ///
    /// # Errors
    /// The same as [`Prepared::run`], and errors from execution and pulls.
    pub fn analyze(
        &self,
        args: &[Argument],
        ctx: QueryCtx<'_>,
        timer: Timer<'_>,
        (position, limit): (&Position, u64),
    ) -> Result<Explanation, Error> {
        let reads = Arc::new(Reads::default());
        let args: Vec<Argument> = args.iter().map(|arg| arg.counting(&reads)).collect::<Result<_, _>>()?;
        let ctx = QueryCtx { timer: Some(timer), reads: Some(&reads), ..ctx };
        let started = timer.elapsed();
        let bound = bind::bind(&self.checked, &self.logic, &args)?;
        let (plan, cached) = self.planned_for_display(&bound, ctx)?;
        let planned = Planned { cached, nanos: timer.elapsed().saturating_sub(started) };
        let mut rows = self.rows(plan, bound, &args, ctx, Some(position));
        let mut shaper = Shaper::new(&self.checked, &args)?.within(&ctx);
        let (meter, mut left, mut pulled) = (Meter::new(timer, &reads), limit, 0);
        while left > 0
            && let Some(batch) = rows.next()?
        {
            let batch = batch.first(left);
            left -= batch.rows as u64;
            pulled += batch.rows as u64;
            for at in (0..batch.columns.len()).filter(|at| shaper.is_pull(*at)).collect::<Vec<_>>() {
                meter.measure(at, || shaper.column(at, &batch))?;
            }
        }
        let mut explanation = Explanation { planned: Some(planned), ..rows.explanation() };
        let spent = meter.spent(self.checked.query.find.elements.len());
        let is_pull = |(at, _): &(usize, &Spent)| shaper.is_pull(*at);
        let pulls = explanation.result.iter_mut().filter(|operator| operator.kind == "pull");
        for (operator, (_, spent)) in pulls.zip(spent.iter().enumerate().filter(is_pull)) {
            operator.actual = Some(Actual { rows_in: pulled, rows_out: pulled, spent: Some(*spent) });
        }
        Ok(explanation)
    }

    fn start<'a>(
        &self,
        args: &'a [Argument],
        ctx: QueryCtx<'a>,
        position: Option<&Position>,
        dice: Option<SeededChoices>,
    ) -> Result<Rows<'a>, Error> {
        let mut bound = bind::bind(&self.checked, &self.logic, args)?;
        self.limit_to_page(&mut bound, args);
        let plan = self.planned(&bound, ctx, dice)?;
        Ok(self.rows(plan, bound, args, ctx, position))
    }

    fn rows<'a>(
        &self,
        plan: ShapedPlan,
        bound: BoundArguments<'a>,
        args: &[Argument],
        ctx: QueryCtx<'a>,
        position: Option<&Position>,
    ) -> Rows<'a> {
        let cell = self.plans.nested(&bound.sources).clone();
        let nested =
            Box::new(NestedQueryRunner::new(ctx, cell, self.dialects.clone(), self.resources.clone()));
        let (checked, logic, resources) = (&self.checked, self.logic_of(&bound), self.resources.clone());
        Rows::new(RowsStart { checked, logic, plan, bound, args, ctx, nested, resources, position })
    }

    /// The logical form whose variables `bound` holds.
    fn logic_of(&self, bound: &BoundArguments<'_>) -> &Arc<LogicalPlan> {
        self.logic.fallback.get().filter(|_| bound.fallback).unwrap_or(&self.logic)
    }
}

/// What validation needs to know about `args`.
pub(crate) fn input_shapes(args: &[Argument]) -> Vec<InputShape> {
    let shape = |argument: &Argument| match argument {
        Argument::Db(db) => InputShape::Db(db.schema().clone()),
        _ => InputShape::Data,
    };
    args.iter().map(shape).collect()
}

/// What a higher layer derives from `prepared` and the schemas that it fits, with `derive` on first use.
///
/// # Panics
/// If an earlier call had another type.
pub fn annotation<T: Any + Send + Sync + UnwindSafe + RefUnwindSafe>(
    prepared: &Prepared,
    derive: impl FnOnce() -> T,
) -> &T {
    let annotation: &dyn Any = &**prepared.annotation.get_or_init(|| Box::new(derive()));
    annotation.downcast_ref().expect("only one type is attached")
}

/// The plan of the nested query in `call`, based on the arguments that are known before execution.
fn nested(outer: &Prepared, call: &Call, bound: &BoundArguments<'_>, args: &[Argument]) -> Vec<Inner> {
    let Some(CallArg::Form(form)) = call.args.first() else { return Vec::new() };
    let query = &outer.checked.query;
    let dialects = outer.dialects.of_nested(form);
    let unknown = || Argument::Data(Datum::Nil);
    let argument = |arg: &CallArg| match arg {
        CallArg::Var(var) => {
            bound.fixed.constant(*var).map_or_else(unknown, |datum| Argument::Data(datum.clone()))
        }
        CallArg::Source(source) => {
            args.get(query.sources[usize::from(source.0)].input).cloned().unwrap_or_else(unknown)
        }
        CallArg::Form(form) => Argument::Form((**form).clone()),
    };
    let args: Vec<Argument> = call.args[1..].iter().map(argument).collect();
    let varies = |at: &usize| matches!(args[*at], Argument::Data(Datum::Nil));
    let varying: Vec<usize> = (0..args.len()).filter(varies).collect();
    let at_once = match varying.is_empty() {
        true => Ok(None),
        false => Prepared::over_rows(form, &args, dialects.clone(), &varying),
    };
    let (prepared, label) = match at_once {
        Ok(Some((prepared, _))) => (Ok(prepared), "query, once for all rows"),
        _ if varying.is_empty() => (Prepared::with_dialects(form, &args, dialects), "query, once"),
        _ => (Prepared::with_dialects(form, &args, dialects), "query, once for each question"),
    };
    // Errors in the nested query are reported if and when it runs.
    let explained = prepared.and_then(|prepared| prepared.explain(&args, None));
    let Ok(Explanation { mut operators, result, .. }) = explained else { return Vec::new() };
    operators.extend(result);
    vec![Inner { label: label.to_owned(), operators }]
}

/// A query and its rules, with calls of stored functions expanded.
struct Parsed {
    query: Query,
    rules: Option<Edn>,
    stored: Vec<(usize, annals_db::Function)>,
    dialects: Dialects,
    /// as [`Linked::depends_on_facts`]
    depends_on_facts: bool,
    counts: paging::Counts,
}

fn parsed(query: &Edn, args: &[Argument], mut dialects: Dialects) -> Result<Parsed, Error> {
    let held;
    let form = match &query.node {
        Form::Str(text) => {
            held = unquoted(text, query.span)?;
            &held
        }
        _ => query,
    };
    let (counted, counts) = paging::with_counts(form, args)?.unzip();
    let form = counted.as_ref().unwrap_or(form);
    let whole = |form: &Edn| match (&query.node, &form.node) {
        // This reports that a string inside a string is not a query.
        (Form::Str(text), Form::Str(_)) => parse_text(text),
        _ => parse(form),
    };
    // Calls of stored functions are expanded before parsing.
    let known = if calls_unknown(form) { None } else { Some(whole(form)?) };
    let mut rules = match &known {
        Some(query) => rules(query, form, args),
        None => rules(&parse_inputs(form)?, form, args),
    };
    let linked = match known.is_none() || rules.as_ref().is_some_and(calls_unknown) {
        true => link(form, &mut rules, args)?,
        false => None,
    };
    for ((at, function), body) in linked.iter().flat_map(|linked| linked.found.iter().zip(&linked.bodies)) {
        let Argument::Db(db) = &args[*at] else { unreachable!("functions are found in a database") };
        dialects.add_body(db, function, body.clone())?;
    }
    let depends_on_facts = linked.as_ref().is_some_and(|linked| linked.depends_on_facts);
    let (spelled, stored) = linked.map(|linked| (linked.query, linked.found)).unzip();
    let query = match known {
        Some(query) => query,
        None => whole(spelled.as_ref().unwrap_or(form))?,
    };
    Ok(Parsed {
        query: Query { dialect: dialects.own, ..query },
        rules,
        stored: stored.unwrap_or_default(),
        dialects,
        depends_on_facts,
        counts: counts.unwrap_or_default(),
    })
}

/// Reads a query given as a string. If the string is part of a larger text, its spans are dropped, because they would
/// be taken as offsets into that text.
fn unquoted(text: &str, around: Span) -> Result<Edn, Error> {
    let read = read_query(text);
    if around.is_none() {
        return read;
    }
    read.map(Edn::without_spans).map_err(|error| error.without_span().at(around))
}

/// The rules among `args`. Their spans are kept only if they follow the query's, since others would point into its
/// text.
fn rules(query: &Query, text: &Edn, args: &[Argument]) -> Option<Edn> {
    let at = query.inputs.iter().position(|input| matches!(input, Input::Rules(_)))?;
    match args.get(at)? {
        Argument::Form(form) if form.span.start > text.span.end => Some(form.clone()),
        Argument::Form(form) => Some(form.clone().without_spans()),
        Argument::Data(datum) => Some(datum.to_edn()),
        _ => None,
    }
}
