//! Tail files: the transactions after the newest root of a backup, between two lineages that verify them.

use annals_edn::{Code, Error};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::TAILS;
use crate::datoms::compact_sort::CompactSort;
use crate::{Incarnation, Lineage, Result, T};

/// A position in the history of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// the last transaction
    pub t: T,
    /// the lineage at that transaction
    pub lineage: Lineage,
}

impl Position {
    /// The position after the encoded transactions `bodies`.
    #[must_use]
    pub fn after(self, bodies: &[Bytes]) -> Position {
        let lineage = bodies.iter().fold(self.lineage, |lineage, body| lineage.next(body));
        Position { t: T(self.t.0 + bodies.len() as u64), lineage }
    }

    /// The transactions after this position, among the `bodies` that follow `start` in `file`.
    ///
    /// # Errors
    /// `DIVERGED` if they do not pass through this position.
    pub fn unseen<'b>(self, start: Position, bodies: &'b [Bytes], file: &str) -> Result<&'b [Bytes]> {
        let seen = self.t.0.checked_sub(start.t.0).and_then(|seen| usize::try_from(seen).ok());
        match seen.and_then(|seen| bodies.split_at_checked(seen)) {
            Some((known, new)) if start.after(known) == self => Ok(new),
            _ => {
                let message = format!("{file} has a different transaction history at t {}", self.t.0);
                Err(Error::new(Code::Diverged, message))
            }
        }
    }
}

/// A file of a tail, as described by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Piece {
    /// the t of its first transaction; at least 1
    pub first: u64,
    /// the t of its last transaction
    pub last: u64,
}

impl Piece {
    /// Parses the last part of a file name.
    #[must_use]
    pub fn named(name: &str) -> Option<Piece> {
        let (first, last) = name.split_once('-')?;
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        (1..=last).contains(&first).then_some(Piece { first, last })
    }

    /// The contiguous pieces among `pieces` that continue from `t`, in order.
    #[must_use]
    pub fn after(mut pieces: Vec<Piece>, t: T) -> Vec<Piece> {
        let mut reached = t.0;
        pieces.compact().sort_unstable();
        pieces.retain(|piece| {
            let leads_on = (piece.first - 1..piece.last).contains(&reached);
            reached = if leads_on { piece.last } else { reached };
            leads_on
        });
        pieces
    }

    /// Its file name.
    #[must_use]
    pub fn file(self, incarnation: Incarnation) -> String {
        format!("{TAILS}/{}/{}-{}", incarnation.to_hex(), self.first, self.last)
    }

    /// Decodes the start position and the transactions; `None` if `text` is corrupt.
    #[must_use]
    pub fn decode(self, text: &str) -> Option<(Position, Vec<Bytes>)> {
        let lines = text.split_terminator('\n').map(|line| STANDARD.decode(line).ok().map(Bytes::from));
        let [before, bodies @ .., after] = &lines.collect::<Option<Vec<_>>>()?[..] else { return None };
        let at = |t, line: &[u8]| Some(Position { t: T(t), lineage: Lineage(line.try_into().ok()?) });
        let start = at(self.first - 1, before)?;
        (start.after(bodies) == at(self.last, after)?).then(|| (start, bodies.to_vec()))
    }
}
