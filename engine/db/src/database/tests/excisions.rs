//! A naive model of excision: compares every fact with every excision, and finds its validity interval in the log.

use super::model::{Model, same_fact};
use super::random::{Random, attrs, entity};
use crate::schema::bootstrap::attr;
use crate::{AttrId, Datom, EntityId, Partition, T, TxBody, Value};

impl Model {
    /// The last transaction that excises.
    pub(super) fn last_excision(&self) -> T {
        let excises =
            |body: &&std::sync::Arc<TxBody>| body.datoms.iter().any(|datom| datom.a == attr::EXCISE);
        self.line.iter().rfind(excises).map_or(T(0), |body| body.t)
    }

    /// True for a datom that some transaction excised.
    pub(super) fn is_gone(&self, datom: &Datom) -> bool {
        let requests = self.line.iter().flat_map(|body| body.datoms.iter().map(move |asks| (body, asks)));
        requests.filter(|(_, asks)| asks.a == attr::EXCISE).any(|(body, asks)| {
            let own = |a: AttrId| body.datoms.iter().filter(move |fact| fact.e == asks.e && fact.a == a);
            let limit = own(attr::EXCISE_BEFORE_T).find_map(|fact| match fact.v {
                Value::Long(t) => Some(T(t as u64)),
                _ => None,
            });
            let before = limit.map_or(body.t, |limit| limit.min(body.t));
            let names = |a: AttrId, e: EntityId| own(a).any(|fact| fact.v == Value::Ref(e));
            self.is_meant(datom, &asks.v, &names, own(attr::EXCISE_ATTRS).count() == 0)
                && self.began(datom).is_some_and(|t| t < before)
        })
    }

    fn is_meant(
        &self,
        datom: &Datom,
        target: &Value,
        names: &dyn Fn(AttrId, EntityId) -> bool,
        whole: bool,
    ) -> bool {
        if datom.e.partition() == Partition::DB || datom.a.0 < 1000 {
            return false;
        }
        let refers = self.schema().attribute(datom.a).is_some_and(|attribute| attribute.is_ref());
        let involves =
            |is_it: &dyn Fn(&Value) -> bool| is_it(&Value::Ref(datom.e)) || (refers && is_it(&datom.v));
        let is_part = |v: &Value| matches!(v, Value::Ref(e) if names(attr::EXCISE_PARTS, *e));
        let of_attribute = *target == Value::Ref(datom.a.entity());
        let is_entity = matches!(target, Value::Ref(e) if e.partition() != Partition::DB);
        let of_target =
            is_entity && involves(&|v| v == target) && (whole || names(attr::EXCISE_ATTRS, datom.a.entity()));
        of_attribute || of_target || involves(&is_part)
    }

    /// When the fact began that a datom is about.
    fn began(&self, datom: &Datom) -> Option<T> {
        if datom.added {
            return Some(datom.t);
        }
        let earlier = self.line.iter().flat_map(|body| &body.datoms).filter(|other| other.t < datom.t);
        earlier.filter(|other| other.added && same_fact(other, datom)).map(|other| other.t).max()
    }

    /// What the log tells of a transaction.
    pub(super) fn told(&self, body: &TxBody) -> TxBody {
        let datoms = body.datoms.iter().filter(|datom| !self.is_gone(datom)).cloned().collect();
        TxBody { datoms, ..body.clone() }
    }
}

/// Facts that ask for an excision at `t`: of an entity or an attribute, some of it, or what is old.
pub(super) fn request(random: &mut Random, t: T) -> Vec<(EntityId, AttrId, Value, bool)> {
    let (x, target) = (EntityId::new(Partition::USER, 5000 + t.0), entity(random));
    let mut facts = vec![(x, attr::EXCISE, Value::Ref(target), true)];
    if target.partition() != Partition::DB && random.one_in(3) {
        let some: Vec<AttrId> = attrs().filter(|_| random.one_in(3)).collect();
        facts.extend(some.iter().map(|a| (x, attr::EXCISE_ATTRS, Value::Ref(a.entity()), true)));
    }
    if random.one_in(3) {
        let limit = random.below(t.0 + 2);
        facts.push((x, attr::EXCISE_BEFORE_T, Value::Long(limit as i64), true));
    }
    if target.partition() != Partition::DB && random.one_in(4) {
        facts.push((x, attr::EXCISE_PARTS, Value::Ref(EntityId::new(Partition::USER, 1003)), true));
    }
    facts
}
