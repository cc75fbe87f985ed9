//! Which components a transaction replaces, and which of its datoms only follow from that.
//!
//! A replica may lack the facts and the other owners of a component, so only the writer can decide on its deletion. The
//! datoms of a prediction do not tell a replacement from a detachment. The transaction is therefore evaluated again, on a
//! branch in which every entity concerned has a fact whose retraction reveals its deletion.

use std::collections::BTreeSet;
use std::sync::Arc;

use annals_db::{AttrId, Datom, Db, EntityId, Keyword, TxBody, Value};
use annals_query::datum::value_to_edn;
use annals_wire::db::tx_data;
use annals_wire::v1 as wire;

use crate::prediction::Predictor;
use crate::{Result, forms};

/// An owner, an attribute and a component.
type Link = (EntityId, AttrId, EntityId);

/// The replacements of components in one transaction.
#[derive(Default)]
pub(crate) struct Replacements {
    links: BTreeSet<Link>,
    /// The retractions that remain if the components are kept.
    stated: BTreeSet<(EntityId, AttrId, String)>,
}

impl Replacements {
    /// Those of the forms `data`, whose effects on `db` are `body`.
    pub(crate) fn of(
        db: &Db,
        predictor: &Predictor,
        mut data: Vec<wire::Value>,
        body: &TxBody,
    ) -> Result<Replacements> {
        let schema = db.schema();
        let is_component = |link: &Link| schema.attribute(link.1).is_some_and(|it| it.component);
        let mut links: BTreeSet<Link> =
            body.datoms.iter().filter_map(ended_link).filter(is_component).collect();
        let marker = schema.attribute_of(&Keyword::new("db/doc")).filter(|_| !links.is_empty());
        let Some(marker) = marker.map(|it| it.id) else { return Ok(Replacements::default()) };
        let marked = mark(db, body, &links, marker)?;
        let evaluate = |data: Vec<wire::Value>| {
            predictor.transact(&marked, &tx_data(&marked, &forms::data(data))?, body.instant)
        };
        let deleted = unmarked(&evaluate(data.clone())?.datoms, marker);
        links.retain(|(owner, _, part)| deleted.contains(part) && !deleted.contains(owner));
        if links.is_empty() {
            return Ok(Replacements::default());
        }
        data.extend(links.iter().filter_map(|&(owner, a, part)| {
            let (retract, attribute) =
                (forms::keyword("db/retract"), forms::keyword(schema.attribute(a)?.ident.as_str()));
            Some(forms::vector(vec![retract, forms::entity(owner), attribute, forms::entity(part)]))
        }));
        let detaching = evaluate(data)?;
        // These are deleted explicitly.
        let deleted = unmarked(&detaching.datoms, marker);
        links.retain(|(_, _, part)| !deleted.contains(part));
        let stated = detaching.datoms.iter().filter(|datom| !datom.added).map(key).collect();
        Ok(Replacements { links, stated })
    }

    /// Whether `datom` retracts the reference to a component that is replaced.
    pub(crate) fn contains(&self, datom: &Datom) -> bool {
        ended_link(datom).is_some_and(|link| self.links.contains(&link))
    }

    /// Whether `datom` is only a part of the deletion of a replaced component.
    pub(crate) fn cause(&self, datom: &Datom) -> bool {
        !self.links.is_empty() && !datom.added && !self.stated.contains(&key(datom))
    }
}

fn ended_link(datom: &Datom) -> Option<Link> {
    let Value::Ref(part) = datom.v else { return None };
    (!datom.added).then_some((datom.e, datom.a, part))
}

fn key(datom: &Datom) -> (EntityId, AttrId, String) {
    (datom.e, datom.a, value_to_edn(&datom.v.as_ref()).to_string())
}

/// A branch of `db` in which both ends of all `links` have the attribute `marker`.
fn mark(db: &Db, body: &TxBody, links: &BTreeSet<Link>, marker: AttrId) -> Result<Db> {
    let entities: BTreeSet<EntityId> = links.iter().flat_map(|link| [link.0, link.2]).collect();
    let mut marks =
        TxBody { datoms: Vec::new(), tempids: Vec::new(), next_counter: db.next_counter(), ..body.clone() };
    for e in entities {
        if db.values(e, marker)?.is_empty() {
            marks.datoms.push(Datom {
                e,
                a: marker,
                v: Value::String("marker".into()),
                t: body.t,
                added: true,
            });
        }
    }
    db.fork().apply(&Arc::new(marks))
}

/// The entities that lose the attribute `marker` through `datoms`.
fn unmarked(datoms: &[Datom], marker: AttrId) -> BTreeSet<EntityId> {
    let with = |added: bool| -> BTreeSet<EntityId> {
        datoms.iter().filter(|datom| datom.a == marker && datom.added == added).map(|datom| datom.e).collect()
    };
    &with(false) - &with(true)
}
