//! What a subscription evaluates, and the keys under which its result is shared and resumed.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error, read_one};
use annals_live::{Subject, ViewKey};
use annals_peer::Database;
use annals_peer::db::{Actor, Db};
use annals_peer::query;
use annals_results::Statement;
use annals_server::Caller;
use annals_server::auth::RowPolicy;
use annals_wire::error_location::in_field;
use annals_wire::footprint::{Footprint, MessageType};
use annals_wire::v1::read_level::Level;
use annals_wire::v1::subscription::Subject as Asked;
use annals_wire::{Message, v1};

use crate::Result;
use crate::api::Api;
use crate::api::read::QUERY_BYTES;
use crate::api::read::plans::{CachedQueries, Plans};
use crate::api::read::policy::actor_of;
use crate::api::read::request::{Resolver, deadline, point_of};

/// The least memory of a definition for each byte of its request, which is parsed into forms.
const BYTES_PER_REQUEST_BYTE: usize = 8;
/// The memory of a prepared query and its plans, for each byte of its text.
const PREPARED_BYTES_PER_BYTE: usize = 128;

/// How the subscriptions of one stream see the database: its policy, view and filters.
pub(super) struct Lens {
    plans: Arc<Plans>,
    policy: Option<Restriction>,
    /// Resolved at every basis, because later transactions can still precede an instant.
    view: v1::View,
    filters: Vec<Edn>,
    /// The basis that satisfies the read level.
    pub(super) basis: u64,
    /// A hash of the incarnation, the view and the filters.
    visible: blake3::Hash,
    /// A hash of what else can make the results of two callers differ.
    rights: blake3::Hash,
}

struct Restriction {
    policy: Arc<RowPolicy>,
    actor: Actor,
    /// Whether callers with the same arguments to the predicates share their results.
    is_shared: bool,
}

/// One subject under one lens.
pub(super) struct Definition {
    lens: Arc<Lens>,
    pub(super) statement: Statement,
    /// While the subscription exists, its queries count towards its own memory. Afterwards they count in the cache.
    _cached: Option<CachedQueries>,
    pub(super) key: ViewKey,
    /// Identifies the subject, independently of the caller.
    pub(super) request: [u8; 16],
    bytes: usize,
}

impl Lens {
    /// Resolves the database of a stream.
    ///
    /// # Errors
    /// As [`Resolver::database`]; `INVALID_ARGUMENT` for a value that cannot change.
    pub(super) async fn open(
        api: &Api,
        caller: &Caller,
        wanted: &v1::DatabaseValue,
    ) -> Result<(Arc<Database>, Arc<Lens>)> {
        let is_exact = matches!(wanted.read_level, Some(v1::ReadLevel { level: Some(Level::ExactlyT(_)) }));
        if is_exact || !wanted.with.is_empty() || !wanted.speculated.is_empty() {
            let message = "a subscription cannot read at an exact t or with speculative transactions";
            let error = Error::new(Code::InvalidArgument, message).hint("use a query, or a current database");
            return Err(in_field(error, "database", None));
        }
        let mut resolver = Resolver::for_caller(api, caller, deadline(0), None);
        let db = resolver.database(Some(wanted)).await?;
        let database = api.peer.database(&wanted.name)?;
        if database.incarnation != db.incarnation() {
            return Err(Error::new(Code::NotReady, format!("database '{}' is being recreated", wanted.name)));
        }
        let filters: Vec<Edn> = wanted.filters.iter().map(|text| read_one(text)).collect::<Result<_>>()?;
        let view = wanted.view.unwrap_or_default();
        let visible =
            format!("{:?} {:?} {:?}", db.incarnation().to_bytes(), view.encode_to_vec(), wanted.filters);
        // A limit that an evaluation exceeds is part of its result, and so is how much the error reveals.
        let (quota, principal) = (api.workers.scheduler().quota(caller), caller.principal());
        let mut rights = format!("{} {} {}", quota.memory, quota.timeout_ms, principal.has_policy());
        let policy = caller.policy(&wanted.name).and_then(|policy| {
            let (read, actor) = (policy.read.as_deref()?, actor_of(principal));
            let arguments = api.plans.policies.arguments(&database.db(), read, &actor);
            let claims = actor.claims.iter().map(|(name, value)| (Edn::string(name.as_str()), value.clone()));
            let whole_actor =
                || Edn::map(vec![(Edn::string(actor.principal.clone()), Edn::map(claims.collect()))]);
            let is_shared = arguments.is_some();
            rights += &Edn::vector(vec![Edn::vector(read.to_vec()), arguments.unwrap_or_else(whole_actor)])
                .to_string();
            Some(Restriction { policy, actor, is_shared })
        });
        let lens = Lens {
            plans: api.plans.clone(),
            policy,
            view,
            filters,
            basis: db.basis().0,
            visible: blake3::hash(visible.as_bytes()),
            rights: blake3::hash(rights.as_bytes()),
        };
        Ok((database, Arc::new(lens)))
    }

