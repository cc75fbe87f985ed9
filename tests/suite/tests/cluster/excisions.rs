//! Excised data disappears from results immediately, and from files eventually.

use std::path::{Path, PathBuf};

use annals_suite::harness::{Folder, accept, eventually, files};

/// Nothing in it repeats, so that no compression breaks it up.
const SECRET: &str = "qV7#zK!pX2@mW9&rT5";

/// The files below `folder` that have the secret in them.
fn with_secret(folder: &Path) -> Vec<PathBuf> {
    let has = |bytes: Vec<u8>| bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes());
    // Files come and go meanwhile.
    files(folder).into_iter().filter(|file| std::fs::read(file).is_ok_and(has)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_excised_text_leaves_every_answer_at_once_and_then_every_file() {
    let folder = Folder::empty();
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    // A member with a store of its own, which lets go soon.
    folder.use_own_store("node-1", "[index]\nretain_seconds = 1");
    let dev = folder.dev(&[]);

    folder.ok(&["db", "create", "people"]);
    let facts = format!(
        "[{{:db/ident :p/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}}]
         [{{:db/id \"{SECRET}\" :p/name \"{SECRET}\"}} {{:p/name \"Bob\"}}]"
    );
    folder.transact("people", &facts);
    let find = format!("[:find ?e . :where [?e :p/name \"{SECRET}\"]]");
    let e = folder.ok(&["query", "people", &find, "--format", "edn"]).trim().to_owned();
    let older = folder.file("older");
    folder.ok(&["backup", "people", &older]);
    folder.transact("people", &format!("[{{:db/id {e} :p/name \"{SECRET} II\"}}]"));
    let member = folder.path().join("node-1");
    let places = with_secret(&member);
    let is_in = |part: &str| places.iter().any(|path| path.starts_with(member.join(part)));
    assert!(is_in("raft") && is_in("store"), "{places:?}");

    folder.transact("people", &format!("[{{:db/excise {e}}}]"));
    let everything = || {
        let datoms = folder.ok(&["datoms", "people", "eavt", "--history"]);
        datoms + &folder.ok(&["log", "people"])
    };
    let told = everything();
    assert!(
        !told.contains(SECRET) && told.contains("Bob") && told.contains(&format!(":db/excise {e}")),
        "{told}"
    );
    let newer = folder.path().join("newer");
    folder.ok(&["backup", "people", &newer.to_string_lossy()]);
    assert_eq!(with_secret(&newer), [] as [PathBuf; 0]);
    assert!(!with_secret(Path::new(&older)).is_empty(), "an older backup keeps what it has");

    eventually("no file has it", async || accept(with_secret(&member), Vec::is_empty)).await;
    assert_eq!(everything(), told);
    dev.kill();
    let _dev = folder.dev(&[]);
    assert_eq!(everything(), told, "after a restart");
}
