//! The figures of a case, and the Markdown table of a run.
//!
//! A case runs in a process of its own, and passes its cells to the parent in a file.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::probes::{Pause, Route};
use super::table::{Case, ETCD_SUFFIX, Expected};

const FILE: &str = "figures";
const COLUMNS: [&str; 10] = [
    "Case",
    "Writes (s)",
    "Reads (s)",
    "Latency",
    "Elections",
    "Unready",
    "Missed goals",
    "etcd writes (s)",
    "etcd reads (s)",
    "etcd elections",
];
const ANNALS_CELLS: usize = 6;
const ETCD_CELLS: usize = 3;
const PAUSE_GOAL: Duration = Duration::from_secs(10);
const SLOWDOWN_GOAL: f64 = 2.0;
const KILLED_LEADER_GOAL: Duration = Duration::from_millis(500);
const PAUSED_PEER_GOAL: Duration = Duration::from_secs(3);

/// The measurements of one round.
pub(super) struct Figures {
    pub(super) pauses: Vec<Pause>,
    /// The latency after recovery relative to before the fault, or `None` without a recovery.
    pub(super) slowdown: Option<f64>,
    /// The increase of the Raft term.
    pub(super) elections: u64,
    /// The number of servers that were unready at some time.
    pub(super) unready: usize,
}

impl Figures {
    /// The round with the median pause in writes.
    pub(super) fn median(rounds: &[Figures]) -> &Figures {
        let mut sorted: Vec<_> = rounds.iter().collect();
        sorted
            .sort_by_key(|round| round.longest(|pause| pause.request.is_write()).map(|pause| pause.duration));
        sorted[sorted.len() / 2]
    }

    pub(super) fn save(&self, folder: &Path, case: &Case) -> Result<()> {
        let (writes, reads, elections) = (self.cell(true), self.cell(false), self.elections.to_string());
        let slowdown = self.slowdown.map_or(String::new(), |ratio| format!("{ratio:.1}×"));
        let cells = match case.is_etcd {
            true => vec![writes, reads, elections],
            false => {
                vec![writes, reads, slowdown, elections, self.unready.to_string(), self.missed_goals(case)]
            }
        };
        Ok(std::fs::write(folder.join(FILE), cells.join("\t"))?)
    }

    fn longest(&self, filter: impl Fn(&Pause) -> bool) -> Option<&Pause> {
        self.pauses.iter().filter(|pause| filter(pause)).max_by_key(|pause| pause.duration)
    }

    /// The longest pause on each route.
    fn cell(&self, is_write: bool) -> String {
        let on_route = |route| {
            let pause = self.longest(|pause| pause.route == route && pause.request.is_write() == is_write)?;
            Some(format!("{}{:.2}", if pause.is_ongoing { ">" } else { "" }, pause.duration.as_secs_f64()))
        };
        [Route::Client, Route::Balancer].into_iter().filter_map(on_route).collect::<Vec<_>>().join(" / ")
    }

    fn missed_goals(&self, case: &Case) -> String {
        if !matches!(case.expected(), Expected::Recovery(_)) {
            return String::new();
        }
        let exceeds = |goal, filter: fn(&Pause) -> bool| {
            self.longest(filter).filter(|pause| pause.duration > goal).map(|_| format!("{goal:?}"))
        };
        let specific = match case.name.as_str() {
            "killed.leader" => exceeds(KILLED_LEADER_GOAL, |pause| pause.request.is_write()),
            "paused.peer" => {
                exceeds(PAUSED_PEER_GOAL, |pause| !pause.request.is_write() && pause.route == Route::Client)
            }
            _ => None,
        };
        let slowdown =
            self.slowdown.is_some_and(|ratio| ratio > SLOWDOWN_GOAL).then(|| format!("{SLOWDOWN_GOAL}×"));
        [exceeds(PAUSE_GOAL, |_| true), specific, slowdown]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// How a case ended.
pub struct Outcome {
    /// The name of the case.
    pub name: String,
    /// Whether every expectation was met.
    pub has_passed: bool,
    /// Empty if the case failed before it had figures.
    pub cells: Vec<String>,
}

/// The cells that a case has left in its folder.
#[must_use]
pub fn cells(folder: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(folder.join(FILE));
    text.map(|text| text.split('\t').map(str::to_owned).collect()).unwrap_or_default()
}

/// A table with one row per case, and etcd's figures next to those of Annals.
#[must_use]
pub fn markdown(outcomes: &[Outcome]) -> String {
    let find = |name: &str| outcomes.iter().find(|outcome| outcome.name == name);
    let cells = |name: &str, count: usize| {
        let mut cells = find(name).map_or(Vec::new(), |outcome| outcome.cells.clone());
        cells.resize(count, String::new());
        if find(name).is_some_and(|outcome| !outcome.has_passed) {
            cells[count - 1] = format!("**failed** {}", cells[count - 1]).trim_end().to_owned();
        }
        cells.join(" | ")
    };
    let mut table = format!("| {} |\n|---|{}\n", COLUMNS.join(" | "), "--:|".repeat(COLUMNS.len() - 1));
    for outcome in outcomes {
        let name = outcome.name.trim_end_matches(ETCD_SUFFIX);
        if name == outcome.name || find(name).is_none() {
            let etcd = cells(&format!("{name}{ETCD_SUFFIX}"), ETCD_CELLS);
            table += &format!("| `{name}` | {} | {etcd} |\n", cells(name, ANNALS_CELLS));
        }
    }
    table
}
