//! The names under which a peer serves the databases of several stores.
//!
//! A database keeps its name unless the cluster or an earlier store has it. It then gets the number of its store as a
//! suffix: `shop`, `shop-2`. A cluster counts as the first store.

use std::collections::{BTreeMap, HashSet};

use super::{Mode, Shared};
use crate::Result;

/// The database that a name refers to.
pub(super) struct Alias {
    /// The index of its store.
    pub(super) source: usize,
    /// Its name in that store.
    pub(super) name: String,
}

impl Shared {
    /// Lists all stores. Blocks.
    pub(super) fn aliases(&self) -> Result<BTreeMap<String, Alias>> {
        let (of_cluster, first_number): (HashSet<String>, usize) = match &self.mode {
            Mode::WithCluster(cluster) => {
                (cluster.describe_all(|_| true)?.into_iter().map(|it| it.name).collect(), 2)
            }
            Mode::Standalone | Mode::ReadOnly => (HashSet::new(), 1),
        };
        let mut aliases = BTreeMap::new();
        for (index, source) in self.sources.iter().enumerate() {
            for name in source.names()? {
                let mut served = name.clone();
                while of_cluster.contains(&served) || self.is_live(aliases.get(&served))? {
                    served = format!("{served}-{}", first_number + index);
                }
                aliases.insert(served, Alias { source: index, name });
            }
        }
        Ok(aliases)
    }

    fn is_live(&self, alias: Option<&Alias>) -> Result<bool> {
        alias.map_or(Ok(false), |alias| Ok(!self.sources[alias.source].is_deleted(&alias.name)?))
    }
}
