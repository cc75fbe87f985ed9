//! Evaluates any predicate with the query engine: one run per batch, on the distinct tuples of the datom parts that it
//! uses and that have no remembered verdict.

use std::sync::{Arc, Mutex, PoisonError};

use annals_db::range::BATCH_ROWS;
use annals_db::unless_missed;
use annals_db::{Batch, Column, Columns, Supervisor, Value};
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::call::Given;
use super::{DatomPredicate, OnFailure, Purpose, States, is_transient};
use crate::batches::radix_sort;
use crate::database_hooks::supervision::Supervision;
use crate::prepared::expectations::check_arguments;
use crate::prepared::{Prepared, input_shapes};
use crate::run::budget::{QueryCtx, QueryLimits};
use crate::syntax::check::CheckedQuery;
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};

/// The maximum number of remembered verdicts. When it is reached, they are all forgotten.
const MAX_KNOWN: usize = 1 << 16;
/// The memory limit for one run of a policy's query.
const POLICY_BYTES: usize = 64 << 20;
/// The maximum number of rows that one such run reads or produces. A read can be cancelled only between runs.
const POLICY_ROWS: u64 = 20_000_000;

/// The parts of a datom that a predicate uses, indexed by part, and zero for the others.
type Words = [u64; 5];

/// The verdicts of one bound predicate. Not used if it depends on the value, whose size is unbounded.
#[derive(Default)]
pub(super) struct KnownVerdicts(Mutex<FxHashMap<Words, bool>>);

/// The evaluation of one batch.
pub(super) struct Run<'a> {
    pub predicate: &'a DatomPredicate,
    pub states: States<'a>,
    pub inputs: &'a [Datum],
    pub rows: &'a Batch,
    pub on_failure: OnFailure,
    pub supervisor: Option<&'a dyn Supervisor>,
}

impl DatomPredicate {
    /// The query, prepared for `states`.
    pub(super) fn prepare(&self, states: States<'_>) -> Result<Arc<Prepared>, Error> {
        self.prepared_for(&self.arguments(states, &vec![Datum::Nil; self.call.given.len()]))
    }

    /// Rejects a constant of the call that has the wrong type, or is an ident that does not exist.
    pub(super) fn check_constants(&self, checked: &CheckedQuery, states: States<'_>) -> Result<(), Error> {
        let mut args = self.arguments(states, &[]);
        args.extend(self.call.given.iter().map(|given| match given {
            Given::Constant(value) => Argument::Form(value.to_edn()),
            Given::Principal | Given::Claim(_) => Argument::Data(Datum::Nil),
        }));
        check_arguments(checked, &args)
    }

    /// Fails if the query would fail with these inputs on any datoms.
    pub(super) fn check_inputs(&self, states: States<'_>, inputs: &[Datum]) -> Result<(), Error> {
        let args = self.arguments(states, inputs);
        self.prepared_for(&args)?.run(&args, QueryCtx::default()).map(drop)
    }

    /// As [`DatomPredicate::check_inputs`], where nil stands for any valid value.
    pub(super) fn check_known_inputs(&self, states: States<'_>, inputs: &[Datum]) -> Result<(), Error> {
        let args = self.arguments(states, inputs);
        self.prepared_for(&args)?.explain(&args, None).map(drop)
    }

    /// The arguments of the query, with no rows.
    fn arguments(&self, states: States<'_>, inputs: &[Datum]) -> Vec<Argument> {
        let databases = states.all().into_iter().take(self.call.sources).cloned().map(Argument::Db);
        let shared = [Argument::Form(self.call.rules.clone()), Argument::Data(Datum::vector(Vec::new()))];
        databases.chain(shared).chain(inputs.iter().cloned().map(Argument::Data)).collect()
    }

    fn prepared_for(&self, args: &[Argument]) -> Result<Arc<Prepared>, Error> {
        let prepare = || {
            let mut inputs = input_shapes(args);
            inputs[self.call.rows_input()] = self.call.rows_shape();
            Ok((Prepared::with_shapes(&self.call.query, args, inputs, self.call.dialect)?, ()))
        };
        Ok(self.prepared.get(args, |()| true, prepare)?.prepared.clone())
    }
}

