//! Moves a database to the root of a bulk load. That root covers transactions which are not in the log.

use std::sync::Arc;

use annals_edn::Error;

use super::committed::{DatabaseSlot, Tip};
use super::{Inner, Replica};
use crate::engine::Engine;
use crate::machine::RootRef;

impl<E: Engine> Replica<E> {
    /// Advances `slot` to `root`. A root that is gone strands the database until a later one.
    pub(super) fn jump(
        &self,
        inner: &mut Inner<E>,
        slot: &Arc<DatabaseSlot<E>>,
        root: RootRef,
    ) -> Result<(), Error> {
        let instant = inner.machine.state().databases.get(&slot.incarnation).map_or(0, |it| it.last_instant);
        let tip = Tip { t: root.covers_t, lineage: root.lineage, instant, root: Some(root), ..slot.tip() };
        // After a restart, the log may repeat a load that the adopted root covers.
        if inner.adopted.get(&slot.incarnation).is_some_and(|adopted| adopted.number >= root.number) {
            slot.set_tip(tip);
            return Ok(());
        }
        let opened = self.open_with_retries(slot.incarnation, slot.options, &root)?;
        // This member may not have adopted the base, which is when it would have swept the log.
        inner.unswept_deletions += usize::from(self.may_have_excised(slot));
        let is_stranded = opened.is_none();
        let value = opened.unwrap_or_else(|| self.engine.empty(slot.incarnation, slot.options));
        slot.begin_jump(root.covers_t);
        slot.strand(is_stranded || slot.is_stranded());
        slot.reopen(Tip { value, ..tip }, root.covers_t);
        slot.strand(is_stranded);
        self.cover(inner, slot, root.covers_t);
        inner.refills.remove(&slot.incarnation);
        if !is_stranded {
            inner.adopted.insert(slot.incarnation, root);
            inner.unchecked.insert(slot.incarnation);
        }
        Ok(())
    }
}
