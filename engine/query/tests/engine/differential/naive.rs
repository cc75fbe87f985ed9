//! The naive reference evaluator. Rows are maps from variables to values, patterns are matched against every datom, and
//! rules are computed in full, round by round.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashSet};

use annals_db::{Batch, Columns, Db, EntityId, Index, Range, Value};
use annals_edn::{Dialect, Edn};
use annals_query::ast::{
    Arg, Binding, Call, Clause, FindElem, FindShape, Input, Pattern, Query, Term, VarId,
};
use annals_query::functions::compare::compare;
use annals_query::functions::{Aggregate, Function};
use annals_query::{Argument, CheckedQuery, Datum, DatumColumn, resolve};

type Row = BTreeMap<VarId, Datum>;

/// More rows than this on the way and a query is too large for nested loops.
const MAX_ROWS: usize = 3000;

/// Why a clause has no answer.
enum Unready {
    /// it must wait until more is bound
    Wait,
    /// there are too many rows
    TooMany,
}

/// A database as nested loops see it: every datom, and all rows of every rule.
pub struct Known {
    /// e a v tx op
    datoms: Vec<[Datum; 5]>,
    /// by the names of the rules that a query calls
    rules: BTreeMap<Vec<String>, Vec<HashSet<Vec<Datum>>>>,
}

impl Known {
    /// Reads a database whole.
    pub fn new(db: &Db) -> Known {
        Known { datoms: datoms(db), rules: BTreeMap::new() }
    }
}

struct Naive<'a> {
    query: &'a Query,
    db: &'a Db,
    datoms: &'a [[Datum; 5]],
    rules: Vec<HashSet<Vec<Datum>>>,
}

/// The rows of a query on one database, a datum a find element; `None` when there are too many on the way, or a function
/// fails or returns a lookup ref. All queries on one [`Known`] have the same rules.
pub fn answer(
    checked: &CheckedQuery,
    db: &Db,
    known: &mut Known,
    args: &[Argument],
) -> Option<Vec<Vec<Datum>>> {
    let query = &checked.query;
    let called: Vec<String> = query.rules.iter().map(|rule| rule.name.to_string()).collect();
    let computed = known.rules.remove(&called);
    let rules = query.rules.iter().map(|_| HashSet::new()).collect();
    let mut naive = Naive { query, db, datoms: &known.datoms, rules };
    match computed {
        Some(rules) => naive.rules = rules,
        None => naive.compute_rules(),
    }
    let start = inputs(checked, db, args);
    let rows = match naive.conjunction(&query.clauses, start) {
        Ok(rows) => project(checked, &rows),
        Err(Unready::TooMany) => None,
        Err(Unready::Wait) => panic!("a checked query can run"),
    };
    known.rules.insert(called, naive.rules);
    rows
}

/// Every datom that a view shows.
pub fn datoms(db: &Db) -> Vec<[Datum; 5]> {
    let mut all = Vec::new();
    let mut scan = db.scan(&Range::all(Index::Eavt), Columns::ALL);
    let mut batch = Batch::new(None);
    while scan.next(&mut batch).expect("a database in memory reads") {
        for row in 0..batch.rows {
            let id = |e: EntityId| Datum::Value(Value::Ref(e));
            all.push([
                id(EntityId(batch.e[row])),
                id(annals_db::AttrId(batch.a[row]).entity()),
                Datum::Value(batch.v.get(row).to_value()),
                id(EntityId::of_tx(annals_db::T(batch.t[row]))),
                Datum::bool(batch.added[row]),
            ]);
        }
    }
    all
}

fn datum(argument: &Argument) -> Datum {
    match argument {
        Argument::Form(form) => Datum::from_edn(form).expect("generated arguments are data"),
        Argument::Data(datum) => datum.clone(),
        _ => Datum::Nil,
    }
}

/// The rows that the inputs bind, ids beside the identifiers given for them.
fn inputs(checked: &CheckedQuery, db: &Db, args: &[Argument]) -> Vec<Row> {
    let mut rows = vec![Row::new()];
    for (at, (input, arg)) in checked.query.inputs.iter().zip(args).enumerate() {
        if let Input::Binding(binding, _) = input {
            let datum = datum(arg);
            let bound = |row: &Row| match checked.query.multiplicity.position(at) {
                Some(position) => numbered(bind(row, binding, &datum), position),
                None => bind(row, binding, &datum),
            };
            rows = rows.iter().flat_map(bound).collect();
        }
    }
    for twin in &checked.given {
        for row in &mut rows {
            let given = row[&twin.given].clone();
            let resolved = match given.items() {
                Some(_) => resolve::entity(db, &given).ok().flatten().map(|e| Datum::Value(Value::Ref(e))),
                None => Some(given),
            };
            row.insert(twin.resolved, resolved.unwrap_or(Datum::Nil));
        }
    }
    rows
}

