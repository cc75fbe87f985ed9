//! Drafts, on two devices.

use annals_edn::{Code, Edn};
use annals_replica::v1::draft_command::Command;
use annals_replica::v1::input::Input;
use annals_replica::v1::{DraftCommand, Empty, Read, Scopes, Settings, Transact};
use annals_wire::value::from_edn;

use crate::model::{
    Server, TITLES, Tab, device, edit_text, offline, query, quoted, retitle, server_with_a_task,
};

const DRAFT_ENTITIES: &str = "[:find [?e ...] :where (or [?e :draft/name] [?e :draft.edit/key])]";

fn input(tx_id: bytes::Bytes, command: Command) -> Input {
    Input::Draft(DraftCommand { name: "plan".to_owned(), tx_id, command: Some(command) })
}

fn run(tab: &mut Tab, command: Command) {
    tab.enqueue(|tx_id| input(tx_id, command)).unwrap();
}

fn edit(tab: &mut Tab, data: &str) -> u64 {
    let (_, queued) =
        tab.transact(data, Transact { draft: "plan".to_owned(), ..Transact::default() }).unwrap();
    queued.tempids.first().map_or(0, |tempid| tempid.entity)
}

fn in_draft(text: &str) -> Read {
    Read { draft: "plan".to_owned(), ..query(text) }
}

fn diff(tab: &mut Tab) -> Vec<String> {
    let edits = tab.call(input(Default::default(), Command::Diff(Empty {}))).unwrap().edits;
    let mut edits: Vec<String> = edits.iter().map(edit_text).collect();
    edits.sort();
    edits
}

/// Two devices that have the draft, in which the first has changed the title to "planned".
fn shared_draft() -> (Server, Tab, Tab) {
    let server = server_with_a_task();
    let mut one = device(&server);
    run(&mut one, Command::Create(from_edn(&Edn::map(Vec::new()))));
    edit(&mut one, &retitle("planned"));
    assert_eq!(one.read(in_draft(TITLES)).rows, quoted(["planned"]));
    one.sync();
    assert_eq!(one.take_outcomes(), [None; 2]);
    let two = device(&server);
    (server, one, two)
}

