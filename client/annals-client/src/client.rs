//! The client and its basic calls: queries, pulls, datoms, the log, and creating and deleting databases.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use annals_edn::{Code, Edn, Error};
use annals_transport::TlsIdentity;
use annals_transport::client::{Bearer, Pipe};
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::live_service_client::LiveServiceClient;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::value::to_edn;
use annals_wire::{MaybeApplied, v1};
use tonic::codegen::Bytes;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::Result;
use crate::connections::{Lease, Link, track};
use crate::idle_results::IdleResults;
use crate::pool::{Attempts, GRACE, Pool, TRANSACTOR};
use crate::profile::Profile;
use crate::read_level::ReadLevel;
use crate::results::{Results, Source};
use crate::routes::Policy;
use crate::session_basis::{Floor, SessionBasis, position};
use crate::trace_context::traced;
use crate::unknown_outcomes::screen;
use crate::whole_results::WholeResults;
use crate::with::With;

/// The timeout of a call for which the caller specifies none.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum message size that the client accepts. Servers limit chunks to 1 MiB.
pub(crate) const MESSAGE_BYTES: usize = 64 << 20;

/// The newest row format that this client can read.
pub(crate) const ROW_FORMAT: u32 = 3;

/// A client of one cluster. Clones share connections.
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) level: ReadLevel,
    /// The state of a read token.
    pub(crate) required: Option<Arc<v1::Position>>,
    /// Set in a client that makes one read of a serializable transaction.
    pub(crate) transaction: Option<Arc<TransactionRead>>,
}

/// The state that a read of a serializable transaction sends, and the token that it receives.
pub(crate) struct TransactionRead {
    pub(crate) state: v1::TransactionState,
    pub(crate) next_token: OnceLock<Bytes>,
}

pub(crate) struct Shared {
    pub(crate) peers: Pool,
    pub(crate) transactors: Pool,
    pub(crate) basis: SessionBasis,
    pub(crate) idle_results: IdleResults,
    pub(crate) whole_results: WholeResults,
}

impl Shared {
    /// The endpoints that change the catalog and the access rules. Peer servers forward these requests, and unlike
    /// transactors they accept every kind of credential.
    pub(crate) fn catalog(&self) -> &Pool {
        let prefers_peers = !self.peers.has_certificate() && !self.peers.endpoints().is_empty();
        if prefers_peers || self.transactors.endpoints().is_empty() { &self.peers } else { &self.transactors }
    }
}

/// The options of a read: view, paging and limits. By default, all rows of the current database value are read, with a
/// timeout of 60 s.
#[derive(Clone, Debug, Default)]
pub struct Read {
    /// The view of the database: as of a time, since a time, or its history.
    pub view: v1::View,
    /// Paging, chunk size, statistics and timeout. A `timeout_ms` of 0 means 60 s.
    pub options: v1::StreamOptions,
    /// Speculative transactions, which are applied before the view.
    pub with: With,
    /// Predicates in EDN that every visible datom must satisfy, such as `f/open?` or `(f/open? ?e "ana")`.
    pub filters: Vec<String>,
}

impl Client {
    /// Creates a client of the cluster in `profile`, with its certificate or its access key. Reads them immediately and
    /// connects on first use.
    ///
    /// # Errors
    /// `CONFIG` if a certificate or the access key cannot be read.
    pub fn new(profile: &Profile) -> Result<Client> {
        Ok(Client::of(profile, profile.tls()?, profile.bearer()?))
    }

    /// Creates a client that authenticates with `bearer`, and ignores the credentials in `profile`.
    ///
    /// # Errors
    /// `CONFIG` if the CA certificate cannot be read.
    pub fn with_bearer(profile: &Profile, bearer: Bearer) -> Result<Client> {
        Ok(Client::of(profile, TlsIdentity::anonymous(&profile.ca)?, Some(bearer)))
    }

