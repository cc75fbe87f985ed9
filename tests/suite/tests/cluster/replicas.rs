//! Native replicas against real servers: offline work, restarts, a killed peer server, drafts and the stored format.

#![allow(clippy::unwrap_used, reason = "the helpers are tests too")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use annals_client::{Bearer, Client, Code, Profile, Read};
use annals_replica_native::{
    DRAFT_SCHEMA, DraftAction, Options, Replica, Scope, Status, Subject, TransactOptions, View,
};
use annals_suite::harness::{Folder, PATIENCE, Signal, signal};
use annals_wire::v1;

use crate::compatibility::{copy, frozen_with};
use crate::policies::grant;

const DATABASE: &str = "board";
const SCHEMA: &str = "[{:db/ident :task/code :db/valueType :db.type/string :db/cardinality :db.cardinality/one
                        :db/unique :db.unique/identity}
                       {:db/ident :task/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
                       {:db/ident :task/parent :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";
const TITLES: &str = "[:find [?title ...] :where [_ :task/title ?title] :order-by [[?title :asc]]]";
const TASKS: &str = "[:find (pull ?e [*]) :where [?e :task/title]]";
const EDITS: usize = 300;

/// A replica of all tasks and drafts.
struct Board {
    replica: Replica,
    scopes: [Scope; 2],
}

impl Board {
    async fn open(client: &Client, directory: &Path) -> Board {
        let options = Options { history_count: 10, linger: Duration::ZERO, ..Options::default() };
        let replica = Replica::open(client, DATABASE, directory, &options).unwrap();
        let tasks = replica.scope("[:find ?e :where [?e :task/title]]", &[], None).unwrap();
        let drafts =
            replica.scope("[:find ?e :where [?e :draft/name]]", &[], Some("[:draft/edits]")).unwrap();
        within(tasks.loaded()).await.unwrap();
        within(drafts.loaded()).await.unwrap();
        Board { replica, scopes: [tasks, drafts] }
    }

    async fn until(&self, is_reached: impl Fn(&Status) -> bool) {
        within(self.replica.status().wait_for(|status| is_reached(status))).await.unwrap();
    }

    fn titles(&self, view: &View) -> String {
        self.replica.read(&Subject::query(TITLES, &[]), view).unwrap().answer().to_string()
    }
}

async fn within<T>(wait: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, wait).await.expect("in time")
}

async fn create(client: &Client) {
    client.create_database(DATABASE, Default::default(), false).await.unwrap();
    for data in [SCHEMA, DRAFT_SCHEMA, &retitle("first")] {
        let t = client.transact(DATABASE, data).await.unwrap().t;
        client.sync(DATABASE, Some(t), PATIENCE).await.unwrap();
    }
}

fn retitle(title: &str) -> String {
    format!(r#"[{{:task/code "a" :task/title "{title}"}}]"#)
}

/// A client without a peer server.
fn offline(folder: &Folder) -> Client {
    folder.client_at(&[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_and_online_edits_converge_across_restarts_and_a_killed_peer_server() {
    let folder = Folder::serving(&["--peers", "2"]);
    let (client, directory) = (folder.client(), folder.path().join("laptop"));
    create(&client).await;
    drop(Board::open(&client, &directory).await);
    let desk = Board::open(&folder.client(), &folder.path().join("desk")).await;
    let mut watched = desk.replica.subscribe(&Subject::query(TASKS, &[]), &View::Current).unwrap();

    let (laptop, mut parent) = (Board::open(&offline(&folder), &directory).await, String::new());
    for n in 0..EDITS {
        let pending =
            laptop.replica.transact(&format!(r#"[{{:db/id "new" :task/title "laptop {n}" {parent}}}]"#));
        if n % 10 == 0 {
            parent = format!(":task/parent {}", pending.unwrap().tempids[0].1);
        }
    }
    drop(laptop);
    let laptop = Board::open(&folder.client(), &directory).await;
    laptop.until(|status| status.pending < EDITS).await;
    drop(laptop);

    let laptop = Board::open(&folder.client(), &directory).await;
    let first = crate::load::peer_pid(&folder, 0).await;
    for n in 0..EDITS / 10 {
        desk.replica.transact(&format!(r#"[{{:task/title "desk {n}"}}]"#)).unwrap();
    }
    signal(Signal::KILL, first);
    for board in [&laptop, &desk] {
        board.until(|status| status.pending == 0).await;
    }
    let t = client.transact(DATABASE, &retitle("last")).await.unwrap().t;
    let expected =
        client.query(DATABASE, TASKS, &[], &Read::default()).await.unwrap().answer().await.unwrap();
    for board in [&laptop, &desk] {
        board.until(|status| status.t == t).await;
        let local = board.replica.query(TASKS, &[]).unwrap();
        assert_eq!((local.answer(), local.complete, local.pending), (expected.clone(), true, false));
        assert_eq!((local.rows.len(), board.replica.take_rejections().len()), (1 + EDITS + EDITS / 10, 0));
    }
    assert_eq!(watched.next().await.unwrap().answer(), expected);
    let children = r#"[:find (count ?e) . :where [?e :task/parent ?p] [?p :task/title "laptop 280"]]"#;
    assert_eq!(desk.replica.query(children, &[]).unwrap().answer().as_long(), Some(10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conflicts_drafts_history_scopes_and_storage_errors_reach_the_application() {
    let folder = Folder::serving(&[]);
    let (client, directory) = (folder.client(), folder.path().join("laptop"));
    create(&client).await;
    drop(Board::open(&client, &directory).await);
    let checked = TransactOptions { checked: true, ..TransactOptions::default() };
    Board::open(&offline(&folder), &directory)
        .await
        .replica
        .transact_with(&retitle("mine"), &checked)
        .unwrap();
    client.transact(DATABASE, &retitle("theirs")).await.unwrap();
    let board = Board::open(&client, &directory).await;
    let replica = board.replica.clone();
    board.until(|status| status.rejections == 1).await;
    let rejection = replica.take_rejections().remove(0);
    let (mine, theirs) = (&rejection.conflicts[0].mine, &rejection.conflicts[0].theirs);
    let values =
        [&mine.base, &mine.value, theirs].map(|value| value.as_ref().and_then(|value| value.as_str()));
    assert_eq!((rejection.error.code(), values), (Code::CasFailed, ["first", "mine", "theirs"].map(Some)));

    replica.create_draft("plan", "{}").unwrap();
    let in_draft = TransactOptions { draft: Some("plan".to_owned()), ..TransactOptions::default() };
    let before =
        within(replica.transact_with(&retitle("planned"), &in_draft).unwrap().outcome()).await.unwrap().t;
    assert_eq!(
        [View::Current, View::Draft("plan".to_owned())].map(|view| board.titles(&view)),
        [r#"["theirs"]"#, r#"["planned"]"#]
    );
    assert_eq!(replica.diff_draft("plan").unwrap()[0].attribute.as_str(), "task/title");
    within(replica.commit_draft("plan").unwrap().outcome()).await.unwrap();
    assert_eq!(
        [View::AsOf(before), View::Current].map(|view| board.titles(&view)),
        [r#"["theirs"]"#, r#"["planned"]"#]
    );
    assert!(replica.bases().unwrap().contains(&before));

    let invalid = replica.scope("[:find ?e :where]", &[], None).unwrap();
    assert_eq!(within(invalid.loaded()).await.unwrap_err().kind(), annals_client::Kind::Incorrect);
    drop(invalid);

    // An excision needs a snapshot, which cannot be written while this directory is in its way.
    std::fs::create_dir(directory.join("records.new")).unwrap();
    client.transact(DATABASE, r#"[{:db/excise [:task/code "a"]}]"#).await.unwrap();
    board.until(|status| status.storage_error.is_some()).await;
    within(replica.transact(&retitle("later")).unwrap().outcome()).await.unwrap();
    std::fs::remove_dir(directory.join("records.new")).unwrap();
    board.until(|status| status.storage_error.is_none()).await;
    let stored = ["records", "queue"].map(|name| std::fs::read(directory.join(name)).unwrap()).concat();
    assert!(!String::from_utf8_lossy(&stored).contains("theirs"));

    let mut titles = replica.subscribe(&Subject::query(TITLES, &[]), &View::Current).unwrap();
    assert_eq!(titles.next().await.unwrap().rows.len(), 1);
    drop(board.scopes);
    assert_eq!(within(titles.next()).await.unwrap().rows.len(), 0);
    replica.close();
    assert_eq!(titles.next().await.unwrap_err().code(), Code::Cancelled);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_are_removed_from_a_draft_and_late_ones_are_applied_to_the_database() {
    let folder = Folder::serving(&[]);
    let (client, directory) = (folder.client(), folder.path().join("laptop"));
    create(&client).await;
    let in_draft = TransactOptions { draft: Some("plan".to_owned()), ..TransactOptions::default() };
    let desk = Board::open(&client, &folder.path().join("desk")).await;
    desk.replica.create_draft("plan", "{}").unwrap();
    for data in [&retitle("planned"), r#"[{:task/title "unwanted"}]"#] {
        desk.replica.transact_with(data, &in_draft).unwrap();
    }
    let mut unwanted = desk.replica.diff_draft("plan").unwrap();
    unwanted.retain(|edit| edit.base.is_none());
    within(desk.replica.remove_from_draft("plan", &unwanted).unwrap().outcome()).await.unwrap();
    assert_eq!(desk.titles(&View::Draft("plan".to_owned())), r#"["planned"]"#);
    let repeated = desk.replica.remove_from_draft("plan", &unwanted);
    assert_eq!(repeated.err().map(|error| error.code()), Some(Code::CasFailed));

    drop(Board::open(&client, &directory).await);
    let laptop = Board::open(&offline(&folder), &directory).await;
    for data in [&retitle("late"), r#"[{:task/title "added" :task/parent [:task/code "a"]}]"#] {
        laptop.replica.transact_with(data, &in_draft).unwrap();
    }
    drop(laptop);
    within(desk.replica.commit_draft("plan").unwrap().outcome()).await.unwrap();
    let laptop = Board::open(&client, &directory).await;
    laptop.until(|status| status.pending == 0).await;
    let [rejection] = &laptop.replica.rejections()[..] else { panic!("the late edits are merged") };
    assert_eq!((&rejection.draft, rejection.edits.len()), (&Some(DraftAction::Edit("plan".to_owned())), 3));
    let in_missing_draft = laptop.replica.resolve(rejection.id, &rejection.tx_data);
    assert_eq!(in_missing_draft.err().map(|error| error.code()), Some(Code::NotAnEntity));
    let applied = laptop.replica.resolve_in_database(rejection.id, &rejection.tx_data).unwrap();
    let t = within(applied.outcome()).await.unwrap().t;
    desk.until(|status| status.t == t).await;
    assert_eq!(desk.titles(&View::Current), r#"["added" "late"]"#);
    assert!(laptop.replica.rejections().is_empty());
}

async fn with_key(folder: &Folder, name: &str, grant: v1::Grant) -> Client {
    let key = folder.client().create_access_key(name, grant).await.unwrap();
    Client::with_bearer(&folder.profile(), Bearer::new(&key).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_edits_of_a_reader_are_rejected_and_its_replica_continues() {
    let folder = Folder::serving(&[]);
    let admin = folder.client();
    create(&admin).await;
    let reader = v1::Grant { role: v1::AccessRole::Reader.into(), policy: None, ..grant("reader", &[], "") };
    let board = Board::open(&with_key(&folder, "reader", reader).await, &folder.path().join("kiosk")).await;
    for pending in ["one", "two"].map(|title| board.replica.transact(&retitle(title)).unwrap()) {
        assert_eq!(within(pending.outcome()).await.unwrap_err().code(), Code::RoleMissing);
    }
    assert_eq!(board.titles(&View::Current), r#"["first"]"#);
    let t = admin.transact(DATABASE, &retitle("second")).await.unwrap().t;
    board
        .until(|status| (status.t, status.pending, status.complete, status.connected) == (t, 0, true, true))
        .await;
    assert_eq!(board.titles(&View::Current), r#"["second"]"#);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_a_policy_offline_edits_of_deleted_and_changed_entities_are_rejected() {
    let folder = Folder::serving(&[]);
    let (admin, directory) = (folder.client(), folder.path().join("laptop"));
    create(&admin).await;
    let data = r#"[{:db/ident :task/is? :db/fn {:params [?e] :where [[?e :task/code]]}}
                   {:db/id "b" :task/code "b" :task/title "doomed"} {:task/code "c" :task/title "done"}]"#;
    admin.sync(DATABASE, Some(admin.transact(DATABASE, data).await.unwrap().t), PATIENCE).await.unwrap();
    let policy =
        v1::Policy { read: "(task/is? ?e)".into(), write: "(task/is? ?e)".into(), ..Default::default() };
    let user = with_key(&folder, "ann", v1::Grant { policy: Some(policy), ..grant("ann", &[], "") }).await;
    drop(Board::open(&user, &directory).await);

    let Board { replica, scopes } = Board::open(&offline(&folder), &directory).await;
    let doomed = replica.query(r#"[:find ?e . :where [?e :task/code "b"]]"#, &[]).unwrap().answer();
    replica.transact(&format!(r#"[[:db/add {doomed} :task/title "edited"]]"#)).unwrap();
    let checked = TransactOptions { checked: true, ..TransactOptions::default() };
    for code in ["a", "c"] {
        replica.transact_with(&format!(r#"[[:db/retractEntity [:task/code "{code}"]]]"#), &checked).unwrap();
    }
    drop((replica, scopes));
    admin.transact(DATABASE, &format!("[[:db/retractEntity {doomed}]]")).await.unwrap();
    admin.transact(DATABASE, &retitle("theirs")).await.unwrap();

    let board = Board::open(&user, &directory).await;
    board.until(|status| status.pending == 0).await;
    let rejections = board.replica.take_rejections();
    let reasons: Vec<_> = rejections.iter().map(|it| (it.error.code(), it.conflicts.len())).collect();
    assert_eq!(reasons, [(Code::PolicyDenied, 0), (Code::CasFailed, 1)]);
    assert_eq!(board.titles(&View::Current), r#"["theirs"]"#);
}

/// The log has other ids for the transactions of a principal with a policy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_a_policy_edits_are_shown_despite_hidden_predicates_and_can_refer_to_pending_entities() {
    let folder = Folder::serving(&[]);
    let admin = folder.client();
    create(&admin).await;
    let functions = "[{:db/ident :task/is? :db/fn {:params [?e] :where [[?e :task/code]]}}
                      {:db/ident :task/short? :db/fn {:params [?v] :where [[(count ?v) ?n] [(< ?n 9)]]}}]";
    admin.transact(DATABASE, functions).await.unwrap();
    let t = admin.transact(DATABASE, "[{:db/id :task/title :db.attr/preds task/short?}]").await.unwrap().t;
    admin.sync(DATABASE, Some(t), PATIENCE).await.unwrap();
    let user = with_key(&folder, "ann", grant("ann", &[], "(task/is? ?e)")).await;
    let directory = folder.path().join("laptop");
    drop(Board::open(&user, &directory).await);

    let board = Board::open(&offline(&folder), &directory).await;
    let new =
        board.replica.transact(r#"[{:db/id "b" :task/code "b" :task/title "new"}]"#).unwrap().tempids[0].1;
    for title in ["renamed", "much too long"] {
        board.replica.transact(&format!(r#"[[:db/add {new} :task/title "{title}"]]"#)).unwrap();
    }
    assert_eq!(board.titles(&View::Current), r#"["first" "much too long"]"#);
    drop(board);
    let board = Board::open(&user, &directory).await;
    board.until(|status| status.pending == 0).await;
    assert_eq!(board.titles(&View::Current), r#"["first" "renamed"]"#);
    drop(board);

    let board = Board::open(&user, &directory).await;
    let [rejection] = &board.replica.rejections()[..] else { panic!("one rejection is kept") };
    assert_eq!(rejection.error.code(), Code::AttrPred);
    let resolution = board.replica.resolve(rejection.id, &retitle("resolved")).unwrap();
    within(resolution.outcome()).await.unwrap();
    assert_eq!(board.replica.status().borrow().rejections, 0);
}

/// The test runs again in a child process, whose files cannot grow beyond 16 KiB (32 KiB in some shells).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_the_disk_has_no_room_for_fails_and_the_others_are_kept() {
    const NAME: &str = "a_transaction_that_the_disk_has_no_room_for";
    let new_task = |title: &str| format!(r#"[{{:task/title "{title}"}}]"#);
    if let Some(parent) = std::env::var_os(NAME).map(PathBuf::from) {
        let profile =
            Profile { endpoints: Vec::new(), ..Profile::load(&parent.join("profile.toml")).unwrap() };
        let board = Board::open(&Client::new(&profile).unwrap(), &parent.join("laptop")).await;
        let titles = ["before", &"x".repeat(64 << 10), "later"];
        let errors = titles.map(|title| board.replica.transact(&new_task(title)).err().map(|it| it.code()));
        assert_eq!(errors, [None, Some(Code::Storage), None]);
        return assert_eq!(board.titles(&View::Current), r#"["before" "first" "later"]"#);
    }
    let folder = Folder::serving(&[]);
    let (client, directory) = (folder.client(), folder.path().join("laptop"));
    create(&client).await;
    drop(Board::open(&client, &directory).await);
    let mut child = std::process::Command::new("sh");
    child.args(["-c", r#"trap "" XFSZ; ulimit -f 32; exec "$0" "$1""#]).env(NAME, folder.path());
    let output = child.arg(std::env::current_exe().unwrap()).arg(NAME).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let board = Board::open(&client, &directory).await;
    board.until(|status| status.pending == 0 && status.last_error.is_none()).await;
    assert_eq!(board.titles(&View::Current), r#"["before" "first" "later"]"#);
}

/// With `ANNALS_FREEZE`, the directory that this version writes is kept there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_this_replica_stores_and_what_earlier_ones_stored_opens() {
    let folder = Folder::serving(&[]);
    let (client, current) = (folder.client(), folder.path().join("current"));
    create(&client).await;
    let board = Board::open(&client, &current).await;
    within(board.replica.transact(&retitle("second")).unwrap().outcome()).await.unwrap();
    drop(board);
    Board::open(&offline(&folder), &current).await.replica.transact(r#"[{:task/title "queued"}]"#).unwrap();
    let mut earlier = Vec::new();
    for frozen in frozen_with("directory/queue") {
        let directory = folder.path().join(frozen.file_name().unwrap());
        copy(&frozen.join("directory"), &directory).unwrap();
        earlier.push(directory);
    }
    // Only now, so that it is not among the earlier ones.
    if let Some(frozen) = std::env::var_os("ANNALS_FREEZE") {
        copy(&current, &PathBuf::from(frozen).join("directory")).unwrap();
    }
    for directory in earlier.iter().chain([&current]) {
        let board = Board::open(&offline(&folder), directory).await;
        assert_eq!(board.titles(&View::Current), r#"["queued" "second"]"#);
        board.until(|status| (status.t, status.pending) == (4, 1) && status.last_error.is_none()).await;
    }
    // They are replicas of other databases of the same name.
    for directory in &earlier {
        let board = Board::open(&client, directory).await;
        board.until(|status| status.rejections == 1 && status.complete).await;
        assert!(board.replica.take_rejections()[0].tx_data.contains("queued"));
        assert_eq!(board.titles(&View::Current), r#"["second"]"#);
    }
}
