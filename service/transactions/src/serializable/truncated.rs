//! Rejects a patch that would retract values which the transaction has not seen, because its pull was cut by the default
//! limit.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_db::identify::{entid, ident_text};
use annals_db::tx::{Call, Function};
use annals_db::{AttrId, Db, EntityId, Expansion, Functions, TxBody};
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol};
use annals_query::ATTRIBUTE_ID;
use annals_query::pull::pattern::DEFAULT_LIMIT;
use bytes::{Buf, BufMut};

/// A transaction that has truncated this many attributes counts as having truncated all.
const MAX_ATTRIBUTES: usize = 15;

/// The attributes of which a transaction has read only the first values.
#[derive(Clone, Default)]
pub(super) struct TruncatedAttributes(Vec<AttrId>);

/// Checks the writes of one commit.
#[derive(Default)]
pub(super) struct PatchGuard {
    truncated: TruncatedAttributes,
    /// The lists that were too long for a pull before some write. They count even after that write has shortened them.
    long_lists: Mutex<HashSet<(EntityId, AttrId)>>,
}

/// Stored functions whose truncated pulls are noted, and whose results are searched for patches.
pub(super) struct PatchRecorder<'a> {
    functions: &'a dyn Functions,
    patches: Mutex<Patches>,
}

/// What one write does with truncated attributes.
pub(super) struct Patches {
    /// those of the reads of the transaction, and of the functions of this write
    truncated: TruncatedAttributes,
    /// An entity that could not be resolved stands for all.
    patched: HashSet<(Option<EntityId>, AttrId)>,
}

impl TruncatedAttributes {
    /// The maximum size in a token.
    pub(super) const MAX_BYTES: usize = 1 + 4 * MAX_ATTRIBUTES;

    pub(super) fn add(&mut self, a: AttrId) {
        if !self.contains(a) {
            self.0.push(a);
        }
    }

    fn contains(&self, a: AttrId) -> bool {
        self.0.len() >= MAX_ATTRIBUTES || self.0.contains(&a)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(self.0.len() as u8);
        self.0.iter().for_each(|a| out.put_u32(a.0));
    }

    /// The token of an earlier release ends before these bytes, or has zeros in their place.
    pub(super) fn decode(mut bytes: &[u8]) -> TruncatedAttributes {
        let count = usize::from(bytes.try_get_u8().unwrap_or(0)).min(MAX_ATTRIBUTES);
        TruncatedAttributes((0..count).map_while(|_| bytes.try_get_u32().ok().map(AttrId)).collect())
    }
}

impl PatchGuard {
    pub(super) fn new(truncated: TruncatedAttributes) -> PatchGuard {
        PatchGuard { truncated, long_lists: Mutex::default() }
    }

    /// Checks one write, given its `patches`, and what its caller could read `before` it.
    pub(super) fn check(&self, before: &Db, body: &TxBody, patches: &Patches) -> Result<(), Error> {
        let mut long_lists = self.long_lists.lock().unwrap_or_else(PoisonError::into_inner);
        for datoms in body.datoms.chunk_by(|x, y| (x.e, x.a) == (y.e, y.a)) {
            let (e, a) = (datoms[0].e, datoms[0].a);
            if !patches.truncated.contains(a) || datoms.iter().all(|datom| datom.added) {
                continue;
            }
            if !long_lists.contains(&(e, a)) && before.values(e, a)?.len() > DEFAULT_LIMIT as usize {
                long_lists.insert((e, a));
            }
            let is_patched = [Some(e), None].into_iter().any(|e| patches.patched.contains(&(e, a)));
            let is_rejected = is_patched && long_lists.contains(&(e, a));
            if let Some(attribute) = before.schema().attribute(a).filter(|_| is_rejected) {
                return Err(rejection(&attribute.ident, e));
            }
        }
        Ok(())
    }
}

