//! Resolves the options, database values and arguments of a read request.

mod freshness;
mod linearizable;
mod transaction;

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use annals_edn::{Code, Edn, Error, Keyword, Node, read_one};
use annals_peer::Database;
use annals_peer::databases::incarnation_of;
use annals_peer::db::Supervisor;
use annals_peer::db::{Actor, Db, EntityId, Incarnation, Partition, Point, T};
pub use annals_results::queries::one_of;
use annals_server::Caller;
use annals_transport::child_span;
use annals_wire::error::AS_OF;
use annals_wire::error_location::in_field;
use annals_wire::v1;
use annals_wire::v1::query_input::Input as Given;
use annals_wire::v1::read_level::Level;
use annals_wire::v1::time_point::Point as WirePoint;
use annals_wire::v1::transaction_data::Data;

pub(super) use self::transaction::NextToken;
use self::transaction::Transaction;
use crate::Result;
use crate::api::position::{position_of, visible};
use crate::api::read::cursor::seal::{HistoryHash, PolicyBasis, Terms};
use crate::api::read::cursor::token::MAX_READ_DATABASES;
use crate::api::read::policy::{Restriction, actor_of};
use crate::api::read::prepared::{Dependencies, Dependency};
use crate::api::read::speculate::{Speculation, Speculator};
use crate::api::read::stream::{CHUNK_BYTES, CHUNK_BYTES_MAX};
use crate::api::{Api, recreated, timeout_or};
use crate::scheduler::{Job, Work};

/// The default and the maximum timeout of a read.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(3600);
/// The maximum number of filters on one database value.
const MAX_FILTERS: usize = 16;
/// A read runs on a worker if it has waited longer for its databases.
const MAX_INLINE_WAIT: Duration = Duration::from_millis(10);
/// How long a read waits for a basis that this peer has not reached.
pub(crate) const BASIS_TIMEOUT: Duration = Duration::from_secs(5);

static UNNAMED: LazyLock<v1::DatabaseValue> = LazyLock::new(v1::DatabaseValue::default);

/// One resolved input of a query.
pub enum Argument {
    /// A database value.
    Database(Db),
    /// Any other value.
    Form(Edn),
}

/// The options of a stream with defaults and caps applied.
pub struct Options {
    /// When the read times out.
    pub deadline: Instant,
    /// The time from the start of the read to its deadline.
    pub timeout: Duration,
    /// The target size of a chunk.
    pub chunk_bytes: usize,
    /// The largest message that the client accepts.
    pub answer_bytes: usize,
    /// The number of rows to skip.
    pub offset: u64,
    /// The maximum number of rows.
    pub limit: Option<u64>,
    /// Whether to return execution statistics.
    pub want_stats: bool,
    /// The resume token, or empty for a new result.
    pub token: Vec<u8>,
    /// The newest row format that the client supports.
    pub row_format: u32,
}

impl Options {
    /// Reads the options of a request.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a negative offset or limit.
    pub fn of(options: Option<&v1::StreamOptions>) -> Result<Options> {
        let unset = v1::StreamOptions::default();
        let options = options.unwrap_or(&unset);
        let count = |what: &'static str, n: i64| {
            u64::try_from(n).map_err(|_| {
                Error::new(Code::InvalidArgument, format!("{what} must not be negative, but is {n}"))
                    .with("value", n)
            })
        };
        let timeout = timeout(options.timeout_ms);
        Ok(Options {
            deadline: Instant::now() + timeout,
            timeout,
            chunk_bytes: match options.chunk_bytes as usize {
                0 => CHUNK_BYTES,
                bytes => bytes.min(CHUNK_BYTES_MAX),
            },
            // Clients that predate this option may accept any size.
            answer_bytes: match options.answer_bytes as usize {
                0 => usize::MAX,
                bytes => bytes,
            },
            offset: count("offset", options.offset)?,
            limit: options.limit.map(|limit| count("limit", limit)).transpose()?,
            want_stats: options.want_stats,
            token: options.resume_token.to_vec(),
            row_format: options.row_format,
        })
    }
}

