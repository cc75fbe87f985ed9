//! The syntax of a datom predicate, and the query that defines its meaning.
//!
//! A predicate is either a call such as `(doc/visible? ?e "ana")`, whose arguments are constants, the datom variables
//! `?e ?a ?v ?tx ?added` and, in a policy, `?principal`, `?claim/NAME` and `(claim "NAME")`; or a bare name, which
//! receives as many datom variables as the function has parameters. Its query is
//! `[:find ?row :in $ % [[?row part …]] given … :where body]`, with only the parts that the body uses.

use annals_db::{
    Actor, AttrId, Batch, Column, Columns, Db, EntityId, Function, Keyword, T, Value, ValueType,
};
use annals_edn::{Code, Dialect, Edn, Error, Node, Symbol};

use super::Purpose;
use crate::prepared::stored_rules::dialect_of;
use crate::syntax::check::InputShape;
use crate::syntax::parse::is_symbol;
use crate::syntax::stored::link::link;
use crate::syntax::stored::predicate::{Predicate, STATES, claim_name};
use crate::syntax::stored::template::variables;
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};

/// The variable for the row number within the batch.
const ROW: &str = "?annals/row";

/// The depth to which the functions that a policy calls are inlined. Deeper ones are linked at run time.
const MAX_INLINED_DEPTH: usize = 6;

/// A component of a datom.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Part {
    E,
    A,
    V,
    Tx,
    Added,
}

/// The components of a datom in order, with their variables and columns.
const PARTS: [(Part, &str, Columns); 5] = [
    (Part::E, "?e", Columns::E),
    (Part::A, "?a", Columns::A),
    (Part::V, "?v", Columns::V),
    (Part::Tx, "?tx", Columns::T),
    (Part::Added, "?added", Columns::ADDED),
];

/// An argument that is the same for all datoms.
#[derive(Clone)]
pub(super) enum Given {
    Constant(Datum),
    Principal,
    Claim(String),
}

/// A predicate as a query about numbered datoms.
#[derive(Clone)]
pub(super) struct CallQuery {
    pub query: Edn,
    pub rules: Edn,
    /// the number of database inputs: 3 if the body names `$before` or `$after`, otherwise 1
    pub sources: usize,
    /// the columns of the rows, after the row number
    pub parts: Vec<Part>,
    /// the same, as a set
    pub columns: Columns,
    /// the inputs after the rows
    pub given: Vec<Given>,
    /// the stored functions that the query was built from
    pub functions: Vec<Function>,
    /// compatible if one of them keeps the rules of 0.3.0
    pub dialect: Dialect,
    /// the parameters that the body does not mention
    pub unused: Vec<Symbol>,
    /// a map that replaces the keywords in the inputs, if the query uses one name for each renamed entity
    pub names: Option<Datum>,
}

impl Part {
    pub(super) fn value_type(self) -> Option<ValueType> {
        match self {
            Part::E | Part::A | Part::Tx => Some(ValueType::Ref),
            Part::Added => Some(ValueType::Boolean),
            Part::V => None,
        }
    }

    /// The component of a row as a word: an entity id, or 0 or 1 for `?added`. 0 for the value.
    pub(super) fn word(self, rows: &Batch, row: usize) -> u64 {
        match self {
            Part::E => rows.e[row],
            Part::A => AttrId(rows.a[row]).entity().0,
            Part::V => 0,
            Part::Tx => EntityId::of_tx(T(rows.t[row])).0,
            Part::Added => u64::from(rows.added[row]),
        }
    }

    /// The component of each of the `picked` rows.
    pub(super) fn column(self, rows: &Batch, picked: &[usize]) -> DatumColumn {
        let picked = picked.iter().copied();
        match self {
            Part::V => DatumColumn::from_data(picked.map(|row| rows.v.get(row).to_value().into()).collect()),
            Part::Added => Column::Boolean(picked.map(|row| rows.added[row]).collect()).into(),
            _ => Column::Ref(picked.map(|row| self.word(rows, row)).collect()).into(),
        }
    }
}