fn numbered(mut rows: Vec<Row>, position: VarId) -> Vec<Row> {
    rows.iter_mut().zip(0..).for_each(|(row, number)| drop(row.insert(position, Datum::long(number))));
    rows
}

/// The row with `value` bound, as often as the binding takes it apart.
fn bind(row: &Row, binding: &Binding, value: &Datum) -> Vec<Row> {
    let slots = |row: &Row, slots: &[Option<VarId>], value: &Datum| {
        let items = value.items()?;
        let pairs = slots.iter().zip(items);
        pairs.into_iter().try_fold(row.clone(), |row, (var, item)| match var {
            Some(var) => unify(row, *var, &item),
            None => Some(row),
        })
    };
    match binding {
        Binding::Blank => vec![row.clone()],
        Binding::Scalar(var) => unify(row.clone(), *var, value).into_iter().collect(),
        Binding::Tuple(vars) => slots(row, vars, value).into_iter().collect(),
        Binding::Collection(var) => {
            let each = |item: Datum| var.map_or(Some(row.clone()), |var| unify(row.clone(), var, &item));
            value.items().unwrap_or_default().into_iter().filter_map(each).collect()
        }
        Binding::Relation(vars) => {
            value.items().unwrap_or_default().iter().filter_map(|item| slots(row, vars, item)).collect()
        }
    }
}

fn unify(mut row: Row, var: VarId, value: &Datum) -> Option<Row> {
    match row.get(&var) {
        Some(known) => (known == value).then_some(row),
        None => {
            row.insert(var, value.clone());
            Some(row)
        }
    }
}

