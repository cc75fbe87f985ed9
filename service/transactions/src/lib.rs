//! Converts the write requests of the API to evaluated transactions, and committed transactions to reports.
//!
//! Transactors and standalone writers both use it, so that they accept, reject and report the same transactions alike.
//! It neither orders nor stores transactions, and its only I/O is the segment reads of a database value.
//!
//! Layout: [`Request`] is what a client sent, and [`Author`] who sent it. [`Evaluator`] turns it into datoms, [`report`]
//! describes the commit, [`catalog`] converts the names and options of databases, and [`errors`] has shared errors.
//! [`stream`] is the protocol of a stream of transactions, over either writer, and [`serializable`] that of transactions
//! with reads. `fence` makes the rejection of a resent transaction final, and `lookahead` fetches the segments of queued
//! requests while the first one waits.
//!
//! This crate is internal to Annals: its items can change in any release.

mod author;
pub mod catalog;
mod chain;
pub mod errors;
mod evaluate;
mod fence;
mod lookahead;
mod read_token;
mod report;
mod request;
pub mod serializable;
pub mod stream;

pub use author::Author;
pub use author::possible_ids;
pub use chain::RequestChain;
pub use evaluate::{Evaluated, Evaluation, Evaluator, MAX_BODY_BYTES, awaits_index, catching_panics};
pub use fence::{fence_for, is_fence, is_resending, resending};
pub use lookahead::{Lookahead, Queued, fetch_ahead};
pub use read_token::with_read_token;
pub use report::{CommittedRequest, Receipt, report};
pub use request::{DataFormat, MAX_REQUEST_BYTES, Request, request_of, tx_id_of};
