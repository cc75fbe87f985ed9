//! Scans of many entities, whose leaves are fetched together.

use super::Db;
use super::filtered_scan::to_the_end;
use crate::Result;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::range::{Batch, Columns, Range};
use crate::scan::ranges_ahead::RangesAhead;
use crate::segment::attempt::Attempts;

/// The number of entities on which a restriction decides at once.
const ANNOUNCED: usize = 256;

/// Creates the read-ahead for a reader that scans several ranges of `db` completely.
#[must_use]
pub fn ranges_ahead(db: &Db) -> RangesAhead<'_> {
    RangesAhead::new(&db.sources)
}

/// Scans each of `entities`, or only its attribute `a`. Calls `visit` with the position of the entity and each of its
/// batches, of which there is at least one, until it returns false.
///
/// # Errors
/// Errors from the store, from filters and from `visit`.
pub fn scan_entities(
    db: &Db,
    entities: &[u64],
    a: Option<AttrId>,
    columns: Columns,
    mut visit: impl FnMut(usize, &Batch) -> Result<bool>,
) -> Result<()> {
    let range =
        |e: &u64| a.map_or_else(|| Range::entity(EntityId(*e)), |a| Range::entity_attr(EntityId(*e), a));
    let (mut ahead, mut batch) = (ranges_ahead(db), Batch::new(a.and_then(|a| db.sources.value_type(a))));
    for (number, e) in entities.iter().enumerate() {
        if number.is_multiple_of(ANNOUNCED) {
            db.will_read(&entities[number..entities.len().min(number + ANNOUNCED)])?;
        }
        let rest = || (number..).zip(entities[number..].iter().map(range));
        ahead.advance(number, rest);
        let (mut scan, mut attempts) = (to_the_end(db.scan(&range(e), columns)), Attempts::default());
        let first = match ahead.is_active() {
            true => Some(scan.next(&mut batch)),
            false => attempts.attempt(|| scan.next(&mut batch)),
        };
        let mut more = first.unwrap_or_else(|| {
            ahead.advance(number, rest);
            scan = to_the_end(db.scan(&range(e), columns));
            scan.next(&mut batch)
        })?;
        loop {
            if !visit(number, &batch)? {
                return Ok(());
            }
            more = more && scan.next(&mut batch)?;
            if !more {
                break;
            }
        }
    }
    Ok(())
}