impl Given {
    /// The value for `actor`; `None` if the claim is missing, nil or not a query value.
    pub(super) fn value(&self, actor: Option<&Actor>) -> Option<Datum> {
        match self {
            Given::Constant(value) => Some(value.clone()),
            Given::Principal => Some(Value::String(actor?.principal.clone()).into()),
            Given::Claim(name) => {
                let form = actor?.claim(name)?;
                Datum::from_edn(form).ok().filter(|_| !form.is_nil())
            }
        }
    }

    fn of(predicate: &Edn, arg: &Edn, purpose: Purpose) -> Result<Given, Error> {
        let mut names = Vec::new();
        if let (Some(claim), Purpose::Policy) = (claim_name(arg), purpose) {
            return Ok(Given::Claim(claim.to_owned()));
        }
        match (arg.as_symbol(), purpose) {
            (Some(name), Purpose::Filter) => {
                let message = format!("{name} is not a component of a datom");
                Err(unfit(predicate, &message, purpose).with("argument", name))
            }
            (Some(name), Purpose::Policy) => match name.as_str() {
                "?principal" => Ok(Given::Principal),
                _ => {
                    let message = format!("{name} is not a component of a datom, the principal or a claim");
                    Err(unfit(predicate, &message, purpose).with("argument", name))
                }
            },
            (None, _) => {
                variables(arg, &mut names);
                match names.is_empty() {
                    true => Datum::from_edn(arg).map(Given::Constant),
                    false => Err(unfit(predicate, "a constant cannot contain a variable", purpose)),
                }
            }
        }
    }
}

impl CallQuery {
    /// Builds the query for `predicate`, using the definitions in `present`.
    pub(super) fn of(present: &Db, predicate: &Edn, purpose: Purpose) -> Result<CallQuery, Error> {
        let (name, args) = named(predicate).ok_or_else(|| {
            let what = if purpose == Purpose::Filter { "filter" } else { "policy" };
            unfit(predicate, &format!("a {what} must be a predicate name or a predicate call"), purpose)
        })?;
        let function = match name.namespace() {
            Some(_) => Function::find(present, &Keyword::new(name.shared().clone()))?,
            None => None,
        };
        let stored = function.as_ref().map(|function| Predicate::of(function, present.schema())).transpose();
        let (body, args) = match (stored.map_err(|error| error.at(predicate.span))?, args) {
            (Some(stored), Some(args)) => (stored, args.to_vec()),
            (Some(stored), None) => {
                let args = PARTS.iter().take(stored.params.len()).map(|(_, name, _)| Edn::symbol(*name));
                let args = args.collect();
                (stored, args)
            }
            (None, Some(args)) => Predicate::built_in(&name, args),
            (None, None) => {
                let message = format!("predicate {name} does not exist in this database");
                return Err(Error::new(Code::UnknownFunction, message)
                    .at(predicate.span)
                    .with("function", &name)
                    .hint("only a stored predicate can be used without arguments"));
            }
        };
        let mut call = CallQuery::with_arguments(predicate, &body, &args, purpose)?;
        body.check_arity(args.len()).map_err(|error| error.at(predicate.span))?;
        // Functions that it calls are also resolved at the basis, regardless of the view.
        let mut rules = Some(call.rules);
        for _ in 0..if purpose == Purpose::Policy { MAX_INLINED_DEPTH } else { 1 } {
            let Some(linked) = link(&call.query, &mut rules, &[Argument::Db(present.clone())])? else {
                break;
            };
            call.query = linked.query;
            call.functions.extend(linked.found.into_iter().map(|(_, function)| function));
        }
        call.rules = rules.unwrap_or_else(Edn::nil);
        call.functions.extend(function);
        for function in &call.functions {
            if dialect_of(present, function).map_err(|error| error.at(predicate.span))? == Dialect::Compatible
            {
                call.dialect = Dialect::Compatible;
            }
        }
        Ok(call)
    }

