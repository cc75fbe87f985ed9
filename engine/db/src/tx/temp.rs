//! Tempids, which identify entities within one transaction, and their unification (union-find).

use std::sync::Arc;

use annals_edn::{Edn, Node};
use rustc_hash::FxHashMap;

use crate::datoms::id::{EntityId, Partition};
use crate::tx::functions::NEW_TEMPID;
use crate::tx::op::Subject;

/// A tempid, numbered in order of first appearance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Temp(pub(super) u32);

/// Selects the partition of a new entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Affinity {
    /// `:db.part/user`
    Default,
    /// the partition of another entity
    Like(Subject),
    /// this partition
    Partition(Partition),
    /// `:db.part/db`: the transaction installs it
    Schema,
}

impl Affinity {
    fn rank(self) -> (u8, u32) {
        match self {
            Affinity::Default => (0, 0),
            Affinity::Like(_) => (1, 0),
            Affinity::Partition(partition) => (2, partition.0),
            Affinity::Schema => (3, 0),
        }
    }
}

#[derive(Debug)]
struct TempidEntry {
    parent: Temp,
    /// for roots: the entity of db-before that it resolves to
    bound: Option<EntityId>,
    affinity: Affinity,
    /// it is the entity of some form
    subject: bool,
}

/// The tempids of one transaction.
#[derive(Debug, Default)]
pub(super) struct Temps {
    entries: Vec<TempidEntry>,
    names: FxHashMap<Arc<str>, Temp>,
    numbers: FxHashMap<i64, Temp>,
    /// spellings of the transaction's own tempid that were used
    own: Vec<Arc<str>>,
}

/// The tempids of a transaction after they are resolved.
#[derive(Debug)]
pub(super) struct TempidEntities {
    pub(super) temps: Temps,
    /// by the number of the tempid
    pub(super) ids: Vec<Option<EntityId>>,
}

impl TempidEntities {
    /// The entity of a string or a negative number, if a form uses it as a tempid.
    pub(super) fn get(&self, tempid: &Edn) -> Option<EntityId> {
        let temp = match &tempid.node {
            Node::Str(name) => self.temps.names.get(name),
            Node::Long(number) => self.temps.numbers.get(number),
            _ => None,
        };
        self.ids[temp?.0 as usize]
    }
}

impl Temps {
    /// A tempid without a name.
    pub(super) fn anonymous(&mut self) -> Temp {
        let temp = Temp(self.entries.len() as u32);
        self.entries.push(TempidEntry {
            parent: temp,
            bound: None,
            affinity: Affinity::Default,
            subject: false,
        });
        temp
    }

    /// The tempid of that name.
    pub(super) fn named(&mut self, name: &Arc<str>) -> Temp {
        if let Some(temp) = self.names.get(name) {
            return *temp;
        }
        let temp = self.anonymous();
        self.names.insert(name.clone(), temp);
        temp
    }

    /// The tempid of that negative number.
    pub(super) fn numbered(&mut self, number: i64) -> Temp {
        if let Some(temp) = self.numbers.get(&number) {
            return *temp;
        }
        let temp = self.anonymous();
        self.numbers.insert(number, temp);
        temp
    }

    /// Whether some tempid is a negative number.
    pub(super) fn has_numbers(&self) -> bool {
        !self.numbers.is_empty()
    }

    /// Records `name` as a tempid of the transaction itself.
    pub(super) fn own(&mut self, name: &Arc<str>) {
        if !self.own.contains(name) {
            self.own.push(name.clone());
        }
    }

    /// Records that `temp` is the entity of a form.
    pub(super) fn mark_subject(&mut self, temp: Temp) {
        self.entries[temp.0 as usize].subject = true;
    }

    /// Sets the affinity of `temp`. The highest rank wins, regardless of the order of calls.
    pub(super) fn wish(&mut self, temp: Temp, affinity: Affinity) {
        let entry = &mut self.entries[temp.0 as usize];
        if affinity.rank() > entry.affinity.rank() {
            entry.affinity = affinity;
        }
    }

    /// The number of tempids.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// All tempids.
    pub(super) fn all(&self) -> impl Iterator<Item = Temp> + use<> {
        (0..self.entries.len() as u32).map(Temp)
    }

    /// The representative of the tempids that are unified with `temp`.
    pub(super) fn root(&mut self, temp: Temp) -> Temp {
        let mut root = temp;
        while self.entries[root.0 as usize].parent != root {
            let above = self.entries[root.0 as usize].parent;
            self.entries[root.0 as usize].parent = self.entries[above.0 as usize].parent;
            root = above;
        }
        root
    }

    /// The entity of db-before that a root resolves to.
    pub(super) fn bound(&self, root: Temp) -> Option<EntityId> {
        self.entries[root.0 as usize].bound
    }

    /// True when some form is about a tempid of this root.
    pub(super) fn is_subject(&self, root: Temp) -> bool {
        self.entries[root.0 as usize].subject
    }

    /// The affinity of a root.
    pub(super) fn affinity(&self, root: Temp) -> Affinity {
        self.entries[root.0 as usize].affinity
    }

    /// Binds a root to `e`, and returns whether it was unbound. Fails with the other entity if it is bound to a
    /// different one.
    pub(super) fn bind(&mut self, root: Temp, e: EntityId) -> Result<bool, EntityId> {
        match self.entries[root.0 as usize].bound.replace(e) {
            None => Ok(true),
            Some(other) if other == e => Ok(false),
            Some(other) => {
                self.entries[root.0 as usize].bound = Some(other);
                Err(other)
            }
        }
    }

    /// Unifies two roots, with the smaller as representative. Fails with both entities if they are bound to different
    /// ones.
    pub(super) fn union(&mut self, x: Temp, y: Temp) -> Result<Temp, (EntityId, EntityId)> {
        let (root, child) = (x.min(y), x.max(y));
        let bound = match (self.bound(root), self.bound(child)) {
            (Some(one), Some(other)) if one != other => return Err((one, other)),
            (one, other) => one.or(other),
        };
        let TempidEntry { affinity, subject, .. } = self.entries[child.0 as usize];
        self.entries[child.0 as usize].parent = root;
        self.wish(root, affinity);
        let entry = &mut self.entries[root.0 as usize];
        entry.bound = bound;
        entry.subject |= subject;
        Ok(root)
    }

    /// The name of a tempid that has one. O(tempids), for messages.
    pub(super) fn name(&self, temp: Temp) -> Option<Arc<str>> {
        self.names().into_iter().find(|(_, named)| *named == temp).map(|(name, _)| name)
    }

    /// Every tempid that the user named.
    pub(super) fn names(&self) -> Vec<(Arc<str>, Temp)> {
        let users = self.names.iter().filter(|(name, _)| !name.starts_with(NEW_TEMPID));
        let mut names: Vec<(Arc<str>, Temp)> = users.map(|(name, temp)| (name.clone(), *temp)).collect();
        names.extend(self.numbers.iter().map(|(number, temp)| (number.to_string().into(), *temp)));
        names
    }

    /// The spellings of the transaction's own tempid that were used.
    pub(super) fn own_names(&self) -> &[Arc<str>] {
        &self.own
    }
}
