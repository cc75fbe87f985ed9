//! Narrows what a query with an order and a limit reads to the part of the data that can change its page.
//!
//! A first run, which is not recorded, finds the first sort key of the page's last row. The query with a predicate that
//! excludes all later keys has the same result for as long as its own reads are unchanged, whatever its plan.
//!
//! The read set is narrow only if the plan starts from the range of the sort key, so the planner prefers that start
//! unless it is much slower.

use std::sync::Arc;

use annals_db::unrecorded;
use annals_db::{Batch, Columns, Range, Value, ValueType};
use annals_edn::{Error, Symbol, read_one};

use super::bind::databases;
use super::{Prepared, parsed};
use crate::functions::{Comparison, Function};
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::plan::result_order::{WantedOrder, wanted_order};
use crate::run::budget::QueryCtx;
use crate::run::context::BoundArguments;
use crate::syntax::ast::{Arg, At, Binding, Call, Clause, Input, Var, VarId};
use crate::values::argument::Argument;
use crate::values::compare::compare;
use crate::values::datum::Datum;

/// The bounded form of `prepared`, whose source is `text`, and the argument that it takes after `args`. At most `limit`
/// rows of the result are needed. `None` if no database is recorded, or if any later row would enter the page.
///
/// # Errors
/// If the bounded form cannot be prepared. An error of the first run is left to the second.
pub fn bound_page(
    (prepared, text): (&Prepared, &str),
    args: &[Argument],
    ctx: QueryCtx<'_>,
    limit: Option<u64>,
) -> Result<Option<(Arc<Prepared>, Argument)>, Error> {
    let query = &prepared.checked.query;
    let is_recorded = args.iter().any(|argument| matches!(argument, Argument::Db(db) if db.is_recorded()));
    if !is_recorded || (query.order_by.is_empty() && query.limit.is_none()) {
        return Ok(None);
    }
    let order = wanted_order(&prepared.checked, &prepared.logic);
    let Some(order) = order.filter(|order| !prepared.logic.nullable.vars.has(order.lead)) else {
        return Ok(None);
    };
    let Some(rows) = order.rows.map(|rows| rows - query.offset).into_iter().chain(limit).min() else {
        return Ok(None);
    };
    let silent = |argument: &Argument| match argument {
        Argument::Db(db) => Argument::Db(unrecorded(db)),
        other => other.clone(),
    };
    let silent = Vec::from_iter(args.iter().map(silent));
    let last = prepared.run(&silent, ctx).and_then(|result| result.value_in_row(order.lead, rows));
    // Without `:order-by`, rows are in index order, which the predicate shares only for entities.
    let is_bound =
        |last: &Datum| last.value().is_some_and(|it| order.compared || matches!(it, Value::Ref(_)));
    let Some(last) = last.ok().flatten().filter(is_bound) else { return Ok(None) };
    if !last.value().is_some_and(is_compared_exactly) && !prepared.is_stored(order.lead) {
        return Ok(None);
    }
    // NaN has a place in the sort order, but satisfies no comparison.
    let nan = Datum::Value(Value::Double(f64::NAN));
    if comparison(order).holds(compare(&nan, &last)) && !prepared.excludes_nan(order.lead, args)? {
        return Ok(None);
    }
    let last = Argument::Data(last);
    if prepared.bounded.get().is_none() {
        let bounded = prepared.with_bound(text, args, order, &last)?;
        prepared.bounded.get_or_init(|| Arc::new(bounded));
    }
    Ok(prepared.bounded.get().cloned().zip(Some(last)))
}

/// How the sort keys of a page compare with its last one.
fn comparison(order: WantedOrder) -> Comparison {
    if order.descending { Comparison::GreaterOrEqual } else { Comparison::LessOrEqual }
}

/// False for a tuple with a slot that a predicate can round to a tie. Its next slot can then reverse the sort order.
fn is_compared_exactly(value: &Value) -> bool {
    let Value::Tuple(slots) = value else { return true };
    slots.iter().flatten().all(|slot| match slot {
        Value::Long(number) => number.unsigned_abs() < 1 << f64::MANTISSA_DIGITS,
        Value::Double(_) | Value::Float(_) | Value::BigInt(_) | Value::BigDec(_) | Value::Tuple(_) => false,
        _ => true,
    })
}

impl Prepared {
    /// Whether `var` is the value of one declared attribute, so that all its values have the same type.
    fn is_stored(&self, var: VarId) -> bool {
        self.logic.main.iter().any(|node| match node {
            Node::Data(DataPattern { a: AttributeTerm::Known(attribute), v, .. }) => {
                *v == Some(var) && attribute.value_type.is_some()
            }
            _ => false,
        })
    }

    /// Whether a pattern keeps `var` from being NaN. If that depends on the data, the read is recorded.
    fn excludes_nan(&self, var: VarId, args: &[Argument]) -> Result<bool, Error> {
        let databases = databases(&self.checked.query, args);
        for node in &self.logic.main {
            let Node::Data(pattern) = node else { continue };
            let (AttributeTerm::Known(attribute), true) = (&pattern.a, pattern.v == Some(var)) else {
                if pattern.e == Some(var) || pattern.tx == Some(var) {
                    return Ok(true);
                }
                continue;
            };
            let nan = match attribute.value_type {
                Some(ValueType::Double) => Value::Double(f64::NAN),
                Some(ValueType::Float) => Value::Float(f32::NAN),
                Some(_) => return Ok(true),
                None => continue,
            };
            let Some(Some(db)) = databases.get(usize::from(pattern.source.0)) else { continue };
            let (mut scan, mut rows) = (
                db.scan(&Range::attr_value(attribute.id, nan), Columns::E),
                Batch::new(attribute.value_type),
            );
            while scan.next(&mut rows)? && rows.rows == 0 {}
            return Ok(rows.rows == 0);
        }
        Ok(false)
    }

    fn with_bound(
        &self,
        text: &str,
        args: &[Argument],
        order: WantedOrder,
        last: &Argument,
    ) -> Result<Prepared, Error> {
        let mut parsed = parsed(&read_one(text)?, args, self.dialects.clone())?;
        let (query, at) = (&mut parsed.query, At::default());
        let end = VarId(query.vars.len() as u32);
        query.vars.push(Var { name: Symbol::new("?end-of-page") });
        query.inputs.push(Input::Binding(Binding::Scalar(end), at));
        let (function, compared) =
            (Function::Compare(comparison(order)), vec![Arg::Var(order.lead), Arg::Var(end)]);
        // A comparison cannot fail, so its number does not matter.
        query.clauses.push(Clause::Predicate(Call { function, args: compared, number: 0, at }));
        let bounded = Prepared::of(parsed, &[args, std::slice::from_ref(last)].concat())?;
        Ok(Prepared { page: Some(order), resources: self.resources.clone(), ..bounded })
    }

    /// Limits the scans of a bounded form that is ordered by an entity, which a predicate does not do.
    pub(super) fn limit_to_page(&self, bound: &mut BoundArguments<'_>, args: &[Argument]) {
        if let (Some(order), Some(Argument::Data(Datum::Value(Value::Ref(last))))) = (self.page, args.last())
        {
            let ids = if order.descending { last.0..=u64::MAX } else { 0..=last.0 };
            bound.sources.window = Some((order.lead, ids));
        }
    }
}
