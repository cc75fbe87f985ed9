//! Runs the evaluations of a stream as jobs of its principal, so that they are scheduled and limited like its queries.

use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error, Kind};
use annals_live::{Answer, Context, Definition as _, Evaluated, Evaluation, Limits, StreamId};
use annals_peer::db::{Db, T};
use annals_peer::query::{QueryCtx, QueryLimits};
use annals_server::Caller;

use super::accounts::Payer;
use super::definition::Definition;
use super::hub::Hub;
use crate::Result;
use crate::api::Api;
use crate::api::read::clock::timer;
use crate::scheduler::{CANCELLED_BY, Job, Work};

/// A job starts no further evaluation after this long, so that other reads get their turn.
const JOB_TIME: Duration = Duration::from_millis(5);
/// The time that a job has beyond the limit of one evaluation.
const JOB_MARGIN: Duration = Duration::from_secs(1);
/// The name of the jobs in the list of running queries and in statistics.
const OPERATION: &str = "subscription";

/// Starts the jobs of one caller on one database.
pub(super) struct Evaluator<'a> {
    api: &'a Arc<Api>,
    caller: &'a Caller,
    database: &'a str,
}

/// The resources of a job, on its worker thread.
pub(super) struct Runner {
    api: Arc<Api>,
    job: Job,
}

/// A claimed evaluation. It is given back to the registry however the job ends.
struct Claim<'a> {
    hub: &'a Hub,
    evaluation: Evaluation<Definition>,
    outcome: Option<Evaluated>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(api: &'a Arc<Api>, caller: &'a Caller, database: &'a str) -> Evaluator<'a> {
        Evaluator { api, caller, database }
    }

    /// Runs `work` as a job.
    ///
    /// # Errors
    /// Those of `work`; `OVERLOADED` if the job is not admitted.
    pub(super) async fn call<R: Send + 'static>(
        &self,
        operation: &'static str,
        text: String,
        work: impl FnOnce(&Runner) -> Result<R> + Send + 'static,
    ) -> Result<R> {
        let deadline = Instant::now() + Duration::from_millis(self.api.live.limits.timeout_ms) + JOB_MARGIN;
        let (caller, database) = (self.caller.clone(), self.database.to_owned());
        let basis =
            self.api.peer.database(self.database).ok().map(|found| (found.incarnation, T(found.basis())));
        let job = Job::reading(Work { caller, operation, database, text, deadline }, basis);
        let runner = Runner { api: self.api.clone(), job: job.clone() };
        self.api.workers.call(job, deadline, move || work(&runner)).await
    }

    /// Runs some of the evaluations that `stream` is expected to, and returns the duration of the longest.
    ///
    /// # Errors
    /// A transient error, which says nothing about the subscriptions.
    pub(super) async fn work(&self, hub: &Arc<Hub>, stream: StreamId, payer: &Payer) -> Result<Duration> {
        let Some(next) = hub.with(|registry| registry.peek(stream)) else { return Ok(Duration::ZERO) };
        let (hub, payer) = (hub.clone(), payer.clone());
        let worked = self.call(OPERATION, next.statement.text().to_owned(), move |runner| {
            let (started, mut longest) = (Instant::now(), Duration::ZERO);
            // Statistics are kept by query text.
            let is_alike = |other: &Definition| other.statement.text() == runner.job.work.text;
            while started.elapsed() < JOB_TIME
                && !runner.job.is_set()
                && let Some(evaluation) = hub.with(|registry| registry.claim(stream, is_alike))
            {
                let (mut claim, since) = (Claim { hub: &hub, evaluation, outcome: None }, Instant::now());
                claim.outcome = Some(runner.evaluate(&claim.evaluation, &payer)?);
                longest = longest.max(since.elapsed());
                runner.api.live.tally.evaluations.add(1);
                runner.api.live.tally.durations.add(since.elapsed());
            }
            Ok(longest)
        });
        let started = Instant::now();
        // The reason that a job was stopped for has become the answer of the evaluation that it interrupted.
        worked.await.or_else(|error| if is_transient(&error) { Err(error) } else { Ok(started.elapsed()) })
    }

    /// The answer to `definition` at `t`, unless it can no longer be computed. The policy is that of `t`, so this must
    /// be called only for the basis of a sealed token, and nothing may be sent unless the digest is the token's.
    ///
    /// # Errors
    /// A transient error.
    pub(super) async fn past(
        &self,
        definition: &Arc<Definition>,
        db: &Db,
        t: T,
    ) -> Result<Option<Arc<Answer>>> {
        let (definition, db, text) = (definition.clone(), db.clone(), definition.statement.text().to_owned());
        let evaluated = self.call(OPERATION, text, move |runner| {
            // An index job may have dropped a value of a :db/noHistory attribute that this subscription never read.
            let then = db.at(t).unwrap_or_else(|_| db.as_of(t));
            runner.run(|context| {
                let limits = Limits { slice_rows: usize::MAX / 2, ..context.limits };
                annals_live::evaluate(&*definition, &then, &Context { limits, ..*context })
            })
        });
        match evaluated.await {
            Err(error) if error.code() == Code::Overloaded => Err(error),
            evaluated => Ok(evaluated.ok().map(|it| it.answer).filter(|answer| answer.error().is_none())),
        }
    }
}

