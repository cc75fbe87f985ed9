//! Queries and pulls, run by the engine.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use annals_edn::{Code, Dialect, Edn, Error};
use annals_peer::db::Db;
use annals_peer::query::Pattern;
use annals_peer::query::ast::Input;
use annals_peer::query::functions::Function;
use annals_peer::query::{
    Argument, Datum, Explanation, Position, Prepared, Pull, QueryCtx, QueryLimits, Resources, RowBatch, Rows,
    Shaper, Timer,
};
use annals_peer::query::{PullBatches, bound_page, next_rows, with_all_rows, with_limit};
use annals_results::prepared_header;
pub use annals_results::queries::entities;
use annals_results::queries::{self, is_main, prepare, text_of, too_few};
use annals_results::queries::{PreparedQueries, check_pattern};
use annals_transport::child_span;
use annals_wire::db::{incarnation_to_wire, value_from_wire, value_to_wire};
use annals_wire::v1::query_input::Input as Given;
use annals_wire::value::from_edn;
use annals_wire::{Message, v1};
use bytes::Bytes;

use super::chunks::{Batch, Cells, Chunks};
use super::places::Texts;
use super::token::{self, Lead};
use super::{Page, Producer, Sink};
use crate::Result;
use crate::api::read::QUERY_BYTES;
use crate::api::read::plans::{CachedQueries, Plans};
use crate::api::read::request::{Argument as Resolved, Options, Resolver, one_of};
use crate::api::read::result_version;
use crate::scheduler::Job;

/// A query that takes this long keeps its plan with row counts, for the slow-query log.
const PLAN_KEPT_AFTER: Duration = Duration::from_millis(10);
/// The start of the names of the search functions.
const SEARCH: &str = "fulltext";
/// The functions that accept a time zone.
const CALENDAR: [&str; 4] = ["date-trunc", "date-part", "date-add", "date-format"];

/// A query with its resolved inputs.
pub struct Ask {
    texts: Texts,
    dialect: Dialect,
    /// `None` if the query must be prepared for this request alone.
    plans: Option<CachedQueries>,
    resources: Option<Arc<Resources>>,
    arguments: Vec<Argument>,
    window: Page,
    want_stats: bool,
    budget: Budget,
}

/// The limits of a query, and its start time.
#[derive(Clone, Copy)]
struct Budget {
    limits: QueryLimits,
    since: Instant,
}

impl Budget {
    fn timer<'a>(&self, job: &'a Job) -> Timer<'a> {
        crate::api::read::clock::timer(self.since).governed_by(job)
    }

    fn context<'a>(&self, job: &'a Job) -> QueryCtx<'a> {
        QueryCtx { cancel: job.flag(), limits: self.limits, timer: Some(self.timer(job)), reads: None }
    }
}

/// Resolves the inputs of a query, which are the request's arguments in order. Unless the request is positional, `$` is
/// its database instead.
///
/// # Errors
/// A syntax error; `TOO_FEW_INPUTS`, `ARGS_MISMATCH`; an invalid input, with its position.
pub async fn ask(
    request: &v1::QueryRequest,
    options: &Options,
    window: Page,
    resolver: &mut Resolver<'_>,
    (plans, limits): (&Arc<Plans>, QueryLimits),
) -> Result<Ask> {
    let inputs = inputs(request)?;
    resolver.inherit_level(request.database.as_ref());
    check_size("query", request.query.len())?;
    let field = if request.args.is_empty() { "inputs" } else { "args" };
    let texts = Texts::new("query", &request.query).and("argument", field, inputs.iter().map(text_of));
    let (resources, plans) = (plans.resources.clone(), plans.cached(&request.query));
    let (known, mut parsed) = (plans.newest(), None);
    let query = queries::with_inputs(&texts, known.as_deref(), &mut parsed)?;
    let mut given = inputs.iter().enumerate();
    let mut arguments = Vec::with_capacity(query.inputs.len());
    for input in &query.inputs {
        if !request.positional && is_main(query, input) {
            arguments.push(Argument::Db(resolver.database(request.database.as_ref()).await?));
            continue;
        }
        let (at, one) = given.next().ok_or_else(|| too_few(query, inputs.len(), request.positional))?;
        arguments.push(argument(resolver, input, at, one).await.map_err(|error| texts.told_of(&error, at))?);
    }
    if given.next().is_some() {
        return Err(queries::too_many(inputs.len()));
    }
    // Two speculations may have different schemas of one revision, so plans are made for each.
    let plans = (!resolver.speculates()).then_some(plans);
    let time = u64::try_from(options.timeout.as_nanos()).unwrap_or(u64::MAX);
    let budget = Budget { limits: QueryLimits { time, ..limits }, since: options.deadline - options.timeout };
    // Execution statistics count hidden facts too.
    let want_stats = options.want_stats && !resolver.is_restricted();
    Ok(Ask { texts, dialect: resolver.dialect(), plans, resources, arguments, window, want_stats, budget })
}