    /// Creates a client of a peer in this process, which `annalsdb::connect` starts. Administration goes to the
    /// transactors of `cluster`, if there is one.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn in_process(pipe: Pipe, cluster: Option<&Profile>) -> Result<Client> {
        let transactors = match cluster {
            Some(profile) => Pool::new(TRANSACTOR, profile.transactors.clone(), profile.tls()?),
            None => Pool::in_process(pipe.clone(), true),
        };
        Ok(Client::of_pools(Pool::in_process(pipe, cluster.is_none()), transactors))
    }

    /// Whether this client uses only stores, and no cluster.
    #[must_use]
    pub fn is_standalone(&self) -> bool {
        self.shared.peers.is_standalone
    }

    fn of(profile: &Profile, identity: TlsIdentity, bearer: Option<Bearer>) -> Client {
        let pool = |kind, endpoints: &[String]| {
            Pool::new(kind, endpoints.to_vec(), identity.clone()).with_bearer(bearer.clone())
        };
        let peers = pool("peer server", &profile.endpoints);
        peers.balance(Policy::WhenBusy);
        Client::of_pools(peers, pool(TRANSACTOR, &profile.transactors))
    }

    fn of_pools(peers: Pool, transactors: Pool) -> Client {
        let (basis, idle_results, whole_results) = Default::default();
        let shared = Arc::new(Shared { peers, transactors, basis, idle_results, whole_results });
        Client { shared, level: ReadLevel::default(), required: None, transaction: None }
    }

    /// Registers a callback for slow calls. Calls wait for unavailable servers; once a call has waited for a few
    /// seconds, `on_wait` receives the reason.
    #[must_use]
    pub fn telling(self, on_wait: fn(&Error)) -> Client {
        self.shared.peers.set_on_wait(on_wait);
        self.shared.transactors.set_on_wait(on_wait);
        self
    }

    /// Distributes the calls of this client and its clones over all peer servers in the profile, from the first call on.
    /// By default, they stay with one peer server until the client is busy. In both modes, reads see everything that
    /// this client has written or read.
    #[must_use]
    pub fn balanced(self) -> Client {
        self.shared.peers.balance(Policy::Always);
        self
    }

    /// Sends the reads of each database to the same peer server, unless that has far more calls than the others. All
    /// clients choose alike, so that the servers cache different databases. It also applies to the clones of this client.
    #[must_use]
    pub fn route_by_database(self) -> Client {
        self.shared.peers.balance(Policy::ByDatabase);
        self
    }

    /// Runs a query. `args` are EDN strings in the order of `:in`, without `$`.
    ///
    /// # Errors
    /// Any error in the query, with its span; `UNREACHABLE` if no peer server responds in time.
    pub async fn query(&self, database: &str, query: &str, args: &[String], read: &Read) -> Result<Results> {
        let floor = self.floor_of(database, read);
        let request = self.query_request(database, query, args, read);
        Results::open(self.clone(), database, Source::Query(request), floor).await
    }

    pub(crate) fn query_request(
        &self,
        database: &str,
        query: &str,
        args: &[String],
        read: &Read,
    ) -> v1::QueryRequest {
        v1::QueryRequest {
            database: Some(self.value(database, read)),
            query: query.to_string(),
            args: args.to_vec(),
            options: Some(options_of(read)),
            ..v1::QueryRequest::default()
        }
    }

    /// Reads the datoms of an index. `components` are EDN strings.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn datoms(
        &self,
        database: &str,
        index: v1::IndexKind,
        mode: v1::DatomsMode,
        components: &[String],
        read: &Read,
    ) -> Result<Results> {
        let floor = self.floor_of(database, read);
        let request = v1::DatomsRequest {
            database: Some(self.value(database, read)),
            index: index.into(),
            mode: mode.into(),
            components: components.to_vec(),
            options: Some(options_of(read)),
            ..v1::DatomsRequest::default()
        };
        Results::open(self.clone(), database, Source::Datoms(request), floor).await
    }

    /// Reads the transaction log, starting at `from` (inclusive) and ending at `to` (exclusive).
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn log(
        &self,
        database: &str,
        from: Option<v1::TimePoint>,
        to: Option<v1::TimePoint>,
        read: &Read,
    ) -> Result<Results> {
        let floor = self.floor_of(database, read);
        let value = self.value(database, read);
        let request = v1::LogRequest {
            database: Some(value),
            from,
            to,
            options: Some(options_of(read)),
            ..v1::LogRequest::default()
        };
        Results::open(self.clone(), database, Source::Log(request), floor).await
    }

    /// Pulls `pattern` for each of `entities`, which are EDN strings. Returns one value per entity, which is nil if the
    /// entity has no data.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn pull(
        &self,
        database: &str,
        pattern: &str,
        entities: &[String],
        read: &Read,
    ) -> Result<Vec<Edn>> {
        let floor = self.floor_of(database, read);
        let timeout = timeout_of(&read.options);
        let request = v1::PullRequest {
            database: Some(self.value(database, read)),
            pattern: pattern.to_string(),
            entities: entities.to_vec(),
            timeout_ms: millis(timeout),
            answer_bytes: MESSAGE_BYTES as u32,
            ..v1::PullRequest::default()
        };
        let response = self
            .retry_read(database, timeout, &request, |channel, request| async move {
                queries(channel).pull(request).await
            })
            .await
            .map_err(|error| self.note_failure(database, error))?;
        if read.with.is_empty() {
            self.note_read(database, position(&response.incarnation, response.basis_t, response.mark), floor);
        }
        self.note_token(&response.transaction_token);
        response.values.iter().map(to_edn).collect()
    }

    /// Creates a database. With `if_not_exists`, it is not an error if the database exists.
    ///
    /// # Errors
    /// `DB_EXISTS`, `DB_NAME`, `UNREACHABLE`, or `UNSUPPORTED` for an unsupported option.
    pub async fn create_database(
        &self,
        name: &str,
        options: v1::DatabaseOptions,
        if_not_exists: bool,
    ) -> Result<v1::DatabaseInfo> {
        let request = v1::CreateDatabaseRequest {
            name: name.to_string(),
            options: Some(options),
            timeout_ms: millis(DEFAULT_TIMEOUT),
            if_not_exists,
        };
        let maybe_applied = MaybeApplied::default();
        let create = |channel, request: Request<v1::CreateDatabaseRequest>| {
            screen(track(&maybe_applied, async move { databases(channel).create_database(request).await }))
        };
        let transactors = self.shared.catalog();
        let response = match retry(transactors, DEFAULT_TIMEOUT, &request, create).await.flatten() {
            // An earlier attempt created it, but its response was lost.
            Err(error) if error.code() == Code::DbExists && maybe_applied.remains() => {
                let request = v1::CreateDatabaseRequest { if_not_exists: true, ..request };
                retry(transactors, DEFAULT_TIMEOUT, &request, create).await.flatten()?
            }
            answer => answer?,
        };
        self.record_database(response.database)
    }

    /// Returns the database in a response and records its basis, so that later reads see at least that state.
    pub(crate) fn record_database(&self, database: Option<v1::DatabaseInfo>) -> Result<v1::DatabaseInfo> {
        let database =
            database.ok_or_else(|| Error::new(Code::Internal, "the response does not include a database"))?;
        self.shared.basis.record_write(&database.name, position(&database.incarnation, database.t, 0), None);
        Ok(database)
    }

    /// Deletes a database.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `UNREACHABLE`.
    pub async fn delete_database(&self, name: &str) -> Result<()> {
        self.delete_with_report(name).await.map(drop)
    }

    /// Also returns what can be recovered, if the server has reported it.
    pub(crate) async fn delete_with_report(&self, name: &str) -> Result<Option<v1::DeletedDatabase>> {
        let request =
            v1::DeleteDatabaseRequest { name: name.to_string(), timeout_ms: millis(DEFAULT_TIMEOUT) };
        let maybe_applied = MaybeApplied::default();
        let delete = |channel, request: Request<v1::DeleteDatabaseRequest>| {
            screen(track(&maybe_applied, async move { databases(channel).delete_database(request).await }))
        };
        match retry(self.shared.catalog(), DEFAULT_TIMEOUT, &request, delete).await.flatten() {
            // An earlier attempt deleted it, but its response was lost.
            Err(error) if error.code() == Code::DbNotFound && maybe_applied.remains() => Ok(None),
            answer => answer.map(|response| response.deleted),
        }
    }

    /// Waits until a peer server has reached `t` in `database`, or without `t`, every transaction that was acknowledged
    /// before the call. Returns the t that it reached.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED` if `timeout` expires first; `DB_NOT_FOUND`.
    pub async fn sync(&self, database: &str, t: Option<u64>, timeout: Duration) -> Result<u64> {
        Ok(self.synced(database, t, timeout).await?.t)
    }

    pub(crate) async fn synced(
        &self,
        database: &str,
        t: Option<u64>,
        timeout: Duration,
    ) -> Result<v1::SyncResponse> {
        let request = v1::SyncRequest { database: database.to_string(), t, timeout_ms: millis(timeout) };
        let floor = self.shared.basis.floor(database).filter(|_| t.is_none());
        let response = retry(&self.shared.peers, timeout, &request, |channel, request| async move {
            databases(channel).sync(request).await
        })
        .await?;
        self.shared.basis.record(database, position(&response.incarnation, response.t, response.mark), floor);
        Ok(response)
    }

    /// Like [`retry`], for a read of `database`.
    pub(crate) fn retry_read<Q, A, F, C>(
        &self,
        database: &str,
        timeout: Duration,
        request: &Q,
        call: C,
    ) -> impl Future<Output = Result<A>>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
        C: Fn(Channel, Request<Q>) -> F,
    {
        let peers = &self.shared.peers;
        let attempts = peers.attempts_for(peers.read_of(database), Instant::now() + timeout);
        retry_over(attempts, timeout, request, Link::channel, call)
    }

    /// Passes the token of a response to the transaction that the read is part of.
    pub(crate) fn note_token(&self, token: &Bytes) {
        if let Some(read) = &self.transaction {
            read.next_token.get_or_init(|| token.clone());
        }
    }

    /// Records the basis of a read. The writes of a transaction are not committed, and have the t after its snapshot.
    pub(crate) fn note_read(&self, database: &str, mut basis: v1::Position, floor: Option<Floor>) {
        if self.transaction.as_ref().is_some_and(|read| !read.state.writes.is_empty()) {
            (basis.t, basis.mark) = (basis.t.saturating_sub(1), 0);
        }
        self.shared.basis.record(database, basis, floor);
    }

    /// The database value for a request: the view at the read level, or at the fixed basis of a speculation.
    pub(crate) fn value(&self, database: &str, read: &Read) -> v1::DatabaseValue {
        let (level, seen) = self.level_for(database);
        let level = read.with.basis_t.map(v1::read_level::Level::ExactlyT).or(level);
        v1::DatabaseValue {
            name: database.to_string(),
            incarnation: read.with.incarnation.clone(),
            view: Some(read.view),
            read_level: level.map(|level| v1::ReadLevel { level: Some(level) }),
            with: read.with.tx_data.clone(),
            with_instant_ms: (!read.with.is_empty()).then_some(read.with.instant_ms),
            filters: read.filters.clone(),
            seen_incarnation: seen.incarnation,
            seen_mark: if read.with.basis_t.is_some() { read.with.mark } else { seen.mark },
            transaction: self.transaction.as_ref().map(|read| read.state.clone()),
            ..v1::DatabaseValue::default()
        }
    }
}

