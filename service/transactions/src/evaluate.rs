//! Evaluates a request against a database value.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use annals_db::schema::built_in::attr;
use annals_db::{Attribute, Context, Db, Functions, Limits, TxBody, transact};
use annals_edn::{Code, Edn, Error};
use annals_query::policy::Policies;
use annals_wire::error_location::in_field;
use annals_wire::v1::transaction_data::Data;
use annals_wire::{Message, v1};
use bytes::Bytes;

use crate::author::Author;
use crate::read_token::with_read_token;
use crate::request::{DataFormat, Request};
use crate::serializable::Writes;

/// The maximum size of a transaction in the log, including the values that it supersedes. With its framing, it must fit
/// in a Raft message, a feed frame and a log leaf, each limited to 64 MiB; a larger entry would block the cluster.
pub const MAX_BODY_BYTES: usize = 48 << 20;

/// What the evaluation of a request needs besides a database value.
pub struct Evaluator<'a> {
    /// The transaction limits.
    pub limits: Limits,
    /// The runtime for stored functions.
    pub functions: &'a (dyn Functions + Send + Sync),
    /// The cache of prepared policies.
    pub policies: &'a Policies,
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

impl Evaluator<'_> {
    /// Evaluates a request at the time `now_ms`, under the policy of its author if it has one, and applies it to
    /// `value` with [`Db::apply`].
    ///
    /// # Errors
    /// The reason why the transaction is rejected; store errors.
    pub fn evaluate(
        &self,
        value: &Db,
        request: &Request,
        author: Option<&Author>,
        now_ms: i64,
    ) -> Result<Evaluated, Error> {
        let context = Context {
            now: now_ms,
            limits: self.limits,
            functions: self.functions,
            client_id: Some(request.tx_id),
            request_hash: request.request_hash,
        };
        let body = match request.is_serializable() {
            true => self.commit(value, request, author, &context),
            false => self.transact(value, request, author, &context).map_err(|error| locate(error, request)),
        };
        let body = body.map_err(|error| with_read_token(error, (value.incarnation(), value.basis())))?;
        let encoded = body.encode();
        if encoded.len() > MAX_BODY_BYTES {
            return Err(too_large(encoded.len()));
        }
        Ok(Evaluated { after: value.apply(&body)?, body, encoded: encoded.into() })
    }

    fn transact(
        &self,
        value: &Db,
        request: &Request,
        author: Option<&Author>,
        context: &Context<'_>,
    ) -> Result<Arc<TxBody>, Error> {
        let tx_data = tx_data(value, request)?;
        let Some(author) = author else { return transact(value, &tx_data, context) };
        self.policies.transact(value, value, &tx_data, context, author.actor(), author.policy(), false)
    }

    fn commit(
        &self,
        value: &Db,
        request: &Request,
        author: Option<&Author>,
        context: &Context<'_>,
    ) -> Result<Arc<TxBody>, Error> {
        let data = v1::TransactionData::decode(request.tx_data.clone()).ok().and_then(|message| message.data);
        let (Some(Data::Transaction(state)), Some(author)) = (data, author) else {
            return Err(Error::new(
                Code::InvalidArgument,
                "a serializable transaction needs a valid state and a caller",
            ));
        };
        Writes::new(self.policies, context, author.actor(), author.policy()).commit(
            value,
            &state,
            &author.seal,
        )
    }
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
        DataFormat::Values => {
            let forms = v1::ValueList::decode(request.tx_data.clone());
            let forms = forms.map_err(|error| Error::new(Code::InvalidArgument, error.to_string()))?;
            annals_wire::db::tx_data(value, &v1::TransactionData { data: Some(Data::Forms(forms)) })
        }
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
