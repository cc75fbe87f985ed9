//! Formats clauses approximately as they were written, for plans and error messages.

use annals_edn::Edn;

use crate::syntax::ast::{Arg, Binding, Call, Clause, Or, Query, SourceId, Term, VarId};

/// The maximum length of a clause's text. Longer text is truncated with an ellipsis.
const LONGEST: usize = 160;

/// `clause` as text, on one line.
pub(crate) fn clause(query: &Query, clause: &Clause) -> String {
    shortened(ClauseWriter { query }.clause(clause))
}

/// A constant as text, on one line.
pub(crate) fn constant(form: &Edn) -> String {
    shortened(form.to_string())
}

/// `text`, truncated with an ellipsis if it is long.
pub(crate) fn shortened(text: String) -> String {
    match text.char_indices().nth(LONGEST) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

struct ClauseWriter<'q> {
    query: &'q Query,
}

impl ClauseWriter<'_> {
    fn clause(&self, clause: &Clause) -> String {
        match clause {
            Clause::Pattern(pattern) => {
                let terms = pattern.terms.iter().map(|term| self.term(*term));
                format!("[{}]", joined(self.source(pattern.source).into_iter().chain(terms)))
            }
            Clause::Predicate(call) => format!("[{}]", self.call(call)),
            _ if let Some(var) = self.nested_call(clause) => format!("[{}]", self.var(var)),
            Clause::Function(call, binding) => format!("[{} {}]", self.call(call), self.binding(binding)),
            Clause::Not(not) => {
                let body = self.all(&not.clauses);
                format!("(not-join [{}] {body})", self.vars(&not.join))
            }
            Clause::Or(or) => self.or(or),
            Clause::Optional(optional) => format!("(optional {})", self.all(&optional.clauses)),
            Clause::Given(given) => format!("(given {} {})", self.var(given.guard), self.all(&given.clauses)),
            Clause::Window(over) => format!("[(over {}) {}]", over.text, self.var(over.result)),
            Clause::Rule(call) => {
                let args = call.args.iter().map(|term| self.term(*term));
                let name = std::iter::once(call.name.as_str().to_owned());
                format!("({})", joined(self.source(call.source).into_iter().chain(name).chain(args)))
            }
        }
    }

    fn or(&self, or: &Or) -> String {
        let branch = |clauses: &Vec<Clause>| match self.written(clauses).count() {
            1 => self.all(clauses),
            _ => format!("(and {})", self.all(clauses)),
        };
        let (required, free) = or.join.split_at(or.required);
        let required = (!required.is_empty()).then(|| format!("[{}]", self.vars(required)));
        let head = joined(required.into_iter().chain(free.iter().map(|var| self.var(*var))));
        format!("(or-join [{head}] {})", joined(or.branches.iter().map(branch)))
    }

    fn all(&self, clauses: &[Clause]) -> String {
        joined(self.written(clauses).map(|clause| self.clause(clause)))
    }

    /// `clauses` without the nested calls, which appear in the calls that enclose them.
    fn written<'c>(&self, clauses: &'c [Clause]) -> impl Iterator<Item = &'c Clause> {
        clauses.iter().filter(|clause| self.nested_call(clause).is_none())
    }

    /// The generated variable, if `clause` only computes a nested call.
    fn nested_call(&self, clause: &Clause) -> Option<VarId> {
        match clause {
            Clause::Function(_, Binding::Scalar(var)) => self.query.var(*var).is_generated().then_some(*var),
            Clause::Optional(optional) => self.nested_call(optional.clauses.last()?),
            _ => None,
        }
    }

    fn call(&self, call: &Call) -> String {
        let args = call.args.iter().map(|arg| match arg {
            Arg::Var(var) => self.var(*var),
            Arg::Const(id) => constant(self.query.constant(*id)),
            Arg::Source(source) => self.named(*source),
        });
        format!("({})", joined(std::iter::once(call.function.name().to_owned()).chain(args)))
    }

    fn binding(&self, binding: &Binding) -> String {
        let slot = |slot: &Option<VarId>| slot.map_or_else(|| "_".to_owned(), |var| self.var(var));
        match binding {
            Binding::Blank => "_".to_owned(),
            Binding::Scalar(var) => self.var(*var),
            Binding::Collection(var) => format!("[{} ...]", slot(var)),
            Binding::Tuple(slots) => format!("[{}]", joined(slots.iter().map(slot))),
            Binding::Relation(slots) => format!("[[{}]]", joined(slots.iter().map(slot))),
        }
    }

    fn vars(&self, vars: &[VarId]) -> String {
        joined(vars.iter().map(|var| self.var(*var)))
    }

    fn var(&self, var: VarId) -> String {
        self.query.var(var).label().to_owned()
    }

    fn term(&self, term: Term) -> String {
        match term {
            Term::Var(var) => self.var(var),
            Term::Const(id) => constant(self.query.constant(id)),
            Term::Blank => "_".to_owned(),
        }
    }

    /// The name of a source, unless it is the default.
    fn source(&self, source: SourceId) -> Option<String> {
        Some(self.named(source)).filter(|name| name != "$")
    }

    fn named(&self, source: SourceId) -> String {
        match self.query.sources.get(usize::from(source.0)) {
            Some(source) => source.name.as_str().to_owned(),
            None => "$".to_owned(),
        }
    }
}

/// Joins `parts` with spaces.
pub(crate) fn joined(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(" ")
}
