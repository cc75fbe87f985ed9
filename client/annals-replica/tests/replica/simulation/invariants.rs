//! What must hold after every step, and after the faults have ended. Each function checks one invariant.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};

use annals_edn::Code;
use annals_replica::v1::{Read, Settings};
use annals_wire::v1;
use annals_wire::v1::live_outcome::Outcome;
use bytes::Bytes;

use super::{Device, Observed, SCOPES, World, hold};
use crate::model::{Server, Tab, code, count, query, scope};

const DATOMS: &str = "[:find ?e ?ident ?v :where [?e ?a ?v] [?a :db/ident ?ident] (not [?e :db/ident])]";

pub(super) fn after_step(world: &mut World, device: usize, at: usize) {
    let World { server, devices, outcomes, decided_in, excised, draft_titles, .. } = world;
    the_stored_basis_never_goes_back(&mut devices[device]);
    excised_values_are_not_stored(&devices[device], excised);
    let observed = &mut devices[device].tabs[at];
    assert!(observed.tab.reported.errors.is_empty(), "{:?}", observed.tab.reported.errors);
    if !std::mem::take(&mut observed.tab.reported.has_changed) {
        return;
    }
    the_basis_never_goes_back(observed);
    outcomes_are_final_and_reported_once_in_order(observed, outcomes, decided_in);
    subscriptions_equal_fresh_reads(&mut observed.tab);
    let shown = datoms(&mut observed.tab, None).expect("the current view can be read");
    no_transaction_is_shown_twice(&shown);
    own_transactions_stay_visible(observed, &shown);
    drafts_are_not_shown(&shown, draft_titles);
    confirmed_data_is_what_the_server_shows(server, observed, shown);
}

pub(super) fn after_healing(world: &mut World) {
    stored_transactions_are_committed_once_or_rejected_in_order(world);
    references_reach_the_entities_that_were_meant(&world.server);
    for device in &mut world.devices {
        all_tabs_equal_the_server(&world.server, device, &world.outcomes);
        dropped_scopes_leave_memory_and_the_store(device);
    }
}

/// The datoms of the user's attributes, or `None` if the basis is not kept.
fn datoms(tab: &mut Tab, as_of_t: Option<u64>) -> Option<BTreeSet<String>> {
    let local = tab.read(Read { as_of_t, ..query(DATOMS) });
    local.error.is_none().then(|| local.rows.into_iter().filter(|row| !row.contains(" :db")).collect())
}

fn values<'a>(datoms: &'a BTreeSet<String>, attribute: &'a str) -> impl Iterator<Item = &'a str> {
    datoms.iter().filter_map(move |datom| datom.split_once(' ')?.1.strip_prefix(attribute)?.strip_prefix(' '))
}

fn union<'a>(
    server: &Server,
    observed: &Observed,
    scopes: impl Iterator<Item = &'a v1::LiveScope>,
) -> BTreeSet<String> {
    scopes.flat_map(|scope| server.datoms(observed.basis, &observed.tab.user, scope)).collect()
}

/// After a revocation, a store has no data and starts again.
fn the_stored_basis_never_goes_back(device: &mut Device) {
    let basis = device.store.basis();
    assert!(basis.1 == 0 || basis >= device.stored_basis, "from {:?} to {basis:?}", device.stored_basis);
    device.stored_basis = basis;
}

/// A former owner continues from the store, which can lack its latest updates.
fn the_basis_never_goes_back(observed: &mut Observed) {
    let basis = (observed.tab.incarnation, observed.tab.status.basis_t);
    if observed.tab.reported.was_deposed {
        observed.settled.clear();
        observed.tab.reported.was_deposed = basis > observed.tab.store.basis();
    } else {
        assert!(basis.1 == 0 || basis >= observed.basis, "from {:?} to {basis:?}", observed.basis);
    }
    if basis.0 != observed.basis.0 {
        observed.marks.clear();
    }
    observed.basis = basis;
}

/// A pending entry keeps its checks, because it must be resent with the same bytes. The queue is empty after healing.
fn excised_values_are_not_stored(device: &Device, excised: &[(String, (u128, u64))]) {
    for (secret, _) in excised.iter().filter(|(_, basis)| *basis <= device.stored_basis) {
        assert!(!device.store.contains_outside_checks(secret), "{secret}");
    }
}

