//! The latest basis that a client has seen of each database. Reads request at least that basis, which makes them
//! monotonic.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tonic::codegen::Bytes;

/// The latest basis by database name, and when the last write was acknowledged.
#[derive(Default)]
pub(crate) struct SessionBasis(Mutex<HashMap<String, (Basis, Option<Instant>)>>);

/// A t and the incarnation that it belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Basis {
    pub(crate) incarnation: Bytes,
    pub(crate) t: u64,
}

impl SessionBasis {
    /// The basis of the most recently seen database with this name.
    pub(crate) fn of(&self, name: &str) -> Option<Basis> {
        self.0.lock().expect("the lock is never poisoned").get(name).map(|(basis, _)| basis.clone())
    }

    /// The time since the last write. A state that is at most this old includes it.
    pub(crate) fn since_write(&self, name: &str) -> Duration {
        let written = self.0.lock().expect("the lock is never poisoned").get(name).and_then(|(_, at)| *at);
        written.map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Like [`SessionBasis::record`], for a write of this client.
    pub(crate) fn record_write(&self, name: &str, incarnation: &Bytes, t: u64) {
        self.record(name, incarnation, t);
        if let Some((_, written)) = self.0.lock().expect("the lock is never poisoned").get_mut(name) {
            *written = Some(Instant::now());
        }
    }

    /// Records that `name` has reached `t`. A new incarnation replaces the old basis.
    pub(crate) fn record(&self, name: &str, incarnation: &Bytes, t: u64) {
        // The query did not read a database.
        if incarnation.is_empty() {
            return;
        }
        let mut bases = self.0.lock().expect("the lock is never poisoned");
        let (newest, _) = bases.entry(name.to_owned()).or_default();
        let t = if newest.incarnation == *incarnation { t.max(newest.t) } else { t };
        *newest = Basis { incarnation: incarnation.clone(), t };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_database_does_not_inherit_the_t_of_the_old_one() {
        let (bases, old, new) =
            (SessionBasis::default(), Bytes::from_static(&[1; 16]), Bytes::from_static(&[2; 16]));
        bases.record("shop", &old, 500);
        bases.record("shop", &old, 499);
        bases.record("shop", &Bytes::new(), 0);
        assert_eq!(bases.of("shop"), Some(Basis { incarnation: old, t: 500 }));
        bases.record("shop", &new, 1);
        assert_eq!(bases.of("shop"), Some(Basis { incarnation: new, t: 1 }));
        assert_eq!(bases.of("garden"), None);
    }
}
