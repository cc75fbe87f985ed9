//! The data sources of one database value: the index root, the novelty layers, the schema history and the view.
//!
//! This is the internal part of a database value, on which scans operate. It does not apply filters and does not depend
//! on its readers. Clones share everything.

mod retracted_ids;
pub(crate) mod schema_history;

use std::sync::{Arc, LazyLock, Mutex};

use rustc_hash::FxHashSet;
use smallvec::SmallVec;

use crate::attribute_columns::Window;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, T};
use crate::datoms::identity::{Incarnation, Options, View};
use crate::datoms::upgrade::Upgrade;
use crate::datoms::value::ValueType;
use crate::novelty::{EventFlags, Layer, LayerView, Tuning};
use crate::schema::{Cardinality, Schema, bootstrap};
use crate::segment::Base;
pub(crate) use retracted_ids::RetractedIds;
use schema_history::SchemaHistory;

/// The data sources of a database value, and its view.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(crate) indexed: Arc<IndexedState>,
    pub(crate) schemas: Arc<SchemaHistory>,
    /// the bootstrap, the committed novelty, then private overlays; each ends where the next begins
    pub(crate) layers: SmallVec<LayerView, 2>,
    pub(crate) view: View,
    /// the newest t
    pub(crate) basis: T,
}

/// The index of the layer that holds committed novelty.
const COMMITTED: usize = 1;

/// The state that changes only with the index root.
pub(crate) struct IndexedState {
    pub(crate) incarnation: Incarnation,
    pub(crate) options: Options,
    pub(crate) base: Option<Base>,
    /// filled on demand, and passed on to the next root
    pub(crate) retracted: Arc<Mutex<RetractedIds>>,
    /// passed on to the next root
    pub(crate) upgrade: Upgrade,
}

impl IndexedState {
    /// The event flags of a datom, given the schema and the AVET attributes after its transaction.
    pub(crate) fn flags(&self, schema: &Schema, avet: &FxHashSet<AttrId>, datom: &Datom) -> EventFlags {
        let attribute = || schema.attribute(datom.a);
        let no_history = || attribute().is_some_and(|attribute| attribute.no_history);
        let one = || attribute().is_some_and(|attribute| attribute.cardinality == Cardinality::One);
        EventFlags {
            in_avet: avet.contains(&datom.a),
            unkept: !datom.added && (!self.options.keep_history || no_history()),
            one: !datom.added && one(),
        }
    }
}

impl Sources {
    pub(crate) fn is_replica(&self) -> bool {
        self.indexed.incarnation == Incarnation::REPLICA
    }

    /// The sources of `indexed` at `basis`, without novelty.
    pub(crate) fn new(indexed: IndexedState, schemas: SchemaHistory, basis: T, tuning: Tuning) -> Sources {
        Sources {
            indexed: Arc::new(indexed),
            schemas: Arc::new(schemas),
            layers: fresh_layers(basis, tuning),
            view: View::default(),
            basis,
        }
    }

    /// The novelty committed since the index root, below all private overlays.
    pub(crate) fn committed(&self) -> &LayerView {
        &self.layers[COMMITTED]
    }

    /// The index root.
    pub(crate) fn base(&self) -> Option<&Base> {
        self.indexed.base.as_ref()
    }

    /// The schema at the basis.
    pub(crate) fn schema(&self) -> &Arc<Schema> {
        &self.schemas.schema
    }

    /// The type of all values of `a`, if they have one.
    pub(crate) fn value_type(&self, a: AttrId) -> Option<ValueType> {
        self.schema().attribute(a).and_then(|attribute| attribute.value_type)
    }

    /// True if AVET holds every event of `a` that is visible to this value.
    pub(crate) fn avet_is_whole(&self, a: AttrId) -> bool {
        self.schemas.avet.contains(&a)
    }

    /// The last t that is read from the trees. It is that of the root, unless this value has branched off before it: the
    /// later transactions in the trees then belong to another timeline.
    pub(crate) fn stored_t(&self) -> u64 {
        self.layers[COMMITTED..].iter().map(|held| held.layer.t_offset).min().unwrap_or(0)
    }

    /// The window of this view.
    pub(crate) fn window(&self) -> Window {
        self.window_of(None)
    }

    /// The window for a read of only the attribute `a`, which is not careful because of others.
    pub(crate) fn window_of(&self, a: Option<AttrId>) -> Window {
        let basis = self.basis.0;
        let hi = self.view.as_of.map_or(basis, |t| t.0.min(basis));
        let lo = self.view.since.map_or(0, |t| t.0.saturating_add(1));
        let history = self.view.history;
        let stored = self.stored_t();
        let has_branched = self.base().is_some_and(|base| stored < base.t().0.min(basis));
        let careful = has_branched
            || ((history || hi < basis) && self.layers.iter().any(|held| held.layer.hides_history(a)));
        Window { lo, hi, history, read: if careful { basis } else { hi }, careful, stored }
    }

    /// The window of this view with retractions applied, even if it is a history view.
    pub(crate) fn netting_window(&self) -> Window {
        Window { history: false, ..self.window() }
    }
}

/// The bootstrap layer, and an empty committed layer that starts at `base`.
pub(crate) fn fresh_layers(base: T, tuning: Tuning) -> SmallVec<LayerView, 2> {
    let end = bootstrap::datoms().len() as u32;
    let bootstrap = LayerView { layer: bootstrap_layer().clone(), end, upto: 0 };
    let line = LayerView { layer: Arc::new(Layer::new(base.0, tuning)), end: 0, upto: base.0 };
    SmallVec::inline([bootstrap, line])
}

/// The datoms of t 0, which all databases share.
fn bootstrap_layer() -> &'static Arc<Layer> {
    static LAYER: LazyLock<Arc<Layer>> = LazyLock::new(|| {
        let schema = Schema::bootstrap();
        let kept = |a| schema.attribute(a).is_some_and(|attribute| attribute.kept_in_avet());
        let flags = |datom: &Datom| EventFlags { in_avet: kept(datom.a), ..EventFlags::default() };
        Arc::new(Layer::of_datoms(bootstrap::datoms(), flags))
    });
    &LAYER
}
