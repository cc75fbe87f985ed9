//! Checks that kernels and accumulators match row-by-row evaluation in results and errors, including digits and scales.

use annals_db::{Decimal, Value};
use annals_edn::Symbol;
use bigdecimal::BigDecimal;
use proptest::prelude::*;

use super::NoQueries;
use crate::batches::frame::FrameColumn;
use crate::functions::aggregate::grouped::{Accumulator, GroupedRows};
use crate::functions::{Aggregate, Function, Operand};
use crate::values::datum::{Datum, DatumColumn};

fn decimal(digits: impl Into<i128>, scale: i64) -> Datum {
    let digits: i128 = digits.into();
    Datum::Value(Value::BigDec(BigDecimal::new(digits.into(), scale).into()))
}

fn money() -> impl Strategy<Value = Datum> {
    (-100_000_i64..100_000).prop_map(|cents| decimal(cents, 2))
}

/// Of any scale, some with more digits than a word has.
fn any_decimal() -> impl Strategy<Value = Datum> {
    prop_oneof![
        8 => money(),
        8 => (-50_i64..50, 0_i64..5).prop_map(|(digits, scale)| decimal(digits, scale)),
        2 => (any::<i64>(), 0_i64..16).prop_map(|(digits, scale)| decimal(digits, scale)),
        1 => (any::<i128>(), -3_i64..20).prop_map(|(digits, scale)| decimal(digits, scale)),
    ]
}

fn long() -> impl Strategy<Value = Datum> {
    prop_oneof![4 => -100_i64..100, 1 => any::<i64>()].prop_map(Datum::long)
}

fn double() -> impl Strategy<Value = Datum> {
    let quarters = (-400_i32..400).prop_map(|x| f64::from(x) / 4.0);
    prop_oneof![4 => quarters, 1 => any::<f64>()].prop_map(|x| Datum::Value(Value::Double(x)))
}

const ROWS: usize = 12;

fn column(of: impl Strategy<Value = Datum> + 'static) -> BoxedStrategy<Vec<Datum>> {
    prop::collection::vec(of, ROWS).boxed()
}

fn decimals() -> BoxedStrategy<Vec<Datum>> {
    prop_oneof![
        column(money()),
        column(any_decimal()),
        column((-50_i64..50, 0_i64..19).prop_map(|(digits, scale)| decimal(digits, scale)))
    ]
    .boxed()
}

/// A column, or one value for all rows.
fn side(of: impl Strategy<Value = Datum> + Clone + 'static) -> BoxedStrategy<Vec<Datum>> {
    prop_oneof![column(of.clone()), of.prop_map(|one| vec![one])].boxed()
}

fn doubles() -> BoxedStrategy<Vec<Datum>> {
    let cents = |unit: f64| {
        column((-100_000_i32..100_000).prop_map(move |x| Value::Double(f64::from(x) / unit).into()))
    };
    prop_oneof![column(double()), cents(100.0), cents(1e9), cents(1e30), cents(1e-5)].boxed()
}

fn numbers() -> BoxedStrategy<Vec<Datum>> {
    prop_oneof![decimals(), doubles(), column(long()), column((1_i64..50).prop_map(Datum::long))].boxed()
}

/// As a scan gives them.
fn packed(data: &[Datum]) -> FrameColumn {
    let decimals = data.iter().map(|datum| Decimal::of(&datum.value()?.as_ref())).collect::<Option<_>>();
    decimals.map_or_else(|| FrameColumn::Data(DatumColumn::from_data(data.to_vec())), FrameColumn::Decimals)
}

/// An argument of one value is a constant.
fn agree(name: &str, args: &[&[Datum]]) -> Result<(), TestCaseError> {
    let function = Function::resolve(&Symbol::new(name), args.len()).expect("known");
    let columns: Vec<DatumColumn> = args.iter().map(|data| DatumColumn::from_data(data.to_vec())).collect();
    let operand =
        |at: usize| if let [one] = args[at] { Operand::Const(one) } else { Operand::Column(&columns[at]) };
    let operands: Vec<Operand<'_>> = (0..args.len()).map(operand).collect();
    let single = |row: usize| function.call(&Vec::from_iter(operands.iter().map(|operand| operand.at(row))));
    let all = function.eval_batch(&operands, ROWS, &NoQueries);
    for row in 0..ROWS {
        let failed = all.errors.iter().find(|(failed, _)| *failed as usize == row);
        let answer = failed.map_or_else(|| Ok(all.column.get(row)), |(_, error)| Err(error.clone()));
        prop_assert_eq!(show(answer), show(single(row)), "{} in row {}", name, row);
    }
    let (selected, _) = function.filter_batch(&operands, ROWS, &NoQueries);
    let truthy = |row: &u32| single(*row as usize).is_ok_and(|answer| answer.truthy());
    prop_assert_eq!(selected, (0..ROWS as u32).filter(truthy).collect::<Vec<_>>(), "{}", name);
    Ok(())
}

