//! The reasons why a serializable transaction must run again.

use annals_db::{Datom, Db};
use annals_edn::{Code, Error};

/// The `cause` of a `TX_CONFLICT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// A datom in the read set was committed.
    Data,
    /// The schema or a stored function has changed, or data was excised.
    Schema,
    /// The caller's policy or the token secret has changed.
    Access,
    /// The database was recreated or restored.
    Incarnation,
    /// The snapshot has expired.
    TooOld,
    /// A result was interrupted, which has lost its reads.
    Interrupted,
}

impl From<Cause> for Error {
    fn from(cause: Cause) -> Error {
        let (name, message) = match cause {
            Cause::Data => ("data", "another transaction has changed data that this one has read"),
            Cause::Schema => (
                "schema",
                "the schema or a function was changed, or data was excised, during the transaction",
            ),
            Cause::Access => {
                ("access", "the caller's grants or the token secret were changed during the transaction")
            }
            Cause::Incarnation => {
                ("incarnation", "the database was recreated or restored during the transaction")
            }
            Cause::TooOld => ("too-old", "the snapshot of the transaction is too old"),
            Cause::Interrupted => ("interrupted", "a result of the transaction was interrupted"),
        };
        Error::new(Code::TransactionConflict, message).with("cause", name)
    }
}

/// The conflict with a datom that the caller can read.
pub(super) fn with_datom(db: &Db, datom: &Datom) -> Error {
    let attribute = db.schema().ident(datom.a.entity()).map_or_else(String::new, ToString::to_string);
    let (e, t) = (datom.e, datom.t.0);
    let message =
        format!("transaction {t} has changed {attribute} of entity {e}, which this transaction has read");
    let error = Error::new(Code::TransactionConflict, message).with("cause", "data");
    error.with("attribute", attribute).with("entity", e).with("t", t)
}
