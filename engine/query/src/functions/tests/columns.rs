//! Columns of decimals beside decimals one by one: the same answers and errors, digits and scales included.

use annals_db::Value;
use annals_edn::Symbol;
use bigdecimal::BigDecimal;
use proptest::prelude::*;

use super::NoQueries;
use crate::functions::aggregate::grouped::Groups;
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
    prop_oneof![column(money()), column(any_decimal())].boxed()
}

/// A column, or one value for all rows.
fn side(of: impl Strategy<Value = Datum> + Clone + 'static) -> BoxedStrategy<(Vec<Datum>, bool)> {
    let constant = of.clone().prop_map(|one| (vec![one; ROWS], true));
    prop_oneof![column(of).prop_map(|all| (all, false)), constant].boxed()
}

fn show(answer: Result<Datum, annals_edn::Error>) -> String {
    answer.map_or_else(|error| error.to_string(), |datum| datum.to_edn().to_string())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn calls_agree(
        x in decimals(),
        (y, is_constant) in prop_oneof![side(any_decimal().boxed()), side(long().boxed()), side(double().boxed())],
        flipped in any::<bool>(),
    ) {
        let columns = [&x, &y].map(|data| DatumColumn::from_data(data.clone()));
        let mut operands = [
            Operand::Column(&columns[0]),
            if is_constant { Operand::Const(&y[0]) } else { Operand::Column(&columns[1]) },
        ];
        let mut sides = [&x, &y];
        if flipped {
            operands.reverse();
            sides.reverse();
        }
        for name in ["+", "-", "*", "/", "<", "<=", ">", ">=", "=", "!=", "=="] {
            let function = Function::resolve(&Symbol::new(name), 2).expect("known");
            let single = |row: usize| function.call(&sides.map(|side| side[row].clone()));
            let all = function.eval_batch(&operands, ROWS, &NoQueries);
            for (row, (left, right)) in sides[0].iter().zip(sides[1]).enumerate() {
                let failed = all.errors.iter().find(|(failed, _)| *failed as usize == row);
                let answer = failed.map_or_else(|| Ok(all.column.get(row)), |(_, error)| Err(error.clone()));
                prop_assert_eq!(show(answer), show(single(row)), "({} {:?} {:?})", name, left, right);
            }
            let (selected, _) = function.filter_batch(&operands, ROWS, &NoQueries);
            let truthy = |row: &u32| single(*row as usize).is_ok_and(|answer| answer.truthy());
            prop_assert_eq!(selected, (0..ROWS as u32).filter(truthy).collect::<Vec<_>>(), "{}", name);
        }
    }

    #[test]
    fn groups_agree(
        data in prop_oneof![decimals(), column(double()), column(long())],
        ids in prop::collection::vec(0_u32..3, ROWS),
    ) {
        let values = DatumColumn::from_data(data);
        let ids: Vec<u32> = [0, 1, 2].into_iter().chain(ids).take(ROWS).collect();
        let all = vec![0; ROWS];
        for (name, ids) in ["sum", "avg", "min", "max", "count"].iter().flat_map(|x| [(x, &ids), (x, &all)]) {
            let aggregate = Aggregate::resolve(&Symbol::new(*name), None).expect("known");
            let count = *ids.iter().max().expect("there are rows") as usize + 1;
            let ids_if_several = (count > 1).then_some(&ids[..]);
            let groups = Groups { ids: ids_if_several, rows: ROWS, count, check: &|_| Ok(()) };
            let together = aggregate.of_groups(&values, groups);
            let single = |group: usize| {
                let rows: Vec<u32> = (0..ROWS as u32).filter(|row| ids[*row as usize] as usize == group).collect();
                aggregate.apply(&values, &rows, 0)
            };
            match together {
                Ok(Some(answers)) => {
                    for group in 0..count {
                        prop_assert_eq!(show(Ok(answers.get(group))), show(single(group)), "({} {:?})", name, values);
                    }
                }
                Ok(None) => {}
                Err(error) => prop_assert!((0..count).any(|group| show(single(group)) == error.to_string())),
            }
        }
    }
}