/// The deadline of a request with `timeout_ms`, where 0 selects the default.
#[must_use]
pub fn deadline(timeout_ms: u32) -> Instant {
    Instant::now() + timeout(timeout_ms)
}

fn timeout(timeout_ms: u32) -> Duration {
    timeout_or(timeout_ms, DEFAULT_TIMEOUT).min(LONGEST_TIMEOUT)
}

/// Resolves the database values of a request. Every read of a database passes through it, so it enforces the caller's
/// scope and policy. With a resume token, each value has the basis at which the result started.
///
/// Uncommon paths are boxed, because the future of a read is copied several times.
pub struct Resolver<'a> {
    api: &'a Api,
    caller: Caller,
    deadline: Instant,
    fixed: Option<std::vec::IntoIter<(Incarnation, T)>>,
    /// The policy of each database in `fixed`.
    fixed_policies: std::vec::IntoIter<Option<PolicyBasis>>,
    /// That of the databases in `fixed`.
    fixed_history: HistoryHash,
    read: Vec<(Incarnation, T)>,
    /// That of the databases in `read`.
    history: HistoryHash,
    /// The policy of each database in `read`.
    policies: Vec<Option<PolicyBasis>>,
    dependencies: Dependencies,
    /// Keeps the resolved databases from being evicted, so that the request can look them up again.
    held: Vec<Arc<Database>>,
    /// The name of the first database that was resolved.
    first: String,
    speculates: bool,
    /// Whether a filter or a policy applies to any value.
    has_predicates: bool,
    /// The level of a database value that an argument gives as text.
    argument_level: Option<v1::ReadLevel>,
    started: Instant,
    transaction: Option<Box<Transaction>>,
    /// The request field that is being resolved.
    within: Cow<'static, str>,
}

