//! Fetches what later forms will read, once a form has missed the cache.
//!
//! Forms see only db-before, so a throwaway expander reads the same segments for a form as the real one.

use std::cell::{Cell, OnceCell};

use annals_edn::{Edn, Node};
use rustc_hash::FxHashMap;

use super::Expander;
use crate::Result;
use crate::database::Db;
use crate::datoms::id::EntityId;
use crate::identify::{entid, lookup_value};
use crate::segment::attempt::is_attempting;
use crate::tx::ahead::{MissWatch, UniqueKey, each, in_index_order};
use crate::tx::mint::NewAttributes;
use crate::tx::paths::Paths;

/// Throwaway expanders do not see each other's deletions, so many forms could each repeat a large one.
const MAX_HINTED_OPS: usize = 1 << 20;

/// What an expander shares with its throwaway copies.
pub(super) struct Lookahead {
    watch: MissWatch,
    /// the lookup refs of the tx-data that were resolved together, by the address of the form
    found: OnceCell<FxHashMap<usize, Option<EntityId>>>,
    /// the number of operations that the copies have produced
    hinted_ops: Cell<usize>,
}

impl Expander<'_> {
    /// Expands each item with `apply`. After a miss, `hint` expands the later ones with throwaway expanders.
    pub(super) fn each<X>(
        &mut self,
        items: impl IntoIterator<Item = X>,
        hint: impl Fn(&mut Expander<'_>, &X) -> Result<()>,
        mut apply: impl FnMut(&mut Self, X) -> Result<()>,
    ) -> Result<()> {
        let Expander { db, whole, context, caller, lookahead, nesting, in_function, replaces, .. } = *self;
        let hint = |item: &X| {
            if lookahead.hinted_ops.get() >= MAX_HINTED_OPS {
                return;
            }
            caller.ahead(&|caller| {
                let made = NewAttributes::new();
                let mut copy = Expander::new(whole, context, &made, caller, lookahead);
                (copy.nesting, copy.in_function, copy.out.paths) = (nesting, in_function, Paths::new(1));
                copy.replaces = replaces;
                drop(hint(&mut copy, item));
                lookahead.hinted_ops.update(|ops| ops + copy.out.ops.len());
            });
        };
        each(db, items, hint, |item| apply(self, item))
    }
}

impl Lookahead {
    pub(super) fn new() -> Lookahead {
        Lookahead { watch: MissWatch::start(), found: OnceCell::new(), hinted_ops: Cell::new(0) }
    }

    /// As [`entid`].
    pub(super) fn entid(&self, db: &Db, form: &Edn) -> Result<Option<EntityId>> {
        let known = self.found.get().and_then(|found| found.get(&address(form)));
        known.map_or_else(|| entid(db, form), |e| Ok(*e))
    }

    /// After the first miss, resolves the lookup refs of `forms`, apart from those in the arguments of stored functions.
    pub(super) fn find_after_miss(&self, db: &Db, forms: &[Edn]) {
        if self.watch.has_missed(db) && !is_attempting() {
            self.found.get_or_init(|| find(db, forms));
        }
    }
}

#[cold]
fn find(db: &Db, forms: &[Edn]) -> FxHashMap<usize, Option<EntityId>> {
    let is_built_in = |form: &&Edn| match form.as_seq() {
        Some([operation, ..]) => {
            operation.as_keyword().is_some_and(|it| matches!(it.namespace(), Some("db" | "db.fn")))
        }
        _ => true,
    };
    let mut todo = Vec::from_iter(forms.iter().filter(is_built_in));
    let (mut refs, mut keys) = (Vec::new(), Vec::new());
    while let Some(form) = todo.pop() {
        match (key_of(db, form), &form.node) {
            (Some(key), _) => {
                refs.push(form);
                keys.push(key);
            }
            (_, Node::Vector(parts) | Node::List(parts) | Node::Set(parts)) => todo.extend(parts.iter()),
            (_, Node::Map(entries)) => todo.extend(entries.iter().map(|(_, value)| value)),
            _ => {}
        }
    }
    let found = in_index_order(&keys, &|at| entid(db, refs[at]));
    found.into_iter().map(|(at, e)| (address(refs[at]), e)).collect()
}

fn key_of(db: &Db, form: &Edn) -> Option<UniqueKey> {
    let (Node::Vector(parts) | Node::List(parts)) = &form.node else { return None };
    let [name, value] = &parts[..] else { return None };
    let attribute = db.schema().attribute_of(name.as_keyword()?).filter(|it| it.unique.is_some())?;
    Some((attribute.id, lookup_value(db, attribute, value)?))
}

fn address(form: &Edn) -> usize {
    std::ptr::from_ref(form).addr()
}
