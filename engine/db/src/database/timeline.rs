//! The timeline of a database: applying transactions, branching, returning to an earlier basis, and reading the log.

use std::sync::{Arc, Weak};

use annals_edn::{Code, Error, Keyword};

use smallvec::SmallVec;

use super::excised::flags_in;
use super::{Db, Point, View};
use crate::Result;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::{Value, ValueRef};
use crate::novelty::{Event, Layer, LayerView};
use crate::schema::bootstrap::attr;
use crate::sources::Sources;
use crate::transaction::TxBody;

/// Beyond this many, layers are merged before the next append, because every read searches each layer.
const MAX_LAYERS: usize = 8;

impl Db {
    /// Returns this value after one evaluated transaction, which must follow it (`t == basis + 1`). O(datoms), plus
    /// O(schema) if the schema changes. Shares the novelty if this value is the newest on its timeline, and branches
    /// otherwise.
    ///
    /// Only the owner of a timeline applies transactions to its newest value: those that are committed, or that it
    /// expects to be committed. If they are discarded, the timeline continues from the committed value as a branch,
    /// until the next root. Other callers (`with`) start from [`Db::fork`].
    ///
    /// # Errors
    /// `DIVERGED` if the body does not follow this value.
    pub fn apply(&self, body: &Arc<TxBody>) -> Result<Db> {
        self.check_chain(body)?;
        if self.sources.layers.len() > MAX_LAYERS {
            return self.flattened().apply(body);
        }
        let schemas = match self.schema().apply(body)? {
            None => self.sources.schemas.clone(),
            Some(schema) => {
                Arc::new(self.sources.schemas.changed(body.t, schema, |a| self.never_had_datoms(a)))
            }
        };
        let flags = |datom: &Datom| {
            flags_in(body, datom, self.sources.indexed.flags(&schemas.schema, &schemas.avet, datom))
        };
        let mut layers = self.sources.layers.clone();
        let top = layers.last_mut().expect("a value has the line's layer");
        match top.layer.append(self.sources.basis, body, flags) {
            Some(end) => (top.end, top.upto) = (end, body.t.0),
            None => {
                let layer = Layer::new(self.sources.basis.0, top.layer.tuning);
                let end =
                    layer.append(self.sources.basis, body, flags).expect("a fresh layer takes what follows");
                layers.push(LayerView { layer: Arc::new(layer), end, upto: body.t.0 });
            }
        }
        let excisions = self.excisions_after(body, &schemas.schema);
        Ok(Db {
            sources: Sources {
                indexed: self.sources.indexed.clone(),
                schemas,
                layers,
                view: self.sources.view,
                basis: body.t,
            },
            filters: self.filters.clone(),
            restriction: self.restriction.clone(),
            excisions,
            next_counter: body.next_counter,
            skipped: self.skipped.clone(),
            last_instant: body.instant,
            actor: self.actor.clone(),
            recorder: self.recorder.clone(),
            apparent_basis: self.apparent_basis,
        })
    }

    /// Returns this value on a private branch, so that transactions applied to it do not affect the timeline. Used by
    /// `with`, and by the writer's speculation ahead of the commit. O(1).
    #[must_use]
    pub fn fork(&self) -> Db {
        let mut fork = self.clone();
        let tuning = fork.sources.layers.last().expect("a value has the line's layer").layer.tuning;
        let basis = self.sources.basis.0;
        // Forking a fork that has no transactions needs no intermediate layer.
        if fork.sources.layers.len() > 2
            && fork.sources.layers.last().is_some_and(|held| held.layer.t_offset == basis)
        {
            fork.sources.layers.pop();
        }
        fork.sources.layers.push(LayerView {
            layer: Arc::new(Layer::new(basis, tuning)),
            end: 0,
            upto: basis,
        });
        fork
    }