impl<'a> Resolver<'a> {
    /// Creates the resolver of one request. `fixed` lists the databases in the request's resume token.
    #[must_use]
    pub fn for_caller(
        api: &'a Api,
        caller: &Caller,
        deadline: Instant,
        fixed: Option<Vec<(Incarnation, T)>>,
    ) -> Resolver<'a> {
        Resolver {
            api,
            caller: caller.clone(),
            deadline,
            fixed: fixed.map(IntoIterator::into_iter),
            fixed_policies: Vec::new().into_iter(),
            fixed_history: HistoryHash::default(),
            read: Vec::new(),
            history: HistoryHash::default(),
            policies: Vec::new(),
            dependencies: Dependencies::default(),
            held: Vec::new(),
            first: String::new(),
            speculates: false,
            has_predicates: false,
            argument_level: None,
            started: Instant::now(),
            transaction: None,
            within: "database".into(),
        }
    }

    /// Sets what a sealed token records about the databases in `fixed`.
    pub(super) fn with_terms(self, terms: &Terms) -> Resolver<'a> {
        Resolver { fixed_policies: terms.policies.clone().into_iter(), fixed_history: terms.history, ..self }
    }

    /// The history of every database read so far, for the next token.
    pub(super) fn history(&self) -> HistoryHash {
        self.history
    }

    /// The policy of every database read so far, for the next token.
    pub(super) fn take_policies(&mut self) -> Vec<Option<PolicyBasis>> {
        std::mem::take(&mut self.policies)
    }

    /// What the values resolved so far depend on.
    pub(super) fn take_dependencies(&mut self) -> Dependencies {
        std::mem::take(&mut self.dependencies)
    }

    /// Whether a policy restricts any value resolved so far.
    pub(super) fn is_restricted(&self) -> bool {
        self.policies.iter().any(Option::is_some)
    }

    /// Every database read so far and at which basis, for the next token.
    #[must_use]
    pub fn into_read(self) -> Vec<(Incarnation, T)> {
        self.read
    }

    /// Creates a job of this request, which is attributed to the first database that the request reads.
    pub(crate) fn job(&self, operation: &'static str, text: String) -> Job {
        let (caller, database) = (self.caller.clone(), self.first.clone());
        Job::reading(
            Work { caller, operation, database, text, deadline: self.deadline },
            self.read.first().copied(),
        )
    }

    /// Whether any value resolved so far has speculative transactions.
    #[must_use]
    pub fn speculates(&self) -> bool {
        self.speculates
    }

    /// Whether the request may be attempted inline. Nothing could abandon it while a predicate runs, and its next attempt
    /// would repeat the speculation and have a new timeout.
    pub(super) fn allows_inline(&self) -> bool {
        !self.has_predicates && !self.speculates && self.started.elapsed() <= MAX_INLINE_WAIT
    }

    /// The value that `wanted` names.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `BASIS_NOT_REACHED`, `BASIS_COLLECTED`, `INVALID_ARGUMENT`, `CURSOR_EXPIRED`, `ROLE_MISSING`;
    /// the error of a speculative transaction.
    pub async fn database(&mut self, wanted: Option<&v1::DatabaseValue>) -> Result<Db> {
        let wanted = wanted.unwrap_or_else(|| &UNNAMED);
        if let Some(Transaction { database, db, .. }) = self.transaction_of(wanted)? {
            let db = self.viewed(database, db.clone(), wanted.view.as_ref())?;
            return self.filtered(db, &wanted.filters);
        }
        let (database, db) = self.committed(wanted).await?;
        let is_plain = wanted.with.is_empty() && wanted.speculated.is_empty() && self.fixed.is_none();
        let db = match is_plain {
            true => {
                let restriction = self.record(&database, Restriction::current(&self.caller, &database));
                self.restricted(db, restriction)?
            }
            false => Box::pin(self.resumed_or_speculative(&database, db, wanted)).await?,
        };
        let db = self.viewed(&database, db, wanted.view.as_ref())?;
        self.filtered(db, &wanted.filters)
    }

    async fn resumed_or_speculative(
        &mut self,
        database: &Database,
        db: Db,
        wanted: &v1::DatabaseValue,
    ) -> Result<Db> {
        let restriction = self.restriction(database).await?;
        match transactions(wanted)? {
            none if none.is_empty() => self.restricted(db, restriction),
            transactions => Ok(self.speculation(db, restriction, transactions, wanted).await?.db),
        }
    }

    fn restricted(&self, db: Db, restriction: Option<Restriction>) -> Result<Db> {
        let Some(restriction) = restriction else { return Ok(db) };
        restriction.apply(&self.api.plans.policies, &actor_of(self.caller.principal()), db)
    }

    /// What the transactions of `wanted` would do, and the basis that they follow.
    ///
    /// # Errors
    /// As [`Resolver::database`]; `INVALID_VIEW` for a history view.
    pub async fn with(&mut self, wanted: Option<&v1::DatabaseValue>) -> Result<(v1::Position, Speculation)> {
        let wanted = wanted.unwrap_or_else(|| &UNNAMED);
        if wanted.view.as_ref().is_some_and(|view| view.history) {
            return Err(Error::new(Code::InvalidView, "cannot apply a transaction to a history view"));
        }
        if let Some(Transaction { snapshot, db, bodies, .. }) = self.transaction_of(wanted)? {
            let position = v1::Position { t: snapshot.basis().1.0, mark: 0, ..position_of(db) };
            return Ok((position, Speculation { db: db.clone(), bodies: bodies.clone() }));
        }
        let (database, db) = self.committed(wanted).await?;
        let mark = visible(&self.caller, &database.name, db.mark()).0;
        let (basis, restriction) =
            (v1::Position { mark, ..position_of(&db) }, self.restriction(&database).await?);
        Ok((basis, self.speculation(db, restriction, transactions(wanted)?, wanted).await?))
    }

    /// The rules for the text of the request.
    pub fn dialect(&self) -> annals_edn::Dialect {
        self.caller.dialect()
    }

    /// The caller's policy for the database that was resolved last.
    async fn restriction(&mut self, database: &Database) -> Result<Option<Restriction>> {
        let restriction = if self.fixed.is_some() {
            let sealed = self.fixed_policies.next().flatten();
            Box::pin(Restriction::resumed(&self.caller, database, sealed, self.wait())).await?
        } else {
            Restriction::current(&self.caller, database)
        };
        Ok(self.record(database, restriction))
    }

    /// Records the policy of the database that was resolved last.
    fn record(&mut self, database: &Database, restriction: Option<Restriction>) -> Option<Restriction> {
        self.policies.push(restriction.as_ref().map(|restriction| restriction.basis(&self.caller, database)));
        if let (Some(dependency), Some(restriction)) = (self.dependencies.databases.last_mut(), &restriction)
        {
            dependency.policy = Some((restriction.policy.clone(), restriction.present.basis()));
        }
        restriction
    }

    async fn speculation(
        &mut self,
        db: Db,
        restriction: Option<Restriction>,
        transactions: Vec<v1::TransactionData>,
        wanted: &v1::DatabaseValue,
    ) -> Result<Speculation> {
        self.speculates = true;
        let now = wanted.with_instant_ms;
        self.dependencies.is_volatile |= now.is_none();
        let name = if wanted.speculated.is_empty() { "with" } else { "speculated" };
        let field = format!("{}.{name}", self.within);
        let actor = Actor { dialect: self.caller.dialect(), ..actor_of(self.caller.principal()) };
        let speculator = Speculator::new(self.api, actor, restriction);
        let run = move |supervisor: &_| speculator.run(&db, &transactions, now, &field, supervisor);
        self.speculate(run).await
    }

    /// Runs the evaluation of speculative transactions as a job.
    async fn speculate<R: Send + 'static>(
        &mut self,
        run: impl FnOnce(&Arc<dyn Supervisor>) -> Result<R> + Send + 'static,
    ) -> Result<R> {
        let job = self.job("speculate", String::new());
        let supervisor: Arc<dyn Supervisor> = Arc::new(job.clone());
        self.api.workers.call(job, self.deadline, move || run(&supervisor)).await
    }

    /// The database and the committed value that `wanted` names, not yet restricted.
    async fn committed(&mut self, wanted: &v1::DatabaseValue) -> Result<(Arc<Database>, Db)> {
        if wanted.name.is_empty() {
            let error = Error::new(Code::DbNotFound, "the request does not specify a database");
            return Err(in_field(error.hint("set the name of the database value"), &self.within, None));
        }
        if self.read.len() == MAX_READ_DATABASES {
            let message = format!("a request can read at most {MAX_READ_DATABASES} database values");
            return Err(Error::new(Code::InvalidArgument, message)
                .with("limit", MAX_READ_DATABASES)
                .hint("split it into several queries"));
        }
        self.caller.scope().check(&wanted.name)?;
        let _span = child_span!("wait for basis", db.namespace = wanted.name);
        let mut database = self.named(wanted).await?;
        if is_another(&wanted.incarnation, &database) {
            return Err(recreated(&wanted.name));
        }
        let db = match self.fixed.as_mut() {
            None => self.fresh(&mut database, wanted).await?,
            Some(fixed) => match fixed.next() {
                Some((incarnation, t)) if incarnation == database.incarnation => {
                    self.reached(&database, t.0).await?.at(t)?
                }
                _ => {
                    let message = format!(
                        "database '{}' is not the database that this result was originally read from",
                        wanted.name
                    );
                    return Err(Error::new(Code::CursorExpired, message)
                        .hint("send the request again without a resume token"));
                }
            },
        };
        self.history.add(db.last_instant());
        let is_last_of_token = self.fixed.as_ref().is_some_and(|fixed| fixed.as_slice().is_empty());
        if is_last_of_token && self.fixed_history.contradicts(self.history) {
            let message = "a rollback has lost the state that this result was originally read from";
            return Err(Error::new(Code::CursorExpired, message)
                .hint("send the request again without a resume token"));
        }
        if self.read.is_empty() {
            self.first.clone_from(&wanted.name);
        }
        self.held.push(database.clone());
        self.read.push((database.incarnation, db.basis()));
        self.dependencies.databases.push(Dependency {
            incarnation: database.incarnation,
            t: db.basis(),
            instant_ms: db.last_instant(),
            is_pinned: !wanted.incarnation.is_empty() && matches!(level_of(wanted), Some(Level::ExactlyT(_))),
            policy: None,
        });
        Ok((database, db))
    }

    /// Resolves an argument given as text. `#annals/db {…}` is a database value, and anything else is a literal.
    ///
    /// # Errors
    /// A syntax error, with its span; as for [`Resolver::database`].
    pub async fn argument(&mut self, text: &str) -> Result<Argument> {
        let form = read_one(text)?;
        let Node::Tagged(tag, map) = &form.node else { return Ok(Argument::Form(form)) };
        if tag.as_str() != "annals/db" {
            return Ok(Argument::Form(form));
        }
        let wanted = Box::new(v1::DatabaseValue { read_level: self.argument_level, ..database_value(map)? });
        Ok(Argument::Database(Box::pin(self.database(Some(&wanted))).await?))
    }

    /// Resolves query input number `at`. `is_column` is true if the input binds a collection.
    ///
    /// # Errors
    /// As for [`Resolver::argument`]; `INVALID_ARGUMENT` for an invalid value.
    pub async fn input(&mut self, at: usize, given: &v1::QueryInput, is_column: bool) -> Result<Argument> {
        match &given.input {
            Some(Given::Edn(text)) => self.argument(text).await,
            Some(Given::Database(wanted)) => {
                let outer = std::mem::replace(&mut self.within, format!("inputs[{at}].database").into());
                let db = Box::pin(self.database(Some(wanted))).await?;
                self.within = outer;
                Ok(Argument::Database(db))
            }
            _ => annals_results::queries::data(given, is_column).map(Argument::Form),
        }
    }

    /// Applies the request's filters to a database value.
    fn filtered(&mut self, db: Db, filters: &[String]) -> Result<Db> {
        self.has_predicates |= db.is_restricted() || !filters.is_empty();
        if filters.len() > MAX_FILTERS {
            let message = format!("{} filters exceed the maximum of {MAX_FILTERS}", filters.len());
            return Err(Error::new(Code::InvalidView, message));
        }
        filters.iter().enumerate().try_fold(db, |db, (at, text)| {
            let found = read_one(text).and_then(|form| annals_peer::query::filter(&db, &form));
            // A span would be read as one in the query.
            found.map_err(|error| {
                let error = in_field(error, format_args!("{}.filters[{at}]", self.within), Some(text));
                error.without_span().with("filter", text)
            })
        })
    }

    fn viewed(&self, database: &Database, db: Db, view: Option<&v1::View>) -> Result<Db> {
        let Some(view) = view else { return Ok(db) };
        let mut db = db;
        if let Some(point) = &view.as_of {
            let t = point_of(&db, point)?;
            if t > db.basis() {
                return Err(Error::new(
                    Code::BasisNotReached,
                    format!("as-of {} is in the future: {} is at t {}", t.0, database.name, db.basis().0),
                )
                .with("basis", db.basis().0)
                .with(AS_OF, t.0));
            }
            db = db.known_at(t)?;
        }
        if let Some(point) = &view.since {
            let t = point_of(&db, point)?;
            db = db.since(t);
        }
        Ok(if view.history { db.history() } else { db })
    }
}