impl Run<'_> {
    /// The verdict of each row.
    pub(super) fn keep(&self, known: &KnownVerdicts) -> Result<Vec<bool>, Error> {
        let lock = || known.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut keep = vec![false; self.rows.rows];
        let is_scan = keep.len() == BATCH_ROWS && self.predicate.call.columns == Columns::E;
        if is_scan && radix_sort::ascend(&self.rows.e, 1) {
            // A scan meets each entity once, so there is nothing to look up or remember.
            return self.decide(&Vec::from_iter(0..BATCH_ROWS), &mut keep).map(|()| keep);
        }
        let mut first_with = FxHashMap::default();
        // The first row with each new tuple, and each other row with the first that has its tuple.
        let (mut asked, mut repeats) = (Vec::new(), Vec::new());
        let remembered = lock();
        for (row, keep) in keep.iter_mut().enumerate() {
            let tuple = self.tuple(row);
            if let Some(verdict) = remembered.get(&tuple.0) {
                *keep = *verdict;
                continue;
            }
            match *first_with.entry(tuple).or_insert(row) {
                first if first == row => asked.push(row),
                first => repeats.push((row, first)),
            }
        }
        drop(remembered);
        for rows in asked.chunks(BATCH_ROWS) {
            self.decide(rows, &mut keep)?;
        }
        repeats.into_iter().for_each(|(row, first)| keep[row] = keep[first]);
        if !self.predicate.call.columns.has(Columns::V) && asked.len() <= MAX_KNOWN {
            let mut remembered = lock();
            if remembered.len() + asked.len() > MAX_KNOWN {
                remembered.clear();
            }
            remembered.extend(first_with.into_iter().map(|((words, _), row)| (words, keep[row])));
        }
        Ok(keep)
    }

    /// A key that is equal only for rows that the predicate cannot tell apart.
    fn tuple(&self, row: usize) -> (Words, Option<Value>) {
        let call = &self.predicate.call;
        let mut words = Words::default();
        call.parts.iter().for_each(|part| words[*part as usize] = part.word(self.rows, row));
        let value = call.columns.has(Columns::V).then(|| self.rows.v.get(row).to_value());
        // Equal values can differ in their type and in the scale of decimals.
        words[super::call::Part::V as usize] = match &value {
            Some(Value::BigDec(_) | Value::Tuple(_)) => row as u64,
            value => value.as_ref().map_or(0, |value| value.value_type() as u64),
        };
        (words, value)
    }

    /// Sets `keep` for `rows`. If failures are hidden, a batch that fails is bisected until the failing rows are found,
    /// so that a verdict does not depend on the other rows.
    fn decide(&self, rows: &[usize], keep: &mut [bool]) -> Result<(), Error> {
        let error = match unless_missed(self.satisfying(rows)) {
            Ok(found) => {
                found.into_iter().for_each(|row| keep[row] = true);
                return Ok(());
            }
            Err(error) => error,
        };
        let is_limit = matches!(error.code(), Code::RowsBudgetExceeded | Code::MemoryBudgetExceeded);
        let may_split = self.on_failure == OnFailure::Hide || (is_limit && self.is_policy());
        match rows {
            _ if is_transient(&error) || !may_split => Err(error),
            // Continuing would spend the whole limit again on each datom.
            [_] if is_limit => Err(error),
            [] | [_] => Ok(()),
            _ => {
                let (first, second) = rows.split_at(rows.len() / 2);
                self.decide(first, keep)?;
                self.decide(second, keep)
            }
        }
    }

    fn is_policy(&self) -> bool {
        self.predicate.purpose == Purpose::Policy
    }

    /// Those of `rows` that satisfy the predicate.
    fn satisfying(&self, rows: &[usize]) -> Result<Vec<usize>, Error> {
        let call = &self.predicate.call;
        let numbers = DatumColumn::from(Column::Long(rows.iter().map(|row| *row as i64).collect()));
        let parts = call.parts.iter().map(|part| part.column(self.rows, rows));
        let columns: Vec<DatumColumn> = std::iter::once(numbers).chain(parts).collect();
        let args = self.predicate.arguments(self.states, self.inputs);
        let mut limits = QueryLimits::default();
        if self.is_policy() {
            limits = QueryLimits { rows: POLICY_ROWS, datoms: POLICY_ROWS, bytes: POLICY_BYTES, ..limits };
        }
        let prepared = self.predicate.prepared_for(&args)?;
        let supervision = Supervision::new(self.supervisor);
        let ctx = supervision.ctx(limits);
        let mut result = prepared.run_on_columns(&args, ctx, call.rows_input(), &columns)?;
        let mut found = Vec::new();
        while let Some(batch) = result.next()? {
            let numbers = (0..batch.rows).filter_map(|at| batch.columns[0].get_ref(at)?.as_integer());
            found.extend(numbers.map(|row| row as usize));
        }
        Ok(found)
    }
}
