//! Stored word indexes: when they are written, and that frozen ones stay readable.

use std::path::Path;

use annals_suite::harness::{Folder, PATIENCE, files, wait_until};

use crate::compatibility::{copy, home};

const SCHEMA: &str =
    "[{:db/ident :doc/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
const FOXES: &str = r#"[:find [?text ...] :where [(fulltext $ :doc/text "fox") [[_ ?text]]]]"#;

/// The number of roots below `directory` that have word indexes (docs/format.md §3).
fn roots_with_words(directory: &str) -> usize {
    let segments = files(directory).into_iter().filter_map(|file| std::fs::read(file).ok());
    segments.filter(|bytes| bytes.starts_with(b"ANSG\x03\x06")).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgraded_cluster_stores_and_restores_word_indexes() {
    let folder = Folder::empty();
    copy(&home().join("format-6/stopped"), folder.path()).expect("the frozen data is there");
    let _dev = folder.dev(&[]);
    let (client, store) = (folder.client(), folder.file("store"));
    let commit = async |data: &str| drop(client.transact("things", data).await.expect("it commits"));
    for data in [SCHEMA, r#"[{:doc/text "red fox"}]"#, "[[:db/add :doc/text :db/fulltext true]]"] {
        commit(data).await;
    }
    client.checkpoint("things", PATIENCE).await.expect("an index job");
    wait_until("a job has indexed the existing texts", || roots_with_words(&store) > 0);
    assert_eq!(folder.ok(&["query", "things", FOXES]).trim(), r#"["red fox"]"#);

    let (frozen, backup) = (folder.file("frozen"), folder.file("backup"));
    copy(&home().join("word-index"), Path::new(&frozen)).expect("the frozen store is there");
    folder.store(&frozen).ok(&["backup", "docs", &backup]);
    folder.ok(&["restore", &backup, "docs"]);
    assert_eq!(folder.ok(&["query", "docs", FOXES]).trim(), r#"["fox in a café"]"#);
}

#[test]
fn a_frozen_word_index_is_searched_and_extended() {
    let folder = Folder::empty();
    copy(&home().join("word-index"), Path::new(&folder.file("store"))).expect("the frozen store is there");
    assert_eq!(roots_with_words(&folder.file("store")), 1);
    let store = folder.store(&folder.file("store"));
    let foxes = |view: &[&str]| {
        store.ok(&[&["query", "docs", FOXES], view].concat()).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(foxes(&[]), r#"["fox in a café"]"#);
    assert_eq!(foxes(&["--history"]), r#"["fox in a café" "red fox"]"#);
    folder.write("more.edn", r#"[{:doc/text "another fox"}]"#);
    store.ok(&["transact", "docs", &folder.file("more.edn")]);
    store.ok(&["gc", "--retain", "0s"]);
    assert_eq!(foxes(&[]), r#"["another fox" "fox in a café"]"#);
    store.ok(&["reindex", "docs"]);
    store.ok(&["gc", "--retain", "0s"]);
    assert_eq!(roots_with_words(&folder.file("store")), 1);
}
