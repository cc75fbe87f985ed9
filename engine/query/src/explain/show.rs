//! Renders an explanation as EDN, or as text with one line per operator and its details below it.

use std::fmt::{self, Write};

use annals_edn::Edn;
use annals_edn::counted;

use super::{Actual, Explanation, Inner, Operator};
use crate::run::meter::Spent;

/// Lines longer than this are ignored when the numbers are aligned.
const WIDEST: usize = 72;

/// An estimate is flagged if it is off by more than this factor and by more than `WRONG_ROWS` rows.
const WRONG_TIMES: f64 = 10.0;
const WRONG_ROWS: f64 = 100.0;

impl Explanation {
    /// The top-level steps whose cardinality was misestimated, with their estimated and actual rows.
    fn misestimated(&self) -> impl Iterator<Item = (usize, f64, u64)> {
        let may_end_early = self.result.iter().any(|operator| operator.kind == "limit");
        self.operators.iter().enumerate().filter_map(move |(at, operator)| {
            let ((expected, _), made) = (operator.expected?, operator.actual.as_ref()?.rows_out);
            let exceeds = |more: f64, less: f64| more > less * WRONG_TIMES && more > less + WRONG_ROWS;
            // A pattern's estimate includes the selectivity of the comparisons that follow it.
            let is_filtered = self.operators.get(at + 1).is_some_and(|next| next.kind == "filter");
            let is_wrong = (exceeds(made as f64, expected) && !is_filtered)
                || (exceeds(expected, made as f64) && !may_end_early);
            is_wrong.then_some((operator.step?, expected, made))
        })
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let duplicates = if self.distinct { "no duplicates possible" } else { "duplicates removed" };
        let order = match &self.streams {
            Some(lead) => format!("streamed in order of {lead}"),
            None => "sorted at the end".to_owned(),
        };
        let (steps, rows) = (counted(self.steps, "step"), counted(about(self.rows), "row"));
        writeln!(out, "{steps}, about {rows} and {} expected; {order}; {duplicates}", time(self.nanos))?;
        if let Some(planned) = &self.planned {
            let from = if planned.cached { " (cached)" } else { "" };
            writeln!(out, "planned in {}{from}", time(planned.nanos as f64))?;
        }
        if let Some(ran) = &self.ran {
            let (rows, read) = (counted(ran.rows, "row"), counted(ran.datoms, "row"));
            let (produced, segments) = (counted(ran.produced, "row"), counted(ran.segments, "segment"));
            writeln!(
                out,
                "{rows} in {}; {read} read, {produced} produced; {segments}, {} bytes",
                time(ran.nanos as f64),
                ran.bytes
            )?;
        }
        for (step, expected, made) in self.misestimated() {
            writeln!(
                out,
                "misestimated: #{step} produced {}, expected about {}",
                counted(made, "row"),
                about(expected)
            )?;
        }
        writeln!(out)?;
        let mut lines = Vec::new();
        self.operators.iter().for_each(|operator| add(&mut lines, operator, 0));
        self.result.iter().for_each(|operator| add(&mut lines, operator, 0));
        let width = |line: &PlanLine| line.head.chars().count();
        let width =
            lines.iter().filter(|line| !line.tail.is_empty()).map(width).filter(|w| *w <= WIDEST).max();
        for PlanLine { head, tail } in &lines {
            let gap = width.unwrap_or(0).saturating_sub(head.chars().count());
            match tail.is_empty() {
                true => writeln!(out, "{head}")?,
                false => writeln!(out, "{head}{}  {tail}", " ".repeat(gap))?,
            }
        }
        Ok(())
    }
}

struct PlanLine {
    head: String,
    tail: String,
}

fn add(lines: &mut Vec<PlanLine>, operator: &Operator, depth: usize) {
    let indent = "  ".repeat(depth);
    let number = operator.step.map_or_else(|| "=>".to_owned(), |step| format!("#{step}"));
    let mut tail = String::new();
    if let Some((rows, nanos)) = operator.expected {
        let _ = write!(tail, "~{}  ~{}", counted(about(rows), "row"), time(nanos));
    }
    if let Some(actual) = &operator.actual {
        let gap = if tail.is_empty() { "" } else { "  | " };
        let _ = write!(tail, "{gap}{}", took(actual));
    }
    lines.push(PlanLine { head: format!("{indent}{number} {}", operator.text), tail });
    let mut below = Vec::new();
    if let Some(range) = &operator.range {
        below.push(format!("reads {range}"));
    }
    if !operator.keys.is_empty() && operator.kind == "look-up" {
        below.push(format!("by {}", operator.keys.join(" ")));
    }
    if !operator.binds.is_empty() {
        below.push(format!("binds {}", operator.binds.join(" ")));
    }
    if let Some(clause) = operator.clause.as_ref().filter(|clause| !operator.text.contains(*clause)) {
        below.push(format!("from {clause}"));
    }
    if let Some(rule) = &operator.rule {
        below.push(format!("in rule {rule}"));
    }
    if !below.is_empty() {
        lines.push(PlanLine { head: format!("{indent}     {}", below.join("; ")), tail: String::new() });
    }
    for Inner { label, operators } in &operator.inner {
        lines.push(PlanLine { head: format!("{indent}   {label}:"), tail: String::new() });
        operators.iter().for_each(|operator| add(lines, operator, depth + 2));
    }
}