fn outcomes_are_final_and_reported_once_in_order(
    observed: &mut Observed,
    outcomes: &mut HashMap<Bytes, Option<Code>>,
    decided_in: &mut HashMap<Bytes, u128>,
) {
    observed.tab.reported.aliases.drain(..).for_each(|_| count("alias"));
    let mut last = None;
    for settled in observed.tab.reported.settled.drain(..) {
        let v1::LiveOutcome { tx_id, outcome, .. } = settled.outcome.unwrap();
        let rejection = match outcome.unwrap() {
            Outcome::Committed(_) => None,
            Outcome::Rejected(error) => code(&error),
        };
        count(&rejection.map_or("committed".to_owned(), |code| format!("rejected with {}", code.as_str())));
        settled.conflicts.iter().for_each(|_| count("conflict"));
        if rejection.is_some() {
            assert!(settled.data.is_some(), "the data of {tx_id:?} is lost");
            observed.marks.remove(&tx_id);
        }
        // A transaction that belongs to no incarnation is decided again by the next, unless its outcome was stored.
        if observed.tab.store.0.borrow().unbound.contains(&tx_id) {
            let latest = decided_in.entry(tx_id.clone()).or_default();
            match observed.basis.0.cmp(latest) {
                Ordering::Less if outcomes.contains_key(&tx_id) => continue,
                Ordering::Greater => drop(outcomes.remove(&tx_id)),
                _ => {}
            }
            *latest = observed.basis.0;
        }
        // The outcomes of a deleted database are lost with it.
        if rejection == Some(Code::DbNotFound) {
            outcomes.entry(tx_id).or_insert(rejection);
            continue;
        }
        let earlier =
            outcomes.insert(tx_id.clone(), rejection).filter(|earlier| *earlier != Some(Code::DbNotFound));
        assert!(
            earlier.is_none_or(|earlier| earlier.is_some() == rejection.is_some()),
            "{tx_id:?}: {earlier:?}, {rejection:?}"
        );
        assert!(observed.settled.insert(tx_id.clone()), "{tx_id:?} was reported twice");
        if rejection.is_none() {
            let position = observed.tab.store.0.borrow().appended.iter().position(|id| *id == tx_id);
            assert!(position > std::mem::replace(&mut last, position), "{tx_id:?} was reported out of order");
        }
    }
}

fn subscriptions_equal_fresh_reads(tab: &mut Tab) {
    for (read, local) in tab.subscriptions.clone().into_values() {
        let fresh = tab.read(read.clone());
        assert_eq!((&local.rows, local.error), (&fresh.rows, fresh.error), "{read:?}");
        assert!(tab.status.pending > 0 || !(local.pending || fresh.pending), "nothing is pending: {read:?}");
    }
}

fn no_transaction_is_shown_twice(shown: &BTreeSet<String>) {
    let mut seen = BTreeSet::new();
    values(shown, ":log/mark").for_each(|mark| assert!(seen.insert(mark), "the mark {mark} is shown twice"));
}

fn own_transactions_stay_visible(observed: &mut Observed, shown: &BTreeSet<String>) {
    let Observed { tab, marks, .. } = observed;
    let is_unstored = |id: &Bytes| !tab.store.0.borrow().appended.contains(id);
    let marks = marks.iter().filter(|(id, _)| !is_unstored(id) && tab.status.scopes[0].loaded);
    let shown: BTreeSet<&str> = values(shown, ":log/mark").collect();
    marks
        .for_each(|(_, mark)| assert!(shown.contains(&*mark.to_string()), "the mark {mark} has disappeared"));
}

fn drafts_are_not_shown(shown: &BTreeSet<String>, draft_titles: &HashMap<String, bool>) {
    values(shown, ":task/title")
        .for_each(|title| assert_ne!(draft_titles.get(title), Some(&false), "{title}"));
}

/// A tab has all datoms of its loaded scopes, and none that are hidden, excised, outdated or outside every scope.
fn confirmed_data_is_what_the_server_shows(
    server: &Server,
    observed: &mut Observed,
    shown: BTreeSet<String>,
) {
    let (pending, t) = (observed.tab.status.pending, observed.basis.1);
    let confirmed = if pending == 0 { Some(shown) } else { datoms(&mut observed.tab, Some(t)) };
    let Some(confirmed) = confirmed.filter(|_| t > 0) else { return };
    count("comparison with the server");
    let readable = union(server, observed, SCOPES.map(|(query, pattern)| scope(query, pattern)).iter());
    assert_eq!(confirmed.difference(&readable).next(), None, "held at t {t}, but not readable");
    let loaded =
        observed.tab.wanted.iter().zip(&observed.tab.status.scopes).filter(|(_, status)| status.loaded);
    let loaded = union(server, observed, loaded.map(|(scope, _)| scope));
    assert_eq!(loaded.difference(&confirmed).next(), None, "missing at t {t}");
}

