//! Computes the replication lag of the processes in a status response, and ranks such responses.

use std::collections::HashMap;

use crate::v1;

/// A key by which the best of several transactors' responses is the greatest. A member without data knows no leader, a
/// deposed leader has an older term, and only a leader knows the lag of the other members.
#[must_use]
pub fn knowledge(status: &v1::StatusResponse) -> impl Ord + use<> {
    let known = status.members.iter().filter(|member| member.log_lag.is_some()).count();
    (status.leader_id != 0, status.term, known)
}

/// Sets the lag of each database relative to the latest t of any process in the response, unless a greater lag is
/// already reported.
pub fn fill_lag(status: &mut v1::StatusResponse) {
    let mut newest = HashMap::new();
    let all = status.members.iter().chain(&status.peers).flat_map(|process| &process.databases);
    for database in all {
        let known = newest.entry(database.incarnation.clone()).or_insert(0);
        *known = database.t.max(*known);
    }
    let processes = status.members.iter_mut().chain(&mut status.peers);
    for database in processes.flat_map(|process| process.databases.iter_mut()) {
        let behind = newest.get(&database.incarnation).map_or(0, |newest| newest - database.t);
        database.lag = behind.max(database.lag);
    }
}