impl Naive<'_> {
    /// Round by round until nothing is new, called components first.
    fn compute_rules(&mut self) {
        let last = self.query.rules.iter().map(|rule| rule.component).max().unwrap_or(0);
        for component in 0..=last {
            loop {
                let before: usize = self.rules.iter().map(HashSet::len).sum();
                for (at, rule) in
                    self.query.rules.iter().enumerate().filter(|(_, rule)| rule.component == component)
                {
                    for branch in &rule.branches {
                        let rows = self.conjunction(&branch.clauses, vec![Row::new()]).ok();
                        let rows = rows.expect("the rules of the test need nothing bound");
                        let heads =
                            rows.iter().map(|row| branch.head.iter().map(|var| row[var].clone()).collect());
                        let heads: Vec<Vec<Datum>> = heads.collect();
                        self.rules[at].extend(heads);
                    }
                }
                if self.rules.iter().map(HashSet::len).sum::<usize>() == before {
                    break;
                }
            }
        }
    }

    /// Every row with every clause, the first clause that can run at each turn.
    fn conjunction(&self, clauses: &[Clause], mut rows: Vec<Row>) -> Result<Vec<Row>, Unready> {
        let mut pending: Vec<&Clause> = clauses.iter().collect();
        // Patterns and rules first: they bind, and never need anything.
        pending.sort_by_key(|clause| match clause {
            Clause::Pattern(_) | Clause::Rule(_) => 0,
            Clause::Function(..) => 1,
            Clause::Predicate(_) => 2,
            Clause::Or(_) => 3,
            _ => 4,
        });
        while !pending.is_empty() {
            if rows.is_empty() {
                return Ok(rows);
            }
            let mut next = None;
            for (at, clause) in pending.iter().enumerate() {
                match self.clause(clause, &rows) {
                    Ok(found) => {
                        next = Some((at, found));
                        break;
                    }
                    Err(Unready::Wait) => {}
                    Err(Unready::TooMany) => return Err(Unready::TooMany),
                }
            }
            let (at, found) = next.ok_or(Unready::Wait)?;
            rows = found;
            pending.remove(at);
        }
        Ok(rows)
    }

    fn clause(&self, clause: &Clause, rows: &[Row]) -> Result<Vec<Row>, Unready> {
        let mut found = Vec::new();
        for row in rows {
            if found.len() > MAX_ROWS {
                return Err(Unready::TooMany);
            }
            match clause {
                Clause::Pattern(pattern) => found.extend(self.pattern(pattern, row)),
                Clause::Rule(call) => {
                    let args: Vec<Term> = call.args.clone();
                    found.extend(
                        self.rules[call.rule].iter().filter_map(|tuple| self.matches(&args, tuple, row)),
                    );
                }
                Clause::Predicate(call) => {
                    if self.call(call, row)?.truthy() {
                        found.push(row.clone());
                    }
                }
                Clause::Function(call, binding) => {
                    let value = self.call(call, row)?;
                    if value != Datum::Nil {
                        found.extend(bind(row, binding, &value));
                    }
                }
                Clause::Not(not) => {
                    let inside = only(row, &not.join);
                    if inside.len() < not.join.len() {
                        return Err(Unready::Wait);
                    }
                    if self.conjunction(&not.clauses, vec![inside])?.is_empty() {
                        found.push(row.clone());
                    }
                }
                Clause::Optional(_) | Clause::Given(_) | Clause::Window(_) => {
                    unreachable!("no query has one")
                }
                Clause::Or(or) => {
                    for branch in &or.branches {
                        for solved in self.conjunction(branch, vec![only(row, &or.join)])? {
                            let joined: Row = or
                                .join
                                .iter()
                                .map(|var| solved.get(var).map(|value| (*var, value.clone())))
                                .collect::<Option<_>>()
                                .ok_or(Unready::Wait)?;
                            found.push(
                                row.iter().map(|(var, value)| (*var, value.clone())).chain(joined).collect(),
                            );
                        }
                    }
                }
            }
        }
        Ok(found)
    }

    fn pattern(&self, pattern: &Pattern, row: &Row) -> Vec<Row> {
        // Rejecting most datoms before the row is copied only saves time.
        let known = |(at, term): (usize, &Term)| match term {
            Term::Var(var) => Some((at, row.get(var)?.clone())),
            Term::Const(id) if at == 1 => {
                let attribute = self.db.schema().entid(self.query.constant(*id).as_keyword()?)?;
                Some((at, Datum::Value(Value::Ref(attribute))))
            }
            _ => None,
        };
        let known: Vec<(usize, Datum)> = pattern.terms.iter().enumerate().filter_map(known).collect();
        let candidates =
            self.datoms.iter().filter(|datom| known.iter().all(|(at, value)| datom[*at] == *value));
        candidates.filter_map(|datom| self.matches(&pattern.terms, datom, row)).collect()
    }

    fn matches(&self, terms: &[Term], values: &[Datum], row: &Row) -> Option<Row> {
        terms.iter().zip(values).try_fold(row.clone(), |row, (term, value)| match term {
            Term::Blank => Some(row),
            Term::Var(var) => unify(row, *var, value),
            Term::Const(id) => self.same(self.query.constant(*id), value).then_some(row),
        })
    }

    /// A constant and a value; keywords and lookup refs stand for the entities they identify.
    fn same(&self, form: &Edn, value: &Datum) -> bool {
        let constant = Datum::from_edn(form).expect("constants are data");
        let identifies = form.as_keyword().is_some() || form.as_seq().is_some();
        match value {
            Datum::Value(Value::Ref(e)) if identifies => {
                resolve::entity(self.db, &constant).ok().flatten() == Some(*e)
            }
            value => constant == *value,
        }
    }

    fn call(&self, call: &Call, row: &Row) -> Result<Datum, Unready> {
        let mut args = Vec::new();
        let nested = call.function == Function::Query;
        for arg in call.args.iter().skip(usize::from(nested)) {
            args.push(match arg {
                Arg::Var(var) => row.get(var).cloned().ok_or(Unready::Wait)?,
                Arg::Const(id) => Datum::from_edn(self.query.constant(*id)).expect("constants are data"),
                Arg::Source(_) => Datum::Nil,
            });
        }
        match (call.function, call.args.first()) {
            (Function::GetElse, _) => self.get_else(&args),
            (Function::Missing, _) => self.missing(&args),
            (Function::Query, Some(Arg::Const(query))) => {
                self.nested(self.query.constant(*query), &args[1..])
            }
            // Which failures are told is another test.
            (function, _) => match function.call(&args) {
                // Patterns run first here, so they cannot resolve a computed lookup ref. The tests of `names` cover those.
                Ok(value) if self.is_lookup_ref(&value) => Err(Unready::TooMany),
                result => result.map_err(|_| Unready::TooMany),
            },
        }
    }

    fn is_lookup_ref(&self, value: &Datum) -> bool {
        let items = value.items().unwrap_or_default();
        let [Datum::Value(Value::Keyword(ident)), _] = &items[..] else { return false };
        self.db.schema().attribute_of(ident).is_some_and(|attribute| attribute.unique.is_some())
    }

    /// The answer to a query on the same database and `args`.
    fn nested(&self, query: &Edn, args: &[Datum]) -> Result<Datum, Unready> {
        let args = args.iter().cloned().map(Argument::Data);
        let args: Vec<Argument> = std::iter::once(Argument::Db(self.db.clone())).chain(args).collect();
        let prepared = annals_query::Prepared::with_dialect(query, &args, self.query.dialect)
            .expect("nested queries of the test are sound");
        let mut known = Known { datoms: self.datoms.to_vec(), rules: BTreeMap::new() };
        let rows = answer(prepared.checked(), self.db, &mut known, &args).ok_or(Unready::TooMany)?;
        let first = |row: Vec<Datum>| row.into_iter().next();
        Ok(match prepared.checked().query.find.shape {
            FindShape::Scalar => rows.into_iter().next().and_then(first).unwrap_or(Datum::Nil),
            FindShape::Relation => Datum::vector(rows.into_iter().map(Datum::vector).collect()),
            _ => Datum::vector(rows.into_iter().filter_map(first).collect()),
        })
    }

    fn missing(&self, args: &[Datum]) -> Result<Datum, Unready> {
        let attribute = resolve::attribute(self.db, &args[2]).expect("the attribute is known");
        let a = Datum::Value(Value::Ref(attribute.id.entity()));
        let Ok(found) = resolve::entity(self.db, &args[1]) else { return Err(Unready::TooMany) };
        let e = found.map_or(Datum::Nil, |e| Datum::Value(Value::Ref(e)));
        Ok(Datum::bool(!self.datoms.iter().any(|datom| datom[0] == e && datom[1] == a)))
    }

    fn get_else(&self, args: &[Datum]) -> Result<Datum, Unready> {
        let attribute = resolve::attribute(self.db, &args[2]).expect("the attribute is known");
        let a = Datum::Value(Value::Ref(attribute.id.entity()));
        // In a history, where an entity may have several, the least.
        // What cannot identify, as a number with a point, fails in its row; which rows that are is another test.
        let Ok(found) = resolve::entity(self.db, &args[1]) else { return Err(Unready::TooMany) };
        let Some(e) = found else { return Ok(args[3].clone()) };
        let e = Datum::Value(Value::Ref(e));
        let found = self
            .datoms
            .iter()
            .filter(|datom| datom[0] == e && datom[1] == a)
            .min_by(|x, y| x[2].cmp_index(&y[2]));
        Ok(found.map_or_else(|| args[3].clone(), |datom| datom[2].clone()))
    }
}

