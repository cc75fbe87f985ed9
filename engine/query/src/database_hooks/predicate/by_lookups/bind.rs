//! Turns a shape into a test: resolves its constants and inputs, and decides what does not depend on the datom.

use std::sync::Arc;

use annals_db::{Attribute, Cardinality, CompactSort, Db, Index, Value};
use annals_edn::Error;
use smallvec::SmallVec;

use super::{HasValue, Lookups, Test, any};
use crate::database_hooks::predicate::call::Part;
use crate::database_hooks::predicate::is_transient;
use crate::database_hooks::predicate::memo::Memo;
use crate::database_hooks::predicate::shape::{Condition, Constant, Shape};
use crate::functions::{Function, comparands};
use crate::values::datum::Datum;
use crate::values::identify;

/// The reason why there is no test.
enum Unbound {
    /// A value needs a conversion or causes an error, which is left to the query engine.
    Irregular,
    Store(Error),
}

impl From<Error> for Unbound {
    fn from(error: Error) -> Unbound {
        if is_transient(&error) { Unbound::Store(error) } else { Unbound::Irregular }
    }
}

struct Binder<'a> {
    db: &'a Db,
    inputs: &'a [Datum],
    collections: &'a [usize],
}

impl Shape {
    /// The test for `inputs` on `db`; `None` if the query engine must evaluate the predicate.
    pub(in super::super) fn bind(&self, db: &Db, inputs: &[Datum]) -> Result<Option<Test>, Error> {
        let has_elements = |at: &usize| inputs[*at].items().is_some_and(|items| !items.is_empty());
        if inputs.contains(&Datum::Nil) || !self.collections.iter().all(has_elements) {
            return Ok(None);
        }
        match (Binder { db, inputs, collections: &self.collections }).test(&self.root) {
            Ok(test) => Ok(Some(test)),
            Err(Unbound::Irregular) => Ok(None),
            Err(Unbound::Store(error)) => Err(error),
        }
    }
}

