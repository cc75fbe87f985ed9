//! Excised data disappears from results immediately, and from files eventually.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::server::{Folder, PATIENCE, errors};

/// Nothing in it repeats, so that no compression breaks it up.
const SECRET: &str = "qV7#zK!pX2@mW9&rT5";

fn done(folder: &Folder, arguments: &[&str], input: &str) -> String {
    let output = folder.run(arguments, input);
    assert!(output.status.success(), "{arguments:?}: {}", errors(&output));
    String::from_utf8(output.stdout).expect("text")
}

/// The files below `folder` that have the secret in them.
fn with_secret(folder: &Path) -> Vec<PathBuf> {
    // Files come and go meanwhile.
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let found = entries.flat_map(|path| {
        let has = |bytes: Vec<u8>| bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes());
        match path.is_dir() {
            true => with_secret(&path),
            false => std::fs::read(&path).is_ok_and(has).then_some(path).into_iter().collect(),
        }
    });
    found.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_excised_text_leaves_every_answer_at_once_and_then_every_file() {
    let folder = Folder::new("excised");
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    // A member with a store of its own, which lets go soon.
    let config = folder.path().join("node-1.toml");
    let usual = std::fs::read_to_string(&config).expect("its configuration was written");
    let own: Vec<&str> = usual.lines().filter(|line| !line.starts_with("store = ")).collect();
    std::fs::write(&config, own.join("\n") + "\n[index]\nretain_seconds = 1\n").expect("it is ours");
    let dev = folder.dev(&[]);

    done(&folder, &["db", "create", "people"], "");
    let facts = format!(
        "[{{:db/ident :p/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}}]
         [{{:db/id \"{SECRET}\" :p/name \"{SECRET}\"}} {{:p/name \"Bob\"}}]"
    );
    done(&folder, &["transact", "people", "-"], &facts);
    let find = format!("[:find ?e . :where [?e :p/name \"{SECRET}\"]]");
    let e = done(&folder, &["query", "people", &find, "--format", "edn"], "").trim().to_owned();
    let older = folder.path().join("older").to_string_lossy().into_owned();
    done(&folder, &["backup", "people", &older], "");
    done(&folder, &["transact", "people", "-"], &format!("[{{:db/id {e} :p/name \"{SECRET} II\"}}]"));
    let member = folder.path().join("node-1");
    let places = with_secret(&member);
    let is_in = |part: &str| places.iter().any(|path| path.starts_with(member.join(part)));
    assert!(is_in("raft") && is_in("store"), "{places:?}");

    done(&folder, &["transact", "people", "-"], &format!("[{{:db/excise {e}}}]"));
    let everything = || {
        let datoms = done(&folder, &["datoms", "people", "eavt", "--history"], "");
        datoms + &done(&folder, &["log", "people"], "")
    };
    let told = everything();
    assert!(
        !told.contains(SECRET) && told.contains("Bob") && told.contains(&format!(":db/excise {e}")),
        "{told}"
    );
    let newer = folder.path().join("newer");
    done(&folder, &["backup", "people", &newer.to_string_lossy()], "");
    assert_eq!(with_secret(&newer), [] as [PathBuf; 0]);
    assert!(!with_secret(Path::new(&older)).is_empty(), "an older backup keeps what it has");

    let deadline = Instant::now() + PATIENCE;
    while !with_secret(&member).is_empty() {
        assert!(Instant::now() < deadline, "still in {:?}", with_secret(&member));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(everything(), told);
    dev.kill();
    let _dev = folder.dev(&[]);
    assert_eq!(everything(), told, "after a restart");
}
