//! Synthetic transactions for the example programs.

use std::sync::Arc;

use annals_db::bootstrap::{self, attr};
use annals_db::{
    AttrId, Datom, Db, EntityId, Incarnation, Keyword, Options, Result, T, TxBody, Value, ValueType,
};

/// An assertion or, with `false`, a retraction.
pub type Fact = (EntityId, AttrId, Value, bool);

/// Creates a database with these cardinality-one attributes and the additional facts `more`.
pub fn declared(attributes: &[(AttrId, &str, ValueType)], more: Vec<Fact>) -> Result<Db> {
    let declare = |(a, ident, ty): &(AttrId, &str, ValueType)| {
        [
            (a.entity(), attr::IDENT, Value::Keyword(Keyword::new(*ident)), true),
            (a.entity(), attr::VALUE_TYPE, Value::Ref(bootstrap::type_entity(*ty)), true),
            (a.entity(), attr::CARDINALITY, Value::Ref(bootstrap::CARDINALITY_ONE), true),
        ]
    };
    let facts = attributes.iter().flat_map(declare).chain(more).collect();
    Db::empty(Incarnation(1), Options::default()).apply(&body(1, facts))
}

/// Transaction `t`.
pub fn body(t: u64, facts: Vec<Fact>) -> Arc<TxBody> {
    let datom = |(e, a, v, added)| Datom { e, a, v, t: T(t), added };
    Arc::new(TxBody {
        t: T(t),
        instant: 1_700_000_000_000 + t as i64,
        client_id: None,
        request_hash: 0,
        next_counter: 100_000_000,
        tempids: Vec::new(),
        datoms: facts.into_iter().map(datom).collect(),
    })
}