/// Resolves argument number `at`. Its input in `:in` determines how it is read.
async fn argument(
    resolver: &mut Resolver<'_>,
    input: &Input,
    at: usize,
    given: &v1::QueryInput,
) -> Result<Argument> {
    if queries::is_code(input) {
        check_size("argument", given.encoded_len())?;
    }
    match resolver.input(at, given, queries::is_column(input)).await? {
        Resolved::Database(db) => Ok(Argument::Db(db)),
        Resolved::Form(form) => queries::argument(input, at, given, form).map(Argument::Form),
    }
}

/// Queries, rules and patterns are cached with their plans. An HTTP request can exceed their size limit.
fn check_size(what: &str, bytes: usize) -> Result<()> {
    if bytes <= QUERY_BYTES {
        return Ok(());
    }
    let message = format!("the {what} has {bytes} bytes, which exceeds the maximum of {QUERY_BYTES}");
    Err(Error::new(Code::MessageTooLarge, message)
        .with("limit", QUERY_BYTES)
        .hint("pass large collections as inputs of the query, not as literals"))
}

/// The query inputs of a request, given as text or as values.
fn inputs(request: &v1::QueryRequest) -> Result<Cow<'_, [v1::QueryInput]>> {
    one_of("args", &request.args, "inputs", &request.inputs)?;
    let text = |text: &String| v1::QueryInput { input: Some(Given::Edn(text.clone())) };
    Ok(match request.args.is_empty() {
        true => Cow::Borrowed(&request.inputs),
        false => request.args.iter().map(text).collect(),
    })
}

impl Ask {
    /// Plans the query.
    ///
    /// # Errors
    /// An error in the query, with its span.
    pub fn start(self, job: Job) -> Result<Box<dyn Producer>> {
        Ok(Box::new(self.planned(job)?))
    }

    pub(crate) fn planned(mut self, job: Job) -> Result<Run> {
        let (mut prepared, _) = child_span!("prepare").in_scope(|| self.prepare())?;
        if !prepared.is_simple() && job.abandon_inline() {
            return Err(Error::new(Code::Cancelled, "the query needs a worker"));
        }
        let position = position(&self.window)?;
        let needed = self.window.limit.map(|limit| limit.saturating_add(self.window.skip));
        let page =
            bound_page((&prepared, self.texts.main()), &self.arguments, self.budget.context(&job), needed);
        if let Some((bounded, end)) = page.map_err(|error| self.texts.told(error))? {
            prepared = bounded;
            self.arguments.push(end);
        }
        let (texts, arguments, budget) = (self.texts, Arc::<[_]>::from(self.arguments), self.budget);
        let planned = (prepared.clone(), arguments.clone());
        job.set_planner(move || planned.0.explain(&planned.1, None).ok());
        let (limit, want_stats) = (self.window.limit, self.want_stats);
        let _plans = self.plans;
        Ok(Run { texts, prepared, arguments, job, position, limit, want_stats, budget, _plans })
    }

    /// Explains the query; with `analyze` runs it to the end and measures that.
    ///
    /// # Errors
    /// An error in the query, with its span; an execution error.
    pub fn explain(mut self, job: &Job, analyze: bool) -> Result<Explanation> {
        let begun = Instant::now();
        let (prepared, known) = self.prepare()?;
        let preparing = if known { 0 } else { begun.elapsed().as_nanos() as u64 };
        let timer = self.budget.timer(job);
        let part = (&position(&self.window)?, self.window.limit.unwrap_or(u64::MAX));
        let explained = match analyze {
            false => prepared.explain(&self.arguments, Some(timer)),
            true => prepared.analyze(&self.arguments, self.budget.context(job), timer, part),
        };
        let mut explanation = explained.map_err(|error| self.texts.told(error))?;
        if let Some(planned) = &mut explanation.planned {
            planned.nanos += preparing;
        }
        Ok(explanation)
    }

