//! Progress on slow networks, under overload and with a full store.

use annals_edn::Code;
use annals_replica::v1::Settings;
use annals_replica::v1::input::Input;
use annals_wire::{Message, v1};

use crate::model::{Store, TITLES, code, device, offline, quoted, retitle, server_with_a_task, synced};

#[test]
fn a_large_queue_is_sent_in_small_requests_after_the_stream_is_open() {
    let mut tab = device(&server_with_a_task());
    tab.disconnect(None);
    (0..40).for_each(|n| _ = tab.edit(&retitle(&format!("{n:50000}"))));
    tab.flush();
    tab.connect();
    assert!(tab.link.as_ref().unwrap().requests[0].encoded_len() < 200);
    while tab.flush() || tab.send() || tab.receive() || tab.update(0) {
        assert!(
            tab.link.iter().flat_map(|link| &link.requests).all(|request| request.encoded_len() < 150_000)
        );
    }
    assert_eq!(tab.take_outcomes(), [None; 40]);
}

#[test]
fn an_update_before_the_subscriptions_does_not_move_the_stored_scopes() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    tab.disconnect(None);
    let t = server.commit(&retitle("second"));
    tab.connect();
    tab.send();
    while tab.update(0) || tab.receive() {}
    assert_eq!((tab.status.basis_t, tab.rows(TITLES)), (t - 1, quoted(["first"]).into()));
    tab.sync();
    assert_eq!((tab.status.basis_t, tab.rows(TITLES)), (t, quoted(["second"]).into()));
}

#[test]
fn fragments_are_joined_and_acknowledged_while_they_arrive() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    server.commit(&retitle("second"));
    tab.update(0);
    let responses = std::mem::take(&mut tab.link.as_mut().unwrap().responses);
    for mut response in responses.into_iter().flatten() {
        let last = v1::LiveResponse { advance: response.advance.take(), ..Default::default() };
        for part in response.encode_to_vec().chunks(7) {
            tab.now_ms += 4000;
            tab.notify(Input::Received(v1::LiveResponse {
                fragment: part.to_vec().into(),
                ..Default::default()
            }));
        }
        tab.notify(Input::Received(last));
    }
    assert_eq!(tab.rows(TITLES), quoted(["second"]));
    assert!(tab.link.as_ref().unwrap().requests.contains(&v1::LiveRequest::default()));
}

#[test]
fn an_overloaded_scope_shows_its_error_and_is_retried_even_if_it_is_the_schema() {
    for text in [":task/team", ":db/ident"] {
        let server = server_with_a_task();
        server.0.borrow_mut().overloaded = Some(text);
        let mut tab = device(&server);
        let scope = &tab.status.scopes[0];
        assert_eq!((scope.loaded, scope.retrying, code(&scope.error)), (false, true, Some(Code::Overloaded)));
        server.0.borrow_mut().overloaded = None;
        tab.now_ms += 10_000;
        tab.report();
        tab.sync();
        assert_eq!((tab.status.complete, tab.rows(TITLES)), (true, quoted(["first"]).into()));
        assert!(tab.reported.errors.is_empty(), "{:?}", tab.reported.errors);
    }
}

#[test]
fn the_queue_drains_and_frees_space_while_no_record_can_be_written() {
    let (server, store) = (server_with_a_task(), Store::default());
    let mut tab = synced(&server, &store, Settings::default());
    tab.disconnect(None);
    let task = tab.edit(r#"[{:db/id "task" :task/team "red" :task/title "new"}]"#);
    tab.edit(&format!("[{{:note/task {task}}}]"));
    let never = tab
        .edit(r#"[{:db/id "task" :task/team "red"} [:db/cas [:task/code "a"] :task/title "first" "mine"]]"#);
    tab.edit(&format!("[{{:note/task {never}}}]"));
    server.commit(&retitle("theirs"));
    for rank in 1..=600 {
        tab.edit(&format!(r#"[[:db/cas [:task/code "a"] :task/rank {rank} {}]]"#, rank + 1));
    }
    tab.flush();
    for _ in 0..5 {
        while tab.write_store(true) || tab.connect() || tab.send() || tab.receive() || tab.update(0) {}
        tab.repair_store();
    }
    assert_eq!((tab.status.pending, store.0.borrow().entries.len()), (0, 3));
    drop(tab);
    let mut tab = offline(&server, &store, Settings::default());
    tab.sync();
    assert_eq!(tab.take_outcomes(), [None, Some(Code::TransactionIdReused), Some(Code::NotAnEntity)]);
    assert_eq!(tab.rows("[:find ?rank (count ?n) :where [_ :task/rank ?rank] [?n :note/task]]"), ["601 1"]);
}

#[test]
fn a_row_that_the_policy_hides_leaves_the_store_within_a_minute_or_at_the_close() {
    for closes in [false, true] {
        let server = server_with_a_task();
        let mut tab = device(&server);
        server.commit(r#"[{:task/code "a" :task/team "blue"}]"#);
        tab.sync();
        assert!(tab.store.contains("first"));
        if closes {
            tab.notify(Input::Closing(Default::default()));
        } else {
            tab.now_ms += 60_000;
            server.commit("[]");
        }
        tab.sync();
        assert!(!tab.store.contains("first"));
    }
}
