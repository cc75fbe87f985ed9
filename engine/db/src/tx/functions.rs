//! The interface to the evaluator of stored functions. Bodies are looked up here and run elsewhere
//! (docs/design/writing.md#stored-functions).
//!
//! It defines the trait that the query engine implements, and the arguments of a call, but not the grammar of bodies.
//! The expansion and validation stages use it. [`Fuel`] bounds every call.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol};

use crate::Result;
use crate::database::{Actor, Db};
use crate::datoms::id::EntityId;
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::tx::context::{Context, Supervisor};
use crate::tx::guard::Guard;
use crate::tx::refusal::ends_the_stage;
use crate::tx::revert::log_scans::LogScans;

/// The prefix of tempids that functions generate. Users would not write it, and the report omits such tempids.
pub(super) const NEW_TEMPID: &str = "\u{1}new ";

/// The calls that run ahead of their turn share the fuel limit divided by this, so that they add little time.
const SPARE_FUEL_SHARE: u64 = 4;

/// Stored functions, which the query engine evaluates.
pub trait Functions: Sync {
    /// Checks that the map `body` is a valid function for `db`.
    ///
    /// # Errors
    /// `INVALID_FUNCTION`, with the invalid part.
    fn check(&self, db: &Db, body: &Edn) -> Result<()>;

    /// How the current rules for queries affect the body `text`, compared with those of 0.3.0.
    ///
    /// # Errors
    /// Store errors.
    fn review(&self, db: &Db, text: &str) -> Result<Option<RuleChange>>;

    /// Calls a transaction function, which sees only `call.db` and returns tx-data.
    ///
    /// # Errors
    /// Any error that the function raises; `FUEL_EXHAUSTED`.
    fn call(&self, function: &Function, call: &Call<'_>) -> Result<Expansion>;

    /// Evaluates a predicate; only `true` passes. If `function` is `None`, `name` refers to a built-in predicate.
    ///
    /// # Errors
    /// `UNKNOWN_FUNCTION` if the name is neither stored nor built in; any error in the function; `FUEL_EXHAUSTED`.
    fn ask(&self, name: &Symbol, function: Option<&Function>, call: &Call<'_>) -> Result<Edn>;

    /// Calls `run` with functions whose calls leave no trace, to learn which segments a later call will read.
    fn ahead(&self, run: &dyn Fn(&dyn Functions)) {
        run(&NoFunctions);
    }
}

/// How the current rules for queries affect a body that is valid under those of 0.3.0.
#[derive(Debug)]
pub enum RuleChange {
    /// They reject it with this `INVALID_FUNCTION`.
    Rejected(Error),
    /// It can have another result, for this reason.
    Differs(String),
}

impl fmt::Display for RuleChange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RuleChange::Rejected(error) => {
                out.write_str(error.message())?;
                error.hint_text().map_or(Ok(()), |hint| write!(out, "; {hint}"))
            }
            RuleChange::Differs(reason) => out.write_str(reason),
        }
    }
}

/// A stored function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// the ident it was called by
    pub name: Keyword,
    /// EDN text of its body
    pub body: Arc<str>,
}

impl Function {
    /// Finds the function with that name in the view of `db`.
    ///
    /// # Errors
    /// If the store fails.
    pub fn find(db: &Db, name: &Keyword) -> Result<Option<Function>> {
        let Some(e) = db.schema().entid(name) else { return Ok(None) };
        Function::of(db, e, name)
    }

    /// The entity and the body of every function in the view of `db`.
    ///
    /// # Errors
    /// If the store fails.
    pub fn all(db: &Db) -> Result<Vec<(EntityId, Arc<str>)>> {
        let mut scan = db.scan(&Range::attr(attr::FN), Columns::E.with(Columns::V));
        let mut batch = Batch::new(None);
        let mut all = Vec::new();
        while scan.next(&mut batch)? {
            for row in 0..batch.rows {
                if let Value::String(body) = batch.v.get(row).to_value() {
                    all.push((EntityId(batch.e[row]), body));
                }
            }
        }
        Ok(all)
    }

    fn of(db: &Db, e: EntityId, name: &Keyword) -> Result<Option<Function>> {
        // A caller may invoke the function even if a filter or a policy hides its datom.
        let hides = db.is_filtered() || db.is_restricted();
        let held = if hides { db.unrestricted().values(e, attr::FN) } else { db.values(e, attr::FN) };
        Ok(match held?.pop() {
            Some((Value::String(body), _)) => Some(Function { name: name.clone(), body }),
            _ => None,
        })
    }
}

