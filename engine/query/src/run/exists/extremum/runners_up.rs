//! The extrema of a test that ignores the solutions of one *owner*, usually the entity of the row itself. Two solutions
//! decide: the extreme one, and the extreme one among those of other owners.

use annals_db::ValueRef;

use super::holds;
use crate::batches::frame::{FrameColumn, selected};
use crate::functions::Comparison;
use crate::plan::steps::ExtremumStep;
use crate::values::compare::equal;
use crate::values::datum::Datum;

/// Both solutions for each seed.
#[derive(Default)]
pub(super) struct RunnersUp {
    /// among exact values, and among doubles and floats
    by_kind: [Vec<Option<Leader>>; 2],
}

#[derive(Clone)]
struct Leader {
    value: Datum,
    owner: Datum,
    /// the extreme value of the other owners
    runner_up: Option<Datum>,
}

impl RunnersUp {
    /// Records solutions, each with its seed, value and owner.
    pub(super) fn note(
        &mut self,
        comparison: Comparison,
        seeds: impl Iterator<Item = usize>,
        values: &FrameColumn,
        owners: &FrameColumn,
    ) {
        for (row, seed) in seeds.enumerate() {
            let is_floating = matches!(values.get_ref(row), Some(ValueRef::Double(_) | ValueRef::Float(_)));
            let leaders = &mut self.by_kind[usize::from(is_floating)];
            if leaders.len() <= seed {
                leaders.resize(seed + 1, None);
            }
            let beats = |held: &Datum| holds(comparison.flipped(), held, values, row);
            match &mut leaders[seed] {
                Some(leader) if leader.runner_up.as_ref().is_some_and(|held| !beats(held)) => {}
                // NaN is never an extremum.
                _ if is_floating && !holds(Comparison::LessOrEqual, &values.get(row), values, row) => {}
                Some(leader) => leader.add(values.get(row), owners.get(row), beats(&leader.value)),
                none => {
                    *none = Some(Leader { value: values.get(row), owner: owners.get(row), runner_up: None })
                }
            }
        }
    }

    /// The rows for which the existence of another owner's solution beyond their value is as `step` wants it.
    pub(super) fn passing(
        &self,
        step: &ExtremumStep,
        seeds: &[u32],
        values: &FrameColumn,
        owners: &FrameColumn,
    ) -> Vec<u32> {
        selected(seeds.iter().enumerate().map(|(row, seed)| {
            let is_beyond = |far: &Datum| holds(step.test.comparison, far, values, row);
            let mut leaders = self.by_kind.iter().filter_map(|leaders| leaders.get(*seed as usize)?.as_ref());
            let found = leaders.any(|leader| {
                leader.runner_up.as_ref().is_some_and(is_beyond)
                    || (is_beyond(&leader.value) && !equal(&leader.owner, &owners.get(row)))
            });
            found == step.wanted
        }))
    }

    /// The approximate size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.by_kind.iter().map(|leaders| size_of_val(leaders.as_slice())).sum()
    }
}

impl Leader {
    /// Adds a solution that beats the runner-up and, with `leads`, the leader too.
    fn add(&mut self, mut value: Datum, owner: Datum, leads: bool) {
        let is_other = !equal(&self.owner, &owner);
        if leads {
            std::mem::swap(&mut self.value, &mut value);
            self.owner = owner;
        }
        if is_other {
            self.runner_up = Some(value);
        }
    }
}