fn show(answer: Result<Datum, annals_edn::Error>) -> String {
    answer.map_or_else(|error| error.to_string(), |datum| datum.to_edn().to_string())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn calls_agree(
        x in decimals(),
        y in prop_oneof![side(any_decimal().boxed()), side(long().boxed()), side(double().boxed())],
        flipped in any::<bool>(),
    ) {
        for name in ["+", "-", "*", "/", "<", "<=", ">", ">=", "=", "!=", "=="] {
            agree(name, &if flipped { [&y[..], &x] } else { [&x[..], &y] })?;
        }
    }


    #[test]
    fn numbers_are_converted_and_divided_as_one_by_one(x in numbers(), y in numbers()) {
        for name in ["double", "bigdec", "inc", "dec", "pos?", "neg?"] {
            agree(name, &[&x])?;
        }
        for name in ["quot", "rem", "mod", "+", "*", "/", "<", ">=", "="] {
            agree(name, &[&x, &y])?;
        }
        agree("-", &[&x, &y, &x])?;
for divisor in [Datum::long(100), Datum::long(-8), decimal(100, 2), decimal(25, 1), decimal(-1, 0)] { agree("/", &[&x, &[divisor]])?; }
    }

    #[test]
    fn instants_and_texts_agree(
        instants in column((-1_i64 << 48..1 << 48).prop_map(|ms| Value::Instant(ms).into())),
        texts in prop_oneof![column("[aAßΣé1]{3,6}".prop_map(|x| Datum::text(&x))), column("-?[0-9]{1,19}".prop_map(|x| Datum::text(&x)))],
        (start, end) in (0_i64..4, 0_i64..5),
    ) {
        for name in ["year", "month", "day", ".getYear", ".getMonth", "inst-ms", "str"] {
            agree(name, &[&instants])?;
        }
        for name in ["parse-long", "clojure.string/lower-case", "clojure.string/upper-case"] {
            agree(name, &[&texts])?;
        }
        agree("subs", &[&texts, &[Datum::long(start)]])?;
        agree("subs", &[&texts, &[Datum::long(start)], &[Datum::long(end)]])?;
        agree("clojure.string/includes?", &[&texts, &[Datum::text("é1")]])?;
        for name in ["re-find", "re-matches"] {
            agree(name, &[&[Datum::Regex("(a|1).*é".into())], &texts])?;
        }
    }

    /// Two batches on one thread and a third on another, each of any kind of numbers.
    #[test]
    fn groups_agree(
        batches in prop_oneof![[numbers(), numbers(), numbers()], [decimals(), decimals(), decimals()], [doubles(), doubles(), doubles()]],
        groups in 1_u32..4,
    ) {
        let values = DatumColumn::Any(batches.concat());
        let (ids, each): (Vec<u32>, Vec<u32>) = ((0..ROWS as u32).map(|row| row % groups).collect(), (0..groups).collect());
        let first = GroupedRows { ids: &ids, new: &each, groups: each.len(), check: &|_| Ok(()) };
        let counts = |batches: usize| vec![(batches * ROWS / each.len()) as u64; each.len()];
        for name in ["sum", "avg", "min", "max", "count", "count-distinct", "median"] {
            let aggregate = Aggregate::resolve(&Symbol::new(name), None).expect("known");
            let [mut mine, mut theirs] = [(); 2].map(|()| Accumulator::new(Some(aggregate)));
            mine.add(&packed(&batches[0]), first).unwrap();
            mine.add(&packed(&batches[1]), GroupedRows { new: &[], ..first }).unwrap();
            theirs.add(&packed(&batches[2]), first).unwrap();
            mine.merge(theirs, &counts(1), GroupedRows { ids: &each, new: &[], ..first }).unwrap();
            let together = mine.finish(&counts(3), &|aggregate, group| aggregate.apply_to(group, 0), &|_| Ok(()));
            let together = together.map(|all| (0..each.len()).map(|group| all.get(group)).collect());
            let rows = |group: u32| Vec::from_iter((group..3 * ROWS as u32).step_by(each.len()));
            let single: Result<Vec<Datum>, _> = (0..groups).map(|group| aggregate.apply(&values, &rows(group), 0)).collect();
            prop_assert_eq!(show(together.map(Datum::vector)), show(single.map(Datum::vector)), "{}", name);
        }
    }
}
