//! The function arguments of higher-order functions. They are plain data, so they can be written in a query, passed as
//! inputs and bound to variables.
//!
//! A function argument is the name of a function that does not read a database; a keyword, set, map or vector, which
//! performs a lookup; or the result of `partial`, `comp`, `juxt` or `complement`, which is represented as the call in a
//! vector: `[partial + 1]`.

use annals_db::Value;
use annals_edn::{Code, Edn, Error, Symbol};

use super::names::{Arity, check_arity, plain};
use super::size::bounded;
use super::{Function, Nested, collections};
use crate::functions::CallResult;
use crate::values::datum::{Datum, show};

/// The functions that return functions.
const MAKERS: [&str; 4] = ["partial", "comp", "juxt", "complement"];

/// A function passed as an argument.
pub(super) enum Callee {
    /// a built-in function, with the name that was written
    Named(Symbol, Function, Arity),
    /// a keyword, which is looked up in the argument
    Key(Datum),
    /// a collection, in which the argument is looked up
    Held(Datum),
    /// a function with leading arguments
    Partial(Box<Callee>, Vec<Datum>),
    /// each is called with the result of the next
    Composed(Vec<Callee>),
    /// returns a vector of their results
    Juxtaposed(Vec<Callee>),
    /// negates the result
    Complement(Box<Callee>),
}

/// True for the name of a function that returns functions.
pub(crate) fn makes(name: &Symbol) -> bool {
    MAKERS.contains(&plain(name.as_str()))
}

/// Rejects a form that does not denote a function.
///
/// # Errors
/// `UNKNOWN_FUNCTION`, or `FUNCTION_FAILED` for a value that cannot be called.
pub(crate) fn check(form: &Edn) -> Result<(), Error> {
    Callee::of(&Datum::from_edn(form)?).map(|_| ())
}

/// The result of calling `maker`.
pub(super) fn make(maker: &str, args: &[Datum]) -> CallResult {
    let mut call = vec![Datum::Value(Value::Symbol(Symbol::new(maker)))];
    call.extend_from_slice(args);
    let made = Datum::vector(call);
    Callee::of(&made).map(|_| made)
}

impl Callee {
    /// The function that a value stands for.
    pub(super) fn of(datum: &Datum) -> Result<Callee, Error> {
        match datum {
            Datum::Value(Value::Symbol(name)) => Callee::named(name),
            Datum::Value(Value::Keyword(_)) => Ok(Callee::Key(datum.clone())),
            Datum::Set(_) | Datum::Map(_) => Ok(Callee::Held(datum.clone())),
            Datum::Value(Value::Tuple(_)) | Datum::Vector(_) => Callee::made(datum),
            _ => Err(Error::new(Code::FunctionFailed, format!("{} is not a function", show(datum)))
                .hint("pass a function name, or a keyword, set or map to use as a lookup")),
        }
    }

    fn named(name: &Symbol) -> Result<Callee, Error> {
        let each = format!("call it for each element: [(identity ?xs) [?x ...]] [({name} ?x) ?y]");
        let stored = name.namespace().is_some_and(|namespace| !namespace.starts_with("clojure."));
        match Function::named(name) {
            Ok((function, _)) if function.reads() => {
                let message = format!("{name} reads a database, so it cannot be passed to another function");
                Err(Error::new(Code::UnknownFunction, message).with("function", name).hint(each))
            }
            Ok((function, arity)) => Ok(Callee::Named(name.clone(), function, arity)),
            Err(error) if stored && error.code() == Code::UnknownFunction => {
                Err(error.hint(format!("if it is a stored function, {each}")))
            }
            Err(error) => Err(error),
        }
    }

    /// Interprets a vector as a result of one of [`MAKERS`], or else as a collection.
    fn made(datum: &Datum) -> Result<Callee, Error> {
        let parts = datum.items().unwrap_or_default();
        let Some((Datum::Value(Value::Symbol(maker)), given)) = parts.split_first() else {
            return Ok(Callee::Held(datum.clone()));
        };
        if !makes(maker) {
            return Ok(Callee::Held(datum.clone()));
        }
        Function::resolve(maker, given.len())?;
        let all = || given.iter().map(Callee::of).collect::<Result<Vec<_>, _>>();
        let first = || Callee::of(&given[0]).map(Box::new);
        Ok(match plain(maker.as_str()) {
            "partial" => Callee::Partial(first()?, given[1..].to_vec()),
            "comp" => Callee::Composed(all()?),
            "juxt" => Callee::Juxtaposed(all()?),
            _ => Callee::Complement(first()?),
        })
    }

    /// Calls the function, charged to the run.
    pub(super) fn call(&self, args: &[Datum], nested: &dyn Nested) -> CallResult {
        nested.called(1, 0)?;
        bounded(match self {
            Callee::Named(name, function, arity) => {
                check_arity(name, *arity, args.len())?;
                function.call_within(args, nested)?
            }
            Callee::Key(key) => {
                check_look_up(key, args)?;
                collections::get(&[&[args[0].clone(), key.clone()], &args[1..]].concat())?
            }
            Callee::Held(collection) => {
                check_look_up(collection, args)?;
                collections::get(&[std::slice::from_ref(collection), args].concat())?
            }
            Callee::Partial(function, given) => function.call(&[given, args].concat(), nested)?,
            Callee::Composed(functions) => {
                let (last, others) = functions.split_last().expect("comp takes at least one");
                let answer = last.call(args, nested)?;
                others.iter().rev().try_fold(answer, |answer, function| function.call(&[answer], nested))?
            }
            Callee::Juxtaposed(functions) => {
                let answers = functions.iter().map(|function| function.call(args, nested));
                Datum::vector(answers.collect::<Result<_, _>>()?)
            }
            Callee::Complement(function) => Datum::bool(!function.call(args, nested)?.truthy()),
        })
    }
}

/// Checks the arity of a lookup, which takes one argument and an optional default.
fn check_look_up(by: &Datum, args: &[Datum]) -> Result<(), Error> {
    check_arity(&Symbol::new(show(by)), (1, 2), args.len())
}