fn level_of(wanted: &v1::DatabaseValue) -> Option<&Level> {
    wanted.read_level.as_ref()?.level.as_ref()
}

/// Whether `incarnation` is set and differs from that of `database`.
fn is_another(incarnation: &[u8], database: &Database) -> bool {
    !incarnation.is_empty() && incarnation_of(incarnation) != Some(database.incarnation)
}

/// The speculative transactions of `wanted`, given as text or as values.
fn transactions(wanted: &v1::DatabaseValue) -> Result<Vec<v1::TransactionData>> {
    one_of("with", &wanted.with, "speculated", &wanted.speculated)?;
    let text = |text: &String| v1::TransactionData { data: Some(Data::Edn(text.clone())) };
    Ok(wanted.with.iter().map(text).chain(wanted.speculated.iter().cloned()).collect())
}

/// The t that a point in time means in `db`.
///
/// # Errors
/// `INVALID_ARGUMENT` for a number that is neither a t nor a transaction.
pub fn point_of(db: &Db, point: &v1::TimePoint) -> Result<T> {
    let point = match point.point {
        Some(WirePoint::InstantMs(ms)) => Point::Instant(ms),
        Some(WirePoint::TOrTx(number)) => Point::T(t_of(number)?),
        None => return Err(Error::new(Code::InvalidArgument, "the point in time is empty")),
    };
    db.point(point)
}

