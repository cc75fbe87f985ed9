//! Evaluates the fixed variables that rewrites have introduced. This is outside the budget of the run, so it reads at
//! most a few datoms per value and gives up on large values.

use annals_db::schema::TupleKind;
use annals_db::{Batch, Columns, Db, EntityId, Index, Range, Value};
use annals_edn::{Code, Edn, Error};
use rustc_hash::FxHashSet;
use smallvec::SmallVec;

use crate::batches::frame::DataFrame;
use crate::functions::{Function, Nested, Operand};
use crate::plan::logical::computed::{Computed, Side, SourceAttribute};
use crate::plan::logical::{Call, CallArg};
use crate::sources::QuerySources;
use crate::values::compare::{Comparison, compare};
use crate::values::datum::Datum;
use crate::values::identify;
use crate::values::variable::VarId;

/// The outcome of computing one value.
pub(super) enum Outcome {
    Value(Datum),
    /// its clause has no solution
    NoSolution,
    /// an assumption of the rewrite does not hold
    Unavailable,
}

/// Computes values from the sources and the earlier fixed variables.
pub(super) struct Evaluator<'e, 'a> {
    pub sources: &'e QuerySources<'a>,
    pub values: &'e DataFrame,
}

impl<'e, 'a> Evaluator<'e, 'a> {
    /// Computes one value. An error makes it unavailable, so that the original clause reports it if it has to.
    pub(super) fn evaluate(&self, computed: &Computed) -> Outcome {
        match self.solution(computed) {
            Some(Some(value)) => Outcome::Value(value),
            Some(None) => Outcome::NoSolution,
            None => Outcome::Unavailable,
        }
    }

    /// `None` if the value is unavailable, and `Some(None)` if its clause has no solution.
    fn solution(&self, computed: &Computed) -> Option<Option<Datum>> {
        let value = match computed {
            Computed::Literal(value) => value.clone().into(),
            Computed::Call(call) => return self.call(call).map(not_nil),
            Computed::EntityWith(of, value) => return self.entity_with(of, *value),
            Computed::ValueOf(of, entity) => return self.value_of(of, *entity),
            Computed::Holds(of, entity, value) => {
                let (Some(e), Some(v)) = (self.entity(of, *entity)?, self.operand(of, *value)?) else {
                    return Some(None);
                };
                return Some(
                    self.db(of)?.holds(e, of.attribute.id, &v.as_ref()).ok()?.map(|_| Datum::bool(true)),
                );
            }
            Computed::Slot { of, slot, slots } => {
                let items = self.get(*of)?.items().filter(|items| items.len() >= *slots)?;
                not_nil(items.into_iter().nth(*slot)?)?
            }
            Computed::Copy(of) => not_nil(self.get(*of)?.clone())?,
            Computed::Operand(of, value) => self.operand(of, *value)?.into(),
            Computed::Prefix(of, values) => self.prefix(of, values).into(),
            Computed::Entities { source, idents, paired } => {
                entities(self.sources.database(*source)?, self.get(*idents)?, *paired)?
            }
            Computed::Head(tuple) => match self.get(*tuple)?.value()? {
                Value::Tuple(slots) => {
                    slots.first().cloned().flatten().map(Datum::Value).filter(is_ordered)?
                }
                _ => return None,
            },
            Computed::Weakest(side, limits) => {
                let first = self.get(*limits.first()?)?;
                let is_comparable =
                    |var: &VarId| self.get(*var).is_some_and(|limit| are_comparable(first, limit));
                self.extreme(limits, *side == Side::Upper).filter(|_| limits.iter().all(is_comparable))?
            }
            Computed::Tightest(side, limits) => self.extreme(limits, *side == Side::Lower)?,
        };
        Some(Some(value))
    }

