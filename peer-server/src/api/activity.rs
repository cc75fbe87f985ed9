//! Lists and cancels running queries, reports statistics, and changes the log level.
//!
//! These operations are not jobs, so they never wait for the scheduler. A caller sees its own queries, and all queries
//! of the databases that it administers. A caller with a policy gets no plans, rows scanned or memory sizes, because
//! they depend on hidden facts.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_server::server::log_level;
use annals_transport::client::ServerCall;
use annals_transport::context::{note_database, note_query};
use annals_transport::{RequestId, Role};
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use super::Api;
use crate::Result;
use crate::activity::{Shape, truncated};
use crate::config::MAX_NAME_BYTES;
use crate::forward::Inquiry;
use crate::scheduler::{CANCELLED_BY, Job, State, principal_of};

/// The maximum number of queries that one server reports.
const MAX_QUERIES: usize = 1000;
/// The maximum size of a query's text in a list.
const MAX_LISTED_BYTES: usize = 1 << 10;
/// The maximum size of the text, and of the plan, of a query that was requested by id.
const MAX_DETAIL_BYTES: usize = 64 << 10;
/// The maximum number of queries that are reported in detail. Many queries can share a request id.
const MAX_DETAILED: usize = 8;
/// How long to wait for a plan before the query is reported without one.
const PLAN_TIMEOUT: Duration = Duration::from_secs(2);

/// Bounds the planning that happens outside the scheduler.
static PLANNERS: Semaphore = Semaphore::const_new(2);
/// Bounds the connections that callers other than admins make this server open.
static FAN_OUTS: Semaphore = Semaphore::const_new(2);

impl Api {
    /// Serves `call` on this server and, with `whole_cluster`, on all others, including the leader for its
    /// transactions. Returns one report per server. That of a server that failed or did not respond has an `error`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a malformed id or log level.
    pub async fn inspect(
        &self,
        caller: &Caller,
        call: &ServerCall,
        whole_cluster: bool,
    ) -> Result<Vec<v1::ServerReport>> {
        let mut own = self.empty_report();
        match call {
            ServerCall::ListQueries { id: None } => self.list_queries(caller, &mut own),
            ServerCall::ListQueries { id: Some(id) } => own.queries = self.show_queries(caller, id).await?,
            ServerCall::CancelQuery { id } => own.queries = self.cancel_queries(caller, id)?,
            ServerCall::QueryStats => own.stats = self.query_stats(caller),
            ServerCall::ResetQueryStats => {
                let is_administered = |database: &str| caller.principal().has_for(Role::Admin, database);
                self.workers.activity().reset(|shape| is_administered(&shape.database));
                self.workers.activity().databases().remove(is_administered);
                tracing::info!(principal = principal_of(caller), "query statistics reset");
            }
            ServerCall::LogLevel { level, server } => own = log_level::serve(caller, level, server, own)?,
        }
        Ok(self.with_others(caller, Inquiry::Call(call), own, whole_cluster).await)
    }

    /// Reports the queries of each database that the caller administers, or of the named one. With `whole_cluster`, it
    /// adds the reports of the other peer servers and of the leader. It loads no database.
    ///
    /// # Errors
    /// `ROLE_MISSING`.
    pub(crate) async fn list_usage(
        &self,
        caller: &Caller,
        request: &v1::ListUsageRequest,
    ) -> Result<Vec<v1::ServerReport>> {
        let named = request.database.as_str();
        if !named.is_empty() {
            caller.scope().check(named)?;
        }
        let mut usage = self.workers.activity().databases().usage(named);
        usage.retain(|(incarnation, usage)| {
            let is_current = |info: v1::DatabaseInfo| info.incarnation == incarnation_to_wire(*incarnation);
            caller.scope().includes(&usage.name) && self.peer.describe(&usage.name).is_ok_and(is_current)
        });
        let databases = usage.into_iter().map(|(_, usage)| usage).collect();
        let own = v1::ServerReport { databases, ..self.empty_report() };
        Ok(self.with_others(caller, Inquiry::Usage(named), own, request.whole_cluster).await)
    }

    fn empty_report(&self) -> v1::ServerReport {
        v1::ServerReport { id: self.id.clone(), endpoint: self.endpoint.clone(), ..Default::default() }
    }

    async fn with_others(
        &self,
        caller: &Caller,
        call: Inquiry<'_>,
        own: v1::ServerReport,
        whole_cluster: bool,
    ) -> Vec<v1::ServerReport> {
        let mut reports = vec![own];
        if whole_cluster {
            let _turn =
                if caller.principal().has(Role::Admin) { None } else { FAN_OUTS.acquire().await.ok() };
            reports.extend(self.forward.to_other_servers(caller, call, &self.empty_report()).await);
        }
        reports
    }

    fn list_queries(&self, caller: &Caller, report: &mut v1::ServerReport) {
        let jobs = self.visible_jobs(caller);
        report.omitted_queries = jobs.len().saturating_sub(MAX_QUERIES) as u64;
        report.queries =
            jobs.iter().take(MAX_QUERIES).map(|job| describe(caller, job, MAX_LISTED_BYTES)).collect();
    }