    /// A token for the facts of this value. O(1).
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        Stamp { layer: Arc::downgrade(self.top_layer()), basis: self.basis() }
    }

    /// True only if this value has the same facts as the one that `stamp` was taken from, apart from views, filters and
    /// restrictions. Unlike the basis, this distinguishes branches. O(1).
    #[must_use]
    pub fn has_stamp(&self, stamp: &Stamp) -> bool {
        self.basis() == stamp.basis && std::ptr::eq(Arc::as_ptr(self.top_layer()), stamp.layer.as_ptr())
    }

    pub(super) fn top_layer(&self) -> &Arc<Layer> {
        &self.sources.layers.last().expect("a value has the line's layer").layer
    }

    /// The ident that an entity had at `t`, or its newest ident if history does not record one. O(log versions) after
    /// the newest root, and a point read before it.
    ///
    /// # Errors
    /// If the store fails.
    pub fn ident_at(&self, e: EntityId, t: T) -> Result<Option<Keyword>> {
        if let Some((schema, _)) = self.sources.schemas.version_at(t) {
            return Ok(schema.ident(e).cloned());
        }
        let then = self.as_of(t).values(e, attr::IDENT)?.pop();
        Ok(match then {
            Some((Value::Keyword(ident), _)) => Some(ident),
            _ => self.schema().ident(e).cloned(),
        })
    }

    fn check_chain(&self, body: &TxBody) -> Result<()> {
        let diverged = |what: String| Err(Error::new(Code::Diverged, what));
        if body.t.0 != self.sources.basis.0 + 1 {
            return diverged(format!(
                "transaction {} does not follow basis {}",
                body.t.0, self.sources.basis.0
            ));
        }
        if body.instant < self.last_instant {
            return diverged(format!(
                "transaction {} has an earlier instant than the previous transaction",
                body.t.0
            ));
        }
        if body.next_counter < self.next_counter {
            return diverged(format!("transaction {} reuses entity ids", body.t.0));
        }
        Ok(())
    }

    /// True when the attribute never had a datom, retracted ones included.
    fn never_had_datoms(&self, a: AttrId) -> bool {
        let everything = self.unrestricted().with_view(View { history: true, ..View::default() });
        let mut batch = Batch::new(None);
        let first = everything.scan(&Range::attr(a), Columns::NONE).next(&mut batch);
        matches!(first, Ok(false))
    }

    /// True if an attribute became unique or changed its cardinality after the time of this view, so that visible facts
    /// may violate the current schema. O(1), except for the first call on a schema, which reads one or two facts per
    /// attribute.
    ///
    /// # Errors
    /// If the store fails.
    pub fn is_older_than_constraints(&self) -> Result<bool> {
        let Some(then) = self.sources.view.as_of.filter(|t| *t < self.sources.basis) else {
            return Ok(false);
        };
        if let Some(constrained) = self.sources.schemas.constrained.get() {
            return Ok(then < *constrained);
        }
        let constrained = self.constrained()?;
        Ok(then < *self.sources.schemas.constrained.get_or_init(|| constrained))
    }

    /// The last t at which an existing attribute became unique or changed its cardinality.
    fn constrained(&self) -> Result<T> {
        let present = self.unrestricted().present();
        let (mut newest, mut batch) = (T(0), Batch::new(None));
        for property in [attr::CARDINALITY, attr::UNIQUE] {
            let mut scan = present.scan(&Range::attr(property), Columns::E.with(Columns::T));
            while scan.next(&mut batch)? {
                for (e, t) in batch.e.iter().zip(&batch.t) {
                    let before = |t| present.as_of(T(t - 1)).values(EntityId(*e), attr::CARDINALITY);
                    if *t > newest.0 && !before(*t)?.is_empty() {
                        newest = T(*t);
                    }
                }
            }
        }
        Ok(newest)
    }

    /// Returns the database as it was at `t`, including the schema. Keeps the view. Exact for every t since the newest
    /// root, and for an older t unless an index job has dropped a row that it needs.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED` if `t` is in the future; `BASIS_COLLECTED` if its rows have been dropped; store errors.
    pub fn at(&self, t: T) -> Result<Db> {
        if t > self.sources.basis {
            self.record_basis();
            let message = format!("t {} is after the current basis {}", t.0, self.sources.basis.0);
            return Err(Error::new(Code::BasisNotReached, message)
                .with("t", t.0)
                .with("basis", self.sources.basis.0));
        }
        if t == self.sources.basis {
            return Ok(self.clone());
        }
        self.check_excised(t)?;
        if t < self.base_t() && self.base().is_some_and(|base| t < base.root.exact_from) {
            return Err(Error::new(
                Code::BasisCollected,
                format!("the data required for t {} is no longer stored", t.0),
            )
            .with("t", t.0));
        }
        let row = self.table_row(t)?;
        let mut at = Db {
            sources: Sources { layers: self.layers_at(t), basis: t, ..self.sources.clone() },
            filters: self.filters.clone(),
            restriction: self.restriction.clone(),
            excisions: self.excisions.clone(),
            next_counter: row.map_or_else(|| self.options().first_counter(), |row| row.next_counter),
            skipped: self.skipped.clone(),
            last_instant: row.map_or(i64::MIN, |row| row.instant),
            actor: self.actor.clone(),
            recorder: self.recorder.clone(),
            apparent_basis: None,
        };
        at.sources.schemas = match self.sources.schemas.at(t) {
            Some(schemas) => Arc::new(schemas),
            None => Arc::new(at.rebuilt_schemas()?),
        };
        Ok(at)
    }

    fn layers_at(&self, t: T) -> SmallVec<LayerView, 2> {
        let mut layers = self.sources.layers.clone();
        // The bootstrap and committed layers are kept even if none of their events are visible.
        while layers.len() > 2 && layers[layers.len() - 1].layer.t_offset >= t.0 {
            layers.pop();
        }
        let top = layers.last_mut().expect("a value has the line's layer");
        top.end = if t.0 > top.layer.t_offset { top.layer.end_at(t.0) } else { 0 };
        top.upto = t.0.max(top.layer.t_offset);
        layers
    }

    /// Resolves a point in time to a t. An instant resolves to the last transaction at or before it. O(log n).
    ///
    /// # Errors
    /// If the store fails.
    pub fn point(&self, point: Point) -> Result<T> {
        let instant = match point {
            Point::T(t) => return Ok(t),
            Point::Instant(instant) => instant,
        };
        if instant >= self.last_instant {
            self.record_basis();
        }
        let base = self.base_t().0.min(self.sources.basis.0);
        let (mut low, mut high) = (base, self.sources.basis.0);
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            if self.table_row(T(middle))?.is_some_and(|row| row.instant <= instant) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        match self.base() {
            Some(base) if low <= self.base_t().0 => Ok(base.log.t_at(instant)?.min(T(low))),
            _ => Ok(T(low)),
        }
    }

    /// Returns at most `limit` transactions of `start..end`, oldest first, without excised data. Stops at the basis,
    /// and ignores the view and the filters. A restricted value returns only the datoms that it permits, no tempids,
    /// and the other fields as [`Db::transaction`] does.
    ///
    /// # Errors
    /// If the store fails.
    pub fn log(&self, start: T, end: T, limit: usize) -> Result<Vec<Arc<TxBody>>> {
        self.record_log(end);
        let start = start.0.max(1);
        let end = end.0.min(self.sources.basis.0 + 1);
        let old = self.base_t().0 + 1;
        let mut bodies = match self.base() {
            Some(base) if start < old => base.log.bodies(T(start), T(end.min(old)), limit)?,
            _ => Vec::new(),
        };
        let more = limit - bodies.len();
        bodies.extend((start.max(old)..end).take(more).filter_map(|t| self.novel(t)).map(Arc::new));
        bodies.into_iter().map(|body| self.logged(self.spared_of(body)?)).collect()
    }

    /// The part of a logged transaction that the restriction permits.
    fn logged(&self, body: Arc<TxBody>) -> Result<Arc<TxBody>> {
        if !self.is_restricted() {
            return Ok(body);
        }
        let client_id = self.permitted_client_id(body.t, body.client_id)?;
        let body = self.permitted_of(Arc::unwrap_or_clone(body))?;
        Ok(Arc::new(TxBody { client_id, request_hash: 0, tempids: Vec::new(), ..body }))
    }

    /// The client id of transaction `t`, unless the restriction hides its datom.
    fn permitted_client_id(&self, t: T, id: Option<u128>) -> Result<Option<u128>> {
        let Some(id) = id.filter(|_| self.is_restricted()) else { return Ok(id) };
        let is_shown =
            self.unfiltered().shows(EntityId::of_tx(t), attr::TX_ID, ValueRef::Uuid(id.into()), t)?;
        Ok(is_shown.then_some(id))
    }

    /// Finds a transaction by its client-supplied id.
    ///
    /// # Errors
    /// If the store fails.
    pub fn transaction_by_client_id(&self, id: u128) -> Result<Option<Arc<TxBody>>> {
        self.record_value(attr::TX_ID, &ValueRef::Uuid(id.into()));
        match self.t_of_client(id)? {
            Some(t) if self.permitted_client_id(t, Some(id))?.is_some() => {
                Ok(self.log(t, T(t.0 + 1), 1)?.pop())
            }
            _ => Ok(None),
        }
    }

    /// The row of `t` in the transaction table; `None` at t 0 and beyond the basis. For a restricted value, the
    /// request hash is 0, and the client id is set only if its datom is visible.
    ///
    /// # Errors
    /// If the store fails.
    pub fn transaction(&self, t: T) -> Result<Option<Transaction>> {
        self.record_entity(EntityId::of_tx(t), attr::TX_INSTANT);
        match self.table_row(t)? {
            Some(row) if self.is_restricted() => {
                let client_id = self.permitted_client_id(t, row.client_id)?;
                Ok(Some(Transaction { client_id, request_hash: 0, ..row }))
            }
            row => Ok(row),
        }
    }

    pub(super) fn table_row(&self, t: T) -> Result<Option<Transaction>> {
        if let Some(held) = self.holder(t.0) {
            let row = held.layer.row(t.0);
            let (instant, client_id) = (row.instant, row.client_id);
            let (request_hash, next_counter) = (row.request_hash, row.next_counter);
            return Ok(Some(Transaction { t, instant, client_id, request_hash, next_counter }));
        }
        let Some(base) = self.base().filter(|_| t <= self.sources.basis) else { return Ok(None) };
        Ok(base.log.row(t)?.map(|(leaf, i)| Transaction {
            t,
            instant: leaf.instant(i),
            client_id: leaf.client_id(i),
            request_hash: leaf.request_hash(i),
            next_counter: leaf.next_counter(i),
        }))
    }

    /// The number of datoms after the root, which this value holds in memory. O(1).
    #[must_use]
    pub fn novelty_datoms(&self) -> u64 {
        let novel = self.sources.layers.iter().filter(|held| held.upto > held.layer.t_offset);
        novel.map(|held| u64::from(held.end)).sum()
    }

    /// The events of the transactions after the root, in log order and including excised data.
    pub(crate) fn novel_events(&self) -> impl Iterator<Item = (&Event, T)> {
        (self.base_t().0 + 1..=self.sources.basis.0).flat_map(|t| {
            let layer = &self.holder(t).expect("novelty has every transaction since the root").layer;
            (layer.end_at(t - 1)..layer.end_at(t)).map(move |at| (&layer.events()[at as usize], T(t)))
        })
    }

    /// True if the interval that a retraction of `a` closes at `t` is kept: the database keeps history, and so did the
    /// attribute at that t.
    pub(crate) fn keeps(&self, a: AttrId, t: T) -> bool {
        let schema = self.sources.schemas.version_at(t).map_or(&**self.schema(), |(schema, _)| schema);
        let attribute = schema.attribute(a);
        self.options().keep_history && !attribute.is_some_and(|attribute| attribute.no_history)
    }

    pub(super) fn t_of_client(&self, id: u128) -> Result<Option<T>> {
        let within =
            |held: &LayerView| held.layer.client(id).filter(|t| held.layer.t_offset < *t && *t <= held.upto);
        if let Some(t) = self.sources.layers.iter().rev().find_map(within) {
            return Ok(Some(T(t)));
        }
        let old = self.base().map(|base| base.t_of_client_id(id)).transpose()?.flatten();
        Ok(old.filter(|t| *t <= self.sources.basis.min(self.base_t())))
    }

    pub(super) fn novel(&self, t: u64) -> Option<TxBody> {
        self.holder(t).map(|held| held.layer.body(t))
    }

    pub(super) fn holder(&self, t: u64) -> Option<&LayerView> {
        self.sources.layers.iter().rev().find(|held| held.layer.t_offset < t && t <= held.upto)
    }
}

/// Identifies the facts of a database value without keeping them in memory; see [`Db::stamp`].
pub struct Stamp {
    /// the layer that holds the newest transaction; layers are append-only
    layer: Weak<Layer>,
    basis: T,
}

/// A row of the transaction table: a transaction without its datoms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// its number
    pub t: T,
    /// `:db/txInstant`, milliseconds since 1970
    pub instant: i64,
    /// the transaction id that the client chose
    pub client_id: Option<u128>,
    /// 64-bit hash of the request bytes
    pub request_hash: u64,
    /// the database's entity counter after it
    pub next_counter: u64,
}
