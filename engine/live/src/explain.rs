//! Reports what a subscription watches, and what a change costs.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use annals_db::reads::{ReadSet, Recorder};
use annals_db::{AttrId, Db};
use annals_edn::counted;
use annals_edn::{Edn, Keyword, Node};
use annals_query::Explanation;
use annals_query::ast::FindShape;

use crate::Result;
use crate::answer::Answer;
use crate::evaluate::evaluate;
use crate::subject::{Context, Definition, Subject};

/// The description of a subscription. `Display` formats it as text, and [`Report::to_edn`] as data.
pub struct Report {
    /// the plan of its query
    plan: Option<Explanation>,
    answer: Arc<Answer>,
    /// why a change evaluates the whole result, as a keyword and in words
    unsliced: Option<(&'static str, &'static str)>,
    /// by attribute; `None` stands for all of them
    watched: BTreeMap<Option<Keyword>, Watched>,
}

/// The reads of one attribute.
#[derive(Default)]
struct Watched {
    is_whole: bool,
    entities: usize,
    values: usize,
    ranges: usize,
}

/// Evaluates `definition` on `db`, and describes it. The report depends on facts that a policy would hide.
///
/// # Errors
/// Any error of the evaluation.
pub fn explain(definition: &dyn Definition, db: &Db, context: &Context<'_>) -> Result<Report> {
    let evaluated = evaluate(definition, db, context)?;
    if let Some(error) = evaluated.answer.error() {
        return Err(error.clone());
    }
    let subject = definition.bind(&db.recorded(Arc::new(Recorder::new(0))))?;
    let plan = subject.query().map(|(prepared, arguments)| prepared.explain(arguments, None)).transpose()?;
    let unsliced = why_unsliced(&subject, &evaluated.answer, context.limits.slice_rows);
    let mut report = Report { plan, answer: evaluated.answer, unsliced, watched: BTreeMap::new() };
    evaluated.watches.iter().for_each(|(_, reads)| report.add(db, reads));
    Ok(report)
}

fn why_unsliced(
    subject: &Subject,
    answer: &Answer,
    slice_rows: usize,
) -> Option<(&'static str, &'static str)> {
    let [part] = &answer.parts[..] else { return None };
    let Some((prepared, _)) = subject.query() else { return Some(("pull", "it is a pull")) };
    let query = &prepared.checked().query;
    Some(match prepared.partitioning_column() {
        None if query.aggregates() => ("aggregate", "it has an aggregate"),
        None if query.has_windows() => ("aggregate", "it has a window"),
        None if query.limit.is_some() || query.offset > 0 => ("limit", "it has a limit or an offset"),
        None if !query.order_by.is_empty() => ("order", "it has :order-by"),
        None if matches!(query.find.shape, FindShape::Scalar | FindShape::Tuple) => {
            ("limit", "it returns only the first row")
        }
        None => ("order", "its rows are sorted by an optional value"),
        Some(_) if part.found <= slice_rows * 2 => ("small", "it is not larger than one slice"),
        Some(_) if part.whole_up_to == 0 => ("order", "its rows are not sorted by an entity"),
        Some(_) => ("reads", "each slice would read too much of it"),
    })
}

impl Report {
    fn add(&mut self, db: &Db, reads: &ReadSet) {
        let ident =
            |a: Option<AttrId>| a.map(|a| db.schema().attribute(a).map(|attribute| attribute.ident.clone()));
        // A schema-on-read database can be asked for an attribute that does not exist yet.
        let mut add = |a: Option<AttrId>, change: &dyn Fn(&mut Watched)| match ident(a) {
            Some(None) => {}
            ident => change(self.watched.entry(ident.flatten()).or_default()),
        };
        reads.entities().for_each(|(a, entities)| add(a, &|watched| watched.entities += entities.len()));
        reads
            .values()
            .iter()
            .chain(reads.words())
            .for_each(|(a, _)| add(Some(*a), &|watched| watched.values += 1));
        for region in reads.regions() {
            // The ranges of the slices add up to the whole attribute.
            let is_whole =
                region.has_all_values() && (region.has_all_entities() || *region.entities.start() == 0);
            add(region.attribute, &|watched| {
                watched.is_whole |= is_whole;
                watched.ranges += 1;
            });
        }
    }

    /// The rows and the watched keys of the largest slice.
    fn largest_slice(&self) -> (usize, usize) {
        self.answer.parts.iter().fold((0, 0), |most, part| (most.0.max(part.rows), most.1.max(part.reads)))
    }

    /// The report as a map with keyword keys.
    #[must_use]
    pub fn to_edn(&self) -> Edn {
        let count = |number: usize| Edn::long(number as i64);
        let map = |entries: Vec<(&str, Edn)>| {
            Edn::map(entries.into_iter().map(|(key, value)| (Edn::keyword(key), value)).collect())
        };
        let watched = self.watched.iter().map(|(attribute, watched)| {
            map(vec![
                ("attribute", Edn::new(attribute.clone().map_or(Node::Nil, Node::Keyword))),
                ("whole", Edn::new(Node::Bool(watched.is_whole))),
                ("entities", count(watched.entities)),
                ("values", count(watched.values)),
                ("ranges", count(watched.ranges)),
            ])
        });
        let (rows, reads) = self.largest_slice();
        let mut change = vec![("rows", count(rows)), ("reads", count(reads))];
        change.push(("evaluates", Edn::keyword(if self.unsliced.is_some() { "result" } else { "slice" })));
        change.extend(self.unsliced.map(|(reason, _)| ("reason", Edn::keyword(reason))));
        let mut entries = vec![
            ("rows", count(self.answer.rows())),
            ("slices", count(self.answer.slices())),
            ("bytes", count(self.answer.bytes())),
            ("change", map(change)),
            ("watches", Edn::vector(watched.collect())),
        ];
        entries.extend(self.plan.as_ref().map(|plan| ("plan", plan.to_edn())));
        map(entries)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(plan) = &self.plan {
            writeln!(f, "{}\n", plan.to_string().trim_end())?;
        }
        let (answer, (rows, reads)) = (&self.answer, self.largest_slice());
        let (total, slices) = (counted(answer.rows(), "row"), counted(answer.slices(), "slice"));
        writeln!(f, "subscription: {total} in {slices}, about {} KiB", answer.bytes().div_ceil(1024))?;
        let cost = format!("{}, {}", counted(rows, "row"), counted(reads, "key"));
        match self.unsliced {
            Some((_, reason)) => {
                writeln!(f, "a change evaluates the whole result ({cost}), because {reason}")?
            }
            None => writeln!(f, "a change evaluates each slice that read it (up to {cost})")?,
        }
        writeln!(f, "watches:")?;
        for (attribute, Watched { is_whole, entities, values, ranges }) in &self.watched {
            let name = attribute.as_ref().map_or_else(|| "every attribute".to_owned(), ToString::to_string);
            let parts = [(entities, "entity"), (values, "value"), (ranges, "range")];
            let parts =
                parts.iter().filter(|(count, _)| **count > 0).map(|(count, noun)| counted(**count, noun));
            let reads = if *is_whole { "all datoms".to_owned() } else { Vec::from_iter(parts).join(", ") };
            writeln!(f, "  {name}: {reads}")?;
        }
        Ok(())
    }
}
