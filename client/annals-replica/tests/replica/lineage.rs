//! Restores and rollbacks: an edit is applied only to the entities that it was made on.

use annals_edn::Code;
use annals_replica::v1::{QueueEntry, Settings, Transact};
use annals_seeds::seeds;
use annals_wire::Message;

use crate::model::{
    Server, Store, TITLES, Tab, device, offline, query, quoted, retitle, server_with_a_task, synced,
};

fn new_task(title: &str) -> String {
    format!(r#"[{{:db/id "task" :task/team "red" :task/title "{title}"}}]"#)
}

fn id_of(tab: &mut Tab, title: &str) -> String {
    tab.rows(&format!(r#"[:find ?e :where [?e :task/title "{title}"]]"#)).remove(0)
}

#[test]
fn the_queue_continues_after_a_restore_that_has_the_basis() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    let (created, first) = (tab.edit(&new_task("created")), id_of(&mut tab, "first"));
    tab.sync();
    tab.disconnect(None);
    tab.edit(&format!(r#"[[:db/add {first} :task/title "edited"] [:db/add {created} :task/title "kept"]]"#));
    server.restore(server.basis());
    while tab.flush() || tab.connect() || tab.send() || tab.receive() || tab.update(0) {
        assert_eq!(tab.rows(TITLES), quoted(["edited", "kept"]));
    }
    assert_eq!((tab.take_outcomes(), tab.status.era), (vec![None; 2], 0));
    assert_eq!(server.query(TITLES).to_string(), r#"[["edited"] ["kept"]]"#);
}

#[test]
fn only_edits_of_lost_entities_are_set_aside() {
    for (reset, code) in
        [(Server::roll_back as fn(&_, _), Code::Diverged), (Server::restore, Code::DbNotFound)]
    {
        let (server, store) = (server_with_a_task(), Store::default());
        let (mut tab, t) = (synced(&server, &store, Settings::default()), server.basis());
        server.commit(&new_task("lost"));
        tab.sync();
        tab.disconnect(None);
        let (first, lost) = (id_of(&mut tab, "first"), id_of(&mut tab, "lost"));
        tab.edit(&format!("[[:db/retractEntity {lost}]]"));
        tab.edit(&format!(r#"[[:db/add {first} :task/title "edited"]]"#));
        tab.edit(&new_task("new"));
        tab.flush();
        reset(&server, t);
        server.commit(&new_task("theirs"));
        let mut tab = offline(&server, &store, Settings::default());
        let reused = format!("[:find ?title :where [{lost} :task/title ?title]]");
        while tab.flush() || tab.connect() || tab.send() || tab.receive() || tab.update(0) {
            assert!(tab.status.era == 0 || !tab.status.complete || tab.rows(&reused) == quoted(["theirs"]));
        }
        assert_eq!((tab.take_outcomes(), tab.status.era), (vec![Some(code), None, None], 1));
        assert_eq!(tab.rows(TITLES), quoted(["edited", "new", "theirs"]));

        assert_resolution_cannot_reach(&mut tab, &lost);
    }
}

#[test]
fn a_revert_is_left_to_the_server_and_never_reaches_another_transaction_with_its_t() {
    for (is_lost, outcome, title) in [(false, None, "first"), (true, Some(Code::Diverged), "theirs")] {
        let server = server_with_a_task();
        let (mut tab, before) = (device(&server), server.basis());
        server.commit(&retitle("mistake"));
        tab.sync();
        tab.disconnect(None);
        let (_, queued) =
            tab.transact(&format!("[[:db/revert {}]]", before + 1), Transact::default()).unwrap();
        assert_eq!(crate::model::code(&queued.unpredicted), Some(Code::Unsupported));
        assert_eq!(tab.rows(TITLES), quoted(["mistake"]));
        if is_lost {
            server.roll_back(before);
            server.commit(&retitle("theirs"));
        }
        while tab.flush() || tab.connect() || tab.send() || tab.receive() || tab.update(0) {}
        assert_eq!((tab.take_outcomes(), tab.rows(TITLES)), (vec![outcome], quoted([title]).to_vec()));
    }
}

#[test]
fn an_edit_for_a_replaced_database_has_the_same_code_if_its_first_rejection_is_lost() {
    let (server, store) = (server_with_a_task(), Store::default());
    let (mut tab, t) = (synced(&server, &store, Settings::default()), server.basis());
    server.commit(&new_task("lost"));
    tab.sync();
    tab.disconnect(None);
    let lost = id_of(&mut tab, "lost");
    tab.edit(&format!("[[:db/retractEntity {lost}]]"));
    tab.flush();
    server.restore(t);
    // The server records a rejection as an empty transaction.
    while server.basis() == t {
        assert!(tab.flush() || tab.connect() || tab.send() || tab.receive() || tab.update(0));
    }
    tab.disconnect(None);
    assert_eq!(tab.take_outcomes(), []);
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::DbNotFound)]);
}

#[test]
fn having_seen_the_empty_database_lets_no_edit_reach_a_recreated_one() {
    for (is_current, is_restored) in [(false, false), (true, false), (true, true)] {
        let server = server_with_a_task();
        let mut tab = offline(&server, &Store::default(), Settings::default());
        while tab.connect() || tab.send() {}
        tab.update(u64::MAX);
        while tab.receive() || tab.flush() {}
        assert_eq!((tab.status.basis_t, tab.incarnation), (0, 1));
        if is_current {
            tab.sync();
        }
        tab.disconnect(None);
        tab.edit(&new_task("new"));
        if is_restored {
            server.restore(server.basis())
        } else {
            server.recreate()
        }
        tab.sync();
        let expected = (!is_restored).then_some(Code::DbNotFound);
        assert_eq!(tab.take_outcomes(), [expected], "{is_current} {is_restored}");
    }
}

#[test]
fn a_provisional_id_does_not_follow_its_lost_commit_to_another_entity() {
    let server = server_with_a_task();
    let (mut tab, t) = (device(&server), server.basis());
    let lost = tab.edit(&new_task("lost"));
    tab.flush();
    tab.edit(&format!("[[:db/retractEntity {lost}]]"));
    // The second entry is stored only after the outcome of the first.
    let second = tab.writes.pop_front().unwrap();
    tab.sync();
    tab.disconnect(None);
    tab.writes.push_back(second);
    server.roll_back(t);
    server.commit(&new_task("theirs"));
    tab.sync();
    assert_eq!(tab.take_outcomes(), [None, Some(Code::Diverged)]);
    let again = tab.transact(&format!("[[:db/retractEntity {lost}]]"), Transact::default());
    assert_eq!(again.unwrap_err().code(), Code::NotAnEntity);
    assert_eq!(tab.rows(TITLES), quoted(["first", "theirs"]));
}

#[test]
fn an_entry_of_the_previous_release_is_set_aside_after_a_rollback_even_if_the_data_was_dropped() {
    for is_dropped in [false, true] {
        let (server, store) = (server_with_a_task(), Store::default());
        let mut tab = synced(&server, &store, Settings::default());
        let lost = id_of(&mut tab, "first");
        server.0.borrow_mut().revoked.extend(is_dropped.then(|| "ana".to_owned()));
        tab.edit(&format!("[[:db/retractEntity {lost}]]"));
        while tab.update(0) || tab.receive() {}
        tab.disconnect(None);
        tab.flush();
        for (_, _, bytes) in &mut store.0.borrow_mut().entries {
            let entry = QueueEntry::decode(bytes.clone()).unwrap();
            *bytes = QueueEntry { made_on: Vec::new(), ..entry }.encode_to_vec().into();
        }
        server.0.borrow_mut().revoked.clear();
        server.roll_back(server.basis() - 1);
        server.commit(&new_task("theirs"));
        let mut tab = synced(&server, &store, Settings::default());
        assert_eq!(tab.take_outcomes(), [Some(Code::Diverged)]);
        assert_resolution_cannot_reach(&mut tab, &lost);
    }
}

/// A retry with the id `lost`, which the task "theirs" has now, is neither shown nor committed. One without it is.
fn assert_resolution_cannot_reach(tab: &mut Tab, lost: &str) {
    let retry = format!("[[:db/retractEntity {lost}]]");
    for (data, outcome) in [(retry, Some(Code::Diverged)), (new_task("again"), None)] {
        let resolves = tab.rejections.first().cloned();
        tab.transact(&data, Transact { resolves, checked: true, ..Default::default() }).unwrap();
        while tab.flush() || tab.send() || tab.receive() || tab.update(0) {
            assert_eq!(id_of(tab, "theirs"), lost);
        }
        assert_eq!((tab.take_outcomes(), tab.rejections.len()), (vec![outcome], outcome.iter().len()));
    }
}

#[test]
fn a_resolution_does_not_accept_a_reference_to_a_lost_entity() {
    let server = server_with_a_task();
    let (mut tab, t) = (device(&server), server.basis());
    let (first, checked) = (id_of(&mut tab, "first"), Transact { checked: true, ..Transact::default() });
    tab.transact(&format!("[[:db/add {first} :task/owner {first}]]"), checked).unwrap();
    server.commit(r#"[{:task/code "a" :task/owner {:task/code "b" :task/team "red" :task/title "lost"}}]"#);
    tab.sync();
    let lost = id_of(&mut tab, "lost");
    tab.disconnect(None);
    server.roll_back(t);
    server.commit(&new_task("theirs"));
    tab.sync();
    let resolves = tab.rejections.first().cloned();
    tab.transact(
        &format!("[[:db/add {first} :task/owner {lost}]]"),
        Transact { resolves, ..Default::default() },
    )
    .unwrap();
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::CasFailed), Some(Code::Diverged)]);
}

#[test]
fn a_conflict_of_an_edit_that_survived_a_rollback_is_resolved_like_any_other() {
    let server = server_with_a_task();
    let (mut tab, t) = (device(&server), server.basis());
    server.commit(&new_task("lost"));
    tab.sync();
    tab.disconnect(None);
    let checked = Transact { checked: true, ..Transact::default() };
    let (first, resolves) = (id_of(&mut tab, "first"), |tab: &Tab| tab.rejections.first().cloned());
    tab.transact(&format!(r#"[[:db/add {first} :task/title "mine"]]"#), checked.clone()).unwrap();
    server.roll_back(t);
    server.commit(&retitle("theirs"));
    tab.sync();
    let resolution = Transact { resolves: resolves(&tab), ..checked };
    tab.transact(&format!(r#"[[:db/add {first} :task/title "merged"]]"#), resolution).unwrap();
    assert_eq!(tab.rows(TITLES), quoted(["merged"]));
    server.commit(&retitle("theirs again"));
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::CasFailed); 2]);
}

#[test]
fn an_edit_of_a_draft_is_set_aside_with_its_entity() {
    let server = server_with_a_task();
    server.commit(r#"[{:draft/name "plan"}]"#);
    let (mut tab, t) = (device(&server), server.basis());
    server.commit(&new_task("lost"));
    tab.sync();
    tab.disconnect(None);
    for title in ["lost", "first"] {
        let data = format!(r#"[[:db/add {} :task/title "planned"]]"#, id_of(&mut tab, title));
        tab.transact(&data, Transact { draft: "plan".to_owned(), ..Transact::default() }).unwrap();
    }
    server.roll_back(t);
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::Diverged), None]);
}

/// Every edit marks its entity with the serial that the user saw there. Serials are never reused, but ids are.
#[test]
fn no_edit_reaches_another_entity_whatever_the_order_of_rollbacks_crashes_and_tabs() {
    let (mut applied, mut set_aside) = (0, 0);
    for seed in seeds(0..40) {
        let (mut random, server, store) =
            (fastrand::Rng::with_seed(seed), server_with_a_task(), Store::default());
        let open = || offline(&server, &store, Settings::default());
        let (mut tabs, first) =
            ([Tab::open(&server, &store, "ana", Settings::default()), open()], server.basis());
        for n in 0..80 {
            let (tab, task) =
                (&mut tabs[random.usize(..2)], format!(r#"[{{:task/team "red" :task/serial {n}}}]"#));
            match random.u8(..16) {
                0..2 => drop(server.commit(&task)),
                2..4 => drop(tab.edit(&task)),
                4..8 => edit_some_task(tab, &mut random),
                8 | 9 => drop(tab.flush()),
                10 | 11 => drop(tabs[1].sync()),
                12 | 13 => (0..random.u8(..30)).for_each(|_| step(&mut tabs[1])),
                14 => tabs[1] = open(),
                _ => {
                    tabs[1].disconnect(None);
                    let t = random.u64(first.max(server.basis().saturating_sub(6))..=server.basis());
                    if random.bool() { server.roll_back(t) } else { server.restore(t) }
                }
            }
            let wrong = "[:find ?e . :where [?e :task/rank ?meant] (not [?e :task/serial ?meant]) (not [?e :task/code])]";
            assert!(server.query(wrong).is_nil(), "seed {seed}, step {n}");
        }
        while tabs[0].flush() | tabs[1].sync() {}
        assert_eq!(
            (tabs[0].status.pending, tabs[0].report().digest),
            (0, tabs[1].report().digest),
            "seed {seed}"
        );
        applied += tabs[1].rows("[:find ?e :where [?e :task/rank] [?e :task/serial]]").len();
        set_aside += tabs[1].rejections.len();
    }
    assert!(applied > 40 && set_aside > 10, "{applied} applied, {set_aside} set aside");
}

fn edit_some_task(tab: &mut Tab, random: &mut fastrand::Rng) {
    let tasks = tab.read(query("[:find ?e ?serial :where [?e :task/serial ?serial]]")).rows;
    let Some(task) = random.choice(&tasks[tasks.len().saturating_sub(3)..]) else { return };
    let (e, serial) = task.split_once(' ').unwrap();
    tab.edit(&format!("[[:db/add {e} :task/rank {serial}]]"));
}

fn step(tab: &mut Tab) {
    let _ = tab.connect() || tab.send() || tab.receive() || tab.update(0) || tab.write_store(false);
}
