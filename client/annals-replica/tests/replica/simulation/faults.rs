//! Faults, and changes by an administrator.

use super::{TABS, USERS, World};
use crate::model::count;

pub(super) fn in_device(world: &mut World, device: usize, at: usize, step: usize) {
    let tab = &mut world.devices[device].tabs[at].tab;
    let fault = match world.random.u32(..16) {
        0..4 if tab.link.is_some() => {
            if world.random.bool() {
                tab.update(0);
                tab.receive();
            }
            let is_in_update = tab.link.as_ref().is_some_and(|link| link.is_in_update);
            tab.disconnect(None);
            if is_in_update { "dropped connection during an update" } else { "dropped connection" }
        }
        // With a store that keeps failing, a transaction may be shown twice after a crash.
        0..8 if !tab.writes.is_empty() && tab.ownership.as_ref().is_none_or(|it| it.repairs < 2) => {
            tab.write_store(true);
            "failed write"
        }
        8..10 => crash(world, device, at),
        10..12 => {
            tab.take_over();
            "change of owner"
        }
        12 => {
            world.devices[device].absent_until = step + world.random.usize(20..100);
            world.devices[device].tabs.iter_mut().for_each(|observed| observed.tab.disconnect(None));
            "absence"
        }
        13..16 => {
            let scopes = world.some_scopes();
            let tab = &mut world.devices[device].tabs[at].tab;
            let is_dropped = tab.wanted.iter().any(|scope| !scopes.contains(scope));
            tab.want(scopes);
            if is_dropped { "dropped scope" } else { "added scope" }
        }
        _ => return,
    };
    count(fault);
    world.note(&format!(" {fault}"));
}

/// Restarts a tab, after any number of its outstanding writes.
fn crash(world: &mut World, device: usize, at: usize) -> &'static str {
    let tab = &mut world.devices[device].tabs[at].tab;
    let written = (0..world.random.usize(..=tab.writes.len())).filter(|_| tab.write_store(false)).count();
    let (was_owner, has_writes, store) = (tab.ownership.is_some(), !tab.writes.is_empty(), tab.store.clone());
    super::invariants::after_step(world, device, at);
    world.devices[device].tabs[at] = world.open(&store, USERS[device]);
    if was_owner {
        let next = world.random.usize(..TABS);
        world.devices[device].tabs[next].tab.take_over();
    }
    match (has_writes, written) {
        (true, _) => "crash before a write",
        (false, 1..) => "crash after a write",
        (false, 0) => "crash",
    }
}

pub(super) fn in_server(world: &mut World) {
    let user = USERS[world.random.usize(..USERS.len())];
    let fault = match world.random.u32(..40) {
        _ if !world.server.0.borrow().revoked.is_empty() => {
            world.server.0.borrow_mut().revoked.clear();
            "new grant"
        }
        0..14 if late_transaction(world) => return,
        0..20 => change_membership(world, user),
        20..27 => excise(world),
        27..33 => change_schema(world),
        33..36 => {
            world.server.0.borrow_mut().tokens.clear();
            "new token secret"
        }
        36..38 => {
            world.server.0.borrow_mut().revoked.insert(user.to_owned());
            "revocation"
        }
        _ => {
            world.server.recreate();
            "new incarnation"
        }
    };
    count(fault);
    world.note(&format!(" server at t {}: {fault} ({user})", world.server.basis()));
}

/// Lets a transaction of a stream that has ended reach the writer. Returns whether there was one.
pub(super) fn late_transaction(world: &mut World) -> bool {
    let mut server = world.server.0.borrow_mut();
    server.delayed.retain(|transactions| !transactions.is_empty());
    let Some(at) = world.random.choice(0..server.delayed.len()) else { return false };
    let transaction = server.delayed[at].pop_front().unwrap();
    server.write(&transaction);
    drop(server);
    count("late transaction");
    world.note(&format!(" late transaction {:?}", &transaction.tx_id[14..]));
    true
}

fn change_membership(world: &mut World, user: &str) -> &'static str {
    let team = ["red", "blue"][world.random.usize(..2)];
    let member = format!(r#"[:find ?m . :where [?m :member/user "{user}"] [?m :member/team "{team}"]]"#);
    world.server.commit(&match world.server.query(&member).as_long() {
        Some(member) => format!("[[:db/retractEntity {member}]]"),
        None => format!(r#"[{{:member/user "{user}" :member/team "{team}"}}]"#),
    });
    "change of membership"
}

fn excise(world: &mut World) -> &'static str {
    let found = world.server.query("[:find [?e ?secret] :where [?e :task/secret ?secret] :limit 1]");
    let Some([e, secret]) = found.as_seq() else { return "nothing to excise" };
    let secret = secret.as_str().unwrap().to_owned();
    let is_stored = world.devices.iter().any(|device| device.store.contains(&secret));
    let t = world.server.commit(&match world.random.bool() {
        true => format!("[{{:db/excise {e}}}]"),
        false => format!("[{{:db/excise {e} :db.excise/attrs [:task/secret]}}]"),
    });
    world.excised.push((secret, (world.server.db().incarnation().0, t)));
    if is_stored { "excision of a stored value" } else { "excision" }
}

fn change_schema(world: &mut World) -> &'static str {
    let n = world.next_serial();
    let (data, fault) = match world.random.u32(..4) {
        0 => (format!("[{{:db/id :task/rank :db/ident :task/rank-{n}}}]"), "renamed attribute"),
        1 => ("[{:db/id :task/title :db/index true :db/doc \"The title\"}]".to_owned(), "new index"),
        _ if world.server.query("[:find ?a . :where [?a :db/ident :task/extra]]").is_nil() => {
            let definition = ":db/valueType :db.type/long :db/cardinality :db.cardinality/one";
            world.server.commit(&format!("[{{:db/ident :task/extra {definition}}}]"));
            (r#"[{:task/code "0" :task/extra 0}]"#.to_owned(), "new attribute")
        }
        _ => {
            world.server.commit("[{:db/id :task/extra :db/cardinality :db.cardinality/many}]");
            (format!(r#"[{{:task/code "0" :task/extra {n}}}]"#), "changed cardinality")
        }
    };
    world.server.commit(&data);
    fault
}
