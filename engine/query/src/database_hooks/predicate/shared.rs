//! Finds a policy that has been compiled for another database, if compiling it again would give the same result.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use annals_db::schema::Fingerprint;
use annals_db::{Db, Keyword, Options};
use annals_edn::{Dialect, Edn, Error};

use super::call::CallQuery;
use super::{DatomPredicate, Purpose};
use crate::governor::weighted_cache::WeightedCache;

/// The capacity for definitions.
const CACHE_BYTES: usize = 4 << 20;

/// The compiled policies that are in use, by their definitions. It keeps none of them alive.
pub(in crate::database_hooks) struct SharedPredicates(Mutex<WeightedCache<Definition, Weak<DatomPredicate>>>);

/// What a compiled policy depends on, except for the history of idents.
#[derive(PartialEq, Eq, Hash)]
struct Definition {
    predicate: String,
    schema: Fingerprint,
    options: Options,
    dialect: Dialect,
    /// the name and the body of each stored function
    functions: Vec<(Keyword, Arc<str>)>,
}

impl Default for SharedPredicates {
    fn default() -> SharedPredicates {
        let weigh = |definition: &Definition, _: &Weak<DatomPredicate>| {
            let bodies: usize = definition.functions.iter().map(|(_, body)| body.len()).sum();
            size_of::<(Definition, DatomPredicate)>() + definition.predicate.len() + bodies
        };
        SharedPredicates(Mutex::new(WeightedCache::new(CACHE_BYTES, weigh)))
    }
}

impl SharedPredicates {
    /// As [`DatomPredicate::compile`] for a policy.
    pub(in crate::database_hooks) fn compile(
        &self,
        present: &Db,
        predicate: &Edn,
    ) -> Result<Arc<DatomPredicate>, Error> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let call = CallQuery::of(present, predicate, Purpose::Policy)?;
        let definition = Definition {
            predicate: predicate.to_string(),
            schema: present.schema().fingerprint(),
            options: present.options(),
            dialect: call.dialect,
            functions: call.functions.iter().map(|it| (it.name.clone(), it.body.clone())).collect(),
        };
        let known = lock().get(&definition).and_then(Weak::upgrade);
        if let Some(known) = known
            && known.safety.as_ref().is_some_and(|safety| safety.has_renames_of(present, &call))
        {
            return Ok(known);
        }
        let compiled = Arc::new(DatomPredicate::compile_call(present, predicate, Purpose::Policy, call)?);
        if compiled.prepared.newest().is_some_and(|prepared| !prepared.is_private()) {
            lock().insert(definition, Arc::downgrade(&compiled));
        }
        Ok(compiled)
    }
}
