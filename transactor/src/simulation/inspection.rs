//! Examines the members and the store at the end of a run.

use annals_db::{Incarnation, Options};

use super::net::Id;
use super::world::World;
use crate::engine::Engine;
use crate::replica::ring::Read;

impl World {
    /// Records the contents of every database that a member can read.
    pub(super) fn observe_members(&self) {
        for id in self.members() {
            let slots = self.node(id).map(|node| node.group.committed().all()).unwrap_or_default();
            for slot in slots.into_iter().filter(|slot| slot.readable().is_ok()) {
                let tip = slot.tip();
                self.history.observes(format!("member {id}"), slot.incarnation, tip.t, tip.value.contents());
            }
        }
    }

    /// Records the contents of every index that was published, as a new process reads them from the store.
    pub(super) fn observe_indexes(&self) {
        let (engine, roots) = (self.storage.open(None), self.history.book().roots());
        for (_, db, _, root) in roots {
            let value = engine.open(db, Options::default(), &root).expect("a published root is complete");
            assert!(!engine.has_excised(&value), "root {} only hides its excised data", root.number);
            self.history.observes(format!("root {}", root.number), db, root.covers_t, value.contents());
        }
    }

    /// Describes each place in which a member still has excised data.
    pub(super) fn unerased(&self) -> Vec<String> {
        let of_member = |id: Id| self.databases.iter().filter_map(move |db| self.unerased_at(id, *db));
        self.members().into_iter().flat_map(of_member).collect()
    }

    fn unerased_at(&self, id: Id, db: Incarnation) -> Option<String> {
        let (group, excised_t) = (&self.node(id)?.group, self.history.book().excisions(db).last()?);
        let slot = group.committed().get(db)?;
        // A buffer has no gaps, so one without the excision has no earlier transaction either.
        let buffered = slot.ring().read(excised_t - 1, Default::default(), slot.position(), 0);
        let place = match (group.parts().replica.adopted(db), buffered) {
            (Some(root), Read::Behind) if root.covers_t >= excised_t => return None,
            (Some(root), _) if root.covers_t >= excised_t => "feed buffer",
            _ => "index or novelty",
        };
        Some(format!("the {place} of member {id} has what t {excised_t} of database {} excised", db.0))
    }
}