    /// Parses a subscription.
    ///
    /// # Errors
    /// An error in its text or its inputs, with the position.
    pub(super) fn define(self: &Arc<Self>, subject: Option<Asked>, db: &Db) -> Result<Definition> {
        let subscription = v1::Subscription { subject, ..Default::default() };
        let encoded = subscription.encode_to_vec();
        if encoded.len() > QUERY_BYTES {
            let message =
                format!("the subscription has {} bytes; the maximum is {QUERY_BYTES}", encoded.len());
            return Err(Error::new(Code::MessageTooLarge, message).with("limit", QUERY_BYTES));
        }
        let mut forms = MessageType::named("Subscription").map_or(0, |of| of.footprint(&encoded).interpreted);
        let mut bytes = size_of::<Definition>();
        let mut cached = None;
        let statement = Statement::parse(subscription.subject.as_ref(), db, |text| {
            let plans = cached.insert(self.plans.cached(text)).shared();
            // The first subscription keeps the prepared query alive. The other reference is that of the cache.
            bytes += if Arc::strong_count(&plans) <= 2 { text.len() * PREPARED_BYTES_PER_BYTE } else { 0 };
            forms = forms.saturating_sub(Footprint::of_embedded(text.as_bytes()).interpreted);
            plans
        })?;
        bytes += forms.max(encoded.len() * BYTES_PER_REQUEST_BYTE);
        let request = blake3::keyed_hash(self.visible.as_bytes(), &encoded);
        Ok(Definition {
            lens: self.clone(),
            statement,
            _cached: cached,
            key: blake3::keyed_hash(self.rights.as_bytes(), request.as_bytes()).into(),
            request: *request.as_bytes().first_chunk().expect("a hash has 32 bytes"),
            bytes,
        })
    }

    /// What the stream sees of the committed value `db`, which is also the value that the policy reads.
    fn apply(&self, db: &Db) -> Result<Db> {
        let mut seen = match &self.policy {
            Some(restriction) => restriction.apply(&self.plans, db)?,
            None => db.clone(),
        };
        if let Some(point) = &self.view.as_of {
            seen = seen.known_at(point_of(&seen, point)?)?;
        }
        if let Some(point) = &self.view.since {
            seen = seen.since(point_of(&seen, point)?);
        }
        seen = if self.view.history { seen.history() } else { seen };
        self.filters
            .iter()
            .try_fold(seen, |db, filter| query::filter(&db, filter).map_err(Error::without_span))
    }
}

impl Restriction {
    fn apply(&self, plans: &Plans, db: &Db) -> Result<Db> {
        let read = self.policy.read.as_deref().unwrap_or_default();
        let restricted = plans.policies.restrict(db, db, read, &self.actor)?;
        // The actor is that of the first subscriber, so a predicate must not start to read more of it.
        if self.is_shared && plans.policies.arguments(&db.present(), read, &self.actor).is_none() {
            return Err(
                Error::new(Code::AccessStale, "the row-level policy was redefined").hint("resume the stream")
            );
        }
        Ok(restricted)
    }
}

impl annals_live::Definition for Definition {
    fn bind(&self, db: &Db) -> Result<Subject> {
        self.statement.bind(self.lens.apply(db)?, self.lens.plans.resources.as_ref())
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}
