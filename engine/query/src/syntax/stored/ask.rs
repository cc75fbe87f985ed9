//! Builds the queries of a function body from its parts.

use std::sync::Arc;

use annals_db::Schema;
use annals_edn::{Code, Dialect, Edn, Error, Node, Symbol};

use super::body::FunctionParam;
use super::link::calls_unknown;
use super::template::variables;
use crate::syntax::ast::Query;
use crate::syntax::check::{InputShape, check};
use crate::syntax::parse::parse;

/// The variable that is true in the single result row of an existence test.
const OK: &str = "?annals/ok";

/// One query of a body.
pub(crate) struct BodyQuery {
    /// in map form
    pub(crate) query: Edn,
    rules: Option<Edn>,
    /// the indexes of the parameters that it uses, with the names of the scalar ones
    pub(crate) params: Vec<(usize, Option<Symbol>)>,
    /// the indexes of the parameters whose elements it takes with their positions
    numbered: Vec<(usize, ElementShape)>,
}

/// What a list parameter binds of each element.
#[derive(Clone, Copy)]
enum ElementShape {
    Whole,
    /// this number of its parts
    Tuple(usize),
}

impl BodyQuery {
    /// A query for the variables `row`, which must be bound, or an existence test if `row` is empty.
    pub(crate) fn rows_of(
        row: &[Symbol],
        params: &[FunctionParam],
        rules: Option<&Edn>,
        clauses: Option<&Edn>,
    ) -> BodyQuery {
        match row {
            [] => BodyQuery::whether(params, rules, clauses),
            _ => {
                let find = row.iter().map(|name| Edn::new(Node::Symbol(name.clone())));
                BodyQuery::new(
                    vec![(Edn::keyword("find"), Edn::vector(find.collect()))],
                    params,
                    rules,
                    clauses,
                )
            }
        }
    }

    /// A query that tests whether `clauses` have a solution.
    pub(crate) fn whether(params: &[FunctionParam], rules: Option<&Edn>, clauses: Option<&Edn>) -> BodyQuery {
        let truth = Edn::list(vec![Edn::symbol("ground"), Edn::bool(true)]);
        let mut all = clauses.and_then(Edn::as_seq).unwrap_or_default().to_vec();
        all.push(Edn::vector(vec![truth, Edn::symbol(OK)]));
        let find = Edn::vector(vec![Edn::symbol(OK), Edn::symbol(".")]);
        BodyQuery::new(vec![(Edn::keyword("find"), find)], params, rules, Some(&Edn::vector(all)))
    }

    /// Builds a query from `entries` plus the common `:in` and `:where` sections.
    pub(crate) fn new(
        mut entries: Vec<(Edn, Edn)>,
        params: &[FunctionParam],
        rules: Option<&Edn>,
        clauses: Option<&Edn>,
    ) -> BodyQuery {
        let mut used = Vec::new();
        entries.iter().map(|(_, form)| form).chain(clauses).for_each(|form| variables(form, &mut used));
        let takes = |param: &&FunctionParam| param.vars.iter().any(|name| used.contains(name));
        let taken: Vec<&FunctionParam> = params.iter().filter(takes).collect();
        let mut inputs = vec![Edn::symbol("$")];
        if rules.is_some() {
            inputs.push(Edn::symbol("%"));
        }
        let mut numbered = Vec::new();
        for param in &taken {
            inputs.push(match &param.position {
                Some(position) if used.contains(position) => {
                    let (binding, shape) = with_position(&param.form, position);
                    numbered.push((param.number, shape));
                    binding
                }
                _ => param.form.clone(),
            });
        }
        entries.push((Edn::keyword("in"), Edn::vector(inputs)));
        entries.extend(clauses.map(|clauses| (Edn::keyword("where"), clauses.clone())));
        BodyQuery {
            query: Edn::map(entries),
            rules: rules.cloned(),
            params: taken.iter().map(|param| (param.number, param.scalar.clone())).collect(),
            numbered,
        }
    }

    /// True if the query uses all `count` parameters.
    pub(crate) fn takes_all(&self, count: usize) -> bool {
        self.params.len() == count
    }

    /// The rules of the body.
    pub(crate) fn rules(&self) -> Option<&Edn> {
        self.rules.as_ref()
    }

    /// Runs all checks that are possible before execution.
    pub(crate) fn verify(&self, schema: &Arc<Schema>) -> Result<(), Error> {
        let parsed = match parse(&self.query) {
            // A function that it calls may be defined in the same transaction, or later.
            Err(error) if error.code() == Code::UnknownFunction && calls_unknown(&self.query) => {
                return Ok(());
            }
            parsed => parsed?,
        };
        if self.rules.as_ref().is_some_and(calls_unknown) {
            return Ok(());
        }
        let mut shapes = vec![InputShape::Db(schema.clone())];
        shapes.resize(1 + usize::from(self.rules.is_some()) + self.params.len(), InputShape::Data);
        // The checks of the native dialect need the schema after the transaction, and do not apply to a body of 0.3.0.
        check(&Query { dialect: Dialect::Compatible, ..parsed }, self.rules.as_ref(), &shapes).map(drop)
    }

    /// The query's arguments after the database: the rules, then the call arguments that it uses.
    pub(crate) fn arguments<'a>(&'a self, args: &'a [Edn]) -> impl Iterator<Item = Edn> + 'a {
        let argument = |at: usize| match self.numbered.iter().find(|(number, _)| *number == at) {
            Some((_, shape)) => with_positions(&args[at], *shape),
            None => args[at].clone(),
        };
        self.rules.iter().cloned().chain(self.params.iter().map(move |(at, _)| argument(*at)))
    }
}

/// Converts `[?x ...]` or `[[?x ?y]]` to a relation whose last column is `position`.
fn with_position(binding: &Edn, position: &Symbol) -> (Edn, ElementShape) {
    let element = &binding.as_seq().expect("only a list binding has a position")[0];
    let (mut columns, shape) = match element.as_seq() {
        Some(columns) => (columns.to_vec(), ElementShape::Tuple(columns.len())),
        None => (vec![element.clone()], ElementShape::Whole),
    };
    columns.push(Edn::new(Node::Symbol(position.clone())));
    (Edn::vector(vec![Edn::vector(columns)]), shape)
}

/// The argument for [`with_position`]. What does not fit the binding stays as it is, for the query to reject.
fn with_positions(list: &Edn, shape: ElementShape) -> Edn {
    let numbered = |(element, position): (&Edn, i64)| match (shape, element.as_seq()) {
        (ElementShape::Whole, _) => Edn::vector(vec![element.clone(), Edn::long(position)]),
        (ElementShape::Tuple(width), Some(parts)) if parts.len() >= width => {
            Edn::vector([&parts[..width], &[Edn::long(position)], &parts[width..]].concat())
        }
        _ => element.clone(),
    };
    match &list.node {
        Node::Vector(elements) | Node::List(elements) | Node::Set(elements) => {
            Edn::vector(elements.iter().zip(0..).map(numbered).collect())
        }
        Node::Map(entries) => {
            let pairs = entries.iter().map(|(key, value)| Edn::vector(vec![key.clone(), value.clone()]));
            with_positions(&Edn::vector(pairs.collect()), shape)
        }
        _ => list.clone(),
    }
}
