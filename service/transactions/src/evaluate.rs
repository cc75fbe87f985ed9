//! Evaluates a request against a database value.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use annals_db::schema::built_in::attr;
use annals_db::{
    Attribute, Context, Db, EntityId, Functions, Limits, LogScans, Supervisor, T, TxBody, transact,
};
use annals_db::{attempt_has_missed, outside_attempt};
use annals_edn::{Code, Edn, Error};
use annals_query::policy::Policies;
use annals_wire::error_location::in_field;
use annals_wire::v1::transaction_data::Data;
use annals_wire::{Message, decode_tx_data, v1};
use bytes::Bytes;

use crate::author::Author;
use crate::read_token::with_read_token;
use crate::request::{DataFormat, Request};
use crate::serializable::Writes;

/// The maximum size of a transaction in the log, including the values that it supersedes. With its framing, it must fit
/// in a Raft message, a feed frame and a log leaf, each limited to 64 MiB; a larger entry would block the cluster.
pub const MAX_BODY_BYTES: usize = 48 << 20;
/// The room beyond that for the header and the annotations, which may be larger in a revert than in its original.
const MAX_ANNOTATION_BYTES: usize = 64 << 10;

/// What the evaluation of a request needs besides a database value.
pub struct Evaluator<'a> {
    /// The transaction limits.
    pub limits: Limits,
    /// The runtime for stored functions.
    pub functions: &'a (dyn Functions + Send + Sync),
    /// The cache of prepared policies.
    pub policies: &'a Policies,
}

/// One evaluation of a request.
#[derive(Clone, Copy)]
pub struct Evaluation<'a> {
    /// The transaction.
    pub request: &'a Request,
    /// Its sender, whose policy applies. A request that a server makes itself has none.
    pub author: Option<&'a Author>,
    /// The current time, in milliseconds since 1970.
    pub now_ms: i64,
    /// See [`Context::supervisor`].
    pub supervisor: Option<&'a Arc<dyn Supervisor>>,
    /// See [`Context::log_scans`].
    pub log_scans: Option<&'a RefCell<LogScans>>,
}

impl<'a> Evaluation<'a> {
    /// An evaluation without an author, which runs to its end.
    #[must_use]
    pub fn new(request: &'a Request, now_ms: i64) -> Evaluation<'a> {
        Evaluation { request, author: None, now_ms, supervisor: None, log_scans: None }
    }
}

/// An accepted transaction that is not committed yet.
pub struct Evaluated {
    /// The database after the transaction.
    pub after: Db,
    /// The transaction.
    pub body: Arc<TxBody>,
    /// The encoding of `body`, for the log.
    pub encoded: Bytes,
}

#[derive(Clone, Copy)]
enum Purpose {
    Commit,
    /// It only reads segments, and its result is discarded.
    Rehearsal,
}

impl Evaluator<'_> {
    /// Evaluates a request, and applies it to `value` with [`Db::apply`].
    ///
    /// # Errors
    /// The reason why the transaction is rejected; store errors.
    pub fn evaluate(&self, value: &Db, evaluation: &Evaluation<'_>) -> Result<Evaluated, Error> {
        self.run(value, evaluation, Purpose::Commit)
    }

    /// Reads the segments that [`Evaluator::evaluate`] would, and has no other effect.
    pub fn rehearse(&self, value: &Db, evaluation: &Evaluation<'_>) {
        drop(self.run(value, evaluation, Purpose::Rehearsal));
    }

    fn run(&self, value: &Db, evaluation: &Evaluation<'_>, purpose: Purpose) -> Result<Evaluated, Error> {
        let Evaluation { request, author, now_ms, supervisor, log_scans } = *evaluation;
        let context = Context {
            now: crate::fence::clock(request, value, now_ms),
            limits: self.limits,
            functions: self.functions,
            client_id: Some(request.tx_id),
            request_hash: request.request_hash,
            supervisor,
            log_scans,
            ..Context::default()
        };
        let body = match request.is_serializable() {
            true => self.commit(value, transaction_state(request).as_ref(), author, &context),
            false => tx_data(value, request)
                .and_then(|forms| self.transact(value, &forms, author, &context))
                .map_err(|error| locate(error, request)),
        };
        let body = body.map_err(|error| with_read_token(error, (value.incarnation(), value.basis())))?;
        let encoded = body.encode();
        if encoded.len() > MAX_BODY_BYTES && !has_changes_within_limit(&body, encoded.len()) {
            return Err(too_large(encoded.len()));
        }
        let apply =
            |before: &Db| Ok(Evaluated { after: before.apply(&body)?, body, encoded: encoded.into() });
        match purpose {
            _ if attempt_has_missed() => {
                Err(Error::new(Code::SegmentUnavailable, "a segment is being fetched"))
            }
            // This extends the timeline of `value`, so it must not be repeated.
            Purpose::Commit => outside_attempt(|| apply(value)),
            Purpose::Rehearsal => apply(&value.fork()),
        }
    }