/// The result of a transaction function.
#[derive(Debug)]
pub struct Expansion {
    /// the forms that replace the call
    pub tx_data: Edn,
    /// by ascending form; may be empty if no two of them can be about the same value
    pub updates: Vec<Update>,
}

/// A value in a returned form that may have been computed from an old value of the same attribute.
#[derive(Debug)]
pub struct Update {
    /// the index of the form
    pub form: u32,
    /// `None` if it can be any attribute
    pub attribute: Option<Keyword>,
    /// updates with the same computation are one write
    pub computation: Computation,
    /// whether several rows with different operands have resulted in this one form
    pub is_repeated: bool,
}

/// Identifies how a function has arrived at a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Computation {
    /// the number of the variable that has the value
    pub variable: usize,
    /// the number of the first row that has the same operands
    pub row: usize,
}

/// Returns the entity that a tempid stands for, if that is known yet.
pub type TempidLookup<'a> = &'a dyn Fn(&Edn) -> Option<EntityId>;

/// The arguments and context of a function call.
pub struct Call<'a> {
    /// the only data that it can read
    pub db: &'a Db,
    /// the arguments, as written in the call
    pub args: &'a [Edn],
    /// the remaining work budget of the transaction
    pub fuel: &'a Fuel,
    /// the number of tempids that functions have created in this transaction
    pub tempids: &'a Cell<u64>,
    /// must be asked about each tempid among the arguments that is read as an entity
    pub entity_of_tempid: TempidLookup<'a>,
    /// interrupts the call
    pub supervisor: Option<&'a dyn Supervisor>,
}

impl Call<'_> {
    /// Creates a unique tempid.
    #[must_use]
    pub fn new_tempid(&self) -> Edn {
        self.tempids.set(self.tempids.get() + 1);
        Edn::string(format!("{NEW_TEMPID}{}", self.tempids.get()))
    }
}

/// The remaining work budget of the functions in one transaction.
#[derive(Debug)]
pub struct Fuel {
    limit: u64,
    left: Cell<u64>,
    /// the units that were added to the limit
    refilled: Cell<u64>,
}

impl Fuel {
    /// A budget of `limit` units.
    #[must_use]
    pub fn new(limit: u64) -> Fuel {
        Fuel { limit, left: Cell::new(limit), refilled: Cell::new(0) }
    }

    /// The remaining units.
    #[must_use]
    pub fn left(&self) -> u64 {
        self.left.get()
    }

    /// Consumes `units`.
    ///
    /// # Errors
    /// `FUEL_EXHAUSTED` if fewer remain; the budget is then zero.
    pub fn burn(&self, units: u64) -> Result<()> {
        match self.left.get().checked_sub(units) {
            Some(left) => {
                self.left.set(left);
                Ok(())
            }
            None => Err(self.exhausted()),
        }
    }

    /// A new budget of `factor` times the limit of this one, whose error names that limit.
    pub(super) fn times(&self, factor: u64) -> Fuel {
        Fuel { left: Cell::new(self.limit.saturating_mul(factor)), ..Fuel::new(self.limit) }
    }

    /// Adds `units` to the budget.
    pub(super) fn refill(&self, units: u64) {
        self.left.set(self.left.get().saturating_add(units));
        self.refilled.set(self.refilled.get().saturating_add(units));
    }

    /// Refills the budget until it has gained as much as `other`.
    pub(super) fn refill_like(&self, other: &Fuel) {
        self.refill(other.refilled.get().saturating_sub(self.refilled.get()));
    }

    /// The error for a transaction whose functions exceed the budget.
    #[must_use]
    pub fn exhausted(&self) -> Error {
        self.left.set(0);
        let message =
            format!("the functions of the transaction exceed the limit of {} units of fuel", self.limit);
        Error::new(Code::FuelExhausted, message)
            .with("limit", format!("{} units of fuel", self.limit))
            .hint("make the queries in the functions more selective; a unit is a row read or produced, or a form element")
    }
}

/// A database without stored functions.
pub struct NoFunctions;

impl NoFunctions {
    fn refuse<X>(what: &dyn std::fmt::Display) -> Result<X> {
        let message = format!("{what}: stored functions are not supported in this context");
        Err(Error::new(Code::Unsupported, message))
    }
}

impl Functions for NoFunctions {
    fn check(&self, _db: &Db, _body: &Edn) -> Result<()> {
        Self::refuse(&":db/fn")
    }

    fn review(&self, _db: &Db, _text: &str) -> Result<Option<RuleChange>> {
        Self::refuse(&":db/fn")
    }

