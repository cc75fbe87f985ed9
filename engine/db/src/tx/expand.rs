//! The first stage: converts forms to operations. It expands maps, nested maps and functions, and resolves attributes,
//! idents and lookup refs against db-before. Tempids remain unresolved.

mod ahead;
mod call;
mod declare;
mod directive;
mod function;
mod map;
mod patch;
mod place;
mod revert;

use std::collections::BTreeMap;

use annals_edn::{Code, Dialect, Edn, Error, Keyword, Node};

use crate::Result;
use crate::database::Db;
use crate::datoms::decimal::digit_count;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::value::Value;
use crate::identify::{show, unwrapped_lookup_ref};
use crate::schema::bootstrap::{self, attr};
use crate::schema::{Attribute, Schema, TupleKind, Unique};
use crate::tx::calls::{BuiltInRead, Calls};
use crate::tx::delete::Deletions;
use crate::tx::functions::Caller;
use crate::tx::guard;
use crate::tx::mint::{self, AttributeMint};
use crate::tx::op::{Ensure, Expanded, Object, Op, Subject, TupleSlot};
use crate::tx::paths::{Paths, Place, Step};
use crate::tx::refusal::{Refusals, attribute_name};
use crate::tx::revert::SchemaChanges;
use crate::tx::temp::Affinity;
use crate::tx::{Context, REPLACE};
use ahead::Lookahead;

/// The size of a datom excluding its strings, in bytes, for the size limit.
pub(super) const DATOM_BYTES: usize = 16;

/// Expands `tx_data`, and adds attributes created on first use to `made`.
///
/// # Errors
/// The highest-priority error of all forms; see [`Refusals`].
pub(super) fn expand(
    db: &Db,
    tx_data: &Edn,
    context: &Context<'_>,
    made: &mint::NewAttributes,
    caller: &Caller<'_>,
) -> Result<(Expanded, Deletions, Calls)> {
    let lookahead = Lookahead::new();
    let mut expander = Expander::new(db, context, made, caller, &lookahead);
    let mut refusals = Refusals::default();
    let mut forms = forms_of(tx_data)?;
    if let [others @ .., last] = forms
        && matches!(last.as_vector(), Some([operation]) if map::is_key(operation, REPLACE))
    {
        (forms, expander.replaces) = (others, true);
    }
    expander.out.ops.reserve(forms.len());
    expander.out.paths = Paths::new(forms.len());
    expander.each(
        forms.iter().enumerate(),
        |copy, (_, form)| copy.form(form),
        |expander, (index, form)| {
            expander.here = FormPosition { place: Paths::form(index as u32), attribute: None };
            if let Err(error) = expander.form(form) {
                refusals.note(expander.placed(error, form))?;
                (expander.nesting, expander.in_function) = (0, false);
            }
            lookahead.find_after_miss(expander.db, &forms[index + 1..]);
            Ok(())
        },
    )?;
    refusals.finish()?;
    expander.expand_reverts(forms)?;
    Ok((expander.out, expander.deletions, expander.calls))
}

/// tx-data is a list or a vector; nil is the empty one.
fn forms_of(tx_data: &Edn) -> Result<&[Edn]> {
    match &tx_data.node {
        Node::Nil => Ok(&[]),
        Node::List(forms) | Node::Vector(forms) => Ok(forms),
        _ => {
            let message = format!("tx-data must be a vector of forms, got {}", show(tx_data));
            let hint = match tx_data.node {
                Node::Symbol(_) => {
                    "Annals does not run SQL; see docs/from-sql.md for the equivalent transactions"
                }
                _ => "write a vector of maps and operations, such as [{:item/name \"lamp\"}]",
            };
            Err(Error::new(Code::NotTransactionData, message).at(tx_data.span).hint(hint))
        }
    }
}

/// The current position in the tx-data.
#[derive(Clone, Copy)]
struct FormPosition {
    place: Place,
    /// the attribute being expanded at that position
    attribute: Option<AttrId>,
}

/// Expands the forms of one transaction.
struct Expander<'a> {
    /// the part of db-before that the caller can read
    db: &'a Db,
    /// all of db-before, for definitions
    whole: &'a Db,
    schema: &'a Schema,
    mint: AttributeMint<'a>,
    context: &'a Context<'a>,
    caller: &'a Caller<'a>,
    lookahead: &'a Lookahead,
    /// the t of the transaction
    t: T,
    out: Expanded,
    deletions: Deletions,
    calls: Calls,
    /// the transactions to revert, each with the position of its form
    reverts: BTreeMap<T, (Place, SchemaChanges)>,
    here: FormPosition,
    /// size so far, for the limit
    bytes: usize,
    /// the current nesting depth of maps and calls
    nesting: usize,
    /// the current form was returned by a stored function
    in_function: bool,
    /// the transaction ends with [`REPLACE`]
    replaces: bool,
}

