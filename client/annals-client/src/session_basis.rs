//! The latest position that a client has seen of each database. Session reads request at least that position, which
//! makes them monotonic. It goes back only after a rollback (docs/design/failures.md#positions).
//!
//! A call that records its position without a floor is still correct, because a server accepts a lost position.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use annals_wire::v1::Position;
use tonic::codegen::Bytes;

/// What has been seen, by database name.
#[derive(Default)]
pub(crate) struct SessionBasis(Mutex<HashMap<String, Seen>>);

#[derive(Default)]
struct Seen {
    /// In the order of arrival, and only those with a greater t than all later ones. The first is the newest.
    observations: Vec<Observation>,
    /// How many positions have been recorded.
    count: u64,
    /// When the last write was acknowledged.
    written: Option<Instant>,
}

struct Observation {
    position: Position,
    /// [`Seen::count`] after it was recorded.
    number: u64,
}

/// The positions of a database that a client had seen at the start of a call.
#[derive(Clone, Copy)]
pub(crate) struct Floor(u64);

/// The position in the fields of a response.
pub(crate) fn position(incarnation: &Bytes, t: u64, mark: u64) -> Position {
    Position { incarnation: incarnation.clone(), t, mark }
}

impl SessionBasis {
    /// The position in the most recently seen database with this name.
    pub(crate) fn of(&self, name: &str) -> Option<Position> {
        Some(self.all().get(name)?.observations.first()?.position.clone())
    }

    /// What has been seen so far.
    pub(crate) fn floor(&self, name: &str) -> Option<Floor> {
        self.all().get(name).map(|seen| Floor(seen.count))
    }

    /// The time since the last write. A state that is at most this old includes it.
    pub(crate) fn since_write(&self, name: &str) -> Duration {
        self.all().get(name).and_then(|seen| seen.written).map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Like [`SessionBasis::record`], for a write of this client.
    pub(crate) fn record_write(&self, name: &str, position: Position, floor: Option<Floor>) {
        self.record(name, position, floor);
        if let Some(seen) = self.all().get_mut(name) {
            seen.written = Some(Instant::now());
        }
    }

    /// Records the position of a response. `floor` is the result of [`SessionBasis::floor`] at the start of its call, if
    /// the response must include that unless it is lost.
    pub(crate) fn record(&self, name: &str, position: Position, floor: Option<Floor>) {
        // The query did not read a database.
        if position.incarnation.is_empty() {
            return;
        }
        let mut all = self.all();
        match all.get_mut(name) {
            Some(seen) => seen.record(position, floor),
            None => all.entry(name.to_owned()).or_default().record(position, floor),
        }
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, Seen>> {
        self.0.lock().expect("the lock is never poisoned")
    }
}

impl Seen {
    /// Keeps the later positions of the same incarnation, except those in `floor`, which a rollback has lost.
    fn record(&mut self, mut position: Position, floor: Option<Floor>) {
        self.observations.retain(|Observation { position: known, number }| {
            if known.incarnation != position.incarnation {
                return false;
            }
            if known.t == position.t && position.mark == 0 {
                position.mark = known.mark;
            }
            known.t > position.t && floor.is_none_or(|Floor(count)| *number > count)
        });
        self.count += 1;
        self.observations.push(Observation { position, number: self.count });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(incarnation: u8, t: u64) -> Position {
        Position { incarnation: vec![incarnation; 16].into(), t, mark: 1000 + t }
    }

    #[test]
    fn a_recreated_database_does_not_inherit_the_t_of_the_old_one() {
        let bases = SessionBasis::default();
        for position in [at(1, 500), at(1, 499), Position { mark: 0, ..at(1, 500) }, Position::default()] {
            bases.record("shop", position, None);
        }
        assert_eq!(bases.of("shop"), Some(at(1, 500)));
        bases.record("shop", at(2, 1), None);
        assert_eq!(bases.of("shop"), Some(at(2, 1)));
        assert_eq!(bases.of("garden"), None);
    }

    #[test]
    fn only_a_lost_position_is_given_up_and_concurrent_writes_are_kept() {
        let bases = SessionBasis::default();
        bases.record("shop", at(1, 1), None);
        let before_30 = bases.floor("shop");
        bases.record("shop", at(1, 30), None);
        bases.record("shop", at(1, 2), before_30);
        assert_eq!(bases.of("shop"), Some(at(1, 30)));
        let before_the_write = bases.floor("shop");
        bases.record_write("shop", at(1, 5), None);
        for _concurrent_read in 0..2 {
            bases.record("shop", at(1, 4), before_the_write);
            assert_eq!(bases.of("shop"), Some(at(1, 5)));
        }
    }

    #[test]
    fn one_response_gives_up_every_lost_position() {
        let bases = SessionBasis::default();
        for t in [30, 29, 28] {
            bases.record("shop", at(1, t), None);
        }
        bases.record("shop", at(1, 4), bases.floor("shop"));
        assert_eq!(bases.of("shop"), Some(at(1, 4)));
    }
}
