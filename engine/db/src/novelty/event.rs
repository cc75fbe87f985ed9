//! One novelty event, packed into 40 bytes, so that a million events and their positions take about 50 MB.

use std::cmp::Ordering;
use std::sync::Arc;

use annals_edn::{Keyword, Symbol};
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;

use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::Key;
use crate::datoms::value::{Value, ValueRef};

/// A datom as stored in the arena. `t` is relative to the layer's base t.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) e: u64,
    v: EventValue,
    pub(crate) t: u32,
    bits: u32,
}

const ADDED: u32 = 1 << 31;
const IN_AVET: u32 = 1 << 30;
const UNKEPT: u32 = 1 << 29;
const ATTR: u32 = UNKEPT - 1;

/// Properties of an event that its writer knows in addition to the datom.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EventFlags {
    /// its attribute is complete in AVET
    pub(crate) in_avet: bool,
    /// it closes an interval that must be hidden at every later basis
    pub(crate) unkept: bool,
    /// it retracts a value of a cardinality-one attribute
    pub(crate) one: bool,
}

impl Event {
    pub(crate) fn new(datom: &Datom, t: u32, flags: EventFlags) -> Event {
        let flag = |on: bool, bit: u32| if on { bit } else { 0 };
        let bits = (datom.a.0 & ATTR)
            | flag(datom.added, ADDED)
            | flag(flags.in_avet, IN_AVET)
            | flag(flags.unkept, UNKEPT);
        Event { e: datom.e.0, v: EventValue::from_value(&datom.v), t, bits }
    }

    pub(crate) fn a(&self) -> u32 {
        self.bits & ATTR
    }

    pub(crate) fn added(&self) -> bool {
        self.bits & ADDED != 0
    }

    pub(crate) fn in_avet(&self) -> bool {
        self.bits & IN_AVET != 0
    }

    pub(crate) fn unkept(&self) -> bool {
        self.bits & UNKEPT != 0
    }

    pub(crate) fn v(&self) -> ValueRef<'_> {
        self.v.as_ref()
    }

    pub(crate) fn value(&self) -> Value {
        self.v.to_value()
    }

    pub(crate) fn datom(&self, base: u64) -> DatomRef<'_> {
        DatomRef {
            e: EntityId(self.e),
            a: AttrId(self.a()),
            v: self.v(),
            t: T(base + u64::from(self.t)),
            added: self.added(),
        }
    }

    /// Whether both have the same `[e a v]`. Compares the cheapest components first.
    pub(crate) fn same_fact(&self, other: &Event) -> bool {
        self.e == other.e && self.a() == other.a() && self.v().cmp_index(&other.v()) == Ordering::Equal
    }

    /// Compares by `e`, `a` and `v` only, in the order of `index`.
    pub(crate) fn cmp_eav(&self, other: &Event, index: Index) -> Ordering {
        let e = || self.e.cmp(&other.e);
        let a = || self.a().cmp(&other.a());
        let v = || self.v().cmp_index(&other.v());
        match index {
            Index::Eavt => e().then_with(a).then_with(v),
            Index::Aevt => a().then_with(e).then_with(v),
            Index::Avet => a().then_with(v).then_with(e),
        }
    }

    /// The tie-breaker within one fact that completes the order of [`crate::order`].
    pub(crate) fn cmp_within(&self, other: &Event) -> Ordering {
        other.t.cmp(&self.t).then_with(|| self.added().cmp(&other.added()))
    }
}

/// A borrowed [`Key`]: where to seek in an index.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SeekKey<'a> {
    pub(crate) e: Option<u64>,
    pub(crate) a: Option<u32>,
    pub(crate) v: Option<ValueRef<'a>>,
}

impl<'a> SeekKey<'a> {
    pub(crate) fn of(key: &'a Key) -> SeekKey<'a> {
        SeekKey { e: key.e.map(|e| e.0), a: key.a.map(|a| a.0), v: key.v.as_ref().map(Value::as_ref) }
    }

    /// Compares a row with this prefix; equal if the row has the prefix. Equal decimals match regardless of scale,
    /// because lookups are by identity.
    pub(crate) fn cmp_row(&self, index: Index, row: &DatomRef<'_>) -> Ordering {
        self.cmp_parts(index, row.e.0, row.a.0, || row.v)
    }

    pub(crate) fn cmp_event(&self, index: Index, event: &Event) -> Ordering {
        self.cmp_parts(index, event.e, event.a(), || event.v())
    }

    /// Compares the *row* with this key. Evaluates `v` at most once, and only if it decides the result.
    pub(crate) fn cmp_parts<'v>(
        &self,
        index: Index,
        e: u64,
        a: u32,
        v: impl Fn() -> ValueRef<'v>,
    ) -> Ordering {
        let by_e = |ask: Option<u64>| ask.map(|ask| e.cmp(&ask));
        let by_a = |ask: Option<u32>| ask.map(|ask| a.cmp(&ask));
        // An entity bound is meaningful only after an exact value.
        let exact = index == Index::Avet && self.e.is_some();
        let cmp_v = |ask: ValueRef<'_>| if exact { v().cmp_index(&ask) } else { v().cmp_class(&ask) };
        let by_v = |ask: Option<ValueRef<'_>>| ask.map(cmp_v);
        let chain = |first: Option<Ordering>,
                     second: &dyn Fn() -> Option<Ordering>,
                     third: &dyn Fn() -> Option<Ordering>| {
            let Some(order) = first else { return Ordering::Equal };
            if order != Ordering::Equal {
                return order;
            }
            let Some(order) = second() else { return Ordering::Equal };
            if order != Ordering::Equal {
                return order;
            }
            third().unwrap_or(Ordering::Equal)
        };
        match index {
            Index::Eavt => chain(by_e(self.e), &|| by_a(self.a), &|| by_v(self.v)),
            Index::Aevt => chain(by_a(self.a), &|| by_e(self.e), &|| by_v(self.v)),
            Index::Avet => chain(by_a(self.a), &|| by_v(self.v), &|| by_e(self.e)),
        }
    }
}

