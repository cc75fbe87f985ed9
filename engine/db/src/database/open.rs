//! Opens an index root, and moves a database value to a newer one.

use std::ops::Bound;
use std::sync::Arc;

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::excised::flags_in;
use super::{Db, View};
use crate::Result;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, Partition, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Key, Range};
use crate::datoms::upgrade::Upgrade;
use crate::datoms::value::Value;
use crate::novelty::{LayerView, Tuning};
use crate::schema::{Schema, TupleKind, bootstrap};
use crate::segment::{Base, CountingPort, Reads};
use crate::sources::schema_history::SchemaHistory;
use crate::sources::{IndexedState, Sources, fresh_layers};
use crate::transaction::TxBody;

/// The result of [`Db::prepare_adoption`].
pub struct Adoption {
    /// the value that it was prepared from
    source: Db,
    adopted: Db,
}

impl Db {
    /// Opens the database at an index root, without novelty.
    #[must_use]
    pub fn open(base: Base) -> Db {
        let (t, root, schemas) = (base.t(), base.root.clone(), SchemaHistory::of_base(&base));
        let indexed = IndexedState {
            incarnation: base.incarnation(),
            options: root.options,
            base: Some(base),
            retracted: Arc::default(),
            upgrade: Upgrade::default(),
        };
        Db {
            sources: Sources::new(indexed, schemas, t, Tuning::default()),
            filters: None,
            restriction: None,
            excisions: None,
            next_counter: root.next_counter,
            skipped: 0..0,
            last_instant: root.last_instant,
            actor: None,
            recorder: None,
            apparent_basis: None,
        }
    }

    /// Returns this value on a newer root: a new generation whose arena holds only the datoms that the root does not
    /// cover. Only the owner of the timeline calls this; values of the old generation remain valid. O(datoms newer than
    /// the root).
    ///
    /// # Errors
    /// `DIVERGED` if the root belongs to another database, is newer than this value, or is older than the current root.
    pub fn adopt(&self, base: Base) -> Result<Db> {
        Ok(self.succeeded_by(self.on_root(base)?))
    }

    /// Does most of the work of [`Db::adopt`] without affecting the timeline, so that any thread can call it.
    ///
    /// # Errors
    /// As [`Db::adopt`].
    pub fn prepare_adoption(&self, base: Base) -> Result<Adoption> {
        let adopted = self.on_root(base)?;
        adopted.maintain();
        Ok(Adoption { source: self.clone(), adopted })
    }

    /// Like [`Db::adopt`]. O(datoms since the preparation), if that was on an earlier value of this generation.
    ///
    /// # Errors
    /// As [`Db::adopt`].
    pub fn finish_adoption(&self, adoption: Adoption) -> Result<Db> {
        let Adoption { source, mut adopted } = adoption;
        if source.basis() > self.basis() || !Arc::ptr_eq(source.top_layer(), self.top_layer()) {
            return self.adopt(adopted.base().cloned().expect("it was moved to a root"));
        }
        for t in source.basis().0 + 1..=self.basis().0 {
            adopted = adopted
                .apply(&Arc::new(self.novel(t).expect("novelty has every transaction since the root")))?;
        }
        Ok(self.succeeded_by(adopted))
    }

    fn on_root(&self, base: Base) -> Result<Db> {
        let t = base.t();
        if base.incarnation() != self.incarnation() || t > self.sources.basis || t < self.base_t() {
            let message = format!(
                "cannot adopt a root at t {} for a database value at t {}",
                t.0, self.sources.basis.0
            );
            return Err(Error::new(Code::Diverged, message));
        }
        if let Some(id) = self.known_id(t) {
            base.last_id.known.get_or_init(|| id);
        }
        let schemas = Arc::new(self.sources.schemas.rebased(&base));
        Ok(self.regenerated(self.indexed_on(base), schemas))
    }

    fn indexed_on(&self, base: Base) -> Arc<IndexedState> {
        let IndexedState { incarnation, options, ref retracted, ref upgrade, .. } = *self.sources.indexed;
        Arc::new(IndexedState {
            incarnation,
            options,
            base: Some(base),
            retracted: retracted.clone(),
            upgrade: upgrade.clone(),
        })
    }

    fn succeeded_by(&self, adopted: Db) -> Db {
        let (old, new) = (self.sources.committed(), adopted.sources.committed());
        new.layer.succeed(new.end, &old.layer, old.end);
        adopted
    }

