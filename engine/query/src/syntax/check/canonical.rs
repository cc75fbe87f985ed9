//! Derives the order of the result, which depends only on the query.

use annals_db::CompactSort;
use rustc_hash::FxHashSet;

use crate::syntax::ast::{Clause, FindElem, OrderKey, Query, Term, VarId};

/// The basis variables in sort order: find columns that are pulled or are the entity or transaction of a database
/// pattern, then the other find columns, then those of `:with`.
pub(crate) fn order(query: &Query, databases: &[bool]) -> Vec<OrderKey> {
    let mut entities = FxHashSet::default();
    super::calls::visit(&query.clauses, &mut |clause| {
        if let Clause::Pattern(pattern) = clause
            && databases.get(pattern.source.0 as usize) == Some(&true)
        {
            entities.extend([pattern.e(), pattern.tx()].into_iter().filter_map(var));
        }
        Ok(())
    })
    .expect("the visitor refuses nothing");
    for elem in &query.find.elements {
        if let FindElem::Pull { var, .. } = elem {
            entities.insert(*var);
        }
    }
    let basis = query.basis();
    let found: FxHashSet<VarId> = query.find.elements.iter().map(FindElem::var).collect();
    let class = |var: &VarId| match (found.contains(var), entities.contains(var)) {
        (true, true) => 0,
        (true, false) => 1,
        (false, _) => 2,
    };
    let mut keys: Vec<usize> = (0..basis.len()).collect();
    keys.compact().sort_by_key(|&column| class(&basis[column]));
    keys.into_iter().map(|column| OrderKey { column, descending: false, nil_is_greatest: false }).collect()
}

fn var(term: Term) -> Option<VarId> {
    match term {
        Term::Var(var) => Some(var),
        _ => None,
    }
}