    /// Counts the requested rows.
    ///
    /// # Errors
    /// An error in the query, with its span; an execution error.
    pub fn count(mut self, job: &Job) -> Result<u64> {
        let (prepared, _) = self.prepare()?;
        let (position, limit) = (position(&self.window)?, self.window.limit.unwrap_or(u64::MAX));
        let count = || -> Result<u64> {
            let mut rows = prepared.run_from(&self.arguments, self.budget.context(job), &position)?;
            if self.window.limit.is_none() {
                rows = with_all_rows(rows);
            }
            let mut count = 0;
            while count < limit
                && let Some(batch) = rows.next()?
            {
                count += batch.rows as u64;
            }
            job.usage.rows_scanned.store(rows.rows_scanned(), Relaxed);
            Ok(count.min(limit))
        };
        count().map_err(|error| self.texts.told(error))
    }

    fn prepare(&mut self) -> Result<(Arc<Prepared>, bool)> {
        let uncached = PreparedQueries::default();
        let plans = self.plans.as_deref().unwrap_or(&uncached);
        let prepared =
            prepare(self.texts.main(), self.dialect, plans, self.resources.as_ref(), &mut self.arguments);
        prepared.map_err(|error| self.texts.told(error))
    }

    /// The incarnation and basis of the first database that is read.
    #[must_use]
    pub fn basis(&self) -> (Vec<u8>, u64) {
        database(&self.arguments)
            .map_or_else(Default::default, |db| (incarnation_to_wire(db.incarnation()).into(), db.basis().0))
    }
}

/// The first database among the arguments: its basis is the result's.
fn database(arguments: &[Argument]) -> Option<&Db> {
    arguments.iter().find_map(|argument| match argument {
        Argument::Db(db) => Some(db),
        _ => None,
    })
}

/// A planned query.
pub(crate) struct Run {
    texts: Texts,
    prepared: Arc<Prepared>,
    arguments: Arc<[Argument]>,
    job: Job,
    position: Position,
    limit: Option<u64>,
    want_stats: bool,
    budget: Budget,
    /// Dropped after the run, which adds its plan.
    _plans: Option<CachedQueries>,
}

/// The position at which the engine resumes.
fn position(window: &Page) -> Result<Position> {
    let Some(lead) = &window.lead else { return Ok(Position { rows: window.skip, ..Position::default() }) };
    let value = value_from_wire(&lead.value()?).ok().flatten().ok_or_else(token::damaged)?;
    Ok(Position { rows: window.skip, lead: Some(Datum::Value(value)), with_lead: lead.rows })
}

/// The position after the rows returned so far, if a scan can resume from it.
fn lead(position: &Position) -> Option<Lead> {
    let value = position.lead.as_ref()?.value()?;
    Some(Lead::new(&value_to_wire(value.as_ref()), position.with_lead))
}

impl Producer for Run {
    fn header(&self) -> v1::ResultHeader {
        let db = database(&self.arguments);
        let header = prepared_header(self.texts.main(), &self.prepared, &self.arguments);
        v1::ResultHeader {
            incarnation: db.map_or_else(Bytes::new, |db| incarnation_to_wire(db.incarnation())),
            basis_t: db.map_or(0, |db| db.basis().0),
            ..header
        }
    }

    fn run(&mut self, out: &mut dyn Sink) -> Result<String> {
        self.rows(out).map_err(|error| self.texts.told(error))
    }
}

impl Run {
    /// The version of what the result depends on besides the data.
    pub(crate) fn result_version(&self) -> u64 {
        let checked = self.prepared.checked();
        let rules = if checked.departures.is_empty() { 0 } else { result_version::RULES_VERSION };
        result_version::version(self.calls(&[SEARCH]), self.calls(&CALENDAR)) | rules
    }

    /// Whether the query calls a function whose name starts with one of `names`. A nested query, which includes a
    /// stored function, is among its constants or inputs.
    fn calls(&self, names: &[&str]) -> bool {
        let query = &self.prepared.checked().query;
        let is_given =
            |argument: &Argument| matches!(argument, Argument::Form(form) if mentions(form, names));
        query.find_call(|function| names.iter().any(|name| function.name().starts_with(name))).is_some()
            || query.find_call(|function| function == Function::Query).is_some()
                && (query.constants.iter().any(|constant| mentions(&constant.form, names))
                    || self.arguments.iter().any(is_given))
    }