    async fn show_queries(&self, caller: &Caller, id: &str) -> Result<Vec<v1::RunningQuery>> {
        let shown = self.jobs_with_id(caller, id)?.into_iter().take(MAX_DETAILED).map(|job| async {
            let query = describe(caller, &job, MAX_DETAIL_BYTES);
            if caller.principal().has_policy() {
                return query;
            }
            let plan = tokio::time::timeout(PLAN_TIMEOUT, plan_of(job)).await;
            v1::RunningQuery { plan: plan.ok().flatten().unwrap_or_default(), ..query }
        });
        Ok(join_all(shown).await)
    }

    fn cancel_queries(&self, caller: &Caller, id: &str) -> Result<Vec<v1::RunningQuery>> {
        let (jobs, by) = (self.jobs_with_id(caller, id)?, principal_of(caller));
        note_query(id);
        let cancelled =
            jobs.iter().take(MAX_QUERIES).map(|job| describe(caller, job, MAX_LISTED_BYTES)).collect();
        for job in jobs {
            note_database(&job.work.database);
            tracing::info!(query_id = %job.id, principal = job.principal(), by, "query cancelled");
            // Client libraries do not retry an error with this detail.
            let error = Error::new(Code::Cancelled, format!("the query was cancelled by {by}"));
            job.stop(error.with(CANCELLED_BY, by).hint(format!("ask {by} before you run it again")));
        }
        Ok(cancelled)
    }

    fn query_stats(&self, caller: &Caller) -> Vec<v1::ShapeStats> {
        let shapes = self.workers.activity().shapes().into_iter();
        let visible = shapes.filter(|shape| may_see(caller, &shape.principal, &shape.database));
        visible.map(|shape| stats_of(caller, shape)).collect()
    }

    /// The jobs that the caller may see, the oldest first.
    fn visible_jobs(&self, caller: &Caller) -> Vec<Job> {
        let mut jobs = self.workers.scheduler().jobs();
        jobs.retain(|job| may_see(caller, job.principal(), &job.work.database));
        jobs.sort_by_key(|job| job.started);
        jobs
    }

    /// The visible jobs with a query id or a request id.
    fn jobs_with_id(&self, caller: &Caller, id: &str) -> Result<Vec<Job>> {
        if !matches!(id.len(), 16 | 32) || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Error::new(Code::InvalidArgument, format!("invalid id {:?}", truncated(id, 40)))
                .hint(
                    "use a query id (16 hexadecimal digits) or a request id (32); `annals top` lists both",
                ));
        }
        let id = id.to_ascii_lowercase();
        let request_id = RequestId::parse(&id);
        let mut jobs = self.visible_jobs(caller);
        jobs.retain(|job| request_id == Some(job.work.caller.request_id()) || job.id.to_string() == id);
        Ok(jobs)
    }
}

fn may_see(caller: &Caller, principal: &str, database: &str) -> bool {
    // A query may read no database at all.
    let is_own =
        principal == principal_of(caller) && (database.is_empty() || caller.scope().includes(database));
    is_own || (caller.scope().includes(database) && caller.principal().has_for(Role::Admin, database))
}

async fn plan_of(job: Job) -> Option<String> {
    let permit = PLANNERS.acquire().await.ok()?;
    let planning = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        job.plan().map(|plan| truncated(&plan.to_string(), MAX_DETAIL_BYTES))
    });
    planning.await.ok()?
}

/// A measurement of the work of a read, or 0 if the caller may not see it.
fn measured(caller: &Caller, amount: u64) -> u64 {
    if caller.principal().has_policy() { 0 } else { amount }
}

fn describe(caller: &Caller, job: &Job, text_bytes: usize) -> v1::RunningQuery {
    let (work, usage) = (&job.work, &job.usage);
    let state = match job.state() {
        _ if job.is_set() => v1::QueryState::Stopping,
        State::Queued => v1::QueryState::Queued,
        State::Running | State::WaitingForStore => v1::QueryState::Running,
        State::WaitingForMemory => v1::QueryState::WaitingForMemory,
        State::WaitingForClient => v1::QueryState::WaitingForClient,
    };
    v1::RunningQuery {
        id: job.id.to_string(),
        request_id: work.caller.request_id().to_string(),
        principal: job.principal().to_owned(),
        database: truncated(&work.database, MAX_NAME_BYTES),
        operation: work.operation.to_owned(),
        state: state.into(),
        elapsed_us: job.started.elapsed().as_micros() as u64,
        rows_scanned: measured(caller, usage.rows_scanned.load(Relaxed)),
        rows_sent: usage.rows_sent.load(Relaxed),
        memory_bytes: measured(caller, usage.memory_bytes.load(Relaxed) as u64),
        text: truncated(&work.text, text_bytes),
        plan: String::new(),
    }
}

fn stats_of(caller: &Caller, shape: Shape) -> v1::ShapeStats {
    v1::ShapeStats {
        principal: shape.principal,
        database: shape.database,
        operation: shape.operation.to_owned(),
        text: shape.text,
        calls: shape.calls,
        errors: shape.errors,
        total_us: shape.total_time.as_micros() as u64,
        max_us: shape.max_time.as_micros() as u64,
        rows_scanned: measured(caller, shape.rows_scanned),
        rows_sent: shape.rows_sent,
        max_memory_bytes: measured(caller, shape.max_memory_bytes as u64),
    }
}