impl Runner {
    /// Runs one evaluation within the limits of the job.
    pub(super) fn run<R>(&self, evaluate: impl FnOnce(&Context<'_>) -> R) -> R {
        let (Runner { api, job }, live) = (self, &self.api.live.limits);
        let time = live.timeout_ms.saturating_mul(1_000_000);
        let limits = QueryLimits { time, ..api.workers.scheduler().limits(&job.work.caller, api.limits) };
        let timer = Some(timer(Instant::now()).governed_by(job));
        evaluate(&Context {
            query: QueryCtx { cancel: job.flag(), limits, timer, reads: None },
            governor: Some(job),
            limits: Limits { rows: live.rows, reads: live.reads, ..Limits::default() },
        })
    }

    fn evaluate(&self, evaluation: &Evaluation<Definition>, payer: &Payer) -> Result<Evaluated> {
        let (definition, accounts) = (evaluation.definition(), &self.api.live.accounts);
        let outcome = self.run(|context| evaluation.run(context));
        let evaluated = match outcome {
            Ok(evaluated) => {
                evaluated.map_error(|error| self.job.failure(definition.statement.located(error)))
            }
            Err(error) => {
                let error = self.interrupted(definition.statement.located(error))?;
                if is_cancellation(&error) {
                    accounts.cancel(payer, &definition.key);
                }
                return Ok(evaluation.fail(error));
            }
        };
        let mut fits =
            accounts.check_growth(evaluated.answer.bytes().saturating_sub(evaluation.previous_bytes()));
        // If principals share the view, only the subscriptions of the principal that exceeds its quota end, on delivery.
        if fits.is_ok() && !accounts.is_shared(&definition.key) {
            fits = accounts.resize(payer, &definition.key, definition.bytes() + evaluated.answer.bytes());
        }
        Ok(fits.map_or_else(|error| evaluation.fail(error), |()| evaluated))
    }

    /// The answer of an evaluation that was stopped, if another attempt would probably be stopped too.
    fn interrupted(&self, error: Error) -> Result<Error> {
        let (job, timeout_ms) = (&self.job, self.api.live.limits.timeout_ms);
        if job.reason().is_none()
            && (error.code() == Code::DeadlineExceeded || Instant::now() >= job.work.deadline)
        {
            let message =
                format!("the evaluation exceeded its time limit of {timeout_ms} ms (live.timeout_ms)");
            let error = Error::new(Code::DeadlineExceeded, message).with("setting", "live.timeout_ms");
            return Ok(error.hint("make the subscription more selective, or raise live.timeout_ms"));
        }
        let is_abandoned = job.reason().is_none() && job.is_set();
        let error = job.failure(error);
        if is_abandoned || is_transient(&error) { Err(error) } else { Ok(error) }
    }
}

/// Whether `error` is the result of `annals cancel`.
pub(super) fn is_cancellation(error: &Error) -> bool {
    error.detail(CANCELLED_BY).is_some()
}

fn is_transient(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Fault) || error.code() == Code::Overloaded
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.hub.with(|registry| registry.complete(&self.evaluation, self.outcome.take()));
    }
}
