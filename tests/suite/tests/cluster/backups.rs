//! Backups: taken during writes, restored as of any transaction, verified and repaired.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::load::{self, DATABASE};
use crate::server::{Folder, annals, errors};

pub fn done(folder: &Folder, arguments: &[&str]) -> String {
    let output = folder.run(arguments, "");
    assert!(output.status.success(), "{arguments:?}: {}", errors(&output));
    String::from_utf8(output.stdout).expect("text")
}

pub fn refused(folder: &Folder, arguments: &[&str]) -> (Option<i32>, String) {
    let output: Output = folder.run(arguments, "");
    (output.status.code(), errors(&output))
}

/// Every file below `folder`.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder").flatten().map(|entry| entry.path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_taken_while_others_write_and_restored_as_of_any_transaction() {
    let folder = Folder::new("backup");
    let dev = folder.dev(&[]);
    let client = folder.client();
    load::create(&client).await;
    let backup = folder.path().join("backup").to_string_lossy().into_owned();
    let stop = Arc::new(AtomicBool::new(false));
    let writing = {
        let (client, stop) = (client.clone(), stop.clone());
        tokio::spawn(async move {
            for n in 0.. {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                // A value that is replaced now and then leaves a history.
                let forms = format!("[{{:item/n {n}}} {{:db/id :item/n :db/doc \"{}\"}}]", n / 7);
                client.transact(DATABASE, &forms).await.expect("it is committed");
            }
        })
    };
    for _ in 0..4 {
        let basis = client.sync(DATABASE, None, crate::server::PATIENCE).await.expect("a basis");
        client.sync(DATABASE, Some(basis + 20), crate::server::PATIENCE).await.expect("writing goes on");
        done(&folder, &["backup", DATABASE, &backup]);
    }
    stop.store(true, Ordering::Relaxed);
    writing.await.expect("it ends");
    let listed = done(&folder, &["backup", "list", &backup]);
    let kept: Vec<u64> =
        listed.lines().skip(1).filter_map(|line| line.split_whitespace().nth(1)?.parse().ok()).collect();
    assert_eq!(kept.len(), 4, "{listed}");
    for (number, t) in [1, 2, kept[0], kept[1] - 3, kept[2] + 5, kept[3]].into_iter().enumerate() {
        let (name, t) = (format!("then-{number}"), t.to_string());
        done(&folder, &["restore", &backup, DATABASE, "--as", &name, "--t", &t]);
        for more in [&[][..], &["--history"]] {
            let then = [&["datoms", DATABASE, "eavt", "--as-of", &t][..], more].concat();
            let restored = [&["datoms", &name, "eavt"][..], more].concat();
            assert!(done(&folder, &then) == done(&folder, &restored), "at t {t} {more:?}");
        }
    }
    let last = kept[3].to_string();
    done(&folder, &["fork", "then-5", "branch"]);
    client.transact("branch", "[{:item/n -1}]").await.expect("it goes on by itself");
    let before = done(&folder, &["datoms", DATABASE, "eavt", "--as-of", &last]);
    assert!(done(&folder, &["datoms", "then-5", "eavt"]) == before, "others are not touched");
    assert!(done(&folder, &["datoms", "branch", "eavt", "--as-of", &last]) == before);
    let (_, said) = refused(&folder, &["restore", &backup, DATABASE]);
    assert!(said.contains("DB_EXISTS"), "{said}");
    dev.kill();
    let alone = |arguments: &[&str]| {
        let output = Command::new(annals()).args(["--store", &backup]).args(arguments).output();
        output.expect("annals starts")
    };
    let read = alone(&["datoms", DATABASE, "eavt"]);
    assert!(read.status.success() && read.stdout == before.as_bytes(), "{}", errors(&read));
    let transactions = folder.path().join("more.edn");
    std::fs::write(&transactions, "[{:item/n 1}]").expect("the folder is writable");
    let written = alone(&["transact", DATABASE, &transactions.to_string_lossy()]);
    assert!(errors(&written).contains("UNSUPPORTED"), "{}", errors(&written));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_backup_has_lost_is_named_and_mended() {
    let folder = Folder::new("mended-backup");
    let _dev = folder.dev(&[]);
    load::create(&folder.client()).await;
    let backup = folder.path().join("backup");
    let name = backup.to_string_lossy().into_owned();
    done(&folder, &["backup", DATABASE, &name]);
    done(&folder, &["verify", &name]);
    for (number, segment) in files(&backup.join("seg")).iter().enumerate() {
        let whole = std::fs::read(segment).expect("a segment");
        match number % 2 {
            0 => std::fs::remove_file(segment).expect("it is ours"),
            _ => {
                let mut bytes = whole.clone();
                bytes[whole.len() / 2] ^= 1;
                std::fs::write(segment, bytes).expect("it is ours");
            }
        }
        let (code, said) = refused(&folder, &["verify", &name]);
        let hash = segment.file_name().expect("a file").to_string_lossy().into_owned();
        assert!(code != Some(0) && said.contains(&hash), "{said}");
        done(&folder, &["verify", &name, "--mend"]);
        assert!(std::fs::read(segment).expect("it is back") == whole);
    }
}

