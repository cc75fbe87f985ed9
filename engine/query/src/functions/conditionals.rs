//! `if`, `and`, `or` and related forms as functions. Their arguments are already evaluated, so they do not
//! short-circuit.

use annals_edn::{Code, Error};

use crate::functions::CallResult;
use crate::values::datum::Datum;

fn or_nil(chosen: Option<&Datum>) -> CallResult {
    Ok(chosen.cloned().unwrap_or(Datum::Nil))
}

/// `if` (`wanted` is true) and `if-not`.
pub(super) fn choose(wanted: bool, args: &[Datum]) -> CallResult {
    or_nil(args.get(if args[0].truthy() == wanted { 1 } else { 2 }))
}

/// `when` (`wanted` is true) and `when-not`.
pub(super) fn when(wanted: bool, args: &[Datum]) -> CallResult {
    or_nil(args[1..].last().filter(|_| args[0].truthy() == wanted))
}

pub(super) fn and(args: &[Datum]) -> CallResult {
    Ok(args.iter().find(|arg| !arg.truthy()).or(args.last()).cloned().unwrap_or(Datum::bool(true)))
}

pub(super) fn or(args: &[Datum]) -> CallResult {
    or_nil(args.iter().find(|arg| arg.truthy()).or(args.last()))
}

pub(super) fn cond(args: &[Datum]) -> CallResult {
    let (pairs, []) = args.as_chunks::<2>() else {
        return Err(Error::new(Code::FunctionFailed, "cond takes pairs of a test and a value")
            .with("function", "cond")
            .hint("write :else before the default value: (cond ?test 1 :else 0)"));
    };
    or_nil(pairs.iter().find(|[test, _]| test.truthy()).map(|[_, value]| value))
}