fn only(row: &Row, vars: &[VarId]) -> Row {
    vars.iter().filter_map(|var| row.get(var).map(|value| (*var, value.clone()))).collect()
}

/// Distinct by the find and `:with` variables, grouped and aggregated, `:with` dropped; sorted, the first left out and no
/// more than are wanted. `None` where an aggregate fails, or a query for one row has several.
fn project(checked: &CheckedQuery, rows: &[Row]) -> Option<Vec<Vec<Datum>>> {
    let query = &checked.query;
    let (basis, elements) = (query.basis(), &query.find.elements);
    let mut seen = HashSet::new();
    let tuples: Vec<Row> =
        rows.iter().map(|row| only(row, &basis)).filter(|row| seen.insert(row.clone())).collect();
    let is_plain = |elem: &&FindElem| matches!(elem, FindElem::Var(..));
    let mut groups: Vec<(Vec<Datum>, Vec<Row>)> = Vec::new();
    for row in tuples {
        let key: Vec<Datum> = elements.iter().filter(is_plain).map(|elem| row[&elem.var()].clone()).collect();
        let candidates = if query.aggregates() { &mut groups[..] } else { &mut [][..] };
        match candidates.iter_mut().find(|(known, _)| *known == key) {
            Some((_, rows)) => rows.push(row),
            None => groups.push((key, vec![row])),
        }
    }
    // Find columns, then those of `:with`; and the first row of each group for the canonical order.
    let mut found: Vec<(Vec<Datum>, Row)> = Vec::new();
    for (_, rows) in groups {
        let mut cells = elements.iter().map(|elem| cell(elem, &rows)).collect::<Option<Vec<_>>>()?;
        cells.extend(query.with.iter().map(|var| rows[0][var].clone()));
        found.push((cells, rows[0].clone()));
    }
    let is_key =
        |var: &VarId| !query.aggregates() || elements.iter().filter(is_plain).any(|elem| elem.var() == *var);
    let canonical: Vec<VarId> =
        checked.canonical.iter().map(|key| basis[key.column]).filter(is_key).collect();
    found.sort_by(|(x, left), (y, right)| {
        let asked = query.order_by.iter().map(|key| {
            let order = compare(&x[key.column], &y[key.column]);
            if key.descending { order.reverse() } else { order }
        });
        let rest = canonical.iter().map(|var| unscaled(&left[var]).cmp_index(&unscaled(&right[var])));
        asked.chain(rest).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    });
    if found.is_empty() {
        found.extend(row_of_no_matches(query).map(|cells| (cells, Row::new())));
    }
    let one = matches!(query.find.shape, FindShape::Scalar | FindShape::Tuple);
    let left = (found.len() as u64).saturating_sub(query.offset).min(query.limit.unwrap_or(u64::MAX));
    if one && left > 1 && query.dialect == Dialect::Native {
        return None;
    }
    let limit = query.limit.unwrap_or(u64::MAX).min(if one { 1 } else { u64::MAX });
    let rows = found.into_iter().skip(query.offset as usize).take(limit as usize);
    Some(rows.map(|(cells, _)| cells[..elements.len()].to_vec()).collect())
}

