//! The geometric mean and the worst of the ratios between Annals and the best baseline of each query.

use super::query::Query;
use crate::report::{ANNALS, Report};

/// A set of rows to summarize.
pub struct Group<'a> {
    /// its name in the summary
    pub name: &'a str,
    /// selects the queries of this `:kind`
    pub kind: Option<&'a str>,
    /// the suffix of the rows of Annals
    pub suffix: &'a str,
    /// the suffix of the rows of the baselines
    pub baseline_suffix: &'a str,
    /// selects one baseline instead of the best
    pub baseline: Option<&'a str>,
}

impl Group<'_> {
    /// Adds a note with the ratios of time, Annals to baseline, unless no query has both figures.
    pub fn summarize(&self, report: &mut Report, suite: &str, queries: &[Query]) {
        let selected =
            queries.iter().filter(|query| self.kind.is_none() || query.kind.as_deref() == self.kind);
        let ratios: Vec<(f64, &str)> = selected
            .filter_map(|query| Some((self.ratio(report, suite, &query.row)?, &*query.row)))
            .collect();
        let Some((worst, row)) = ratios.iter().max_by(|x, y| x.0.total_cmp(&y.0)) else { return };
        let mean = (ratios.iter().map(|(ratio, _)| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
        let (name, count, baseline) = (self.name, ratios.len(), self.baseline.unwrap_or("the best baseline"));
        let figures = format!("geometric mean {mean:.2}, worst {worst:.2} ({row})");
        report.note(suite, &format!("{name}, {count} queries, time relative to {baseline}: {figures}"));
    }

    fn ratio(&self, report: &Report, suite: &str, row: &str) -> Option<f64> {
        let lines = |suffix: &str| {
            let row = format!("{row}{suffix}");
            report.lines().iter().filter(move |line| line.suite == suite && line.row == row)
        };
        let ours = lines(self.suffix).find(|line| line.system == ANNALS)?;
        let is_baseline =
            |system: &str| self.baseline.map_or(system != ANNALS, |baseline| system == baseline);
        let baselines = lines(self.baseline_suffix).filter(|line| is_baseline(&line.system));
        Some(ours.median / baselines.map(|line| line.median).min_by(f64::total_cmp)?)
    }
}
