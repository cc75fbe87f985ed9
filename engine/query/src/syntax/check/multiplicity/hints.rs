//! The errors for aggregates that have two readings. A hint has the corrected text of each, and that of SQL first.

use annals_edn::{Code, Error};

use super::aggregates::{Aggregated, Kind};
use super::model::{Cause, Hidden, Place, RowModel, Unnamed};
use super::rewrite::Additions;
use crate::syntax::ast::{At, Clause, Query, WindowClause};
use crate::syntax::clause_text::{self, joined};
use crate::values::variable::{VarId, VarSet};

/// The rows that an aggregate could count.
pub(super) struct Readings {
    /// the variables that tell all rows of a group apart
    pub row_keys: Vec<VarId>,
    /// those that tell the holders of its value apart
    pub holder_keys: Vec<VarId>,
    /// whether another column of `:find` has several values for one holder
    pub is_multiplied: bool,
}

/// A query in which some variables are named, if they were blanks, and added to `:with`.
struct Correction {
    /// the names of those variables
    names: String,
    /// the clauses that have changed, as they were and as they are
    clauses: Vec<(String, String)>,
}

pub(super) fn ambiguous_aggregate(
    model: &RowModel<'_>,
    aggregated: Aggregated,
    hidden: Option<&Hidden>,
    readings: &Readings,
) -> Error {
    let query = model.query();
    let subject = written(query, aggregated.value);
    let rows = Correction::new(model, &readings.row_keys, aggregated.value);
    let holders = Correction::new(model, &readings.holder_keys, aggregated.value);
    let every_row = hidden.map_or_else(|| rows.with(query), expose);
    let (message, other) = match aggregated.kind {
        Kind::EntityCount | Kind::ValueCount => (
            format!("the count of {subject} could be that of the rows, or that of its distinct values"),
            format!("to count distinct values, write (count-distinct {subject})"),
        ),
        Kind::Total if let Some(hidden) = hidden => (
            format!("{} merges equal values of {subject} before they are aggregated", hidden.within),
            format!("to count them once, {}", holders.with(query)),
        ),
        Kind::Total if !query.with.is_empty() => (
            format!(":with does not tell apart the rows that have equal values of {subject}"),
            format!("to count equal values once, add {subject} to :with"),
        ),
        Kind::Total => (
            format!("{subject} could be aggregated once for each row, or once for each {}", holders.names),
            match readings.is_multiplied {
                true => format!(
                    "to count it once for each {0}, move it to a query of its own, with :with {0}",
                    holders.names
                ),
                false => format!("to count it once for each {}, {}", holders.names, holders.with(query)),
            },
        ),
    };
    ambiguous(message, &every_row, &other, aggregated.at)
}

pub(super) fn hidden_in_window(
    model: &RowModel<'_>,
    over: &WindowClause,
    hidden: &Hidden,
    holders: &VarSet,
) -> Error {
    let named = holders.iter().filter(|var| model.unnamed(*var).is_none());
    let names = joined(named.map(|var| written(model.query(), var)));
    let message = format!("{} merges equal values before the window aggregates them", hidden.within);
    let other = format!("to count them once, bind them with a subquery that has :find {names} :with {names}");
    ambiguous(message, &expose(hidden), &other, over.at)
}

/// `blanks` tell the rows of the window apart. `filters` are those of them that could be meant as a test.
pub(super) fn ambiguous_window(
    model: &RowModel<'_>,
    over: &WindowClause,
    blanks: &[VarId],
    filters: &[VarId],
) -> Error {
    let every_row = Correction::new(model, blanks, over.result).replacements();
    let tests = Correction::new(model, filters, over.result).clauses.into_iter();
    let tests = Vec::from_iter(tests.map(|(clause, _)| format!("(or {clause}) for {clause}")));
    let other = match tests.is_empty() {
        true => "to count distinct values, write count-distinct".to_owned(),
        false => format!("to count the rows that differ only there once, write {}", tests.join(" and ")),
    };
    let message = "the window could count the rows that differ only in a _ separately, or once".to_owned();
    ambiguous(message, &every_row, &other, over.at)
}

fn ambiguous(message: String, every_row: &str, other: &str, at: At) -> Error {
    Error::new(Code::AmbiguousAggregate, message)
        .at(at.0)
        .hint(format!("to count every row, {every_row}; {other}"))
}

/// How to keep the rows apart that a rule, an `or` or a subquery merges.
fn expose(hidden: &Hidden) -> String {
    let within = &hidden.within;
    match &hidden.cause {
        Cause::Local(Some(name)) => format!("return {name} from {within} too, and bind it"),
        Cause::Local(None) => {
            format!("give each value's entity or position in {within} a variable, and return it too")
        }
        Cause::Branches => {
            format!("return a variable from {within} that differs by branch, as with [(ground 1) ?branch]")
        }
    }
}

/// `var` as the query spells it. The name of a generated variable ends with its expression.
fn written(query: &Query, var: VarId) -> String {
    let name = query.name(var).as_str();
    name[name.find('(').unwrap_or(0)..].to_owned()
}

impl Correction {
    /// `fallback` is named if there are no `vars`.
    fn new(model: &RowModel<'_>, vars: &[VarId], fallback: VarId) -> Correction {
        let (query, mut additions) = (model.query(), Additions::default());
        let vars = if vars.is_empty() { &[fallback][..] } else { vars };
        additions.add_to_with(model, vars);
        let mut corrected = Query { with: Vec::new(), ..query.clone() };
        additions.apply(&mut corrected);
        let place = |var: &VarId| match model.unnamed(*var) {
            Some(Unnamed::Blank(Place::Clause(at), _)) => Some(at),
            _ => None,
        };
        let mut places = Vec::from_iter(vars.iter().filter_map(place));
        places.sort_unstable();
        places.dedup();
        let (before, after) = (numbered(&query.clauses), numbered(&corrected.clauses));
        let texts =
            |at: usize| (clause_text::clause(query, before[at]), clause_text::clause(&corrected, after[at]));
        Correction {
            names: joined(corrected.with.iter().map(|var| written(&corrected, *var))),
            clauses: places.into_iter().map(texts).collect(),
        }
    }

    fn replacements(&self) -> String {
        let replacements = self.clauses.iter().map(|(before, after)| format!("{after} for {before}"));
        format!("write {}", Vec::from_iter(replacements).join(" and "))
    }

    /// The instruction to make the correction in `query`.
    fn with(&self, query: &Query) -> String {
        let verb = if query.with.is_empty() { "add" } else { "write" };
        match self.clauses.is_empty() {
            true => format!("{verb} :with {}", self.names),
            false => format!("{}, and {verb} :with {}", self.replacements(), self.names),
        }
    }
}

/// The clauses by their numbers in a [`Place`].
fn numbered(clauses: &[Clause]) -> Vec<&Clause> {
    let mut all = Vec::new();
    for clause in clauses {
        all.push(clause);
        if let Clause::Optional(optional) = clause {
            all.extend(numbered(&optional.clauses));
        }
    }
    all
}
