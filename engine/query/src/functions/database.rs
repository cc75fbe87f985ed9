//! Functions that read a database: `get-else`, `get-some`, `missing?`, nested `q`, entity resolution and log access.

use std::sync::Arc;

use annals_db::overlapped;
use annals_db::{Attribute, Cardinality, Column, Db, EntityId, PackedProbe, Range, T, Value, ValueType};
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::batch::refresh;
use super::refusal::wrong;
use super::size::AnswerMemory;
use super::{Evaluated, Function, Nested, Operand, search, stops};
use crate::batches::frame::{FrameColumn, append_col};
use crate::batches::identity::packed;
use crate::batches::radix_sort;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::entity::Entity;
use crate::values::identify::{self, Role};

/// The maximum number of transactions that one call of a log function reads.
const MAX_LOG_TRANSACTIONS: usize = 100_000;

/// Calls `function` once per row.
pub(super) fn eval(function: Function, args: &[Operand<'_>], rows: usize, nested: &dyn Nested) -> Evaluated {
    let done = match function {
        Function::GetElse => {
            get_else_column(args).map(|col| Evaluated { column: col.into_data(rows), errors: Vec::new() })
        }
        Function::GetSome => get_some_column(args, rows),
        Function::Missing => missing_column(args),
        Function::Query => match args {
            [Operand::Form(query), args @ ..] => Some(nested.run_each(query, args, rows)),
            _ => None,
        },
        Function::Identify(role) => identify_column(role, args),
        Function::Resolve => identify_column(Role::Entity, args),
        _ => None,
    };
    if let Some(done) = done {
        return done;
    }
    let varies = args.iter().any(|arg| matches!(arg, Operand::Column(_)));
    if varies && !matches!(function, Function::Query | Function::Fulltext) {
        return each_row(function, args, rows, nested);
    }
    let mut scratch: Vec<Datum> = args.iter().map(constant).collect();
    let mut answers = RememberedAnswers { known: FxHashMap::default(), data: Vec::with_capacity(rows) };
    let mut errors: Vec<(u32, Error)> = Vec::new();
    let (mut stopped, mut memory): (Option<Error>, _) = (None, AnswerMemory::new(nested));
    for row in 0..rows {
        if row > 0 && !varies {
            answers.repeat(0);
            if let Some((_, error)) = errors.first().cloned() {
                errors.push((row as u32, error));
            }
            continue;
        }
        refresh(&mut scratch, args, row);
        // The first argument is the query itself, where that is a value.
        let remembered = matches!(function, Function::Query | Function::Fulltext)
            && scratch.iter().skip(1).all(prints_alone);
        if let Some(first) = answers.known.get(&scratch).filter(|_| remembered) {
            answers.repeat(*first);
            continue;
        }
        let answer = match &stopped {
            Some(error) => Err(error.clone()),
            None if function == Function::Fulltext => {
                one(function, args, &scratch, row, nested).and_then(|it| memory.add(it))
            }
            None => one(function, args, &scratch, row, nested),
        };
        match answer {
            Ok(answer) if remembered => answers.remember(&scratch, answer),
            Ok(answer) => answers.data.push(answer),
            Err(error) => {
                let is_over_budget =
                    matches!(error.code(), Code::MemoryBudgetExceeded | Code::RowsBudgetExceeded);
                if stopped.is_none() && (stops(&error) || (function == Function::Fulltext && is_over_budget))
                {
                    stopped = Some(error.clone());
                }
                errors.push((row as u32, error));
                answers.data.push(Datum::Nil);
            }
        }
    }
    Evaluated { column: DatumColumn::from_computed(answers.data), errors }
}

/// Calls a function that has no effect on the budget for each row. The calls share their round trips.
fn each_row(function: Function, args: &[Operand<'_>], rows: usize, nested: &dyn Nested) -> Evaluated {
    let mut scratch: Vec<Datum> = args.iter().map(constant).collect();
    let call = |row: &usize| {
        refresh(&mut scratch, args, *row);
        match one(function, args, &scratch, *row, nested) {
            Err(error) if stops(&error) => Err(error),
            answer => Ok(answer),
        }
    };
    let (mut data, mut errors) = (Vec::with_capacity(rows), Vec::new());
    for (answer, row) in overlapped(0..rows, call).zip(0..) {
        match answer {
            Ok(Ok(answer)) => data.push(answer),
            Ok(Err(error)) => {
                errors.push((row, error));
                data.push(Datum::Nil);
            }
            Err(error) => {
                errors.extend((row..rows as u32).map(|row| (row, error.clone())));
                data.resize(rows, Datum::Nil);
                break;
            }
        }
    }
    Evaluated { column: DatumColumn::from_computed(data), errors }
}

/// The result of each row, and a cache by arguments, so that a nested query runs once for rows with equal arguments.
struct RememberedAnswers {
    known: FxHashMap<Vec<Datum>, usize>,
    data: Vec<Datum>,
}

impl RememberedAnswers {
    fn repeat(&mut self, row: usize) {
        let answer = self.data[row].clone();
        self.data.push(answer);
    }

    fn remember(&mut self, question: &[Datum], answer: Datum) {
        self.known.insert(question.to_vec(), self.data.len());
        self.data.push(answer);
    }
}

/// True if no identical value prints differently, as decimals of another scale do.
fn prints_alone(datum: &Datum) -> bool {
    match datum {
        Datum::Nil => true,
        Datum::Value(value) => !matches!(value, Value::BigDec(_) | Value::Tuple(_)),
        _ => false,
    }
}

fn constant(operand: &Operand<'_>) -> Datum {
    match operand {
        Operand::Const(datum) => (*datum).clone(),
        _ => Datum::Nil,
    }
}

fn one(
    function: Function,
    operands: &[Operand<'_>],
    args: &[Datum],
    row: usize,
    nested: &dyn Nested,
) -> Result<Datum, Error> {
    match function {
        Function::TxIds | Function::TxData | Function::BasisT
            if database(function, operands)?.is_replica() =>
        {
            Err(no_transactions())
        }
        Function::GetElse => get_else(database(function, operands)?, &args[1], &args[2], &args[3]),
        Function::GetSome => get_some(database(function, operands)?, &args[1], &args[2..]),
        Function::Missing => missing(database(function, operands)?, &args[1], &args[2]),
        Function::Fulltext if let [_, attributes, entity, key] = args => {
            search::deferred_text(database(function, operands)?, [attributes, entity, key], nested)
        }
        Function::Fulltext => search::fulltext(database(function, operands)?, &args[1], &args[2], nested),
        Function::TxIds => tx_ids(database(function, operands)?, &args[1], &args[2]),
        Function::TxData => tx_data(database(function, operands)?, &args[1]),
        Function::Query => query(operands, row, args, nested),
        Function::Ident => ident(database(function, operands)?, &args[1]),
        Function::Entid => {
            Ok(identify::entity(database(function, operands)?, &args[1])?.map(Value::Ref).into())
        }
        Function::Entity => entity(database(function, operands)?, &args[1]),
        Function::BasisT => Ok(basis_t(database(function, operands)?)),
        Function::Principal => {
            let actor = database(function, operands)?.actor();
            Ok(actor.map(|actor| Value::String(actor.principal.clone())).into())
        }
        Function::Claim => claim(database(function, operands)?, &args[1]),
        Function::Resolve => super::comparands::resolve(database(function, operands)?, &args[1], args.get(2)),
        Function::Identify(role) => {
            Ok(identify::found(database(function, operands)?, role, &args[1])?.into())
        }
        _ => Err(Error::new(Code::Unsupported, format!("{} is not supported", function.name()))),
    }
}

/// The error for a query on a replica that asks when something was written.
pub(crate) fn no_transactions() -> Error {
    Error::new(Code::Unsupported, "a replica does not know which transaction wrote a fact")
        .hint("run this query on the server, or store the time in an attribute of the entity")
}

fn database<'a>(function: Function, operands: &[Operand<'a>]) -> Result<&'a Db, Error> {
    match operands.first() {
        Some(Operand::Db(db)) => Ok(db),
        _ => Err(Error::new(
            Code::InvalidDataSource,
            format!("{} requires a database argument", function.name()),
        )
        .hint(format!("write ({} $ …)", function.name()))),
    }
}