/// A native query that has a count and no grouping column has one row, even if nothing matches.
fn row_of_no_matches(query: &Query) -> Option<Vec<Datum>> {
    let cell = |elem: &FindElem| match elem {
        FindElem::Aggregate { aggregate: Aggregate::Count | Aggregate::CountDistinct, .. } => {
            Some(Datum::long(0))
        }
        FindElem::Aggregate { aggregate: Aggregate::Distinct, .. } => Some(Datum::set(Vec::new())),
        FindElem::Aggregate { .. } => Some(Datum::Nil),
        _ => None,
    };
    let cells: Vec<Datum> = query.find.elements.iter().map(cell).collect::<Option<_>>()?;
    (cells.contains(&Datum::long(0)) && query.dialect == Dialect::Native).then_some(cells)
}

/// Decimals of one value are one, whatever their scale.
fn unscaled(datum: &Datum) -> Datum {
    match datum {
        Datum::Value(Value::BigDec(x)) => Datum::Value(Value::BigDec(x.normalized().into())),
        Datum::Value(Value::Tuple(_)) => {
            Datum::vector(datum.items().unwrap_or_default().iter().map(unscaled).collect())
        }
        _ => datum.clone(),
    }
}

fn cell(elem: &FindElem, rows: &[Row]) -> Option<Datum> {
    let mut values: Vec<Datum> = rows.iter().map(|row| row[&elem.var()].clone()).collect();
    let FindElem::Aggregate { aggregate, .. } = elem else { return Some(values[0].clone()) };
    values.sort_by(|x, y| compare(x, y).then_with(|| x.cmp_index(y)));
    let greatest = |values: &mut Vec<Datum>| {
        values.sort_by(|x, y| compare(y, x).then_with(|| x.cmp_index(y)));
    };
    Some(match aggregate {
        Aggregate::Count => Datum::long(values.len() as i64),
        Aggregate::Distinct => Datum::set(values),
        Aggregate::CountDistinct => Datum::long(values.into_iter().collect::<HashSet<_>>().len() as i64),
        Aggregate::Min => values[0].clone(),
        Aggregate::Max => {
            greatest(&mut values);
            values[0].clone()
        }
        Aggregate::MinN(n) => Datum::vector(values.into_iter().take(*n as usize).collect()),
        Aggregate::MaxN(n) => {
            greatest(&mut values);
            Datum::vector(values.into_iter().take(*n as usize).collect())
        }
        aggregate => {
            let all: Vec<u32> = (0..values.len() as u32).collect();
            aggregate.apply(&DatumColumn::from_data(values), &all, 0).ok()?
        }
    })
}