#[test]
fn a_draft_is_shared_invisible_in_the_database_and_committed_as_one_transaction() {
    let (server, mut one, mut two) = shared_draft();
    one.subscribe(1, in_draft(TITLES));
    let task = edit(&mut two, r#"[{:db/id "task" :task/team "red" :task/title "added"}]"#);
    edit(&mut two, &format!(r#"[{{:note/task {task}}} [:db/retract [:task/code "a"] :task/rank 1]]"#));
    two.sync();
    one.sync();
    assert_eq!(one.subscriptions[&1].1.rows, quoted(["added", "planned"]));
    assert_eq!([one.rows(TITLES), two.rows(TITLES)], [[r#""first""#]; 2]);
    assert_eq!(server.query(TITLES).as_seq().map_or(1, <[Edn]>::len), 1);
    let expected = [
        r#"task/rank 1 nil"#,
        r#"task/team nil "red""#,
        r#"task/title "first" "planned""#,
        r#"task/title nil "added""#,
    ];
    assert_eq!(diff(&mut one)[1..], expected);

    let before = server.basis();
    run(&mut one, Command::Commit(Empty {}));
    assert_eq!(one.rows(TITLES), quoted(["added", "planned"]));
    one.sync();
    two.sync();
    assert_eq!((server.basis(), one.take_outcomes()), (before + 1, vec![None]));
    assert_eq!(
        two.rows("[:find ?title :where [_ :note/task ?e] [?e :task/title ?title]]"),
        quoted(["added"])
    );
    assert_eq!(server.query("[:find ?rank . :where [_ :task/rank ?rank]]"), Edn::nil());
    assert_eq!(server.query(DRAFT_ENTITIES).to_string(), "[]");
}

#[test]
fn later_edits_keep_the_base_value_and_can_cancel_earlier_ones() {
    let (_, _, mut two) = shared_draft();
    edit(&mut two, &retitle("planned again"));
    assert_eq!(diff(&mut two), [r#"task/title "first" "planned again""#]);
    edit(&mut two, &retitle("first"));
    assert_eq!(diff(&mut two), [""; 0]);
}

#[test]
fn a_commit_is_rejected_if_a_base_value_has_changed() {
    let (server, mut one, _) = shared_draft();
    server.commit(&retitle("theirs"));
    run(&mut one, Command::Commit(Empty {}));
    one.sync();
    assert_eq!(one.take_outcomes(), [Some(Code::CasFailed)]);
    assert_eq!(one.rows(TITLES), quoted(["theirs"]));
    assert_eq!(one.read(in_draft(TITLES)).rows, quoted(["planned"]));
}

#[test]
fn a_commit_is_rejected_if_the_draft_has_an_edit_that_it_has_not_seen() {
    let (_, mut one, mut two) = shared_draft();
    run(&mut one, Command::Commit(Empty {}));
    edit(&mut two, r#"[{:task/code "a" :task/rank 2}]"#);
    two.sync();
    one.sync();
    assert_eq!(one.take_outcomes(), [Some(Code::NotAnEntity)]);
    assert_eq!(diff(&mut one).len(), 2);
}

#[test]
fn a_rejected_commit_reports_the_changed_values_that_it_replaces_or_retracts() {
    let (server, mut one, _) = shared_draft();
    server.commit(r#"[{:task/code "a" :task/owner [:person/name "Ana"]}]"#);
    one.sync();
    edit(
        &mut one,
        r#"[[:db/retract [:task/code "a"] :task/rank] [:db/retract [:task/code "a"] :task/owner]]"#,
    );
    one.sync();
    one.take_outcomes();
    let (rank, title) = ("task/rank 1 nil 2", r#"task/title "first" "planned" "theirs""#);
    for (theirs, expected) in
        [(r#"[{:task/code "a" :task/rank 2}]"#, &[rank][..]), (&retitle("theirs"), &[rank, title])]
    {
        server.commit(theirs);
        run(&mut one, Command::Commit(Empty {}));
        one.sync();
        assert_eq!(one.conflicts(), expected);
        assert_eq!(one.take_outcomes(), [Some(Code::CasFailed)]);
    }
}

#[test]
fn a_draft_can_be_created_edited_and_committed_offline() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    tab.disconnect(None);
    run(&mut tab, Command::Create(from_edn(&Edn::map(Vec::new()))));
    edit(&mut tab, &retitle("planned"));
    edit(&mut tab, r#"[{:task/team "red" :task/title "added"}]"#);
    run(&mut tab, Command::Commit(Empty {}));
    tab.flush();
    let mut tab = offline(&server, &tab.store, Settings::default());
    assert_eq!(tab.rows(TITLES), quoted(["added", "planned"]));
    tab.sync();
    assert_eq!((tab.take_outcomes(), tab.rows(TITLES)), (vec![None; 4], quoted(["added", "planned"]).into()));
    assert_eq!(server.query(DRAFT_ENTITIES).to_string(), "[]");
}

#[test]
fn a_commit_is_rejected_if_its_pending_edits_follow_one_that_it_has_not_seen() {
    let (server, mut one, mut two) = shared_draft();
    one.disconnect(None);
    edit(&mut one, &retitle("pending"));
    run(&mut one, Command::Commit(Empty {}));
    one.flush();
    edit(&mut two, r#"[{:task/code "a" :task/rank 2}]"#);
    two.sync();
    // It restarts, and no longer wants the draft.
    let mut one = offline(&server, &one.store, Settings::default());
    one.notify(Input::Hold(Scopes { scopes: one.wanted[..1].to_vec() }));
    one.sync();
    assert_eq!(one.take_outcomes(), [None, Some(Code::CasFailed)]);
    assert_eq!(one.rows(TITLES), quoted(["first"]));
    two.sync();
    assert_eq!(diff(&mut two), ["task/rank 1 2", r#"task/title "first" "pending""#]);
}

#[test]
fn a_discarded_draft_leaves_nothing_even_after_a_late_edit() {
    let (server, mut one, mut two) = shared_draft();
    edit(&mut two, &retitle("late"));
    run(&mut one, Command::Discard(Empty {}));
    one.sync();
    two.sync();
    assert!(matches!(two.take_outcomes()[..], [Some(_)]));
    assert_eq!(server.query(DRAFT_ENTITIES).to_string(), "[]");
    assert_eq!(two.rows(TITLES), quoted(["first"]));
    assert!(two.read(in_draft(TITLES)).error.is_some());
}
