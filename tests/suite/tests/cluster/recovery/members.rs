//! Three members that a test starts, stops and restores one by one.

use std::fs;

use annals_suite::harness::{Folder, Process, errors, printed, wait_until};

use crate::compatibility::copy;

const SCHEMA: &str =
    "[{:db/ident :payment/no :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

/// A stopped cluster with the database `bank`.
pub fn stopped_cluster() -> Folder {
    let folder = Folder::empty();
    let dev = folder.dev(&["--nodes", "3", "--peers", "1"]);
    folder.create("bank", SCHEMA);
    folder.stop_keeping_profile(dev);
    folder
}

/// Starts a member, without waiting until it is ready.
pub fn launch(folder: &Folder, number: usize) -> Process {
    folder.shell().launch(&folder.server_arguments(&format!("node-{number}"), &[]))
}

/// Starts members, and waits until they are ready.
pub fn start<const N: usize>(folder: &Folder, numbers: [usize; N]) -> [Process; N] {
    numbers.map(|number| launch(folder, number)).map(|member| member.ready().expect("it becomes ready"))
}

pub fn start_peer(folder: &Folder) -> Process {
    folder.start_server("peer-1", &[&format!("listen={}", folder.profile().endpoints[0])])
}

/// Replaces the directory `to` with a copy of `from`.
pub fn copy_volume(folder: &Folder, from: &str, to: &str) {
    let _ = fs::remove_dir_all(folder.path().join(to));
    copy(&folder.path().join(from), &folder.path().join(to)).expect("the volume is copied");
}

pub fn pay(folder: &Folder, number: u32) {
    folder.transact("bank", &format!("[{{:payment/no {number}}}]"));
}

/// Waits until the peer server returns exactly these payments.
pub fn await_payments(folder: &Folder, expected: &[u32]) {
    wait_until(&format!("the payments are {expected:?}"), || {
        let text = printed(&folder.output("query bank '[:find [?n ...] :where [_ :payment/no ?n]]'"));
        let numbers = text.split(|c: char| !c.is_ascii_digit()).filter_map(|it| it.parse::<u32>().ok());
        numbers.eq(expected.iter().copied())
    });
}

/// Waits until a command prints `text`, and returns all of its output.
pub fn await_output(folder: &Folder, command: &str, text: &str) -> String {
    let mut output = String::new();
    wait_until(&format!("'{command}' prints {text:?}"), || {
        let result = folder.output(command);
        output = printed(&result) + &errors(&result);
        output.contains(text)
    });
    output
}