pub(crate) fn timeout_of(options: &v1::StreamOptions) -> Duration {
    match options.timeout_ms {
        0 => DEFAULT_TIMEOUT,
        ms => Duration::from_millis(ms.into()),
    }
}

/// A duration as a field of a request. A longer one than 49 days is capped, so that it cannot wrap to a short one.
pub(crate) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// The stream options to send, with the client's defaults and limits filled in so that the server can enforce them.
pub(crate) fn options_of(read: &Read) -> v1::StreamOptions {
    let timeout_ms = millis(timeout_of(&read.options));
    let answer_bytes = MESSAGE_BYTES as u32;
    v1::StreamOptions { timeout_ms, row_format: ROW_FORMAT, answer_bytes, ..read.options.clone() }
}

pub(crate) fn queries(channel: Channel) -> QueryServiceClient<Channel> {
    QueryServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}

pub(crate) fn live_service(channel: Channel) -> LiveServiceClient<Channel> {
    LiveServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}

/// The maximum size of a response that describes every database on every server.
pub(crate) const MAX_REPORT_BYTES: usize = 1 << 30;

pub(crate) fn databases(channel: Channel) -> DatabaseServiceClient<Channel> {
    DatabaseServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}

/// Retries an idempotent unary call until an endpoint of `pool` responds or `timeout` expires.
pub(crate) async fn retry<Q, A, F, C>(pool: &Pool, timeout: Duration, request: &Q, call: C) -> Result<A>
where
    Q: Clone,
    F: Future<Output = Result<Response<A>, Status>>,
    C: Fn(Channel, Request<Q>) -> F,
{
    retry_each(pool, timeout, timeout, request, call).await
}

