//! Checks the inputs of a query against its arguments.

use annals_edn::{Code, Error, Node, Span, Symbol};

use super::InputShape;
use crate::functions::Function;
use crate::syntax::ast::{Arg, Call, Clause, FindElem, Input, Pattern, Query, SourceId, Term};

/// The maximum number of terms in a database pattern.
const MAX_TERMS: usize = 5;

/// Checks the number and kinds of the arguments. Returns whether each source is a database.
pub(crate) fn check(query: &Query, inputs: &[InputShape]) -> Result<Vec<bool>, Error> {
    let (wanted, given) = (query.inputs.len(), inputs.len());
    if given < wanted {
        let span = span(&query.inputs[given]);
        let error = Error::new(
            Code::TooFewInputs,
            format!("wrong number of query inputs: expected {wanted}, got {given}"),
        );
        return Err(error.at(span).hint("pass one argument for each input of :in, in the same order"));
    }
    if given > wanted {
        let message = format!("wrong number of query inputs: expected {wanted}, got {given}");
        return Err(
            Error::new(Code::ArgsMismatch, message).hint("declare an input in :in for every argument")
        );
    }
    for (input, shape) in query.inputs.iter().zip(inputs) {
        if let (InputShape::Db(_), Input::Rules(at) | Input::Pull(_, at) | Input::Binding(_, at)) =
            (shape, input)
        {
            let error = Error::new(
                Code::InvalidArgument,
                "a database was passed for an input that is not a data source",
            );
            return Err(error.at(at.0).hint("start the name of a data source with $"));
        }
    }
    let is_db = |source: &crate::syntax::ast::Source| matches!(inputs[source.input], InputShape::Db(_));
    Ok(query.sources.iter().map(is_db).collect())
}

/// The position of an input in `:in`.
pub(crate) fn span(input: &Input) -> Span {
    match input {
        Input::Source(_, at) | Input::Rules(at) | Input::Pull(_, at) | Input::Binding(_, at) => at.0,
    }
}

/// Checks that sources are databases where required, and that database patterns have at most five terms.
pub(crate) fn check_sources(query: &Query, databases: &[bool]) -> Result<(), Error> {
    let is_db = |source: SourceId| databases.get(source.0 as usize).copied();
    for elem in &query.find.elements {
        if let FindElem::Pull { source, at, .. } = elem
            && is_db(*source) == Some(false)
        {
            return Err(not_a_database("pull", at.0));
        }
    }
    let rules = query.rules.iter().flat_map(|rule| &rule.branches).map(|branch| branch.clauses.as_slice());
    for clauses in std::iter::once(query.clauses.as_slice()).chain(rules) {
        super::calls::visit(clauses, &mut |clause| match clause {
            Clause::Pattern(pattern)
                if pattern.terms.len() > MAX_TERMS && is_db(pattern.source) == Some(true) =>
            {
                Err(Error::new(Code::InvalidClause, "a pattern on a database can have at most five terms")
                    .at(pattern.at.0)
                    .hint("the terms are entity, attribute, value, transaction and operation"))
            }
            Clause::Pattern(pattern)
                if is_db(pattern.source) == Some(true)
                    && let Term::Const(id) = pattern.e()
                    && let Node::Symbol(name) = &query.constant(id).node =>
            {
                Err(no_rule(name, pattern))
            }
            Clause::Predicate(call) | Clause::Function(call, _) => check_call(call, &is_db),
            _ => Ok(()),
        })?;
    }
    check_rules(query)
}

/// The error for `[name ?x]` in a query without rules.
fn no_rule(name: &Symbol, pattern: &Pattern) -> Error {
    let hint = match Function::resolve(name, pattern.terms.len() - 1) {
        Ok(_) => format!("enclose a function call in its own brackets: [({name} …)]"),
        Err(_) => {
            "to call a rule, add % to :in and pass the rules; a variable must start with a question mark"
                .to_owned()
        }
    };
    Error::new(Code::UnknownRule, format!("{name} is neither a known rule nor an entity"))
        .at(pattern.at.0)
        .with("rule", name)
        .hint(hint)
}

/// Rejects a call of a rule that reads a source if the query has no default source.
fn check_rules(query: &Query) -> Result<(), Error> {
    let mut sourceless = Vec::new();
    super::calls::visit(&query.clauses, &mut |clause| {
        sourceless.extend(match clause {
            Clause::Rule(call) if call.source == SourceId::CALLER => Some(call.clone()),
            _ => None,
        });
        Ok(())
    })?;
    if sourceless.is_empty() {
        return Ok(());
    }
    let reading = reading(query);
    let Some(call) = sourceless.iter().find(|call| reading[call.rule]) else { return Ok(()) };
    let message = format!("rule {} reads a database, but the query has no default data source", call.name);
    let source = query.sources.first().map_or("$db", |source| source.name.as_str());
    Err(Error::new(Code::InvalidDataSource, message)
        .at(call.at.0)
        .hint(format!("add $ to :in, or specify the data source: ({source} {} …)", call.name)))
}

/// For each rule, whether it reads its caller's source, directly or through other rules.
fn reading(query: &Query) -> Vec<bool> {
    let mut reads = vec![false; query.rules.len()];
    loop {
        let known = reads.clone();
        for (rule, reads) in query.rules.iter().zip(&mut reads) {
            for branch in &rule.branches {
                super::calls::visit(&branch.clauses, &mut |clause| {
                    *reads |= match clause {
                        Clause::Pattern(_) => true,
                        Clause::Predicate(call) | Clause::Function(call, _) => {
                            call.args.contains(&Arg::Source(SourceId::CALLER))
                        }
                        Clause::Rule(call) => known[call.rule],
                        Clause::Not(_)
                        | Clause::Or(_)
                        | Clause::Optional(_)
                        | Clause::Given(_)
                        | Clause::Window(_) => false,
                    };
                    Ok(())
                })
                .expect("the visitor refuses nothing");
            }
        }
        if reads == known {
            return reads;
        }
    }
}

fn check_call(call: &Call, is_db: &impl Fn(SourceId) -> Option<bool>) -> Result<(), Error> {
    let reads_one = call.function.reads() && call.function != Function::Query;
    for (position, arg) in call.args.iter().enumerate() {
        match arg {
            Arg::Source(_) if !call.function.reads() => {
                let message = format!("{} does not accept a database argument", call.function.name());
                return Err(Error::new(Code::InvalidClause, message).at(call.at.0));
            }
            Arg::Source(source) if reads_one && position == 0 && is_db(*source) == Some(false) => {
                return Err(not_a_database(call.function.name(), call.at.0));
            }
            _ => {}
        }
    }
    match call.args.first() {
        Some(Arg::Source(_)) => Ok(()),
        _ if reads_one => Err(not_a_database(call.function.name(), call.at.0)),
        _ => Ok(()),
    }
}

fn not_a_database(function: &str, span: Span) -> Error {
    Error::new(Code::InvalidDataSource, format!("{function} requires a database argument"))
        .at(span)
        .hint(format!("write ({function} $ …)"))
}