    fn transact(
        &self,
        value: &Db,
        tx_data: &Edn,
        author: Option<&Author>,
        context: &Context<'_>,
    ) -> Result<Arc<TxBody>, Error> {
        let Some(author) = author else { return transact(value, tx_data, context) };
        self.policies.transact(value, value, tx_data, context, author.actor(), author.policy(), false)
    }

    fn commit(
        &self,
        value: &Db,
        state: Option<&v1::TransactionState>,
        author: Option<&Author>,
        context: &Context<'_>,
    ) -> Result<Arc<TxBody>, Error> {
        let (Some(state), Some(author)) = (state, author) else {
            return Err(Error::new(
                Code::InvalidArgument,
                "a serializable transaction needs a valid state and a caller",
            ));
        };
        let writes = Writes::new(self.policies, context, author.actor(), author.policy());
        writes.commit(value, state, &author.seal)
    }
}

/// The state of a serializable transaction, if the request is a valid commit of one.
fn transaction_state(request: &Request) -> Option<v1::TransactionState> {
    let message = request.is_serializable().then(|| v1::TransactionData::decode(request.tx_data.clone()))?;
    if let Some(Data::Transaction(state)) = message.ok()?.data { Some(state) } else { None }
}

/// Converts a panic of `evaluate` into a rejection. Otherwise it would end this writer, and also the next one when the
/// client resends the transaction.
///
/// # Errors
/// Those of `evaluate`; `INTERNAL` if it panics.
pub fn catching_panics<A>(evaluate: impl FnOnce() -> Result<A, Error>) -> Result<A, Error> {
    catch_unwind(AssertUnwindSafe(evaluate)).unwrap_or_else(|_| {
        Err(Error::new(Code::Internal, "internal error while evaluating the transaction").hint(
            "this is a bug; please report it with the transaction and the panic message in the writer's log",
        ))
    })
}

/// Whether `value` needs an index job: to make a schema change to an attribute usable, or to remove excised data.
#[must_use]
pub fn awaits_index(value: &Db) -> bool {
    // Client ids have their own table and are not in AVET.
    let waits = |attribute: &Arc<Attribute>| {
        attribute.in_avet() && attribute.id != attr::TX_ID && !value.avet_is_whole(attribute.id)
    };
    value.has_excised() || value.schema().attributes().any(waits)
}

/// Whether only the header and the annotations take `body`, which has `bytes`, over the limit.
fn has_changes_within_limit(body: &TxBody, bytes: usize) -> bool {
    let changes = || {
        let datoms = body.datoms.iter().filter(|datom| datom.e != EntityId::of_tx(body.t)).cloned().collect();
        let (t, tempids) = (T(0), Vec::new());
        TxBody { t, instant: 0, client_id: None, request_hash: 0, next_counter: 0, tempids, datoms }
    };
    bytes <= MAX_BODY_BYTES + MAX_ANNOTATION_BYTES && changes().encode().len() <= MAX_BODY_BYTES
}

fn too_large(bytes: usize) -> Error {
    let message =
        format!("the transaction is too large: {bytes} bytes, including the values that it replaces");
    Error::new(Code::TransactionTooLarge, message)
        .hint("split it into several transactions")
        .with("limit", MAX_BODY_BYTES)
        .with("seen", bytes)
}

fn tx_data(value: &Db, request: &Request) -> Result<Edn, Error> {
    match request.format {
        DataFormat::Text => {
            let text = std::str::from_utf8(&request.tx_data);
            let no_text = |_| Error::new(Code::EdnInvalidToken, "transaction data is not valid UTF-8");
            annals_edn::read_one(text.map_err(no_text)?)
        }
        DataFormat::Values => decode_tx_data(value, &request.tx_data),
    }
}

/// Adds the request field that caused the error.
fn locate(error: Error, request: &Request) -> Error {
    let form = error.detail("form").map(str::to_owned);
    match (request.format, form) {
        (DataFormat::Text, _) => in_field(error, "tx_data", std::str::from_utf8(&request.tx_data).ok()),
        (DataFormat::Values, Some(form)) => in_field(error, format_args!("data.forms.values[{form}]"), None),
        (DataFormat::Values, None) => in_field(error, "data", None),
    }
}