    fn call(&self, function: &Function, _call: &Call<'_>) -> Result<Expansion> {
        Self::refuse(&function.name)
    }

    fn ask(&self, name: &Symbol, _function: Option<&Function>, _call: &Call<'_>) -> Result<Edn> {
        Self::refuse(name)
    }
}

/// Who a transaction is evaluated for, and the context in which its stages call functions.
pub(super) struct Caller<'a> {
    pub(super) functions: &'a dyn Functions,
    pub(super) actor: Option<&'a Actor>,
    pub(super) guard: Option<Guard<'a>>,
    pub(super) supervisor: Option<&'a dyn Supervisor>,
    pub(super) log_scans: Option<&'a RefCell<LogScans>>,
    pub(super) fuel: Fuel,
    /// the fuel that is left for [`Caller::ahead`]
    spare_fuel: Cell<u64>,
    tempids: Cell<u64>,
}

impl<'a> Caller<'a> {
    pub(super) fn new(context: &Context<'a>) -> Caller<'a> {
        Caller {
            functions: context.functions,
            actor: context.actor,
            guard: context.guard,
            supervisor: context.supervisor.map(|supervisor| &**supervisor as _),
            log_scans: context.log_scans,
            fuel: Fuel::new(context.limits.fuel),
            spare_fuel: Cell::new(context.limits.fuel / SPARE_FUEL_SHARE),
            tempids: Cell::new(0),
        }
    }

    /// Calls `hint` with a copy of this caller, whose calls do not affect the transaction.
    pub(super) fn ahead(&self, hint: &dyn Fn(&Caller<'_>)) {
        self.functions.ahead(&|functions| {
            let (spare, tempids) = (self.spare_fuel.get(), Cell::new(0));
            let (fuel, spare_fuel) = (Fuel::new(spare), Cell::new(spare));
            let copy = Caller { functions, fuel, spare_fuel, tempids, ..*self };
            hint(&copy);
            self.spare_fuel.set(copy.fuel.left().saturating_sub(spare.saturating_sub(copy.spare_fuel.get())));
        });
    }

    /// The part of db-before that the caller can read.
    pub(super) fn readable<'d>(&'d self, db: &'d Db) -> &'d Db {
        self.guard.map_or(db, |guard| guard.readable)
    }

    pub(super) fn call(
        &self,
        db: &Db,
        function: &Function,
        args: &[Edn],
        entity_of_tempid: TempidLookup<'_>,
    ) -> Result<Expansion> {
        self.fuel.burn(1)?;
        let supervisor = self.supervisor;
        let call = Call { db, args, fuel: &self.fuel, tempids: &self.tempids, entity_of_tempid, supervisor };
        self.call_acting(function, call)
    }

    /// As [`Caller::call`], for a result that does not become part of the transaction.
    pub(super) fn repeat(
        &self,
        db: &Db,
        function: &Function,
        args: &[Edn],
        entity_of_tempid: TempidLookup<'_>,
        fuel: &Fuel,
    ) -> Result<Expansion> {
        self.call_acting(
            function,
            Call { db, args, fuel, tempids: &Cell::new(0), entity_of_tempid, supervisor: self.supervisor },
        )
    }

    fn call_acting(&self, function: &Function, call: Call<'_>) -> Result<Expansion> {
        let acting = self.actor.map(|actor| call.db.acting(actor));
        self.functions.call(function, &Call { db: acting.as_ref().unwrap_or(call.db), ..call })
    }

    /// Calls the constraint `name` with `args` on `db`; `function` is its definition if it is stored. A constraint
    /// reads hidden facts, so a caller with a policy learns only whether it passed.
    pub(super) fn ask(
        &self,
        db: &Db,
        name: &Symbol,
        function: Option<&Function>,
        args: &[Edn],
    ) -> Result<Edn> {
        self.fuel.burn(1)?;
        let acting = function.and(self.actor).map(|actor| db.acting(actor));
        let db = acting.as_ref().unwrap_or(db);
        let call = Call {
            db,
            args,
            fuel: &self.fuel,
            tempids: &self.tempids,
            entity_of_tempid: &|_| None,
            supervisor: self.supervisor,
        };
        match self.functions.ask(name, function, &call) {
            answer if self.guard.is_none_or(|guard| guard.explain) => answer,
            Err(error) if ends_the_stage(&error) => Err(error),
            answer => Ok(Edn::bool(matches!(answer, Ok(Edn { node: Node::Bool(true), .. })))),
        }
    }
}

/// The ident of the stored function that a symbol refers to.
pub(super) fn ident_of(name: &Symbol) -> Keyword {
    Keyword::new(name.shared().clone())
}