/// The attributes of a `:db/patch`, each with the identifier of its entity. Other forms have none.
fn patches<'a>(db: &'a Db, form: &'a Edn) -> impl Iterator<Item = (&'a Edn, AttrId)> + 'a {
    let (e, entries) = match form.as_seq() {
        Some([operation, e, values]) if is_named(db, operation, &["db/patch"]) => (e, values.as_map()),
        _ => (form, None),
    };
    entries.unwrap_or_default().iter().filter_map(move |(key, _)| Some((e, attribute_id(db, key)?)))
}

fn attribute_id(db: &Db, key: &Edn) -> Option<AttrId> {
    match &key.node {
        Node::Str(text) => db.schema().entid(&Keyword::new(text.trim_start_matches(':'))),
        _ => entid(db, key).ok()?,
    }?
    .as_attr()
}

/// Whether `form` is one of `names`, in any spelling that a transaction accepts.
fn is_named(db: &Db, form: &Edn, names: &[&str]) -> bool {
    let is_listed = |name: &Keyword| names.contains(&name.as_str());
    match &form.node {
        Node::Keyword(name) => is_listed(name),
        Node::Str(text) => ident_text(text).as_ref().is_some_and(is_listed),
        Node::Long(n) => EntityId::from_long(*n).and_then(|e| db.schema().ident(e)).is_some_and(is_listed),
        _ => false,
    }
}

fn rejection(ident: &Keyword, e: EntityId) -> Error {
    let message = format!(
        "a pull of this transaction has returned only {DEFAULT_LIMIT} values of {ident}, so its patch of entity {e} may \
         retract values that it has not seen"
    );
    let hint = format!(
        "write [{ident} :limit nil] in every pull of the transaction, or change single values with :db/add and :db/retract"
    );
    Error::new(Code::TruncatedRead, message).hint(hint).with("attribute", ident)
}

impl<'a> PatchRecorder<'a> {
    pub(super) fn new(functions: &'a dyn Functions, guard: &PatchGuard) -> PatchRecorder<'a> {
        let patches = Patches { truncated: guard.truncated.clone(), patched: HashSet::new() };
        PatchRecorder { functions, patches: Mutex::new(patches) }
    }

    /// Notes the patches of the attributes that have been truncated so far. `tx_data` cannot depend on a later pull.
    pub(super) fn record(&self, db: &Db, tx_data: &Edn) {
        let Patches { truncated, patched } = &mut *self.lock();
        if !truncated.0.is_empty() {
            let all = tx_data.as_seq().unwrap_or_default().iter().flat_map(|form| patches(db, form));
            patched.extend(
                all.filter(|(_, a)| truncated.contains(*a)).map(|(e, a)| (entid(db, e).ok().flatten(), a)),
            );
        }
    }

    /// The patches, unless nothing was truncated.
    pub(super) fn finish(self) -> Option<Patches> {
        let patches = self.patches.into_inner().unwrap_or_else(PoisonError::into_inner);
        (!patches.truncated.0.is_empty()).then_some(patches)
    }

    fn lock(&self) -> MutexGuard<'_, Patches> {
        self.patches.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Functions for PatchRecorder<'_> {
    fn check(&self, db: &Db, body: &Edn) -> Result<(), Error> {
        self.functions.check(db, body)
    }

    fn call(&self, function: &Function, call: &Call<'_>) -> Result<Expansion, Error> {
        let expansion = self.functions.call(function, call)?;
        let truncated =
            expansion.warnings.iter().filter_map(|warning| warning.detail(ATTRIBUTE_ID)?.parse().ok());
        truncated.for_each(|id| self.lock().truncated.add(AttrId(id)));
        self.record(call.db, &expansion.tx_data);
        Ok(expansion)
    }

    fn ask(&self, name: &Symbol, function: Option<&Function>, call: &Call<'_>) -> Result<Edn, Error> {
        self.functions.ask(name, function, call)
    }

    fn ahead(&self, run: &dyn Fn(&dyn Functions)) {
        self.functions.ahead(run);
    }
}
