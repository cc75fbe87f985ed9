//! Ties entity ids to the history in which they were assigned.
//!
//! After a rollback, a server assigns the lost ids again. A transaction therefore carries a point of the history at which
//! all entities that it names existed, and the server rejects it unless it has that point. The earlier the point, the
//! more likely it survives, so a replica remembers when it first saw each range of ids.
//!
//! Times could not replace points, because a restored copy can run next to the original, and clocks can go back. An
//! edit from before the first connection has no point, and is sent to whichever database has the name.

use std::collections::BTreeSet;

use annals_db::{EntityId, Partition};
use annals_wire::v1::value::Kind;
use annals_wire::v1::{HistoryPoint, LiveAdvance, Value};

use crate::forms;
use crate::v1::{Checkpoint, Lineage};

const MAX_CHECKPOINTS: usize = 64;

impl Lineage {
    /// Notes that an entity with `counter` existed at `advance`.
    pub(crate) fn note(&mut self, advance: &LiveAdvance, counter: u64) {
        let all = &mut self.checkpoints;
        // Every database has the point at t = 0, so it identifies no history.
        if advance.basis_t == 0 || all.last().is_some_and(|last| last.counter >= counter) {
            return;
        }
        all.push(Checkpoint { point: Some(point_of(advance)), counter });
        if all.len() > MAX_CHECKPOINTS {
            // Rollbacks are usually short, so the gaps may grow with their age.
            let t = |at: usize| all[at].point.as_ref().map_or(0, |point| point.t);
            let cost = |at: &usize| {
                let (gap, age) =
                    (t(at + 1).saturating_sub(t(at - 1)), advance.basis_t.saturating_sub(t(*at)));
                gap.saturating_mul(1024) / age.max(1)
            };
            let cheapest = (1..MAX_CHECKPOINTS).min_by_key(cost).unwrap_or(1);
            all.remove(cheapest);
        }
    }

    /// The earliest known point at which the entities up to `counter` existed.
    pub(crate) fn point_with(&self, counter: u64) -> Option<HistoryPoint> {
        self.checkpoints.iter().find(|checkpoint| checkpoint.counter >= counter)?.point.clone()
    }
}

pub(crate) fn point_of(advance: &LiveAdvance) -> HistoryPoint {
    let LiveAdvance { basis_t, instant_ms, fingerprint, .. } = advance;
    HistoryPoint { t: *basis_t, instant_ms: *instant_ms, fingerprint: fingerprint.clone() }
}

/// The counter of `e` among the entities of users, which all partitions share.
pub(crate) fn counter_of(e: EntityId) -> Option<u64> {
    (e.partition().0 >= Partition::USER.0).then(|| e.counter())
}

/// Everything in `forms` that may be an entity id. Only the writer can tell ids from other numbers, so a large number
/// counts too, also within a string, which is where a draft keeps its ids.
pub(crate) fn entities_in(forms: &mut [Value]) -> BTreeSet<EntityId> {
    let mut found = BTreeSet::new();
    let mut note = |value: &Value| {
        let text = match &value.kind {
            Some(Kind::TextValue(text) | Kind::StringValue(text)) => text,
            _ => "",
        };
        let numbers = text.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok());
        let ids = numbers.filter_map(EntityId::from_long).chain(forms::entity_of(value));
        let ids = ids.chain(forms::reverted_by(value));
        found.extend(ids.filter(|e| e.partition().0 > 0));
        Ok(None)
    };
    forms.iter_mut().for_each(|form| _ = forms::rewrite(form, &mut note));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_never_earlier_than_its_entity_and_is_close_if_that_is_recent() {
        let mut lineage = Lineage::default();
        (1..=100_000).for_each(|t| lineage.note(&LiveAdvance { basis_t: t, ..Default::default() }, 10 * t));
        assert_eq!(lineage.checkpoints.len(), MAX_CHECKPOINTS);
        for t in 1..=100_000 {
            let (found, age) = (lineage.point_with(10 * t).unwrap().t, 100_000 - t);
            assert!(t <= found && found <= t + age / 2, "{found} for {t}");
        }
        assert_eq!(lineage.point_with(1_000_001), None);
    }
}