fn basis_t(db: &Db) -> Datum {
    db.record_basis();
    Datum::long(db.apparent_basis().0 as i64)
}

/// A claim of the actor; nil without an actor or without the claim.
fn claim(db: &Db, name: &Datum) -> Result<Datum, Error> {
    let Datum::Value(Value::String(name)) = name else {
        return Err(Error::new(
            Code::InvalidArgument,
            "annals/claim requires the name of a claim as a string",
        )
        .hint("write [(annals/claim \"tenant\") ?tenant]"));
    };
    db.actor().and_then(|actor| actor.claim(name)).map_or(Ok(Datum::Nil), Datum::from_edn)
}

/// An entity's values for an attribute in the database's view, in index order. A history view includes retracted
/// values. `get-else` and `get-some` use the first.
fn values(db: &Db, e: EntityId, attribute: &Attribute) -> Result<Vec<Value>, Error> {
    if !db.view().history {
        return Ok(db.values(e, attribute.id)?.into_iter().map(|(value, _)| value).collect());
    }
    let mut found = Vec::new();
    let mut scan = db.scan(&Range::entity_attr(e, attribute.id), annals_db::Columns::V);
    let mut batch = annals_db::Batch::new(attribute.value_type);
    while scan.next(&mut batch)? {
        found.extend((0..batch.rows).map(|row| batch.v.get(row).to_value()));
    }
    Ok(found)
}

