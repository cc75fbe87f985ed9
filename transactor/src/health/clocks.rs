//! Compares this member's wall clock with those of the others, and finds timestamps that a wrong one has left.
//!
//! A member records each other clock as an offset from its own monotonic clock, and derives the range of offsets that
//! no majority contradicts. The writer checks its wall clock against that range in every turn, so a step is caught
//! before the next transaction, and not only by the next report.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::Instant;

use super::Reports;
use crate::clock::{CheckedClock, now_ms};
use crate::engine::Engine;
use crate::raft::{HealthBoard, number_of};
use crate::replica::committed::Committed;

/// Clocks that differ by at most this agree. Clocks synchronized by NTP differ by far less.
const MAX_SKEW_MS: i64 = 2_000;
/// How long a step of a clock that no other member confirms is reported.
const STEP_REPORT_PERIOD: Duration = Duration::from_secs(600);
/// How often the databases are searched for future timestamps.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of databases that a warning names.
const MAX_NAMES: usize = 3;

/// The history of the comparisons.
pub(super) struct ClockComparison {
    /// The offset of this member's clock at the last comparison.
    offset_ms: i64,
    /// When it last stepped, and by how many milliseconds.
    step: Option<(Instant, i64)>,
    /// Since when a majority has contradicted it.
    contradicted: Option<Instant>,
    searched: Option<Instant>,
    /// The group has had a leader. Until then, the other members may still be starting.
    has_group_formed: bool,
}

/// The result of a comparison.
pub(super) struct ClockVerdict {
    /// A majority contradicts this member's clock, so it should not lead.
    pub(super) is_wrong: bool,
    pub(super) warning: Option<String>,
}

impl ClockComparison {
    /// Withholds timestamps until the first comparison after [`ClockComparison::note_leader`].
    pub(super) fn begin(clock: &CheckedClock) -> Self {
        clock.allow(RangeInclusive::new(1, 0));
        Self {
            offset_ms: clock.offset_ms(now_ms(), Instant::now()),
            step: None,
            contradicted: None,
            searched: None,
            has_group_formed: false,
        }
    }

    /// Records that the group has a leader, before the reports of the next comparison are requested.
    pub(super) fn note_leader(&mut self) {
        self.has_group_formed = true;
    }

    /// Compares the clocks of a group with this many `voters`, and sets the timestamps that this member may issue.
    pub(super) fn update(&mut self, board: &HealthBoard, reports: &Reports, voters: usize) -> ClockVerdict {
        let (now, own) = (Instant::now(), board.clock.offset_ms(now_ms(), Instant::now()));
        let step_ms = own.saturating_sub(std::mem::replace(&mut self.offset_ms, own));
        self.step = (step_ms.abs() > MAX_SKEW_MS).then_some((now, step_ms)).or(self.step);
        self.step.take_if(|(at, _)| at.elapsed() > STEP_REPORT_PERIOD);
        let others = Vec::from_iter(reports.iter().filter_map(|(id, it)| Some((*id, it.clock_offset_ms?))));
        let allowed = allowed_offsets(others.iter().map(|(_, offset)| *offset).collect(), voters / 2 + 1);
        self.contradicted = (!allowed.contains(&own)).then(|| self.contradicted.unwrap_or(now));
        if self.has_group_formed {
            board.clock.allow(allowed);
        }
        // All clocks may be stepping together, which the next reports would show.
        let is_wrong = self.contradicted.is_some_and(|since| now - since >= board.response_timeout);
        let farthest = others
            .iter()
            .map(|(id, offset)| (*id, own.saturating_sub(*offset)))
            .max_by_key(|(_, ms)| ms.abs());
        let warning = match (farthest, self.step) {
            (Some((_, ahead_ms)), _) if is_wrong => Some(format!(
                "the clock is {} a majority of the members, so this member does not stamp transactions",
                difference(ahead_ms)
            )),
            (Some((id, ahead_ms)), _) if ahead_ms.abs() > MAX_SKEW_MS => {
                Some(format!("the clock is {} that of node {}", difference(ahead_ms), number_of(id)))
            }
            (None, Some((_, step_ms))) => Some(format!(
                "the clock has jumped {} its previous time, and no other member can confirm it",
                difference(step_ms)
            )),
            _ => None,
        };
        ClockVerdict { is_wrong, warning }
    }

