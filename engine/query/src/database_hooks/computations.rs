//! Tells apart the computations that the rows of a function's query make for the updates of its template.

use annals_db::{Computation, Schema, Unique, Update};
use annals_edn::{Edn, Keyword};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::syntax::stored::body::TransactionTemplate;
use crate::syntax::stored::updates::{Recipient, TemplateUpdate};

/// The updates of each instance of the template, which is given as the `rows` that agree on the template's variables.
pub(super) fn updates(
    schema: &Schema,
    template: &TransactionTemplate,
    rows: &[Vec<Edn>],
    instances: &[&[Vec<Edn>]],
) -> Vec<Update> {
    let all = &template.updates;
    if rows.len() == instances.len() && are_all_separate(all, rows) {
        return Vec::new();
    }
    let mut updates = Vec::with_capacity(instances.len() * all.len());
    for update in all {
        let columns = distinguishing_columns(schema, update, all, rows);
        let mut numbers: FxHashMap<SmallVec<&Edn, 2>, usize> = FxHashMap::default();
        for (number, instance) in instances.iter().enumerate() {
            let row = *numbers.entry(columns.iter().map(|at| &instance[0][*at]).collect()).or_insert(number);
            updates.push(Update {
                form: (number * template.forms.len() + update.form) as u32,
                attribute: update.attribute.clone(),
                computation: Computation { variable: update.value, row },
                is_repeated: !agree_on(instance, &columns),
            });
        }
    }
    updates.sort_by_key(|update| update.form);
    updates
}

/// True only if no two rows, and no two of `updates`, write the same value. This decides most calls cheaply.
fn are_all_separate(updates: &[TemplateUpdate], rows: &[Vec<Edn>]) -> bool {
    let mut seen = FxHashSet::default();
    updates.iter().enumerate().all(|(at, update)| {
        let mut rivals = updates[..at].iter().filter(|other| can_merge(update, other));
        if let [row] = rows {
            return rivals.all(|other| row[other.value] != row[update.value]);
        }
        let column = if let [holder] = update.holders[..] { holder } else { update.value };
        seen.clear();
        seen.reserve(rows.len());
        // The position in a list says nothing about the values that a nested call writes.
        let is_call = update.sources.contains(&update.value);
        !is_call && rivals.next().is_none() && rows.iter().all(|row| seen.insert(&row[column]))
    })
}

/// Whether two updates can be about the same value.
fn can_merge(x: &TemplateUpdate, y: &TemplateUpdate) -> bool {
    x.value != y.value && x.attribute.as_ref().zip(y.attribute.as_ref()).is_none_or(|(x, y)| x == y)
}

/// Rows that agree on these columns make the same computation for `update`.
fn distinguishing_columns(
    schema: &Schema,
    update: &TemplateUpdate,
    all: &[TemplateUpdate],
    rows: &[Vec<Edn>],
) -> Vec<usize> {
    let mut columns = update.sources.clone();
    let has_one_holder = agree_on(rows, &update.holders);
    // If a single argument or a constant determines the entity, the other ways to it are only conditions.
    let is_determined = has_one_holder
        && update.routes.iter().any(|route| route.starts_at_scalar && agree_on(rows, &route.columns));
    if !is_determined {
        columns.extend(update.routes.iter().flat_map(|route| &route.columns));
    }
    if has_one_holder && agree_on(rows, &columns) {
        // It is not a counter if each row applies the same operand to another entity.
        for recipient in &update.recipients {
            columns.extend(entity_columns(schema, recipient).iter().chain(&recipient.amounts));
        }
        for other in update.counterparts.iter().map(|at| &all[*at]) {
            columns.extend(other.holders.iter().chain(&other.sources));
        }
    }
    columns
}

/// The columns that determine the entity of `recipient`.
fn entity_columns<'r>(schema: &Schema, recipient: &'r Recipient) -> &'r [usize] {
    let is_identity =
        |ident: &Keyword| schema.attribute_of(ident).is_some_and(|it| it.unique == Some(Unique::Identity));
    let key = recipient.keys.iter().find(|(ident, _)| is_identity(ident));
    key.map_or(&recipient.entity, |(_, columns)| columns)
}

fn agree_on(rows: &[Vec<Edn>], columns: &[usize]) -> bool {
    rows.windows(2).all(|pair| columns.iter().all(|at| pair[0][*at] == pair[1][*at]))
}
