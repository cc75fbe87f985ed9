//! Finds likely mistakes in valid queries and pull patterns (docs/design/warnings.md). It never changes a result.
//!
//! The checks read only the text, the arguments and the schema, so they reveal nothing that a policy hides. A query is
//! analyzed once, and [`QueryChecks`] keeps what remains to be tested for the arguments of each run. The checks are in
//! [`comparisons`], [`joins`] and [`pulls`], and [`spelling`] recognizes typos.

mod comparisons;
mod joins;
pub(crate) mod pulls;
mod spelling;

use std::sync::Arc;

use annals_db::{Attribute, Db};
use annals_edn::{Error, Span};
use annals_edn::{WARNING, WarningCode};

use self::comparisons::InputTest;
use crate::functions::Function;
use crate::syntax::ast::{
    Arg, Call, Clause, ConstId, FindElem, Pattern, PullSpec, Query, SourceId, Term, VarId, visit_clauses,
};
use crate::syntax::check::{CheckedQuery, Given};
use crate::syntax::parse::{parse, variable};
use crate::syntax::pull_pattern::Pattern as PullPattern;
use crate::values::argument::Argument;

/// The maximum number of warnings with one code.
pub const MAX_WARNINGS: usize = 10;
/// The maximum number of tests of inputs in one run, and of unknown attributes that are compared with the schema.
const MAX_TESTS: usize = 32;
/// The checks that take quadratic time skip a query with more variables or clauses.
const MAX_ANALYZED: usize = 256;

/// The outcome of analyzing a query for one schema.
#[derive(Default)]
pub(crate) struct QueryChecks {
    warnings: Vec<Error>,
    input_tests: Vec<InputTest>,
    /// the inputs that are pull patterns, each with the index of its database
    pattern_inputs: Vec<(usize, usize)>,
    /// the number of clauses so far that name an unknown attribute
    unknown_attributes: usize,
}

/// A query or a nested query, with what the checks need to know about it.
struct AnalyzedQuery<'a> {
    query: &'a Query,
    /// by source number
    databases: Vec<Option<&'a Db>>,
    given: &'a [Given],
    /// The inputs of a nested query are not arguments of the request.
    is_nested: bool,
}

impl QueryChecks {
    /// Analyzes `checked`. Of `args`, only the schemas of the databases are used.
    pub(crate) fn new(checked: &CheckedQuery, args: &[Argument]) -> QueryChecks {
        let query = &checked.query;
        let databases = query.sources.iter().map(|source| database(args, source.input)).collect();
        let mut checks = QueryChecks::default();
        let analyzed = AnalyzedQuery { query, databases, given: &checked.given, is_nested: false };
        checks.analyze(&analyzed);
        checks
    }

    /// The warnings about a run with `args`.
    pub(crate) fn warnings(&self, args: &[Argument]) -> Vec<Error> {
        let mut warnings = self.warnings.clone();
        for test in &self.input_tests {
            test.apply(args).into_iter().for_each(|warning| add(&mut warnings, warning));
        }
        for (input, source) in &self.pattern_inputs {
            if let (Some(Argument::Form(form)), Some(db)) = (args.get(*input), database(args, *source))
                && let Ok(pattern) = PullPattern::parse(form)
            {
                pulls::pattern_warnings(db, &pattern)
                    .into_iter()
                    .for_each(|warning| add(&mut warnings, warning));
            }
        }
        warnings
    }

    fn analyze(&mut self, analyzed: &AnalyzedQuery<'_>) {
        let query = analyzed.query;
        comparisons::check(analyzed, self);
        if query.vars.len() <= MAX_ANALYZED && query.clauses.len() <= MAX_ANALYZED {
            joins::check(analyzed).into_iter().for_each(|warning| self.add(warning));
        }
        for element in &query.find.elements {
            let FindElem::Pull { source, pattern, .. } = element else { continue };
            match (pattern, analyzed.database(*source)) {
                (PullSpec::Input(input), _) if !analyzed.is_nested => {
                    self.pattern_inputs.push((*input, query.sources[usize::from(source.0)].input));
                }
                (PullSpec::Literal(pattern), Some(db)) => {
                    pulls::pattern_warnings(db, pattern).into_iter().for_each(|warning| self.add(warning));
                }
                _ => {}
            }
        }
        let rules = query.rules.iter().flat_map(|rule| &rule.branches).map(|branch| &branch.clauses);
        for clauses in std::iter::once(&query.clauses).chain(rules) {
            visit_clauses(clauses, &mut |clause| self.clause(analyzed, clause));
        }
    }

