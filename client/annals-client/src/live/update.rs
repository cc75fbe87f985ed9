//! Collects and decodes the responses of one update, without holding the session's lock.

use annals_wire::error::decode_status;
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{from_status, v1};
use tonic::codegen::Bytes;

use crate::results::{Row, rows_of};
use crate::transact::Report;
use crate::{Code, Error, Result};

/// The changes and outcomes that have arrived since the last advance.
#[derive(Default)]
pub(super) struct Update {
    pub(super) changes: Vec<Change>,
    /// By transaction id.
    pub(super) outcomes: Vec<(Bytes, Result<Report>)>,
}

/// A change with its chunks decoded.
pub(super) struct Change {
    pub(super) message: v1::LiveChange,
    pub(super) rows: Vec<Row>,
    pub(super) retracted: Vec<Row>,
    pub(super) asserted: Vec<Row>,
}

impl Update {
    /// Adds a response. Returns its advance, which completes the update.
    pub(super) fn add(&mut self, response: v1::LiveResponse) -> Result<Option<v1::LiveAdvance>> {
        for mut message in response.changes {
            let decode = |chunk: Option<v1::Chunk>| chunk.as_ref().map_or(Ok(Vec::new()), rows_of);
            let rows = decode(message.rows.take())?;
            let (retracted, asserted) = (decode(message.retracted.take())?, decode(message.asserted.take())?);
            self.changes.push(Change { message, rows, retracted, asserted });
        }
        for v1::LiveOutcome { tx_id, outcome, .. } in response.outcomes {
            let outcome = match outcome {
                Some(Outcome::Committed(report)) => Report::of(report, false),
                Some(Outcome::Rejected(status)) => Err(error_of(status)),
                None => {
                    return Err(Error::new(Code::Internal, "a transaction has an unknown kind of outcome"));
                }
            };
            self.outcomes.push((tx_id, outcome));
        }
        Ok(response.advance)
    }
}

/// Decodes an error that is embedded in a response.
pub(super) fn error_of(status: Bytes) -> Error {
    from_status(&decode_status(status))
}