    /// If a search is due, returns its result: a warning if the latest transaction of a database is in the future.
    pub(super) fn find_future_timestamps<E: Engine>(
        &mut self,
        committed: &Committed<E>,
    ) -> Option<Option<String>> {
        if self.contradicted.is_some() || self.searched.is_some_and(|at| at.elapsed() < SEARCH_INTERVAL) {
            return None;
        }
        self.searched = Some(Instant::now());
        let slots = committed.all();
        let ahead = slots.iter().map(|slot| (slot.tip().instant.saturating_sub(now_ms()), &slot.name));
        let mut ahead = Vec::from_iter(ahead.filter(|(ahead_ms, _)| *ahead_ms > 2 * MAX_SKEW_MS));
        ahead.sort_unstable_by(|a, b| b.cmp(a));
        let names =
            Vec::from_iter(ahead.iter().take(MAX_NAMES).map(|(_, name)| format!("'{name}'"))).join(", ");
        let more = ahead.len().saturating_sub(MAX_NAMES);
        let more = if more == 0 { String::new() } else { format!(" and {more} more") };
        Some(ahead.first().map(|(ahead_ms, _)| {
            format!(
                "the latest transaction of database {names}{more} is up to {} the clock; new transactions get the same time until then",
                difference(*ahead_ms)
            )
        }))
    }
}

/// The offsets that no `majority` of clocks contradicts. A majority does so if its clocks agree with each other, and
/// none of them agrees with the offset.
fn allowed_offsets(mut others: Vec<i64>, majority: usize) -> RangeInclusive<i64> {
    others.sort_unstable();
    let bounds = others.windows(majority).map(|clocks| (clocks[0], clocks[majority - 1]));
    let agreeing = bounds.filter(|(first, last)| last.saturating_sub(*first) <= MAX_SKEW_MS);
    agreeing.fold(i64::MIN..=i64::MAX, |allowed, (first, last)| {
        first.saturating_sub(MAX_SKEW_MS).max(*allowed.start())
            ..=last.saturating_add(MAX_SKEW_MS).min(*allowed.end())
    })
}

/// Such as `20 days ahead of` or `5 s behind`.
fn difference(ahead_ms: i64) -> String {
    let direction = if ahead_ms < 0 { "behind" } else { "ahead of" };
    match (ahead_ms.unsigned_abs() + 500) / 1_000 {
        seconds @ ..7_200 => format!("{seconds} s {direction}"),
        seconds @ ..172_800 => format!("{} hours {direction}", (seconds + 1_800) / 3_600),
        seconds => format!("{} days {direction}", (seconds + 43_200) / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_wrong_only_if_a_majority_agrees_against_it() {
        let mut random = fastrand::Rng::with_seed(7);
        let mut wrong = 0;
        for _ in 0..5_000 {
            let voters = random.usize(1..=7);
            let mut clock = || random.i64(-2..=2) * 2_500 + random.i64(-900..900);
            let own = clock();
            let others: Vec<i64> = (1..voters).map(|_| clock()).collect();
            let agree = |a: i64, b: i64| (a - b).abs() <= MAX_SKEW_MS;
            let is_contradicted = (0_u32..1 << others.len()).any(|subset| {
                let chosen =
                    Vec::from_iter((0..others.len()).filter(|at| subset >> at & 1 == 1).map(|at| others[at]));
                2 * chosen.len() > voters
                    && chosen.iter().all(|a| !agree(*a, own) && chosen.iter().all(|b| agree(*a, *b)))
            });
            assert_eq!(
                !allowed_offsets(others.clone(), voters / 2 + 1).contains(&own),
                is_contradicted,
                "{own} {others:?}"
            );
            wrong += usize::from(is_contradicted);
        }
        assert!(wrong > 100, "{wrong}");
    }
}