/// Like [`retry`], for calls that any endpoint normally serves at once. Fails over to the next endpoint after
/// `max_attempt_time` without a response. That time doubles once all endpoints have exceeded it.
pub(crate) async fn retry_each<Q, A, F, C>(
    pool: &Pool,
    timeout: Duration,
    max_attempt_time: Duration,
    request: &Q,
    call: C,
) -> Result<A>
where
    Q: Clone,
    F: Future<Output = Result<Response<A>, Status>>,
    C: Fn(Channel, Request<Q>) -> F,
{
    retry_over(pool.attempts(Instant::now() + timeout), max_attempt_time, request, Link::channel, call).await
}

/// Like [`retry_each`], over the kind of connection that `way` returns.
///
/// The future has several kilobytes. It is boxed, because an unoptimized build copies it to the stack once for each
/// function that awaits it, which overflows a thread of 2 MiB within a transaction function.
pub(crate) fn retry_over<Q, A, W, F, C>(
    attempts: Attempts<'_>,
    max_attempt_time: Duration,
    request: &Q,
    way: fn(&Link) -> W,
    call: C,
) -> impl Future<Output = Result<A>>
where
    Q: Clone,
    F: Future<Output = Result<Response<A>, Status>>,
    C: Fn(W, Request<Q>) -> F,
{
    Box::pin(attempt_until_answered(attempts, max_attempt_time, request, way, call))
}