    fn rows(&mut self, out: &mut dyn Sink) -> Result<String> {
        let ctx = self.budget.context(&self.job);
        // The job limits the memory of the pulls.
        let shaper = Shaper::new(self.prepared.checked(), &self.arguments)?;
        let mut shaper = shaper.cancelled_by(self.job.flag()).governed_by(&self.job);
        let mut rows =
            child_span!("plan").in_scope(|| self.prepared.run_from(&self.arguments, ctx, &self.position))?;
        match self.limit {
            Some(limit) => rows = with_limit(rows, limit),
            None if out.takes_all_rows() => rows = with_all_rows(rows),
            None => {}
        }
        let is_restricted = |argument: &Argument| matches!(argument, Argument::Db(db) if db.is_restricted());
        let chunks = Chunks::new(self.limit.unwrap_or(u64::MAX), self.arguments.iter().any(is_restricted));
        let delivered = child_span!("execute").in_scope(|| self.deliver(&mut rows, &mut shaper, chunks, out));
        self.job.usage.rows_scanned.store(rows.rows_scanned(), Relaxed);
        if self.job.started.elapsed() >= PLAN_KEPT_AFTER {
            self.job.set_final_plan(rows.explanation());
        }
        delivered?;
        Ok(if self.want_stats { rows.explanation().to_edn().to_string() } else { String::new() })
    }

    fn deliver(
        &self,
        rows: &mut Rows<'_>,
        shaper: &mut Shaper<'_>,
        mut chunks: Chunks,
        out: &mut dyn Sink,
    ) -> Result<()> {
        while !chunks.is_full() {
            let least = if out.takes_all_rows() { chunks.left().min(shaper.batch_rows() as u64) } else { 0 };
            let mark = |count: usize, position: &Position| {
                lead(position).into_iter().for_each(|lead| out.mark(chunks.waiting() + count as u64, lead));
            };
            let batch = next_rows(rows, least as usize, mark)?;
            let Some(batch) = batch else { break };
            let wanted = match shaper.pulls() {
                true => self.pull_and_take(&batch, shaper, &mut chunks, out)?,
                false => chunks.take(batch, out)?,
            };
            if !wanted {
                return Ok(());
            }
        }
        chunks.end(out)
    }

    /// Pulls one part of the batch at a time, which bounds the work that is done for a client that has stopped reading.
    fn pull_and_take(
        &self,
        batch: &RowBatch,
        shaper: &mut Shaper<'_>,
        chunks: &mut Chunks,
        out: &mut dyn Sink,
    ) -> Result<bool> {
        let rows: Vec<u32> = (0..chunks.left().min(batch.rows as u64) as u32).collect();
        let mut rest = &rows[..];
        while !rest.is_empty() {
            let part;
            (part, rest) = rest.split_at(rest.len().min(shaper.batch_rows()));
            let columns = batch.columns.iter().map(|column| column.gather(part)).collect();
            let part = RowBatch { rows: part.len(), columns };
            let mut columns = Vec::with_capacity(part.columns.len());
            for (at, column) in part.columns.iter().enumerate() {
                columns.push(match shaper.is_pull(at) {
                    true => Cells::Forms(shaper.column(at, &part)?),
                    false => Cells::Data(column.clone()),
                });
            }
            if !chunks.take(Batch { rows: part.rows, columns }, out)? {
                return Ok(chunks.is_full());
            }
        }
        Ok(true)
    }
}

fn mentions(form: &Edn, names: &[&str]) -> bool {
    form.as_symbol().is_some_and(|symbol| names.iter().any(|name| symbol.name().starts_with(name)))
        || form.as_str().is_some_and(|text| names.iter().any(|name| text.contains(name)))
        || form.as_seq().unwrap_or_default().iter().any(|item| mentions(item, names))
        || form.as_map().unwrap_or_default().iter().any(|(_, value)| mentions(value, names))
}

/// Pulls each entity of a request, given the outcome of parsing its pattern.
pub(crate) fn pull(
    db: &Db,
    request: &v1::PullRequest,
    parsed: Result<Arc<Pattern>>,
    job: &Job,
) -> Result<Vec<v1::Value>> {
    let main = Texts::new("pattern", &request.pattern);
    let pattern = &*parsed.map_err(|error| main.told(error))?;
    check_pattern(db, pattern, &request.pattern).map_err(|error| main.told(error))?;
    let (entities, texts) = entities(db, main, &request.entities, &request.entity_refs)?;
    let pull = Pull::new(db, pattern).map(|pull| pull.cancelled_by(job.flag()).governed_by(job));
    let pulled =
        pull.and_then(|mut pull| pull.run_identified(&entities)).map_err(|error| texts.told(error))?;
    Ok(pulled.iter().map(from_edn).collect())
}
