//! Higher-order functions. They return vectors where Clojure returns lazy sequences, so the whole result is counted at
//! once.

use annals_db::CompactSort;
use annals_edn::Error;

use super::callee::Callee;
use super::collections::{get, items, joined};
use super::maps::{assoc, entries, map_of};
use super::refusal::wrong;
use super::size::AnswerMemory;
use super::{Comparison, Function, Nested};
use crate::functions::CallResult;
use crate::values::compare::compare;
use crate::values::datum::Datum;

/// Which arguments are functions.
#[derive(Clone, Copy)]
pub(super) enum FunctionArguments {
    First,
    Second,
    Third,
    All,
    AllButLast,
}

impl FunctionArguments {
    /// Whether the argument at `position` is a function, in a call with `args` arguments.
    pub(super) fn has(self, position: usize, args: usize) -> bool {
        match self {
            FunctionArguments::First => position == 0,
            FunctionArguments::Second => position == 1,
            FunctionArguments::Third => position == 2,
            FunctionArguments::All => true,
            FunctionArguments::AllButLast => position + 1 < args,
        }
    }
}

/// Maps a function over collections in parallel, up to the length of the shortest.
fn answers(name: &str, args: &[Datum], nested: &dyn Nested) -> Result<Vec<Datum>, Error> {
    let function = Callee::of(&args[0])?;
    let all: Vec<Vec<Datum>> = args[1..].iter().map(|part| items(name, part)).collect::<Result<_, _>>()?;
    let least = all.iter().map(Vec::len).min().unwrap_or(0);
    let (mut made, mut row) = (AnswerMemory::new(nested), Vec::with_capacity(all.len()));
    let answer = |at: usize| {
        row.clear();
        row.extend(all.iter().map(|part| part[at].clone()));
        made.add(function.call(&row, nested)?)
    };
    (0..least).map(answer).collect()
}

pub(super) fn map(args: &[Datum], nested: &dyn Nested) -> CallResult {
    Ok(Datum::vector(answers("map", args, nested)?))
}

pub(super) fn mapcat(args: &[Datum], nested: &dyn Nested) -> CallResult {
    joined("mapcat", &answers("mapcat", args, nested)?)
}

pub(super) fn map_indexed(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let elements = items("map-indexed", &args[1])?;
    let places = Datum::vector((0..elements.len() as i64).map(Datum::long).collect());
    let args = [args[0].clone(), places, Datum::vector(elements)];
    Ok(Datum::vector(answers("map-indexed", &args, nested)?))
}

pub(super) fn keep(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let mut answers = answers("keep", args, nested)?;
    answers.retain(|answer| *answer != Datum::Nil);
    Ok(Datum::vector(answers))
}

/// The pairs of a function's result and the element, for each element of a collection.
fn judged<'n>(
    name: &str,
    args: &[Datum],
    nested: &'n dyn Nested,
) -> Result<impl Iterator<Item = Result<(Datum, Datum), Error>> + 'n, Error> {
    let function = Callee::of(&args[0])?;
    let elements = items(name, &args[1])?.into_iter();
    let judge = move |element| Ok((function.call(std::slice::from_ref(&element), nested)?, element));
    Ok(elements.map(judge))
}

/// The elements for which the truthiness of the result is `wanted`.
fn chosen(name: &str, args: &[Datum], nested: &dyn Nested, wanted: bool) -> CallResult {
    let choose = |judged: Result<(Datum, Datum), Error>| match judged {
        Ok((answer, element)) => (answer.truthy() == wanted).then_some(Ok(element)),
        Err(error) => Some(Err(error)),
    };
    Ok(Datum::vector(judged(name, args, nested)?.filter_map(choose).collect::<Result<_, _>>()?))
}

pub(super) fn filter(args: &[Datum], nested: &dyn Nested) -> CallResult {
    chosen("filter", args, nested, true)
}

pub(super) fn remove(args: &[Datum], nested: &dyn Nested) -> CallResult {
    chosen("remove", args, nested, false)
}

/// The number of leading elements for which the result is truthy.
fn leading(name: &str, args: &[Datum], nested: &dyn Nested) -> Result<usize, Error> {
    let mut count = 0;
    for judged in judged(name, args, nested)? {
        if !judged?.0.truthy() {
            break;
        }
        count += 1;
    }
    Ok(count)
}

pub(super) fn take_while(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let count = leading("take-while", args, nested)?;
    Ok(Datum::vector(items("take-while", &args[1])?.into_iter().take(count).collect()))
}

pub(super) fn drop_while(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let count = leading("drop-while", args, nested)?;
    Ok(Datum::vector(items("drop-while", &args[1])?.into_iter().skip(count).collect()))
}

/// The first result that is neither nil nor false.
fn first_truth(name: &str, args: &[Datum], nested: &dyn Nested) -> CallResult {
    for judged in judged(name, args, nested)? {
        let (answer, _) = judged?;
        if answer.truthy() {
            return Ok(answer);
        }
    }
    Ok(Datum::Nil)
}

pub(super) fn some(args: &[Datum], nested: &dyn Nested) -> CallResult {
    first_truth("some", args, nested)
}

pub(super) fn is_not_any(args: &[Datum], nested: &dyn Nested) -> CallResult {
    Ok(Datum::bool(!first_truth("not-any?", args, nested)?.truthy()))
}

