//! The bulk path: builds the next root of a database in this process, and publishes it
//! (docs/design/storage.md#bulk-loads).
//!
//! [`target`] is the cluster or store, and [`scratch`] the temporary file. [`evaluate`] turns entity maps into
//! transactions. [`mod@file`] loads a file, whose references [`links`] resolves, and [`sql`] a SQL database.
//!
//! The transaction that begins the run of an import is part of the load, so a killed load has not begun. Rejected
//! records, and the constraints at the end of an export, are sent as transactions after the load. A record that was
//! rejected must be rejected in the same way by the finished database, or the load is abandoned.

mod evaluate;
mod file;
mod links;
mod scratch;
#[cfg(feature = "sql")]
mod sql;
mod target;

use std::sync::Arc;

use annals_db::Loader;
use annals_db::segment::Base;
use annals_edn::{Code, Error, Kind};

use crate::report::Progress;
use crate::report::note;
use evaluate::Evaluator;
use scratch::TemporaryFile;
pub use target::Target;

/// A load that has its base, and has published nothing.
struct Load<'a> {
    loader: Loader<'a>,
    evaluator: Evaluator,
}

impl Target<'_> {
    /// Publishes the root that `build` returns. If the outcome could differ from that of transactions, this prints why, and
    /// returns `None` without having changed the database.
    async fn load<R>(
        &self,
        build: impl FnOnce(&Base, &TemporaryFile, Evaluation) -> Result<(Base, R), Error>,
    ) -> Result<Option<R>, Error> {
        let attempt = async {
            let (base, scratch, evaluation) = self.begin().await?;
            let built = tokio::task::block_in_place(|| build(&base, &scratch, evaluation));
            self.check_unchanged(&base).await?;
            let (loaded, result) = built.map_err(|error| match error.code() {
                Code::SegmentUnavailable => declined("the indexes of the database have been replaced"),
                _ => error,
            })?;
            self.publish(&loaded, &scratch).await.map(|()| result)
        };
        match attempt.await {
            Err(error) if matches!(error.kind(), Kind::Unsupported | Kind::Conflict | Kind::Incorrect) => {
                note(format_args!("continuing with transactions: {}", error.message()));
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }
}

/// What evaluation needs to know about the writer.
struct Evaluation {
    /// The build number of the segments.
    build: u64,
    now_ms: i64,
    limits: annals_db::Limits,
    actor: Arc<annals_db::Actor>,
}

impl<'a> Load<'a> {
    /// `reserved` is the number of entity ids that the caller assigns.
    fn new(
        base: &'a Base,
        scratch: &'a TemporaryFile,
        evaluation: Evaluation,
        reserved: u64,
    ) -> Result<Load<'a>, Error> {
        let loader = Loader::new(base, evaluation.build, reserved, scratch)?;
        Ok(Load { evaluator: Evaluator::new(loader.db().clone(), evaluation), loader })
    }
}

/// Writes the indexes.
fn finish(loader: Loader<'_>) -> Result<Base, Error> {
    let bar = Progress::start(None, "{msg} {wide_bar} {percent}%{pace}", "indexing".to_owned());
    loader.finish(&|merged, rows| {
        bar.set_length(rows);
        bar.inc(merged);
    })
}

/// The error of a load that must use transactions instead.
fn declined(reason: impl Into<String>) -> Error {
    Error::new(Code::Unsupported, reason.into())
}
