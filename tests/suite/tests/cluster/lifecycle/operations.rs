//! The operations of a life, and how often each is chosen.

mod changes;
mod recovery;
mod replicas;
mod storage;
mod writes;

use super::life::Life;

/// Changes the database and the model alike, and describes that with [`Life::note`] unless it only transacts. Returns
/// `None`, having done nothing, if it does not apply to the current state. All its choices come from [`Life::random`].
type Operation = fn(&mut Life<'_>) -> Option<()>;

/// Each operation with its weight. Those that start processes are slow, so they are rare.
const OPERATIONS: &[(u32, Operation)] = &[
    (24, writes::create),
    (28, writes::update),
    (8, writes::retract),
    (10, writes::delete),
    (3, writes::refer_to_nothing),
    (8, writes::move_to_other_tenant),
    (6, writes::write_as_tenant),
    (4, writes::call_function),
    (8, writes::pass_tags),
    (4, writes::ensure_spec),
    (10, writes::revert),
    (4, writes::excise_row),
    (16, writes::excise_attribute),
    (14, changes::rename),
    (6, changes::reuse_name),
    (2, changes::swap_names),
    (2, changes::add_attribute),
    (5, changes::add_composite),
    (8, changes::check_reference),
    (4, changes::toggle_history),
    (2, changes::toggle_index),
    (4, changes::redefine),
    (3, changes::replace_grant),
    (5, replicas::edit_offline),
    (3, replicas::restore_in_place),
    (2, replicas::roll_back),
    (3, storage::disconnect_feed),
    (8, storage::index),
    (3, storage::collect_garbage),
    (2, storage::restart),
    (3, storage::fork),
    (2, storage::back_up),
    (5, storage::restore),
    (3, recovery::recover_cluster),
    (3, storage::export_and_import),
    (4, storage::move_history),
];

/// Applies one random operation.
pub fn apply_one(life: &mut Life<'_>) {
    let weighted = OPERATIONS.iter().flat_map(|(weight, operation)| (0..*weight).map(move |_| operation));
    let weighted: Vec<&Operation> = weighted.collect();
    while weighted[life.random.usize(..weighted.len())](life).is_none() {}
}