    /// Returns this value with a port that counts reads. Only measured queries use it, so other queries have no
    /// overhead. Reopening the root is counted too, so subtract the count taken after this call.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn counting(&self, reads: &Arc<Reads>) -> Result<Db> {
        let Some(base) = self.base() else { return Ok(self.clone()) };
        let port = Arc::new(CountingPort { port: base.port().clone(), reads: reads.clone() });
        let base = Base::open(base.hash, port)?;
        let mut db = self.clone();
        db.sources.indexed = self.indexed_on(base);
        Ok(db)
    }

    /// This value with its layers merged into one.
    pub(super) fn flattened(&self) -> Db {
        self.regenerated(self.sources.indexed.clone(), self.sources.schemas.clone())
    }

    /// Starts a new generation on `indexed`, and re-appends the transactions after its root.
    fn regenerated(&self, indexed: Arc<IndexedState>, schemas: Arc<SchemaHistory>) -> Db {
        let is_same_root = Arc::ptr_eq(&indexed, &self.sources.indexed);
        let base = indexed.base.as_ref().filter(|_| !is_same_root).map_or(self.base_t(), Base::t);
        let tuning = self.sources.layers[self.sources.layers.len() - 1].layer.tuning;
        let mut layers = fresh_layers(base, tuning);
        let LayerView { layer, end, upto } = layers.last_mut().expect("fresh layers have the line's");
        for t in base.0 + 1..=self.sources.basis.0 {
            let body = self.novel(t).expect("novelty has every transaction since the root");
            let (schema, avet) =
                schemas.version_at(body.t).expect("a line knows every schema since its root");
            let flags = |datom: &Datom| flags_in(&body, datom, indexed.flags(schema, avet, datom));
            *end = layer.append(T(t - 1), &body, flags).expect("a fresh layer takes what follows");
            *upto = t;
        }
        let Sources { view, basis, .. } = self.sources;
        Db {
            sources: Sources { indexed, schemas, layers, view, basis },
            filters: self.filters.clone(),
            restriction: self.restriction.clone(),
            excisions: self.excisions_since(base),
            next_counter: self.next_counter,
            skipped: self.skipped.clone(),
            last_instant: self.last_instant,
            actor: self.actor.clone(),
            recorder: self.recorder.clone(),
            apparent_basis: None,
        }
    }

    /// Rebuilds the schema at this basis from the schema datoms, for a basis older than the timeline's schema history.
    /// O(schema changes * schema).
    pub(super) fn rebuilt_schemas(&self) -> Result<SchemaHistory> {
        let everything = self.unrestricted().with_view(View { history: true, ..View::default() });
        let mut changes: FxHashMap<T, Vec<Datom>> = FxHashMap::default();
        let first_of = |partition| Key { e: Some(EntityId::new(partition, 0)), ..Key::default() };
        let elements = Range {
            index: Index::Eavt,
            start: Bound::Included(first_of(Partition::DB)),
            end: Bound::Excluded(first_of(Partition::TX)),
        };
        everything.gather(&elements, &mut changes, |_| true)?;
        let properties = (bootstrap::attr::IDENT.0..=bootstrap::LAST_PROPERTY.0).map(crate::AttrId);
        for a in properties.chain([bootstrap::attr::ENTITY_ALWAYS]) {
            let range = Range::attr(a);
            everything.gather(&range, &mut changes, |e| e.partition() != Partition::DB)?;
        }
        changes.remove(&T(0));
        let mut changes: Vec<(T, Vec<Datom>)> = changes.into_iter().collect();
        changes.compact().sort_unstable_by_key(|(t, _)| *t);
        let mut schema = Schema::bootstrap();
        if !self.options().keep_history {
            (schema, changes) = self.without_history(changes);
        }
        for (t, datoms) in changes {
            let body = TxBody {
                t,
                instant: 0,
                client_id: None,
                request_hash: 0,
                next_counter: 0,
                tempids: Vec::new(),
                datoms,
            };
            if let Some(next) = schema.apply(&body)? {
                schema = Arc::new(next);
            }
        }
        let avet = self.base().map_or_else(|| self.sources.schemas.avet.clone(), |base| base.avet.clone());
        Ok(SchemaHistory::rebuilt(self.sources.basis, schema, avet))
    }

    /// Without history, the datoms that installed an attribute may be gone, so those that remain are applied at once. The
    /// former names are those of the index, because no ident was retracted between a basis that it can serve and its t.
    fn without_history(&self, changes: Vec<(T, Vec<Datom>)>) -> (Arc<Schema>, Vec<(T, Vec<Datom>)>) {
        let indexed = self.sources.schemas.at(self.base_t());
        let indexed = indexed.as_ref().map_or(self.schema(), |history| &history.schema);
        let mut schema = Schema::clone(&Schema::bootstrap());
        indexed.names.former().for_each(|(ident, e)| schema.names.remember(e, ident.clone()));
        let mut datoms: Vec<Datom> = changes.into_iter().flat_map(|(_, datoms)| datoms).collect();
        for datom in datoms.iter_mut().filter(|datom| datom.a == bootstrap::attr::TUPLE_ATTRS) {
            let attribute = datom.e.as_attr().and_then(|a| indexed.attribute(a));
            if let Some(TupleKind::Composite(members)) = attribute.and_then(|a| a.tuple.as_ref()) {
                let name = |a: &crate::AttrId| Some(Value::Keyword(indexed.attribute(*a)?.ident.clone()));
                datom.v = Value::Tuple(members.iter().map(name).collect());
            }
        }
        (Arc::new(schema), vec![(self.sources.basis, datoms)])
    }

    fn gather(
        &self,
        range: &Range,
        changes: &mut FxHashMap<T, Vec<Datom>>,
        wanted: impl Fn(EntityId) -> bool,
    ) -> Result<()> {
        let (mut batch, mut scan) = (Batch::new(None), self.scan(range, Columns::ALL));
        while scan.next(&mut batch)? {
            for i in 0..batch.rows {
                let (e, t) = (EntityId(batch.e[i]), T(batch.t[i]));
                if wanted(e) {
                    let (a, v) = (crate::AttrId(batch.a[i]), batch.v.get(i).to_value());
                    changes.entry(t).or_default().push(Datom { e, a, v, t, added: batch.added[i] });
                }
            }
        }
        Ok(())
    }
}