/// A [`Value`] in 24 bytes. A uuid is stored as bytes to avoid 16-byte alignment.
#[derive(Debug)]
enum EventValue {
    Boolean(bool),
    Long(i64),
    Ref(u64),
    BigInt(Arc<BigInt>),
    Float(f32),
    Double(f64),
    BigDec(Arc<BigDecimal>),
    Instant(i64),
    Uuid([u8; 16]),
    Keyword(Keyword),
    Symbol(Symbol),
    String(Arc<str>),
    Uri(Arc<str>),
    Bytes(Arc<[u8]>),
    Tuple(Arc<[Option<Value>]>),
}

impl EventValue {
    fn from_value(value: &Value) -> EventValue {
        match value {
            Value::Boolean(x) => EventValue::Boolean(*x),
            Value::Long(x) => EventValue::Long(*x),
            Value::Ref(x) => EventValue::Ref(x.0),
            Value::BigInt(x) => EventValue::BigInt(x.clone()),
            Value::Float(x) => EventValue::Float(*x),
            Value::Double(x) => EventValue::Double(*x),
            Value::BigDec(x) => EventValue::BigDec(x.clone()),
            Value::Instant(x) => EventValue::Instant(*x),
            Value::Uuid(x) => EventValue::Uuid(x.bits().to_ne_bytes()),
            Value::Keyword(x) => EventValue::Keyword(x.clone()),
            Value::Symbol(x) => EventValue::Symbol(x.clone()),
            Value::String(x) => EventValue::String(x.clone()),
            Value::Uri(x) => EventValue::Uri(x.clone()),
            Value::Bytes(x) => EventValue::Bytes(x.clone()),
            Value::Tuple(x) => EventValue::Tuple(x.clone()),
        }
    }

    fn to_value(&self) -> Value {
        match self {
            EventValue::Boolean(x) => Value::Boolean(*x),
            EventValue::Long(x) => Value::Long(*x),
            EventValue::Ref(x) => Value::Ref(EntityId(*x)),
            EventValue::BigInt(x) => Value::BigInt(x.clone()),
            EventValue::Float(x) => Value::Float(*x),
            EventValue::Double(x) => Value::Double(*x),
            EventValue::BigDec(x) => Value::BigDec(x.clone()),
            EventValue::Instant(x) => Value::Instant(*x),
            EventValue::Uuid(x) => Value::Uuid(u128::from_ne_bytes(*x).into()),
            EventValue::Keyword(x) => Value::Keyword(x.clone()),
            EventValue::Symbol(x) => Value::Symbol(x.clone()),
            EventValue::String(x) => Value::String(x.clone()),
            EventValue::Uri(x) => Value::Uri(x.clone()),
            EventValue::Bytes(x) => Value::Bytes(x.clone()),
            EventValue::Tuple(x) => Value::Tuple(x.clone()),
        }
    }

    #[inline]
    fn as_ref(&self) -> ValueRef<'_> {
        match self {
            EventValue::Boolean(x) => ValueRef::Boolean(*x),
            EventValue::Long(x) => ValueRef::Long(*x),
            EventValue::Ref(x) => ValueRef::Ref(EntityId(*x)),
            EventValue::BigInt(x) => ValueRef::BigInt(x),
            EventValue::Float(x) => ValueRef::Float(*x),
            EventValue::Double(x) => ValueRef::Double(*x),
            EventValue::BigDec(x) => ValueRef::BigDec(x),
            EventValue::Instant(x) => ValueRef::Instant(*x),
            EventValue::Uuid(x) => ValueRef::Uuid(u128::from_ne_bytes(*x).into()),
            EventValue::Keyword(x) => ValueRef::Keyword(x.as_str()),
            EventValue::Symbol(x) => ValueRef::Symbol(x.as_str()),
            EventValue::String(x) => ValueRef::String(x),
            EventValue::Uri(x) => ValueRef::Uri(x),
            EventValue::Bytes(x) => ValueRef::Bytes(x),
            EventValue::Tuple(x) => ValueRef::Tuple(x),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_takes_forty_bytes() {
        assert_eq!(std::mem::size_of::<Event>(), 40);
    }
}