fn took(actual: &Actual) -> String {
    let mut text = format!("{} -> {}", actual.rows_in, counted(actual.rows_out, "row"));
    let Some(spent) = &actual.spent else { return text };
    let _ = write!(text, "  {}", time(spent.nanos as f64));
    if spent.calls > 1 {
        let _ = write!(text, " in {} batches", spent.calls);
    }
    if spent.segments > 0 {
        let _ = write!(text, "  {}, {} bytes", counted(spent.segments, "segment"), spent.bytes);
    }
    text
}

/// Formats an estimated row count.
fn about(rows: f64) -> String {
    if rows > 0.0 && rows < 0.95 { format!("{rows:.1}") } else { format!("{rows:.0}") }
}

/// Formats nanoseconds in a readable unit.
fn time(nanos: f64) -> String {
    match nanos {
        n if n < 99_950.0 => format!("{:.1} µs", n / 1e3),
        n if n < 99_950_000.0 => format!("{:.2} ms", n / 1e6),
        n => format!("{:.2} s", n / 1e9),
    }
}

impl Explanation {
    /// Returns the plan as maps with keyword keys. Times are in microseconds, estimates are doubles, and counts are
    /// longs.
    #[must_use]
    pub fn to_edn(&self) -> Edn {
        let mut entries = vec![
            ("steps", long(self.steps as u64)),
            ("rows", double(self.rows)),
            ("us", double(self.nanos / 1e3)),
            ("order", Edn::keyword(if self.streams.is_some() { "streamed" } else { "sorted" })),
            ("distinct", Edn::bool(self.distinct)),
        ];
        if let Some(lead) = &self.streams {
            entries.push(("by", symbol(lead)));
        }
        if let Some(planned) = &self.planned {
            let us = double(planned.nanos as f64 / 1e3);
            entries.push(("plan", map(vec![("cached", Edn::bool(planned.cached)), ("us", us)])));
        }
        if let Some(ran) = &self.ran {
            let run = vec![
                ("rows", long(ran.rows)),
                ("us", double(ran.nanos as f64 / 1e3)),
                ("datoms", long(ran.datoms)),
                ("produced", long(ran.produced)),
                ("segments", long(ran.segments)),
                ("bytes", long(ran.bytes)),
            ];
            entries.push(("run", map(run)));
        }
        let wrong: Vec<Edn> = self.misestimated().map(|(step, ..)| long(step as u64)).collect();
        if !wrong.is_empty() {
            entries.push(("misestimated", Edn::vector(wrong)));
        }
        entries.push(("operators", all(&self.operators)));
        entries.push(("result", all(&self.result)));
        map(entries)
    }
}

fn all(operators: &[Operator]) -> Edn {
    Edn::vector(operators.iter().map(operator).collect())
}

fn operator(operator: &Operator) -> Edn {
    let mut entries = Vec::new();
    if let Some(step) = operator.step {
        entries.push(("step", long(step as u64)));
    }
    entries.push(("operator", Edn::keyword(operator.kind)));
    entries.push(("text", Edn::string(operator.text.clone())));
    let texts = [("clause", &operator.clause), ("rule", &operator.rule), ("range", &operator.range)];
    for (name, text) in texts {
        if let Some(text) = text {
            entries.push((name, Edn::string(text.clone())));
        }
    }
    if let Some(index) = operator.index {
        entries.push(("index", Edn::keyword(index)));
    }
    for (name, vars) in [("keys", &operator.keys), ("binds", &operator.binds)] {
        if !vars.is_empty() {
            entries.push((name, Edn::vector(vars.iter().map(|var| symbol(var)).collect())));
        }
    }
    if let Some((rows, nanos)) = operator.expected {
        entries.extend([("rows", double(rows)), ("us", double(nanos / 1e3))]);
    }
    if let Some(actual) = &operator.actual {
        entries.push(("actual", taken(actual)));
    }
    if !operator.inner.is_empty() {
        let inner = |inner: &Inner| {
            map(vec![("label", Edn::string(inner.label.clone())), ("operators", all(&inner.operators))])
        };
        entries.push(("inner", Edn::vector(operator.inner.iter().map(inner).collect())));
    }
    map(entries)
}

fn taken(actual: &Actual) -> Edn {
    let mut entries = vec![("in", long(actual.rows_in)), ("out", long(actual.rows_out))];
    if let Some(Spent { calls, nanos, segments, bytes }) = actual.spent {
        entries.extend([
            ("batches", long(calls)),
            ("us", double(nanos as f64 / 1e3)),
            ("segments", long(segments)),
            ("bytes", long(bytes)),
        ]);
    }
    map(entries)
}

fn map(entries: Vec<(&'static str, Edn)>) -> Edn {
    Edn::map(entries.into_iter().map(|(name, value)| (Edn::keyword(name), value)).collect())
}

fn long(n: u64) -> Edn {
    Edn::long(n.try_into().unwrap_or(i64::MAX))
}

/// Rounds to one decimal place, which is enough for estimates and times.
fn double(x: f64) -> Edn {
    Edn::double((x * 10.0).round() / 10.0)
}

/// A variable as a symbol, or a constant as its text.
fn symbol(name: &str) -> Edn {
    match name.starts_with('?') {
        true => Edn::symbol(name),
        false => Edn::string(name.to_owned()),
    }
}