fn t_of(number: i64) -> Result<T> {
    let wrong = || {
        Error::new(Code::InvalidArgument, format!("{number} is neither a t nor a transaction's entity id"))
    };
    let id = EntityId::from_long(number).ok_or_else(wrong)?;
    match id.partition() {
        Partition::EXPLICIT => Ok(T(id.counter())),
        _ => id.as_t().ok_or_else(wrong),
    }
}

/// Reads `{:name "x" :with [[…]] :as-of 5 :since 2 :history true :filter f/open?}`; `:filter` may be a vector of
/// several.
fn database_value(map: &Edn) -> Result<v1::DatabaseValue> {
    let wrong = |form: &Edn, what: &str| {
        Error::new(Code::InvalidArgument, format!("{what} in #annals/db"))
            .at(form.span)
            .hint("write #annals/db {:name \"x\"}, optionally with :with [tx-data …], :as-of, :since, :history true or :filter")
    };
    let Node::Map(entries) = &map.node else { return Err(wrong(map, "expected a map")) };
    let (mut value, mut view) = (v1::DatabaseValue::default(), v1::View::default());
    for (key, form) in entries {
        let name = match &key.node {
            Node::Keyword(keyword) => keyword.clone(),
            _ => Keyword::new(""),
        };
        match (name.as_str(), &form.node) {
            ("name", Node::Str(text)) => value.name = text.to_string(),
            ("as-of", _) => {
                view.as_of = Some(wire_point(form).ok_or_else(|| wrong(form, "invalid point in time"))?)
            }
            ("since", _) => {
                view.since = Some(wire_point(form).ok_or_else(|| wrong(form, "invalid point in time"))?)
            }
            ("history", Node::Bool(history)) => view.history = *history,
            ("with", Node::Vector(transactions)) => {
                value.with = transactions.iter().map(Edn::to_string).collect();
            }
            ("filter", Node::Vector(filters)) => value.filters = filters.iter().map(Edn::to_string).collect(),
            ("filter", Node::Symbol(_) | Node::Keyword(_) | Node::List(_)) => {
                value.filters = vec![form.to_string()];
            }
            ("with-instant", Node::Instant(ms)) => value.with_instant_ms = Some(*ms),
            _ => return Err(wrong(key, "unknown or invalid entry")),
        }
    }
    value.view = Some(view);
    Ok(value)
}

/// A t, a transaction id or an instant as a point in time.
pub(crate) fn wire_point(form: &Edn) -> Option<v1::TimePoint> {
    let point = match form.node {
        Node::Long(number) => WirePoint::TOrTx(number),
        Node::Instant(ms) => WirePoint::InstantMs(ms),
        _ => return None,
    };
    Some(v1::TimePoint { point: Some(point) })
}
