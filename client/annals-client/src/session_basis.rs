//! The latest position that a client has seen of each database. Session reads request at least that position, which
//! makes them monotonic. It goes back only after a rollback (docs/design/positions.md).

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
    newest: Position,
    /// The greatest lesser position that was recorded after `newest`. It takes over if that turns out to be lost.
    behind: Option<Position>,
    /// When the last write was acknowledged.
    written: Option<Instant>,
}

/// The position in the fields of a response.
pub(crate) fn position(incarnation: &Bytes, t: u64, mark: u64) -> Position {
    Position { incarnation: incarnation.clone(), t, mark }
}

impl SessionBasis {
    /// The position in the most recently seen database with this name.
    pub(crate) fn of(&self, name: &str) -> Option<Position> {
        self.all().get(name).map(|seen| seen.newest.clone())
    }

    /// The time since the last write. A state that is at most this old includes it.
    pub(crate) fn since_write(&self, name: &str) -> Duration {
        self.all().get(name).and_then(|seen| seen.written).map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Like [`SessionBasis::record`], for a write of this client.
    pub(crate) fn record_write(&self, name: &str, position: Position, floor: Option<&Position>) {
        self.record(name, position, floor);
        if let Some(seen) = self.all().get_mut(name) {
            seen.written = Some(Instant::now());
        }
    }

    /// Records the position of a response. `floor` is the result of [`SessionBasis::of`] at the start of its call, if
    /// the response must include that unless it is lost.
    pub(crate) fn record(&self, name: &str, position: Position, floor: Option<&Position>) {
        // The query did not read a database.
        if position.incarnation.is_empty() {
            return;
        }
        let mut all = self.all();
        match all.get_mut(name) {
            Some(seen) => seen.record(position, floor),
            None => drop(all.insert(name.to_owned(), Seen { newest: position, ..Seen::default() })),
        }
    }

    fn all(&self) -> MutexGuard<'_, HashMap<String, Seen>> {
        self.0.lock().expect("the lock is never poisoned")
    }
}

impl Seen {
    fn record(&mut self, position: Position, floor: Option<&Position>) {
        if position.incarnation != self.newest.incarnation || position.t > self.newest.t {
            (self.newest, self.behind) = (position, None);
        } else if position.t < self.newest.t {
            let behind = self.behind.take().filter(|behind| behind.t > position.t).unwrap_or(position);
            match floor == Some(&self.newest) {
                true => self.newest = behind,
                false => self.behind = Some(behind),
            }
        } else if position.mark != 0 {
            self.newest.mark = position.mark;
        }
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
        bases.record("shop", at(1, 30), None);
        // This call started before t 30 was seen.
        bases.record("shop", at(1, 2), Some(&at(1, 1)));
        assert_eq!(bases.of("shop"), Some(at(1, 30)));
        bases.record_write("shop", at(1, 5), None);
        for _concurrent_read in 0..2 {
            bases.record("shop", at(1, 4), Some(&at(1, 30)));
            assert_eq!(bases.of("shop"), Some(at(1, 5)));
        }
    }
}
