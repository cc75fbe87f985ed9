//! Detects that a policy hides changes from a command that would report them as complete.
//!
//! The log under a policy omits the entities that the caller cannot read now, such as deleted ones. The change feed knows
//! when that makes a reader's picture wrong, so this replays it.

use annals_client::Read;
use annals_edn::{Code, Error};

use crate::export::reader::Reader;
use crate::policy::has_policy;

/// Checks that the log, which ends at `latest`, describes every change to what the caller could read at each of `starts`.
///
/// # Errors
/// `POLICY_DENIED` if it does not; a request fails.
pub async fn check_visible(reader: &Reader<'_>, starts: &[i64], latest: i64) -> Result<(), Error> {
    if !has_policy(reader.client, reader.database).await {
        return Ok(());
    }
    for &start in starts.iter().filter(|start| (1..latest).contains(start)) {
        let after = Some(start.cast_unsigned());
        let mut feed = reader.client.follow(reader.database, after, &Read::default()).await?;
        // Every transaction arrives, because no policy hides its time.
        let mut t = start;
        while t < latest {
            let transaction = feed.next().await?;
            t = transaction.t.cast_signed();
            if transaction.needs_resync() {
                return Err(incomplete(t));
            }
        }
    }
    Ok(())
}

fn incomplete(t: i64) -> Error {
    let message = format!(
        "the result would be incomplete: t {t} may have deleted or hidden facts that your policy permitted"
    );
    Error::new(Code::PolicyDenied, message)
        .with("t", t)
        .hint(format!("start after t {t}, use a credential without a policy, or follow the change feed"))
}