async fn attempt_until_answered<Q, A, W, F, C>(
    mut attempts: Attempts<'_>,
    mut max_attempt_time: Duration,
    request: &Q,
    way: fn(&Link) -> W,
    call: C,
) -> Result<A>
where
    Q: Clone,
    F: Future<Output = Result<Response<A>, Status>>,
    C: Fn(W, Request<Q>) -> F,
{
    let (pool, mut lease) = (attempts.pool(), Lease::default());
    let mut slow_attempts = 0;
    loop {
        let link = attempts.connect(&mut lease, max_attempt_time).await?;
        let attempt_timeout = attempts.left().min(max_attempt_time) + GRACE;
        let mut message = pool.authorized(traced(request.clone()))?;
        message.set_timeout(attempt_timeout);
        let started = Instant::now();
        // The request's own timeout starts only once the connection is established.
        let response =
            tokio::time::timeout(attempt_timeout + GRACE, link.watch(call(way(&link), message))).await;
        let needs_more_time = started.elapsed() >= max_attempt_time && !attempts.left().is_zero();
        slow_attempts += usize::from(needs_more_time);
        if slow_attempts >= pool.endpoints().len().max(1) {
            (slow_attempts, max_attempt_time) = (0, 2 * max_attempt_time);
        }
        match response {
            Ok(Ok(answer)) => {
                attempts.succeeded();
                return Ok(answer.into_inner());
            }
            Ok(Err(status)) if needs_more_time && status.code() == tonic::Code::DeadlineExceeded => {
                attempts.elsewhere(&status).await?
            }
            Ok(Err(status)) => attempts.failed(status).await?,
            Err(_) => {
                attempts.elsewhere(&Status::deadline_exceeded("timed out waiting for a response")).await?
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_query_reports_the_cause_if_its_backoff_ends_after_the_deadline() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let pool = |kind| Pool::new(kind, vec![endpoint.clone()], TlsIdentity::none());
        let client = Client::of_pools(pool("peer server"), pool(TRANSACTOR));
        // This closes the connection, and then blocks the only thread during the backoff, like a busy machine.
        tokio::spawn(async move {
            drop(listener.accept().await);
            drop(listener);
            tokio::time::sleep(Duration::from_millis(10)).await;
            std::thread::sleep(Duration::from_millis(500));
        });
        let options = v1::StreamOptions { timeout_ms: 500, ..Default::default() };
        let result = client.query("db", "[:find ?e]", &[], &Read { options, ..Read::default() }).await;
        assert_eq!(result.err().map(|error| error.code()), Some(annals_edn::Code::Unreachable));
    }
}