fn first_value(db: &Db, e: EntityId, attribute: &Attribute) -> Result<Option<Value>, Error> {
    Ok(values(db, e, attribute)?.into_iter().next())
}

fn one_valued(db: &Db, attribute: &Datum) -> Result<Arc<Attribute>, Error> {
    let attribute = identify::attribute(db, attribute)?;
    match attribute.cardinality {
        Cardinality::One => Ok(attribute),
        Cardinality::Many => {
            let message = format!("attribute {} has cardinality many", attribute.ident);
            Err(Error::new(Code::FunctionFailed, message)
                .hint("use get-else and get-some only with attributes of cardinality one"))
        }
    }
}

fn get_else(db: &Db, e: &Datum, attribute: &Datum, default: &Datum) -> Result<Datum, Error> {
    let attribute = one_valued(db, attribute)?;
    if *default == Datum::Nil {
        return Err(nil_default());
    }
    let Some(e) = identify::entity(db, e)? else { return Ok(default.clone()) };
    Ok(first_value(db, e, &attribute)?.map_or_else(|| default.clone(), Datum::Value))
}

fn nil_default() -> Error {
    Error::new(Code::FunctionFailed, "the default value cannot be nil")
        .hint("use another default value, or use missing?")
}

/// `get-else` of one attribute over a column of ids, in one pass over the index.
pub(crate) fn get_else_column(args: &[Operand<'_>]) -> Option<FrameColumn> {
    let [Operand::Db(db), Operand::Column(entities), Operand::Const(attribute), Operand::Const(default)] =
        args
    else {
        return None;
    };
    if **default == Datum::Nil {
        return None;
    }
    let (probe, places) = probed(db, entities, &*one_valued(db, attribute).ok()?)?;
    let (found, mut values) = (probe.input.len(), FrameColumn::from(probe.v));
    if places.contains(&(found as u32)) {
        append_col(&mut values, found, packed(DatumColumn::from_data(vec![(*default).clone()])), 1);
    }
    Some(values.gather(&places))
}

/// `get-some` over a column of ids, in one pass over the index of each attribute.
fn get_some_column(args: &[Operand<'_>], rows: usize) -> Option<Evaluated> {
    let [Operand::Db(db), Operand::Column(entities), attributes @ ..] = args else { return None };
    let (mut answers, mut open) = (vec![Datum::Nil; rows], Vec::from_iter(0..rows as u32));
    for attribute in attributes {
        let Operand::Const(attribute) = attribute else { return None };
        let attribute = one_valued(db, attribute).ok()?;
        if open.is_empty() {
            continue;
        }
        let (probe, places) = probed(db, &entities.gather(&open), &attribute)?;
        for (row, at) in open.iter().zip(places).filter(|(_, at)| (*at as usize) < probe.input.len()) {
            let pair = [Value::Ref(attribute.id.entity()), probe.v.get(at as usize).to_value()];
            answers[*row as usize] = Datum::vector(pair.map(Datum::Value).into());
        }
        open.retain(|row| matches!(answers[*row as usize], Datum::Nil));
    }
    Some(Evaluated { column: DatumColumn::Any(answers), errors: Vec::new() })
}

/// `missing?` of one attribute over a column of ids, in one pass over the index.
fn missing_column(args: &[Operand<'_>]) -> Option<Evaluated> {
    let [Operand::Db(db), Operand::Column(entities), Operand::Const(attribute)] = args else { return None };
    let (probe, places) = probed(db, entities, &*identify::attribute(db, attribute).ok()?)?;
    let column = Column::Boolean(places.iter().map(|at| *at as usize == probe.input.len()).collect());
    Some(Evaluated { column: column.into(), errors: Vec::new() })
}

/// The fast path for columns that need no conversion: ids, and longs for an attribute of type long.
fn identify_column(role: Role, args: &[Operand<'_>]) -> Option<Evaluated> {
    let [Operand::Db(db), Operand::Column(column @ DatumColumn::Stored(stored))] = args else { return None };
    let is_same = match (role, stored) {
        (Role::Entity | Role::Attribute, Column::Ref(_)) => true,
        (Role::ValueOf(a), Column::Long(_)) => {
            db.schema().attribute(a).is_some_and(|attribute| attribute.value_type == Some(ValueType::Long))
        }
        _ => false,
    };
    is_same.then(|| Evaluated { column: (*column).clone(), errors: Vec::new() })
}

/// Probes an attribute for a column of entities. Returns the matches and the index of each row's first value, which is
/// the number of matches if it has none. `None` if the rows should be evaluated individually.
fn probed(db: &Db, entities: &DatumColumn, attribute: &Attribute) -> Option<(PackedProbe, Vec<u32>)> {
    let DatumColumn::Stored(Column::Ref(entities)) = entities else { return None };
    if db.view().history {
        return None;
    }
    let (keys, of_row) = radix_sort::distinct(entities.clone());
    let probe = db.probe_entities_packed(attribute.id, &keys, false).ok()?;
    let mut places = vec![probe.input.len() as u32; keys.len()];
    probe.input.iter().enumerate().rev().for_each(|(at, key)| places[*key as usize] = at as u32);
    if let Some(of_row) = of_row {
        places = of_row.iter().map(|key| places[*key as usize]).collect();
    }
    Some((probe, places))
}

fn get_some(db: &Db, e: &Datum, attributes: &[Datum]) -> Result<Datum, Error> {
    let attributes = attributes.iter().map(|a| one_valued(db, a)).collect::<Result<Vec<_>, _>>()?;
    let Some(e) = identify::entity(db, e)? else { return Ok(Datum::Nil) };
    for attribute in attributes {
        if let Some(value) = first_value(db, e, &attribute)? {
            let a = Datum::Value(Value::Ref(attribute.id.entity()));
            return Ok(Datum::vector(vec![a, Datum::Value(value)]));
        }
    }
    Ok(Datum::Nil)
}

fn missing(db: &Db, e: &Datum, attribute: &Datum) -> Result<Datum, Error> {
    let attribute = match identify::attribute(db, attribute) {
        Ok(attribute) => attribute,
        Err(error) if error.code() == Code::NotAnEntity => return Ok(Datum::bool(true)),
        Err(error) => return Err(error),
    };
    let Some(e) = identify::entity(db, e)? else { return Ok(Datum::bool(true)) };
    Ok(Datum::bool(values(db, e, &attribute)?.is_empty()))
}

/// The ident of an entity. A keyword is returned unchanged.
fn ident(db: &Db, e: &Datum) -> Result<Datum, Error> {
    if let Datum::Value(Value::Keyword(_)) = e {
        return Ok(e.clone());
    }
    let found = identify::entity(db, e)?.and_then(|e| db.schema().ident(e));
    Ok(found.cloned().map(Value::Keyword).into())
}

fn entity(db: &Db, e: &Datum) -> Result<Datum, Error> {
    let found = Entity::identified(db, || identify::entity(db, e))?;
    Ok(found.map_or(Datum::Nil, |entity| Datum::Entity(Arc::new(entity))))
}

/// Runs a nested query. The first argument is the query, as a literal or the value of a variable.
fn query(operands: &[Operand<'_>], row: usize, args: &[Datum], nested: &dyn Nested) -> Result<Datum, Error> {
    let held;
    let form = match operands.first() {
        Some(Operand::Form(form)) => *form,
        Some(Operand::Db(_) | Operand::Relation(_)) | None => {
            return Err(Error::new(Code::InvalidQuery, "the first argument of q must be a query")
                .hint("write (q [:find …] $)"));
        }
        Some(Operand::Column(_) | Operand::Const(_)) => {
            held = args[0].to_edn();
            &held
        }
    };
    let inputs: Vec<Operand<'_>> = operands
        .iter()
        .zip(args)
        .skip(1)
        .map(|(operand, arg)| if let Operand::Column(_) = operand { Operand::Const(arg) } else { *operand })
        .collect();
    nested.run(form, &inputs).map_err(|error| error.with("row", row))
}

/// Converts a t, a transaction entity or an instant to the first t at or after it. Nil yields `open`.
fn point(function: &str, db: &Db, datum: &Datum, open: T) -> Result<T, Error> {
    match datum {
        Datum::Nil => Ok(open),
        Datum::Value(Value::Long(n)) if *n >= 0 => Ok(EntityId(*n as u64).as_t().unwrap_or(T(*n as u64))),
        Datum::Value(Value::Ref(e)) => Ok(e.as_t().unwrap_or(T(e.0))),
        Datum::Value(Value::Instant(ms)) => {
            let before = db.point(annals_db::Point::Instant(ms - 1))?;
            Ok(T(before.0 + 1))
        }
        _ => Err(wrong(function, "a t, a transaction, an instant or nil", datum)),
    }
}

fn tx_ids(db: &Db, start: &Datum, end: &Datum) -> Result<Datum, Error> {
    let (start, end) = (point("tx-ids", db, start, T(1))?, point("tx-ids", db, end, T(u64::MAX))?);
    let (start, end) = db.log_range(start, end);
    if end.0.saturating_sub(start.0) > MAX_LOG_TRANSACTIONS as u64 {
        let message = format!("tx-ids can read at most {MAX_LOG_TRANSACTIONS} transactions per call");
        return Err(Error::new(Code::FunctionFailed, message));
    }
    let ids = (start.0.max(1)..end.0).map(|t| Datum::Value(Value::Ref(EntityId::of_tx(T(t)))));
    Ok(Datum::vector(ids.collect()))
}

fn tx_data(db: &Db, tx: &Datum) -> Result<Datum, Error> {
    let t = point("tx-data", db, tx, T(0))?;
    let (start, end) = db.log_range(t, T(t.0.saturating_add(1)));
    let mut rows = Vec::new();
    for body in db.log(start, end, 1)? {
        let tx = Datum::Value(Value::Ref(EntityId::of_tx(body.t)));
        for datom in &db.log_datoms(&body)? {
            let (e, a) = (Value::Ref(datom.e), Value::Ref(datom.a.entity()));
            let row = vec![e.into(), a.into(), datom.v.clone().into(), tx.clone(), Datum::bool(datom.added)];
            rows.push(Datum::vector(row));
        }
    }
    Ok(Datum::vector(rows))
}