    fn with_arguments(
        predicate: &Edn,
        body: &Predicate,
        args: &[Edn],
        purpose: Purpose,
    ) -> Result<CallQuery, Error> {
        let (mut parts, mut columns, mut given) = (Vec::new(), Columns::NONE, Vec::new());
        let (mut row, mut bindings, mut clauses) = (vec![Edn::symbol(ROW)], Vec::new(), body.clauses.clone());
        for (at, arg) in args.iter().enumerate() {
            let param = body.params.get(at).and_then(Option::as_ref);
            let Some((part, _, column)) = PARTS.iter().find(|(_, name, _)| is_symbol(arg, name)) else {
                given.push(Given::of(predicate, arg, purpose)?);
                bindings.push(param.cloned().unwrap_or_else(|| Edn::symbol("_")));
                continue;
            };
            let Some(param) = param else { continue };
            parts.push(*part);
            columns = columns.with(*column);
            if *part != Part::V && param.as_symbol().is_some() {
                row.push(param.clone());
                continue;
            }
            // A function result can be destructured, and unlike an input it need not be a valid entity identifier.
            let input = Edn::symbol(format!("?annals/part{at}"));
            let identity = Edn::list(vec![Edn::symbol("identity"), input.clone()]);
            clauses.push(Edn::vector(vec![identity, param.clone()]));
            row.push(input);
        }
        let mut inputs = vec![Edn::symbol("$")];
        inputs.extend(STATES.iter().filter(|_| body.names_states).map(|name| Edn::symbol(*name)));
        let sources = inputs.len();
        inputs.extend([Edn::symbol("%"), Edn::vector(vec![Edn::vector(row)])]);
        inputs.append(&mut bindings);
        let query = Edn::map(vec![
            (Edn::keyword("find"), Edn::vector(vec![Edn::symbol(ROW)])),
            (Edn::keyword("in"), Edn::vector(inputs)),
            (Edn::keyword("where"), Edn::vector(clauses)),
        ]);
        let rules = body.rules.clone().unwrap_or_else(|| Edn::vector(Vec::new()));
        Ok(CallQuery {
            query,
            rules,
            sources,
            parts,
            columns,
            given,
            functions: Vec::new(),
            dialect: Dialect::Native,
            unused: body.unused(),
            names: None,
        })
    }

    /// What validation needs to know about the rows.
    pub(super) fn rows_shape(&self) -> InputShape {
        let types = self.parts.iter().map(|part| part.value_type());
        InputShape::Columns(std::iter::once(Some(ValueType::Long)).chain(types).collect())
    }

    /// The position of the rows among the inputs.
    pub(super) fn rows_input(&self) -> usize {
        self.sources + 1
    }
}

/// Splits a predicate into its name and its explicit arguments, if any.
fn named(predicate: &Edn) -> Option<(Symbol, Option<&[Edn]>)> {
    let of = |form: &Edn| match &form.node {
        Node::Symbol(name) => Some(name.clone()),
        Node::Keyword(name) => Some(Symbol::new(name.shared().clone())),
        _ => None,
    };
    match &predicate.node {
        Node::List(items) | Node::Vector(items) => {
            items.split_first().and_then(|(head, args)| Some((of(head)?, Some(args))))
        }
        _ => of(predicate).map(|name| (name, None)),
    }
}

fn unfit(predicate: &Edn, message: &str, purpose: Purpose) -> Error {
    Error::new(Code::InvalidView, format!("{message}: {predicate}")).at(predicate.span).hint(match purpose {
        Purpose::Filter => {
            "write :filter my/visible?, or a call on ?e ?a ?v ?tx ?added: :filter (my/visible? ?e \"ana\")"
        }
        Purpose::Policy => {
            "write a call on constants, ?e ?a ?v ?tx ?added, ?principal and claims: (my/read? ?e ?claim/sub)"
        }
    })
}