fn stored_transactions_are_committed_once_or_rejected_in_order(world: &World) {
    let log = &world.server.0.borrow().log;
    let mut unknown: BTreeSet<&Bytes> = log.iter().map(|(id, _)| id).collect();
    for device in &world.devices {
        let store = device.store.0.borrow();
        assert_eq!(store.entries, [], "the queue is not empty");
        let mut last = None;
        for id in &store.appended {
            let mut commits: Vec<usize> = (0..log.len()).filter(|at| log[*at].0 == id).collect();
            // A transaction from before the first connection belongs to no incarnation.
            commits.dedup_by(|later, earlier| {
                log[*later].1 > log[*earlier].1 && {
                    *earlier = *later;
                    true
                }
            });
            let outcome = *world.outcomes.get(id).unwrap_or_else(|| panic!("{id:?} has no outcome"));
            match (outcome, &commits[..]) {
                (None, [at]) => assert!(last.replace(*at) < Some(*at), "{id:?} was committed out of order"),
                (Some(Code::DbNotFound), [at]) => assert_ne!(log[*at].1, world.server.db().incarnation().0),
                (Some(_), [at]) if store.unbound.contains(id) && log[*at].1 < world.decided_in[id] => {}
                (Some(_), []) => {}
                _ => panic!("{id:?} has the outcome {outcome:?}, and the commits {commits:?}"),
            }
            unknown.remove(id);
        }
    }
    assert_eq!(unknown.first(), None, "committed without being stored");
}

fn references_reach_the_entities_that_were_meant(server: &Server) {
    let wrong = "[:find ?note . :where [?note :note/serial ?serial] [?note :note/task ?task]
                  (not-join [?task ?serial] [?task :task/serial ?serial])
                  (or-join [?task ?serial] [?task :task/serial] [_ :task/serial ?serial])]";
    assert_eq!(server.query(wrong).as_long(), None, "this note refers to another task");
}

/// Also a tab that starts from the store.
fn all_tabs_equal_the_server(server: &Server, device: &mut Device, outcomes: &HashMap<Bytes, Option<Code>>) {
    let mut rejected: BTreeSet<Bytes> = device.store.0.borrow().appended.iter().cloned().collect();
    // A commit in a deleted database may have been reported, but not stored.
    let kept = rejected_ids(&device.tabs[0].tab);
    rejected.retain(|id| kept.contains(id) || outcomes[id].is_some_and(|code| code != Code::DbNotFound));
    let owner = device.tabs.iter().find(|observed| observed.tab.ownership.is_some()).unwrap();
    assert_eq!(owner.basis, (server.db().incarnation().0, server.basis()));
    let expected = union(server, owner, device.wanted().iter());
    let mut fresh = Tab::open(server, &device.store, &device.tabs[0].tab.user, Settings::default());
    let digest = fresh.report().digest;
    for tab in device.tabs.iter_mut().map(|observed| &mut observed.tab).chain([&mut fresh]) {
        assert_eq!(tab.status.pending, 0);
        assert!(tab.status.scopes.iter().all(|scope| scope.loaded || !scope.error.is_empty()));
        assert_eq!(tab.status.complete, tab.status.scopes.iter().all(|scope| scope.loaded));
        assert_eq!(datoms(tab, None).as_ref(), Some(&expected));
        assert_eq!(tab.report().digest, digest);
        assert_eq!(rejected_ids(tab), rejected, "rejections are kept");
    }
}

/// The transactions that the rejections of `tab` stand for, including those that were merged into them.
fn rejected_ids(tab: &Tab) -> BTreeSet<Bytes> {
    let own = tab.rejections.iter().map(|it| &it.outcome.as_ref().unwrap().tx_id);
    let merged = tab.rejections.iter().flat_map(|it| &it.intent).flat_map(|intent| &intent.predecessors);
    own.chain(merged).cloned().collect()
}

fn dropped_scopes_leave_memory_and_the_store(device: &mut Device) {
    for Observed { tab, .. } in &mut device.tabs {
        tab.want(Vec::new());
        hold(tab, Vec::new());
        tab.sync();
    }
    for Observed { tab, .. } in &mut device.tabs {
        tab.flush();
        assert_eq!(datoms(tab, None), Some(BTreeSet::new()));
        assert_eq!(tab.report().scopes, []);
    }
}