    fn clause(&mut self, analyzed: &AnalyzedQuery<'_>, clause: &Clause) {
        match clause {
            Clause::Pattern(pattern) => {
                if let Term::Const(name) = pattern.a() {
                    self.attribute(analyzed, pattern.source, name);
                }
                analyzed
                    .variable_in_literal(&pattern.terms)
                    .into_iter()
                    .for_each(|warning| self.add(warning));
            }
            Clause::Rule(call) => {
                analyzed.variable_in_literal(&call.args).into_iter().for_each(|warning| self.add(warning));
            }
            Clause::Predicate(call) | Clause::Function(call, _) => match (call.function, &call.args[..]) {
                (Function::Query, _) => self.nested(analyzed, call),
                (Function::Missing | Function::GetElse, [Arg::Source(source), _, Arg::Const(name), ..]) => {
                    self.attribute(analyzed, *source, *name);
                }
                _ => {}
            },
            Clause::Not(_) | Clause::Or(_) | Clause::Optional(_) | Clause::Given(_) | Clause::Window(_) => {}
        }
    }

    /// Except in `missing?`, an unknown attribute is an error, unless attributes are created on first use.
    fn attribute(&mut self, analyzed: &AnalyzedQuery<'_>, source: SourceId, name: ConstId) {
        let form = analyzed.query.constant(name);
        if let (Some(db), Some(name)) = (analyzed.database(source), form.as_keyword())
            && db.schema().entid(name).is_none()
            && self.unknown_attributes < MAX_TESTS
        {
            self.unknown_attributes += 1;
            pulls::unknown_attribute(db, name)
                .into_iter()
                .for_each(|warning| self.add(warning.at(form.span)));
        }
    }

    fn nested(&mut self, outer: &AnalyzedQuery<'_>, call: &Call) {
        let Some((Arg::Const(id), args)) = call.args.split_first() else { return };
        let form = outer.query.constant(*id);
        let Ok(query) = parse(form) else { return };
        let database = |input: usize| match args.get(input)? {
            Arg::Source(source) => outer.database(*source),
            _ => None,
        };
        let databases = query.sources.iter().map(|source| database(source.input)).collect();
        let mut inner = QueryChecks::default();
        inner.analyze(&AnalyzedQuery { query: &query, databases, given: &[], is_nested: true });
        // The body of a stored function has no positions in this request, and is not the caller's to correct.
        let is_written_here = |warning: &Error| warning.span().is_some_and(|span| contains(call.at.0, span));
        inner.warnings.into_iter().filter(is_written_here).for_each(|warning| self.add(warning));
    }

    fn add(&mut self, warning: Error) {
        add(&mut self.warnings, warning);
    }
}

impl<'a> AnalyzedQuery<'a> {
    /// The database of a source. Rules have a known one only if the query has no other.
    fn database(&self, source: SourceId) -> Option<&'a Db> {
        match (source, &self.databases[..]) {
            (SourceId::CALLER, [only]) => *only,
            (source, databases) => *databases.get(usize::from(source.0))?,
        }
    }

    fn attribute(&self, pattern: &Pattern) -> Option<&'a Arc<Attribute>> {
        let Term::Const(name) = pattern.a() else { return None };
        self.database(pattern.source)?.schema().attribute_of(self.query.constant(name).as_keyword()?)
    }

    /// The variable as it is written. Validation gives the resolved value of an input its own number.
    fn written(&self, var: VarId) -> VarId {
        self.given.iter().find(|given| given.resolved == var).map_or(var, |given| given.given)
    }

    /// The variable at a position of a pattern, as it is written.
    fn variable(&self, term: Term) -> Option<VarId> {
        if let Term::Var(var) = term { Some(self.written(var)) } else { None }
    }

    fn variable_in_literal(&self, terms: &[Term]) -> Option<Error> {
        let items = terms.iter().filter_map(|term| match term {
            Term::Const(id) => self.query.constant(*id).as_seq(),
            _ => None,
        });
        let (item, name) = items.flatten().find_map(|item| Some((item, variable(item)?)))?;
        let message = format!("{name} is inside a literal, so it is a symbol and not the variable's value");
        let hint = format!(
            "build the value with a function, [(tuple … {name}) ?key], or match it in its own pattern"
        );
        Some(WarningCode::VariableInLiteral.warning(message, hint).at(item.span))
    }
}

/// Adds a warning, unless it is a duplicate or its code has too many. One code can be ignored without losing the others.
fn add(warnings: &mut Vec<Error>, warning: Error) {
    let alike = warnings.iter().filter(|known| known.detail(WARNING) == warning.detail(WARNING));
    if alike.clone().count() < MAX_WARNINGS && alike.clone().all(|known| known.message() != warning.message())
    {
        warnings.push(warning);
    }
}

fn database(args: &[Argument], input: usize) -> Option<&Db> {
    if let Some(Argument::Db(db)) = args.get(input) { Some(db) } else { None }
}

fn contains(outer: Span, inner: Span) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}