    fn get(&self, var: VarId) -> Option<&'e Datum> {
        self.values.constant(var)
    }

    fn db(&self, of: &SourceAttribute) -> Option<&'a Db> {
        self.sources.database(of.source)
    }

    fn entity(&self, of: &SourceAttribute, var: VarId) -> Option<Option<EntityId>> {
        identify::entity(self.db(of)?, self.get(var)?).ok()
    }

    fn operand(&self, of: &SourceAttribute, var: VarId) -> Option<Option<Value>> {
        identify::value(self.db(of)?, &of.attribute, self.get(var)?).ok()
    }

    fn prefix(&self, of: &SourceAttribute, values: &[VarId]) -> Option<Value> {
        let db = self.db(of).filter(|db| db.composite_is_complete(of.attribute.id).unwrap_or(false))?;
        let Some(TupleKind::Composite(members)) = &of.attribute.tuple else { return None };
        let slots = members.iter().zip(values).map(|(member, var)| {
            identify::value(db, db.schema().attribute(*member)?, self.get(*var)?).ok()?.map(Some)
        });
        slots.collect::<Option<_>>().map(Value::Tuple)
    }

    fn call(&self, call: &Call) -> Option<Datum> {
        let operand = |arg: &CallArg| match arg {
            CallArg::Var(var) => {
                let is_cheap = |datum: &&Datum| call.function == Function::Ground || is_small(datum);
                self.get(*var).filter(is_cheap).map(Operand::Const)
            }
            CallArg::Source(source) => self.sources.database(*source).map(Operand::Db),
            CallArg::Form(_) => None,
        };
        let operands: SmallVec<Operand<'_>, 4> = call.args.iter().map(operand).collect::<Option<_>>()?;
        let evaluated = call.function.eval_batch(&operands, 1, &NoNestedQueries);
        evaluated.errors.is_empty().then(|| evaluated.column.get(0))
    }

    fn entity_with(&self, of: &SourceAttribute, value: VarId) -> Option<Option<Datum>> {
        let (db, a) = (self.db(of)?, of.attribute.id);
        let Some(value) = self.operand(of, value)? else { return Some(None) };
        // Without the index, this is a scan.
        if !db.avet_is_whole(a) {
            return None;
        }
        if db.view().history {
            return only_entity(db, &Range::attr_value(a, value));
        }
        let value = value.as_ref();
        let dense =
            db.dense(Index::Avet, a, |dense| dense.of_value(&value).next().map(|row| dense.entities()[row]));
        let entity = match dense {
            Some(entity) => entity.map(EntityId),
            None => {
                db.warm(Index::Avet, a);
                db.lookup(a, &value).ok()?
            }
        };
        Some(entity.map(|entity| Value::Ref(entity).into()))
    }

    fn value_of(&self, of: &SourceAttribute, entity: VarId) -> Option<Option<Datum>> {
        let (db, a) = (self.db(of)?, of.attribute.id);
        let Some(e) = self.entity(of, entity)? else { return Some(None) };
        let dense = db.dense(Index::Aevt, a, |dense| {
            dense.of_entity(e.0).next().map(|row| dense.values().get(row).to_value())
        });
        let value = match dense {
            Some(value) => value,
            None => {
                db.warm(Index::Aevt, a);
                db.values(e, a).ok()?.pop().map(|(value, _)| value)
            }
        };
        Some(value.map(Datum::Value))
    }

    /// The greatest or the least of `limits`.
    fn extreme(&self, limits: &[VarId], greatest: bool) -> Option<Datum> {
        let limits = limits.iter().filter_map(|var| self.get(*var));
        match greatest {
            true => limits.max_by(|x, y| compare(x, y)).cloned(),
            false => limits.min_by(|x, y| compare(x, y)).cloned(),
        }
    }
}

/// The entity of all rows of `range`, as a solution. Unavailable if they have several, or if there are many rows.
fn only_entity(db: &Db, range: &Range) -> Option<Option<Datum>> {
    const MAX_ROWS: usize = 64;
    let (mut scan, mut batch, mut found) = (db.scan(range, Columns::E), Batch::new(None), Vec::new());
    while found.len() <= MAX_ROWS && scan.next(&mut batch).ok()? {
        found.append(&mut batch.e);
    }
    let is_one = found.len() <= MAX_ROWS && found.iter().all(|e| *e == found[0]);
    is_one.then(|| found.first().map(|e| Value::Ref(EntityId(*e)).into()))
}

fn entities(db: &Db, idents: &Datum, paired: bool) -> Option<Datum> {
    let mut seen = FxHashSet::default();
    let rows = idents.items()?.into_iter().map(|ident| {
        let entity = Value::Ref(identify::entity(db, &ident).ok()?.filter(|e| seen.insert(*e))?).into();
        Some(if paired { Datum::vector(vec![ident, entity]) } else { entity })
    });
    rows.collect::<Option<_>>().map(Datum::vector)
}

fn not_nil(datum: Datum) -> Option<Datum> {
    Some(datum).filter(|datum| !matches!(datum, Datum::Nil))
}

/// False for large values, and for decimals that become large when they are added or converted.
fn is_small(datum: &Datum) -> bool {
    const MAX_SCALE: u64 = 1024;
    match datum {
        Datum::Value(Value::BigDec(x)) if x.fractional_digit_count().unsigned_abs() > MAX_SCALE => false,
        _ => !datum.is_large(),
    }
}

/// False for NaN.
fn is_ordered(datum: &Datum) -> bool {
    Comparison::LessOrEqual.holds_of(datum, datum)
}

/// True if any value compares with both as their order implies. Rounding breaks that between floating-point and other
/// numbers, also inside tuples.
fn are_comparable(x: &Datum, y: &Datum) -> bool {
    let is_floating = |datum: &Datum| match datum.value()? {
        Value::Tuple(_) => None,
        value => Some(matches!(value, Value::Double(_) | Value::Float(_))),
    };
    is_ordered(y) && (x == y || (is_floating(x).is_some() && is_floating(x) == is_floating(y)))
}

/// The context of calls at bind time, none of which runs a query.
struct NoNestedQueries;

impl Nested for NoNestedQueries {
    fn run(&self, _: &Edn, _: &[Operand<'_>]) -> Result<Datum, Error> {
        Err(Error::new(Code::Internal, "a nested query cannot run while arguments are bound"))
    }
}
