//! The result of a live scope: a set of whole entities.

use std::collections::BTreeMap;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword, Node};

use super::list::{List, without};
use crate::Result;
use crate::results::Row;

/// An entity id, an attribute and a value.
pub type Datom = (u64, Keyword, Edn);

/// The entities of a scope, ordered by id. Cloning takes constant time.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    list: List<Entity>,
}

/// A member of a [`Scope`].
#[derive(Clone, Debug)]
pub struct Entity {
    /// The entity id.
    pub id: u64,
    /// The attribute and the value of each of its datoms, in no particular order.
    pub datoms: Vec<(Keyword, Edn)>,
}

/// The difference between two versions of a [`Scope`], ordered by entity id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScopeChange {
    /// The entities that only the old version has.
    pub left: Vec<u64>,
    /// The entities that only the new version has.
    pub entered: Vec<u64>,
    /// The datoms that only the old version has, including those of the entities that left.
    pub removed: Vec<Datom>,
    /// The datoms that only the new version has, including those of the entities that entered.
    pub added: Vec<Datom>,
}

impl Scope {
    /// The number of entities.
    #[must_use]
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Whether there are no entities.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entity with this id, if it is a member.
    #[must_use]
    pub fn get(&self, id: u64) -> Option<&Entity> {
        self.list.get(self.list.search(|entity| entity.id < id)).filter(|entity| entity.id == id)
    }

    /// The entities in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Entity> {
        self.list.iter().map(Arc::as_ref)
    }

    /// The difference from `old`, or `None` if both have the same datoms.
    #[must_use]
    pub fn change_since(&self, old: &Scope) -> Option<ScopeChange> {
        let (before, after) = self.list.unshared(&old.list);
        let mut versions: BTreeMap<u64, [Option<&Arc<Entity>>; 2]> = BTreeMap::new();
        before.into_iter().for_each(|entity| versions.entry(entity.id).or_default()[0] = Some(entity));
        after.into_iter().for_each(|entity| versions.entry(entity.id).or_default()[1] = Some(entity));
        let mut change = ScopeChange::default();
        for (id, versions) in versions {
            match versions {
                [Some(old), Some(new)] if Arc::ptr_eq(old, new) => continue,
                [Some(_), Some(_)] => {}
                [Some(_), None] => change.left.push(id),
                [None, _] => change.entered.push(id),
            }
            let [old, new]: [Vec<&(Keyword, Edn)>; 2] =
                versions.map(|entity| entity.into_iter().flat_map(|entity| &entity.datoms).collect());
            let datom = |(attribute, value): &(Keyword, Edn)| (id, attribute.clone(), value.clone());
            change.removed.extend(without(&old, &new).into_iter().map(datom));
            change.added.extend(without(&new, &old).into_iter().map(datom));
        }
        (!change.removed.is_empty() || !change.added.is_empty()).then_some(change)
    }

    /// Applies a change. The datoms are rows with the columns e, a and v.
    pub(super) fn apply(&mut self, left: &[u64], retracted: Vec<Row>, asserted: Vec<Row>) -> Result<()> {
        for id in left {
            self.replace(*id, Vec::new());
        }
        let mut edits: BTreeMap<u64, [Vec<(Keyword, Edn)>; 2]> = BTreeMap::new();
        for (side, rows) in [retracted, asserted].into_iter().enumerate() {
            for row in rows {
                let (id, attribute, value) = datom_of(row)?;
                edits.entry(id).or_default()[side].push((attribute, value));
            }
        }
        for (id, [retracted, asserted]) in edits {
            let current: Vec<_> = self.get(id).into_iter().flat_map(|entity| &entity.datoms).collect();
            let kept = without(&current, &retracted.iter().collect::<Vec<_>>());
            let datoms = kept.into_iter().cloned().chain(asserted).collect();
            self.replace(id, datoms);
        }
        Ok(())
    }

    /// Sets the datoms of an entity. Without datoms, it is not a member.
    fn replace(&mut self, id: u64, datoms: Vec<(Keyword, Edn)>) {
        let at = self.list.search(|entity| entity.id < id);
        let is_member = self.list.get(at).is_some_and(|entity| entity.id == id);
        self.list.splice(at, is_member.into(), (!datoms.is_empty()).then_some(Entity { id, datoms }));
    }
}

impl Entity {
    /// The values of an attribute, given without its colon.
    pub fn values<'a>(&'a self, attribute: &'a str) -> impl Iterator<Item = &'a Edn> {
        self.datoms.iter().filter(move |(name, _)| name.as_str() == attribute).map(|(_, value)| value)
    }
}

fn datom_of(row: Row) -> Result<Datom> {
    match <[Edn; 3]>::try_from(row) {
        Ok([Edn { node: Node::Long(id), .. }, Edn { node: Node::Keyword(attribute), .. }, value]) => {
            Ok((id.cast_unsigned(), attribute, value))
        }
        _ => Err(Error::new(Code::Internal, "a datom of a scope is not an entity id, a keyword and a value")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(datoms: &[(i64, i64)]) -> Vec<Row> {
        datoms.iter().map(|(e, v)| vec![Edn::long(*e), Edn::keyword("a"), Edn::long(*v)]).collect()
    }

    #[test]
    fn changes_in_between_two_versions_cancel_out() {
        let mut old = Scope::default();
        old.apply(&[], Vec::new(), rows(&[(1, 10), (2, 20), (2, 21), (3, 30)])).unwrap();
        let mut new = old.clone();
        new.apply(&[1, 2], Vec::new(), Vec::new()).unwrap();
        new.apply(&[], Vec::new(), rows(&[(2, 21), (2, 20), (1, 10)])).unwrap();
        assert_eq!(new.change_since(&old), None);
        new.apply(&[3], rows(&[(2, 20)]), rows(&[(2, 22), (4, 40)])).unwrap();
        let datom = |e, v| (e, Keyword::new("a"), Edn::long(v));
        let (removed, added) = (vec![datom(2, 20), datom(3, 30)], vec![datom(2, 22), datom(4, 40)]);
        assert_eq!(
            new.change_since(&old),
            Some(ScopeChange { left: vec![3], entered: vec![4], removed, added })
        );
        assert!(new.get(2).unwrap().values("a").eq(&[Edn::long(21), Edn::long(22)]) && new.get(3).is_none());
    }
}
