//! Computes the replication lag of the processes in a status response.

use std::collections::HashMap;

use crate::v1;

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