/// Killed when dropped.
pub struct Follower(Child);

impl Follower {
    pub fn start(folder: &Folder, from: &str, to: &str) -> Follower {
        let mut command = folder.command(&["follow", from, to, "--every", "50ms", "--keep", "2"]);
        Follower(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("annals starts"))
    }
}

/// Waits until `place` has the database up to `t`.
pub async fn followed(folder: &Folder, place: &str, t: u64) {
    let (deadline, t) = (Instant::now() + crate::server::PATIENCE, t.to_string());
    let is_it = |line: &str| line.split_whitespace().take(2).eq([DATABASE, &t]);
    while !done(folder, &["backup", "list", place]).lines().any(is_it) {
        assert!(Instant::now() < deadline, "{place} does not reach t {t}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_follows_its_cluster_and_another_one_the_copy() {
    let folder = Folder::new("followers");
    let dev = folder.dev(&[]);
    let client = folder.client();
    load::create(&client).await;
    let places = ["first", "second"].map(|name| folder.path().join(name).to_string_lossy().into_owned());
    let [first, second] = &places;
    let follow = |from: &str, to: &str| Follower::start(&folder, from, to);
    let read = |place: &str| {
        let arguments = ["--store", place, "datoms", DATABASE, "aevt", ":item/n"];
        Command::new(annals()).args(arguments).output().expect("annals starts").stdout
    };
    done(&folder, &["clone", "cluster", first]);
    for round in 0..3 {
        // Followers that were killed go on where they were.
        let _followers = [follow("cluster", first), follow(first, second)];
        for n in 0..10 {
            client.transact(DATABASE, &format!("[{{:item/n 1{round}{n}}}]")).await.expect("it is committed");
        }
        let there = done(&folder, &["datoms", DATABASE, "aevt", ":item/n"]);
        let deadline = Instant::now() + crate::server::PATIENCE;
        while read(second) != there.as_bytes() {
            assert!(Instant::now() < deadline, "it does not follow");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    let there = done(&folder, &["datoms", DATABASE, "eavt", "--history"]);
    dev.kill();
    done(&folder, &["verify", second]);
    let copied =
        Command::new(annals()).args(["--store", second, "datoms", DATABASE, "eavt", "--history"]).output();
    assert!(copied.expect("annals starts").stdout == there.as_bytes(), "history and all");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_datom_costs_a_copy_one_small_file_and_an_excision_a_root() {
    let folder = Folder::new("tails");
    let (_dev, client, copy) = (folder.dev(&[]), folder.client(), folder.path().join("copy"));
    load::create(&client).await;
    let place = &copy.to_string_lossy().into_owned();
    let write = async |forms: &str| {
        let _follower = Follower::start(&folder, "cluster", place);
        let t = client.transact(DATABASE, forms).await.expect("it is committed").t;
        followed(&folder, place, t).await;
    };
    done(&folder, &["clone", "cluster", place]);
    let before = &folder.path().join("before").to_string_lossy().into_owned();
    done(&folder, &["clone", place, before]);
    let indexed = files(&folder.path().join("store"));
    write("[{:item/n 1}]").await;
    assert_eq!(files(&folder.path().join("store")), indexed, "the cluster has not indexed");
    let [piece] = &files(&copy.join("tails"))[..] else { panic!("one piece") };
    let mut bytes = std::fs::read(piece).expect("it is there");
    assert!(bytes.len() < 1024);
    let new = "[:find ?n . :in $ $then :where [?e :item/n ?n] (not [$then ?e :item/n])]";
    let then = format!("#annals/db {{:name \"{DATABASE}-2\"}}");
    let across = ["--store", place, "--store", before, "query", DATABASE, new, "--arg", &then];
    let joined = Command::new(annals()).args(across).output().expect("annals starts");
    assert_eq!(joined.stdout, b"1\n", "{}", errors(&joined));

    bytes[40] ^= 1;
    std::fs::write(piece, bytes).expect("it is ours");
    for command in [&["verify", place, "--read-all"][..], &["restore", place, DATABASE, "--as", "part"]] {
        let (code, said) = refused(&folder, command);
        assert!(code != Some(0) && said.contains("/2-2 is corrupt"), "{said}");
    }
    done(&folder, &["verify", place, "--mend"]);

    write("[{:item/n 2}]").await;
    let e = done(&folder, &["query", DATABASE, "[:find ?e . :where [?e :item/n 2]]", "--format", "edn"]);
    write(&format!("[{{:db/excise {e}}}]")).await;
    let excised = files(&copy.join("tails"));
    assert!(excised.iter().all(|piece| piece.ends_with("3-3")), "{excised:?}");
    done(&folder, &["restore", place, DATABASE, "--as", "whole"]);
    assert_eq!(done(&folder, &["log", "whole"]), done(&folder, &["log", DATABASE]));
}