impl Binder<'_> {
    fn test(&self, condition: &Condition) -> Result<Test, Unbound> {
        Ok(match condition {
            Condition::All(all) => self.combined(false, all)?,
            Condition::Any(any) => self.combined(true, any)?,
            Condition::Not(inner) => match self.test(inner)? {
                Test::Const(verdict) => Test::Const(!verdict),
                test => Test::Not(Box::new(test)),
            },
            Condition::Part(part, inner) => match (part, self.test(inner)?) {
                (_, Test::Const(verdict)) => Test::Const(verdict),
                (Part::E, test) => Test::Part(*part, Box::new(test)),
                (_, test) => Test::Part(*part, remembered(test)),
            },
            Condition::Is(constant) => among(self.entities(constant)?),
            Condition::Has(a, constant) => self.has(a, self.values(a, constant)?)?,
            Condition::Forward(a, inner) => match self.test(inner)? {
                Test::Const(false) => Test::Const(false),
                Test::Among(entities) => self.has(a, references(&entities))?,
                test => Test::Forward(a.id, remembered(test)),
            },
            Condition::Backward(a, inner) => match self.test(inner)? {
                Test::Const(false) => Test::Const(false),
                test => Test::Backward(a.id, remembered(test)),
            },
            Condition::Exists(both) => match (self.test(&both[0])?, self.test(&both[1])?) {
                (Test::Among(entities), test) => {
                    Test::Const(any(entities, |e| test.holds(Lookups { db: self.db, rows: None }, e))?)
                }
                _ => Test::Const(false),
            },
            Condition::Call(function, args) => Test::Const(function.call(&self.arguments(args)?)?.truthy()),
        })
    }

    /// `Any` of `conditions` if `decisive` is true, and `All` otherwise. All are bound, so that an irregular value is
    /// found wherever it is.
    fn combined(&self, decisive: bool, conditions: &[Condition]) -> Result<Test, Unbound> {
        if let [only] = conditions {
            return self.test(only);
        }
        let (mut tests, mut is_decided) = (Vec::with_capacity(conditions.len()), false);
        for condition in conditions {
            match self.test(condition)? {
                Test::Const(verdict) => is_decided |= verdict == decisive,
                test => tests.push(test),
            }
        }
        Ok(match tests.len() {
            _ if is_decided => Test::Const(decisive),
            0 => Test::Const(!decisive),
            1 => tests.remove(0),
            _ if decisive => Test::Any(tests),
            _ => Test::All(tests),
        })
    }

    /// The test for having one of `values`. For a unique attribute, its few holders are looked up now.
    fn has(&self, a: &Arc<Attribute>, mut values: SmallVec<Value, 1>) -> Result<Test, Unbound> {
        if a.unique.is_none() && !values.is_empty() {
            values.compact().sort_by(Value::cmp_index);
            return Ok(Test::Has(HasValue { a: a.id, many: a.cardinality == Cardinality::Many, values }));
        }
        let mut holders = SmallVec::new();
        for value in &values {
            let value = value.as_ref();
            let dense = self.db.dense(Index::Avet, a.id, |facts| {
                facts.of_value(&value).next().map(|row| facts.entities()[row])
            });
            holders.extend(match dense {
                Some(holder) => holder,
                None => {
                    self.db.warm(Index::Avet, a.id);
                    self.db.lookup(a.id, &value)?.map(|e| e.0)
                }
            });
        }
        Ok(among(holders))
    }

    /// The arguments of a call. No collection is among them, because a shape has none there.
    fn arguments(&self, args: &[Constant]) -> Result<Vec<Datum>, Error> {
        let mut values = Vec::with_capacity(args.len());
        for arg in args {
            values.extend(self.alternatives(arg)?);
        }
        Ok(values)
    }

    /// The value of a constant, or the elements of a collection.
    fn alternatives(&self, constant: &Constant) -> Result<SmallVec<Datum, 1>, Error> {
        Ok(match constant {
            Constant::Literal(value) => SmallVec::from([value.clone()]),
            Constant::Input(at) if self.collections.contains(at) => {
                self.inputs[*at].items().unwrap_or_default().into()
            }
            Constant::Input(at) => SmallVec::from([self.inputs[*at].clone()]),
            Constant::Comparand(function, args) => {
                let args = self.arguments(args)?;
                SmallVec::from([match function {
                    Function::Members => comparands::members(&args[0]),
                    _ => comparands::resolve(self.db, &args[0], args.get(1))?,
                }])
            }
        })
    }

    /// The entities that a constant identifies.
    fn entities(&self, constant: &Constant) -> Result<SmallVec<u64, 2>, Unbound> {
        let mut entities = SmallVec::new();
        for value in self.alternatives(constant)? {
            match (identify::entity(self.db, &value)?, constant) {
                (None, Constant::Literal(_)) => return Err(Unbound::Irregular),
                (found, _) => entities.extend(found.map(|e| e.0)),
            }
        }
        Ok(entities)
    }

    /// The values of `a` that a constant stands for.
    fn values(&self, a: &Attribute, constant: &Constant) -> Result<SmallVec<Value, 1>, Unbound> {
        if a.is_ref() {
            return Ok(references(&self.entities(constant)?));
        }
        let typed = |datum| match datum {
            Datum::Value(value) if Some(value.value_type()) == a.value_type => Ok(value),
            _ => Err(Unbound::Irregular),
        };
        self.alternatives(constant)?.into_iter().map(typed).collect()
    }
}

fn references(entities: &[u64]) -> SmallVec<Value, 1> {
    entities.iter().map(|e| Value::Ref(annals_db::EntityId(*e))).collect()
}

fn among(mut entities: SmallVec<u64, 2>) -> Test {
    entities.compact().sort_unstable();
    entities.dedup();
    if entities.is_empty() { Test::Const(false) } else { Test::Among(entities) }
}

/// `test` with a cache of its verdicts, unless it reads nothing.
fn remembered(test: Test) -> Box<Test> {
    Box::new(match test {
        Test::Const(_) | Test::Among(_) => test,
        test => Test::Remembered(Box::new((Memo::default(), test))),
    })
}
