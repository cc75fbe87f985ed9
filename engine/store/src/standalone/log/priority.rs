//! Lets a writer that keeps losing the fence ask the others to wait. Without this, a stream of small transactions would
//! starve a large one. The request is advisory and expires, so safety does not depend on it.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use uuid::Uuid;

use super::Log;
use crate::Result;

/// The longest that a writer waits for another, which may have died, even if their clocks disagree.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// What one process knows about the file that holds the request.
#[derive(Default)]
pub(super) struct Priority {
    /// whether the last listing had the file; a directory is not listed that far
    pub(super) is_listed: bool,
    /// its content, if this process has written it
    own: Option<Bytes>,
    /// its content if another process has written it, and when this one first saw that
    other: Option<(Bytes, Instant)>,
}

impl Log {
    /// Asks other writers to wait for up to `duration`, unless one of them has asked first.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn request_priority(&mut self, duration: Duration) -> Result<()> {
        let expiry = UNIX_EPOCH.elapsed().unwrap_or_default() + duration.min(MAX_WAIT);
        let request = format!("{} {}\n", expiry.as_millis(), Uuid::new_v4().simple()).into();
        let held = self.files.backend().create_or_get(&self.files.priority(), &request)?;
        let is_own = held == request || self.priority.own.as_ref() == Some(&held);
        (self.priority.is_listed, self.priority.own) = (true, is_own.then_some(held));
        Ok(())
    }

    /// Withdraws the request of this process, if it has one. If that fails, the request expires.
    pub fn release_priority(&mut self) {
        if self.priority.own.take().is_some() {
            let _removed = self.files.backend().remove(vec![self.files.priority()]);
        }
    }

    /// Whether another writer has priority. Removes a request that has expired.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn must_wait(&mut self) -> Result<bool> {
        if self.files.store.policy.is_remote && !self.priority.is_listed {
            return Ok(false);
        }
        let (backend, file) = (self.files.backend(), vec![self.files.priority()]);
        let known = self.priority.other.take();
        let held = backend.get(&file)?.pop().flatten();
        let Some(held) = held.filter(|held| self.priority.own.as_ref() != Some(held)) else {
            return Ok(false);
        };
        let since = known.filter(|(known, _)| *known == held).map_or_else(Instant::now, |(_, since)| since);
        if since.elapsed() >= MAX_WAIT || expiry_of(&held).is_none_or(|expiry| expiry <= SystemTime::now()) {
            return backend.remove(file).map(|()| false);
        }
        (self.priority.own, self.priority.other) = (None, Some((held, since)));
        Ok(true)
    }
}

fn expiry_of(request: &[u8]) -> Option<SystemTime> {
    UNIX_EPOCH
        .checked_add(Duration::from_millis(str::from_utf8(request).ok()?.split_once(' ')?.0.parse().ok()?))
}