impl<'a> Expander<'a> {
    fn new(
        db: &'a Db,
        context: &'a Context<'a>,
        made: &'a mint::NewAttributes,
        caller: &'a Caller<'a>,
        lookahead: &'a Lookahead,
    ) -> Expander<'a> {
        Expander {
            db: caller.readable(db),
            whole: db,
            schema: db.schema(),
            mint: AttributeMint::new(db, made),
            context,
            caller,
            lookahead,
            t: T(db.basis().0 + 1),
            out: Expanded::default(),
            deletions: Deletions::default(),
            calls: Calls::default(),
            reverts: BTreeMap::new(),
            here: FormPosition { place: Paths::form(0), attribute: None },
            bytes: 0,
            nesting: 0,
            in_function: false,
            replaces: false,
        }
    }

    fn form(&mut self, form: &Edn) -> Result<()> {
        match &form.node {
            Node::Vector(parts) | Node::List(parts) => self.list(form, parts),
            Node::Map(entries) => self.map(entries).map(drop),
            _ => Err(not_a_form(form)),
        }
    }

    /// Adds the current position in the tx-data to an error.
    fn placed(&self, error: Error, form: &Edn) -> Error {
        let FormPosition { place, attribute } = self.here;
        let name = |a: AttrId| match self.mint.made(a) {
            Some(attribute) => attribute.ident.to_string(),
            None => attribute_name(self.db, a),
        };
        self.out.paths.placed_as(error.at(form.span), place, attribute, &name)
    }

    /// Sets the current attribute, and returns the previous position for [`Expander::back`].
    fn about(&mut self, a: AttrId) -> FormPosition {
        let outer = self.here;
        self.here.attribute = Some(a);
        outer
    }

    /// Descends by one step, and returns the previous position for [`Expander::back`].
    fn enter(&mut self, step: Step) -> FormPosition {
        let outer = self.here;
        let place = match outer.attribute {
            Some(a) => self.out.paths.step(outer.place, Step::Attribute(a)),
            None => outer.place,
        };
        self.here = FormPosition { place: self.out.paths.step(place, step), attribute: None };
        outer
    }

    /// Restores the position from before [`Expander::about`] or [`Expander::enter`]. Not called after an error, so that
    /// the error is reported where it occurred.
    fn back(&mut self, outer: FormPosition) {
        self.here = outer;
    }

    fn list(&mut self, form: &Edn, parts: &[Edn]) -> Result<()> {
        let Some((operation, rest)) = parts.split_first() else { return Err(not_a_form(form)) };
        let Node::Keyword(ident) = &operation.node else { return self.call(form, operation, rest) };
        let done = match ident.as_str() {
            "db/add" => self.assertion(form, rest, true),
            "db/retract" => self.assertion(form, rest, false),
            _ => self.call(form, operation, rest),
        };
        done.map_err(|error| match self.unwrapped_lookup_ref(ident, rest, &error) {
            Some(hint) => error.hint(hint),
            None => error,
        })
    }

    /// A hint for a lookup ref whose parts were written as separate arguments, in the entity or value position of a
    /// built-in operation.
    fn unwrapped_lookup_ref(&self, operation: &Keyword, args: &[Edn], error: &Error) -> Option<String> {
        let is_about_names =
            matches!(error.code(), Code::NotTransactionData | Code::NotAKeyword | Code::NotAnEntity);
        if !is_about_names || !matches!(operation.namespace(), Some("db" | "db.fn")) {
            return None;
        }
        let pair = |at: usize| unwrapped_lookup_ref(self.db, args.get(at)?, args.get(at + 1)?);
        pair(0).or_else(|| pair(2))
    }

    /// `[:db/add e a v]`, `[:db/retract e a v]`, `[:db/retract e a]`.
    fn assertion(&mut self, form: &Edn, parts: &[Edn], added: bool) -> Result<()> {
        match parts {
            [e, a, v] => {
                let attribute = self.attribute(a)?;
                let outer = self.about(attribute.id);
                let subject = self.entity(e)?;
                let object = self.object(attribute, v)?;
                let object = if added {
                    self.asserted_value(attribute, object)
                } else {
                    self.matched_value(attribute, object)
                }?;
                self.push(subject, attribute, object, added)?;
                self.back(outer);
                Ok(())
            }
            [e, a] if !added => self.retract_all(e, a),
            _ => {
                let shape =
                    if added { "[:db/add e a v]" } else { "[:db/retract e a v] or [:db/retract e a]" };
                let message = format!("expected an operation of the form {shape}, got {}", show(form));
                Err(Error::new(Code::NotTransactionData, message).at(form.span))
            }
        }
    }

    /// Adds one operation, counting it against the limits.
    fn push(&mut self, e: Subject, attribute: &Attribute, v: Object, added: bool) -> Result<()> {
        if self.caller.guard.is_some() {
            guard::check_attribute(attribute)?;
        }
        if attribute.id.0 < bootstrap::FIRST_ELEMENT && !self.built_in(e, attribute.id, &v, added)? {
            return Ok(());
        }
        if let Subject::Temp(temp) = e {
            self.out.temps.mark_subject(temp);
        }
        self.bytes += DATOM_BYTES + object_bytes(&v);
        self.out.ops.push(Op {
            e,
            a: attribute.id,
            v,
            added,
            identity: attribute.unique == Some(Unique::Identity),
            composite: matches!(attribute.tuple, Some(TupleKind::Composite(_))),
            place: self.here.place,
        });
        self.context.limits.plus(self.out.allowance).check_size(self.out.ops.len(), self.bytes)
    }

    /// Handles the special semantics of built-in attributes; false if the operation produces no fact.
    fn built_in(&mut self, e: Subject, a: AttrId, v: &Object, added: bool) -> Result<bool> {
        match a {
            attr::TX_ID => Err(Error::new(
                Code::TransactionIdInvalid,
                "the transaction id must be set in the request, not in tx-data",
            )),
            attr::ENSURE => self.ensure(e, v, added).map(|()| false),
            attr::FN if added => self.check_function(v).map(|()| true),
            attr::INSTALL_ATTRIBUTE | attr::INSTALL_PARTITION if added => {
                if let Object::Temp(temp) = v {
                    self.out.temps.wish(*temp, Affinity::Schema);
                }
                Ok(true)
            }
            _ => {
                let property = a != attr::IDENT && a <= bootstrap::LAST_PROPERTY && added;
                if let (true, Subject::Temp(temp)) = (property, e) {
                    self.out.temps.wish(temp, Affinity::Schema);
                }
                Ok(true)
            }
        }
    }

    /// `:db/ensure` is a request, not a fact.
    fn ensure(&mut self, subject: Subject, v: &Object, added: bool) -> Result<()> {
        if let Subject::Temp(temp) = subject {
            self.out.temps.mark_subject(temp);
        }
        if let (true, Object::Value(Value::Ref(spec))) = (added, v) {
            self.out.ensures.push(Ensure { subject, spec: *spec, place: self.here.place });
        }
        Ok(())
    }

    /// Enters a map or a call.
    fn deeper(&mut self) -> Result<()> {
        self.nesting += 1;
        self.context.limits.check_nesting(self.nesting)
    }

    /// The rules for the current form.
    fn dialect(&self) -> Dialect {
        self.out.paths.dialect_at(self.here.place, self.caller.actor)
    }

    /// Records that `form` has named `e`, unless it is a lookup ref, which proves that the entity exists.
    fn note_named(&mut self, e: EntityId, form: &Edn) {
        let is_lookup_ref = matches!(form.node, Node::Vector(_) | Node::List(_));
        if !is_lookup_ref && self.out.named.last() != Some(&e) && self.dialect() == Dialect::Native {
            self.out.named.push(e);
        }
    }

    /// Records that the effect of the current form depends on the values of `a` for `e`.
    fn note_read(&mut self, e: EntityId, a: AttrId) {
        self.calls.note_built_in(BuiltInRead { place: self.here.place, e, a });
    }

    fn own_entity(&self) -> EntityId {
        EntityId::of_tx(self.t)
    }

    /// A user-supplied id is valid in partition 0, and in other partitions only if it has been allocated.
    fn check_explicit(&self, e: EntityId) -> Result<()> {
        let handed_out = match e.partition() {
            Partition::EXPLICIT if self.would_move_counter(e) => return Err(guard::new_explicit_id(e)),
            Partition::EXPLICIT => true,
            Partition::TX => e.counter() <= self.t.0,
            Partition::DB => e.counter() < u64::from(self.schema.next_element()),
            _ => self.db.is_allocated(e),
        };
        if handed_out {
            return Ok(());
        }
        self.db.check_not_expired(e)?;
        let message = format!("{e} is not a valid entity id in this database");
        Err(Error::new(Code::InvalidEntityId, message)
            .with("entity", e)
            .hint("for a new entity, use a tempid (a string) or an explicit id below 2^42"))
    }

    /// True if a caller with a policy would advance the counter of a schema-on-read database by using `e`.
    fn would_move_counter(&self, e: EntityId) -> bool {
        self.caller.guard.is_some()
            && !self.db.options().schema_on_write
            && (!self.db.is_allocated(e)
                || self.db.is_provisional(EntityId::new(Partition::USER, e.counter())))
    }
}

fn object_bytes(object: &Object) -> usize {
    match object {
        Object::Value(value) => value_bytes(value),
        Object::Temp(_) => 8,
        Object::Tuple(slots) => slots.iter().map(slot_bytes).sum(),
    }
}

fn slot_bytes(slot: &TupleSlot) -> usize {
    match slot {
        TupleSlot::Value(Some(value)) => value_bytes(value),
        _ => 8,
    }
}

pub(super) fn value_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) | Value::Uri(text) => text.len(),
        Value::Keyword(keyword) => keyword.as_str().len(),
        Value::Symbol(symbol) => symbol.as_str().len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::BigInt(n) => (n.bits() / 8) as usize + 1,
        Value::BigDec(x) => (digit_count(x) / 2) as usize + 9,
        Value::Tuple(slots) => slots.iter().flatten().map(value_bytes).sum(),
        _ => 8,
    }
}

fn not_a_form(form: &Edn) -> Error {
    let message = format!("{} is neither an operation nor an entity map", show(form));
    Error::new(Code::NotTransactionData, message)
        .at(form.span)
        .hint("use forms such as [:db/add e a v] and {:attribute value}")
}
