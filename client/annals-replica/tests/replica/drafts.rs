//! Drafts, on two devices.

use annals_edn::{Code, Edn};
use annals_replica::v1::draft_command::Command;
use annals_replica::v1::input::Input;
use annals_replica::v1::{DraftCommand, Edits, Empty, Read, Scopes, Settings, Settled, Transact};
use annals_wire::value::from_edn;

use crate::model::{
    Server, TITLES, Tab, conflict_texts, device, edit_text, edit_texts, offline, query, quoted, reason,
    retitle, server_with_a_task,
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

/// Resolves `shown` in the draft, or in the database if `draft` is empty. Without `data`, it repeats the edits.
fn resolve(tab: &mut Tab, shown: Settled, data: Option<&str>, draft: &str) -> Vec<Option<Code>> {
    let repeated = shown.data.clone();
    let options =
        Transact { resolves: Some(shown), draft: draft.to_owned(), checked: true, ..Transact::default() };
    match data {
        Some(data) => tab.transact(data, options).unwrap(),
        None => tab.enqueue(|tx_id| Input::Transact(Transact { tx_id, data: repeated, ..options })).unwrap(),
    };
    tab.sync();
    tab.take_outcomes()
}

/// Makes the edit `theirs` on one device, and then sends the edits `mine` that the other has made meanwhile.
fn in_conflict(theirs: &str, mine: &[&str]) -> (Tab, Tab) {
    let (_, mut one, mut two) = shared_draft();
    edit(&mut one, theirs);
    one.sync();
    for data in mine {
        edit(&mut two, data);
    }
    two.sync();
    assert_eq!(two.take_outcomes(), vec![Some(Code::CasFailed); mine.len()]);
    (one, two)
}

fn rank(rank: u32) -> String {
    format!(r#"[{{:task/code "a" :task/rank {rank}}}]"#)
}

#[test]
fn concurrent_edits_of_a_value_in_a_draft_have_one_conflict() {
    let (_, two) = in_conflict(&retitle("theirs"), &[&retitle("one"), &retitle("two")]);
    assert_eq!(conflict_texts(&two.rejections), [r#"task/title "planned" "two" "theirs""#]);
    assert_eq!(reason(&two.rejections[0]), "Someone else has changed the same value.");
    // The draft had no edit of this value.
    let (_, mut two) = in_conflict(&rank(2), &[&rank(3), &rank(4)]);
    assert_eq!(conflict_texts(&two.rejections), ["task/rank 1 4 2"]);
    assert_eq!(diff(&mut two)[0], "task/rank 1 2");
}

#[test]
fn concurrent_edits_of_different_values_and_of_sets_merge() {
    let (_, mut one, mut two) = shared_draft();
    edit(&mut one, r#"[{:task/code "a" :task/rank 2 :task/tags ["x"]}]"#);
    edit(&mut two, r#"[{:task/code "a" :task/title "two" :task/tags ["x" "y"]}]"#);
    one.sync();
    two.sync();
    assert_eq!((one.take_outcomes(), two.take_outcomes(), diff(&mut two).len()), (vec![None], vec![None], 4));
}

#[test]
fn a_conflict_is_resolved_in_its_draft_with_the_edits_that_did_not_conflict() {
    let mine = r#"[{:task/code "a" :task/title "mine" :task/rank 2}]"#;
    for (data, title) in [(Some("[]"), "theirs"), (Some(&*retitle("merged")), "merged"), (None, "mine")] {
        let (_, mut two) = in_conflict(&retitle("theirs"), &[mine]);
        let shown = two.rejections[0].clone();
        assert_eq!(resolve(&mut two, shown, data, "plan"), [None]);
        assert_eq!(diff(&mut two), ["task/rank 1 2".to_owned(), format!(r#"task/title "first" "{title}""#)]);
        assert_eq!((two.rows(TITLES), two.rejections.len()), (quoted(["first"]).into(), 0));
    }
}

#[test]
fn a_resolution_keeps_the_edits_whose_conflict_has_disappeared() {
    let (mut one, mut two) = in_conflict(&retitle("theirs"), &[&retitle("mine")]);
    edit(&mut one, &retitle("planned"));
    one.sync();
    two.sync();
    let shown = two.rejections[0].clone();
    assert_eq!(shown.conflicts, []);
    assert_eq!(resolve(&mut two, shown, Some("[]"), "plan"), [None]);
    assert_eq!(diff(&mut two), [r#"task/title "first" "mine""#]);
}

#[test]
fn a_conflict_is_resolved_although_a_later_edit_refers_to_its_new_entity() {
    for (data, title) in [("[]", "theirs"), (&*retitle("mine"), "mine")] {
        let (_, mut one, mut two) = shared_draft();
        edit(&mut one, &retitle("theirs"));
        one.sync();
        let mine = r#"[{:db/id "new" :task/team "red" :task/title "added"} [:db/add [:task/code "a"] :task/title "mine"]]"#;
        let task = edit(&mut two, mine);
        edit(&mut two, &format!("[{{:note/task {task}}}]"));
        two.sync();
        assert_eq!(two.take_outcomes(), [Some(Code::CasFailed), None]);
        let shown = two.rejections[0].clone();
        assert_eq!(resolve(&mut two, shown, Some(data), "plan"), [None]);
        assert_eq!(two.read(in_draft(TITLES)).rows, quoted(["added", title]));
    }
}

#[test]
fn a_choice_in_a_draft_is_rejected_if_the_value_is_not_the_one_that_was_shown() {
    for (data, mine) in [("[]", "theirs"), (&*retitle("mine"), "mine")] {
        for has_arrived in [false, true] {
            let (mut one, mut two) = in_conflict(&retitle("theirs"), &[&retitle("mine")]);
            let shown = two.rejections[0].clone();
            edit(&mut one, &retitle("newer"));
            one.sync();
            if has_arrived {
                two.sync();
                assert_eq!(conflict_texts(&two.rejections), [r#"task/title "planned" "mine" "newer""#]);
            }
            assert_eq!(resolve(&mut two, shown, Some(data), "plan"), [Some(Code::CasFailed)]);
            assert_eq!(conflict_texts(&two.rejections), [format!(r#"task/title "theirs" "{mine}" "newer""#)]);
        }
    }
}

#[test]
fn a_deletion_in_a_draft_is_kept_or_dropped_as_a_whole() {
    for (data, edits) in [("[]", 1), (r#"[[:db/retract [:task/code "a"] :task/title]]"#, 4)] {
        let (_, mut two) = in_conflict(&retitle("theirs"), &[r#"[[:db/retractEntity [:task/code "a"]]]"#]);
        let shown = two.rejections[0].clone();
        assert_eq!((resolve(&mut two, shown, Some(data), "plan"), diff(&mut two).len()), (vec![None], edits));
    }
}

#[test]
fn the_edits_of_a_draft_that_is_gone_are_handed_back_together() {
    let (server, mut one, mut two) = shared_draft();
    let task = edit(&mut two, r#"[{:db/id "task" :task/team "red" :task/title "added"}]"#);
    edit(&mut two, &format!(r#"[[:db/add {task} :task/title "renamed"]]"#));
    edit(&mut two, &retitle("late"));
    run(&mut one, Command::Commit(Empty {}));
    one.sync();
    two.sync();
    let mut two = offline(&server, &two.store.copy(), Settings::default());
    let [shown] = &two.rejections.clone()[..] else { panic!("{:?}", two.rejections) };
    assert_eq!(
        edit_texts(shown),
        [r#"+ task/team "red""#, r#"+ task/title "late""#, r#"+ task/title "renamed""#]
    );
    assert_eq!(reason(shown), "The draft has been committed or discarded in the meantime.");
    assert_eq!(resolve(&mut two, shown.clone(), None, ""), [None]);
    assert_eq!(two.rows(TITLES), quoted(["late", "renamed"]));
}

#[test]
fn edits_that_are_handed_back_neither_overwrite_a_newer_value_nor_create_part_of_an_entity() {
    let (server, mut one, mut two) = shared_draft();
    edit(&mut one, r#"[{:task/team "red" :task/title "added"}]"#);
    one.sync();
    two.sync();
    let task = two.read(in_draft(r#"[:find ?e :where [?e :task/title "added"]]"#)).rows.remove(0);
    edit(
        &mut two,
        &format!(r#"[[:db/add {task} :task/title "part"] [:db/add [:task/code "a"] :task/title "late"]]"#),
    );
    run(&mut one, Command::Commit(Empty {}));
    one.sync();
    server.commit(&retitle("newer"));
    two.sync();
    two.take_outcomes();
    let shown = two.rejections[0].clone();
    assert_eq!(edit_texts(&shown), [r#"+ task/title "late""#, r#"+ task/title "part""#]);
    assert_eq!(resolve(&mut two, shown, None, ""), [Some(Code::CasFailed)]);
    assert_eq!(conflict_texts(&two.rejections), [r#"task/title "planned" "late" "newer""#]);
    let edits: Vec<_> = two.rejections.iter().map(edit_texts).collect();
    assert_eq!(edits, [[r#"+ task/title "part""#], [r#"+ task/title "late""#]]);
}

#[test]
fn an_edit_that_is_handed_back_and_cannot_be_applied_stays_listed() {
    let (server, mut one, mut two) = shared_draft();
    let task = edit(&mut two, r#"[{:db/id "task" :task/team "red" :task/title "added"}]"#);
    two.sync();
    one.sync();
    edit(&mut two, &format!(r#"[[:db/add {task} :task/title "renamed"]]"#));
    edit(&mut two, &retitle("late"));
    run(&mut one, Command::Commit(Empty {}));
    one.sync();
    two.sync();
    two.take_outcomes();
    for _ in 0..2 {
        let [shown] = &two.rejections.clone()[..] else { panic!("{:?}", two.rejections) };
        assert_eq!(resolve(&mut two, shown.clone(), None, ""), [None]);
        assert_eq!(two.rows(TITLES), quoted(["added", "late"]));
    }
    let mut two = offline(&server, &two.store.copy(), Settings::default());
    let shown = two.rejections[0].clone();
    assert_eq!(edit_texts(&shown), [r#"+ task/title "renamed""#]);
    let task = two.rows(r#"[:find ?e :where [?e :task/title "added"]]"#).remove(0);
    let rename = format!(r#"[[:db/add {task} :task/title "renamed"]]"#);
    assert_eq!((resolve(&mut two, shown, Some(&rename), ""), two.rejections.len()), (vec![None], 0));
}

#[test]
fn edits_that_undo_those_of_a_set_are_handed_back() {
    let change = |added: &str, removed: &str| {
        format!(
            r#"[[:db/add [:task/code "a"] :task/tags "{added}"] [:db/retract [:task/code "a"] :task/tags "{removed}"]]"#
        )
    };
    let (server, mut one, mut two) = shared_draft();
    server.commit(r#"[{:task/code "a" :task/tags ["kept" "old"]}]"#);
    one.sync();
    edit(&mut one, &change("new", "old"));
    one.sync();
    two.sync();
    edit(&mut two, &change("old", "new"));
    run(&mut one, Command::Commit(Empty {}));
    one.sync();
    two.sync();
    two.take_outcomes();
    let shown = two.rejections[0].clone();
    assert_eq!(edit_texts(&shown), [r#"+ task/tags "old""#, r#"- task/tags "new""#]);
    assert_eq!(resolve(&mut two, shown, None, ""), [None]);
    assert_eq!(
        two.rows("[:find ?tag :where [_ :task/tags ?tag] :order-by [[?tag :asc]]]"),
        quoted(["kept", "old"])
    );
}

fn remove(tab: &mut Tab, attribute: &str) -> Result<(), Code> {
    let mut edits = tab.call(input(Default::default(), Command::Diff(Empty {}))).unwrap().edits;
    edits.retain(|edit| edit.attribute == attribute);
    tab.enqueue(|tx_id| input(tx_id, Command::Remove(Edits { edits })))
        .map(drop)
        .map_err(|error| error.code())
}

#[test]
fn a_draft_is_committed_once_the_edit_of_a_deleted_entity_is_removed() {
    let (server, mut one, _) = shared_draft();
    edit(&mut one, r#"[{:task/team "red" :task/serial 7}]"#);
    one.sync();
    server.commit(r#"[[:db/retractEntity [:task/code "a"]]]"#);
    for _ in 0..2 {
        one.sync();
        run(&mut one, Command::Commit(Empty {}));
    }
    one.sync();
    assert_eq!(conflict_texts(&one.rejections), [r#"task/title "first" "planned" nil"#]);
    one.take_outcomes();
    remove(&mut one, "task/title").unwrap();
    run(&mut one, Command::Commit(Empty {}));
    one.sync();
    assert_eq!(one.take_outcomes(), [None; 2]);
    assert_eq!(one.rows("[:find ?serial :where [_ :task/serial ?serial]]"), ["7"]);
}

#[test]
fn an_edit_that_is_removed_and_made_again_has_the_current_base() {
    let (server, mut one, _) = shared_draft();
    server.commit(&retitle("theirs"));
    one.sync();
    remove(&mut one, "task/title").unwrap();
    edit(&mut one, &retitle("planned"));
    assert_eq!(diff(&mut one), [r#"task/title "theirs" "planned""#]);
}

#[test]
fn a_removal_does_not_remove_an_edit_that_it_has_not_seen() {
    let (_, mut one, mut two) = shared_draft();
    let edits = two.call(input(Default::default(), Command::Diff(Empty {}))).unwrap().edits;
    remove(&mut two, "task/title").unwrap();
    edit(&mut one, &retitle("newer"));
    one.sync();
    two.sync();
    assert_eq!(two.take_outcomes(), [Some(Code::CasFailed)]);
    let outdated = two.enqueue(|tx_id| input(tx_id, Command::Remove(Edits { edits })));
    assert_eq!(outdated.unwrap_err().code(), Code::CasFailed);
    assert_eq!(diff(&mut two), [r#"task/title "first" "newer""#]);
}

#[test]
fn a_removal_does_not_leave_a_reference_to_nothing() {
    let (_, mut one, _) = shared_draft();
    edit(&mut one, r#"[{:task/code "a" :task/owner {:person/name "Cy"}}]"#);
    assert_eq!(remove(&mut one, "person/name"), Err(Code::TempidNotAnEntity));
}

#[test]
fn a_rejected_edit_loses_the_edit_that_it_replaced_with_the_right_to_read_it() {
    let (server, mut one, mut two) = shared_draft();
    edit(&mut one, &retitle("theirs"));
    one.sync();
    edit(&mut two, &retitle("mine"));
    two.sync();
    server.0.borrow_mut().revoked.insert("ana".to_owned());
    while two.update(0) || two.receive() || two.flush() {}
    assert_eq!(["mine", "planned", "theirs"].map(|text| two.store.contains(text)), [true, false, false]);
}