fn holds_for_all(name: &str, args: &[Datum], nested: &dyn Nested) -> Result<bool, Error> {
    for judged in judged(name, args, nested)? {
        if !judged?.0.truthy() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn is_every(args: &[Datum], nested: &dyn Nested) -> CallResult {
    Ok(Datum::bool(holds_for_all("every?", args, nested)?))
}

pub(super) fn is_not_every(args: &[Datum], nested: &dyn Nested) -> CallResult {
    Ok(Datum::bool(!holds_for_all("not-every?", args, nested)?))
}

pub(super) fn apply(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let (last, first) = args[1..].split_last().expect("apply takes a collection");
    Callee::of(&args[0])?.call(&[first, &items("apply", last)?].concat(), nested)
}

pub(super) fn reduce(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let (function, start) = (Callee::of(&args[0])?, args.get(2).map(|_| args[1].clone()));
    let mut elements = items("reduce", &args[args.len() - 1])?.into_iter();
    let Some(start) = start.or_else(|| elements.next()) else { return function.call(&[], nested) };
    elements.try_fold(start, |so_far, element| function.call(&[so_far, element], nested))
}

pub(super) fn group_by(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let mut keyed: Vec<_> = judged("group-by", args, nested)?.collect::<Result<_, _>>()?;
    keyed.compact().sort_by(|x, y| x.0.cmp_index(&y.0));
    Ok(Datum::map(runs(&keyed, |(key, _), elements| (key.clone(), elements))))
}

pub(super) fn partition_by(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let keyed: Vec<_> = judged("partition-by", args, nested)?.collect::<Result<_, _>>()?;
    Ok(Datum::vector(runs(&keyed, |_, elements| elements)))
}

/// Calls `make` for each run of equal keys, with its first pair and the vector of its elements.
fn runs<X>(keyed: &[(Datum, Datum)], make: impl Fn(&(Datum, Datum), Datum) -> X) -> Vec<X> {
    let elements = |run: &[(Datum, Datum)]| Datum::vector(run.iter().map(|(_, one)| one.clone()).collect());
    keyed.chunk_by(|x, y| x.0.cmp_index(&y.0).is_eq()).map(|run| make(&run[0], elements(run))).collect()
}

/// Whether a comparator puts the greatest first.
fn descends(name: &str, comparator: &Datum) -> Result<bool, Error> {
    match Callee::of(comparator)? {
        Callee::Named(_, Function::Compare(by), _) => {
            Ok(matches!(by, Comparison::Greater | Comparison::GreaterOrEqual))
        }
        Callee::Named(_, function, _) if function.name() == "compare" => Ok(false),
        _ => Err(wrong(name, "< or > as the comparator", comparator)),
    }
}

fn sorted(mut keyed: Vec<(Datum, Datum)>, descends: bool) -> Datum {
    keyed.compact().sort_by(|(x, _), (y, _)| if descends { compare(y, x) } else { compare(x, y) });
    Datum::vector(keyed.into_iter().map(|(_, element)| element).collect())
}

pub(super) fn sort(args: &[Datum], _: &dyn Nested) -> CallResult {
    let (descends, all) = match args {
        [comparator, all] => (descends("sort", comparator)?, all),
        _ => (false, &args[0]),
    };
    Ok(sorted(items("sort", all)?.into_iter().map(|one| (one.clone(), one)).collect(), descends))
}

pub(super) fn sort_by(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let descends = args.len() == 3 && descends("sort-by", &args[1])?;
    let args = [args[0].clone(), args[args.len() - 1].clone()];
    Ok(sorted(judged("sort-by", &args, nested)?.collect::<Result<_, _>>()?, descends))
}

/// The argument with the greatest or least key. The last one wins a tie.
fn extreme(name: &str, args: &[Datum], nested: &dyn Nested, greatest: bool) -> CallResult {
    let all = [args[0].clone(), Datum::vector(args[1..].to_vec())];
    let keyed: Vec<_> = judged(name, &all, nested)?.collect::<Result<_, _>>()?;
    let better = |best: (Datum, Datum), next: (Datum, Datum)| match compare(&next.0, &best.0) {
        order if order.is_eq() || order.is_gt() == greatest => next,
        _ => best,
    };
    Ok(keyed.into_iter().reduce(better).map_or(Datum::Nil, |(_, element)| element))
}

pub(super) fn max_key(args: &[Datum], nested: &dyn Nested) -> CallResult {
    extreme("max-key", args, nested, true)
}

pub(super) fn min_key(args: &[Datum], nested: &dyn Nested) -> CallResult {
    extreme("min-key", args, nested, false)
}

pub(super) fn update(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let (map, key, function) = (&args[0], &args[1], Callee::of(&args[2])?);
    let mut given = vec![get(&[map.clone(), key.clone()])?];
    given.extend_from_slice(&args[3..]);
    assoc(&[map.clone(), key.clone(), function.call(&given, nested)?])
}

pub(super) fn update_vals(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let (all, function) = (entries("update-vals", &args[0])?, Callee::of(&args[1])?);
    let updated = all.into_iter().map(|(key, value)| Ok((key, function.call(&[value], nested)?)));
    Ok(Datum::map(updated.collect::<Result<_, Error>>()?))
}

pub(super) fn update_keys(args: &[Datum], nested: &dyn Nested) -> CallResult {
    let (all, function) = (entries("update-keys", &args[0])?, Callee::of(&args[1])?);
    let updated = all.into_iter().map(|(key, value)| Ok((function.call(&[key], nested)?, value)));
    Ok(map_of(updated.collect::<Result<_, Error>>()?))
}
