//! Backup, restore and recovery of a standalone store, from the command line.

use std::fs;
use std::path::PathBuf;

use annals_suite::harness::{Cli, Folder, errors, files};

const TEXTS: &str = "[:find [?t ...] :where [1 :text ?t]]";

/// A working directory. Its store `data` has the database `notes`, with the texts "a" at t 1 and "b" at t 2.
struct Home {
    shell: Cli,
    _folder: Folder,
}

impl Home {
    fn new() -> Home {
        let folder = Folder::empty();
        let home = Home { shell: folder.shell(), _folder: folder };
        home.ok("--store data db create notes --schema-flexibility read");
        home.write("data", "notes", &["a", "b"]);
        home
    }

    fn ok(&self, line: &str) -> String {
        self.shell.ok(line)
    }

    fn fails(&self, line: &str, expected: &str) {
        self.shell.fails(line, expected);
    }

    /// Commits each text as a log entry of its own.
    fn write(&self, store: &str, database: &str, texts: &[&str]) {
        for text in texts {
            self.shell.write("tx.edn", format!("[{{:db/id 1 :text {text:?}}}]"));
            self.ok(&format!("--store {store} transact {database} tx.edn"));
        }
    }

    /// The texts in the history of a database, which may be followed by options.
    fn texts(&self, store: &str, database: &str) -> String {
        let output = self.ok(&format!("--store {store} query {database} --history --format edn '{TEXTS}'"));
        let mut texts: Vec<char> = output.chars().filter(char::is_ascii_lowercase).collect();
        texts.sort_unstable();
        texts.into_iter().collect()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.shell.path().join(name)
    }

    fn entry(&self, position: u64) -> PathBuf {
        self.path(&format!("data/logs/notes/entries/{position:020}"))
    }
}

#[test]
fn a_backup_restores_into_a_standalone_store() {
    let home = Home::new();
    home.ok("--store data gc");
    home.write("data", "notes", &["c"]);
    home.ok("--store data db create empty");
    assert!(home.ok("--store data backup notes one").starts_with("notes up to t 3 is in one"));
    assert_eq!(home.ok("--store data backup --all all").lines().count(), 1);

    home.ok("--store new restore one notes");
    assert_eq!(home.ok("--store new log notes"), home.ok("--store data log notes"));
    home.fails("--store new restore one notes", "DB_EXISTS");
    home.fails("--store new restore one notes --as Notes", "differs only in case");
    home.fails("--store one restore all notes --as other", "read-only");
    home.ok("--store new restore all notes --as then --t 1");
    home.ok("--store new fork notes fork");
    home.write("new", "then", &["x"]);
    home.write("new", "fork", &["y"]);
    home.ok("--store new db delete notes");
    home.ok("--store new gc --retain 0s");
    assert_eq!([home.texts("new", "then"), home.texts("new", "fork")], ["ax", "abcy"]);
    home.ok("verify new");
}

#[test]
fn a_store_with_a_lost_entry_is_recovered_up_to_that_entry() {
    for is_empty in [false, true] {
        let home = Home::new();
        home.write("data", "notes", &["c"]);
        home.ok("clone data backup");
        home.write("data", "notes", &["d"]);
        if is_empty { fs::write(home.entry(4), "") } else { fs::remove_file(home.entry(4)) }.unwrap();

        home.fails("--store data log notes", "intact up to t 2");
        home.fails("--store data log notes --as-of 3", "DATA_LOSS");
        assert_eq!(home.texts("data", "notes --as-of 2"), "ab");
        home.fails("clone data rescue", "rescue now has everything that precedes the loss");
        assert_eq!(home.texts("rescue", "notes"), "ab");
        home.fails("--store data restore data notes --as early", "'--t 2' restores");
        home.ok("--store data restore data notes --as early --t 2");
        assert_eq!(home.texts("data", "early"), "ab");

        home.fails("verify data --repair", "--from");
        home.fails("verify data --repair --from rescue", "not repaired");
        home.ok("verify data --repair --from backup");
        home.write("data", "notes", &["e"]);
        assert_eq!(home.texts("data", "notes"), "abcde");
    }
}

#[test]
fn a_lost_segment_is_repaired_from_a_backup() {
    let home = Home::new();
    home.ok("--store data gc");
    home.ok("clone data backup");
    fs::write(&files(home.path("data/seg"))[0], "garbage").unwrap();
    assert!(!home.shell.output("verify data").status.success());
    home.ok("verify data --repair --from backup");
    assert_eq!(home.texts("data", "notes"), "ab");
}

#[test]
fn verify_fails_for_conflict_copies_and_missing_logs() {
    let home = Home::new();
    let copy = home.entry(3).with_extension("sync-conflict-20260131-101500-ABCDEFG");
    fs::copy(home.entry(3), &copy).unwrap();
    home.fails("verify data", "is a conflict copy");
    fs::remove_file(copy).unwrap();
    home.ok("--store data gc");
    fs::remove_dir_all(home.path("data/logs/notes")).unwrap();
    home.fails("verify data", "unowned segments");
    home.fails("--store data gc --retain 0s", "--delete-unowned");
    home.fails("--store data db create notes", "DATA_LOSS");
    home.ok("--store data gc --delete-unowned");
    home.ok("verify data");
    home.ok("--store data db create notes");
}

#[test]
fn a_log_that_is_out_of_date_is_neither_written_nor_copied_as_complete() {
    let home = Home::new();
    let old = [1, 2].map(|position| (home.entry(position), fs::read(home.entry(position)).unwrap()));
    home.ok("--store data gc");
    fs::remove_dir_all(home.path("data/logs/notes/roots")).unwrap();
    old.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    for command in ["transact notes tx.edn", "db delete notes", "backup notes backup", "fork notes fork"] {
        home.fails(&format!("--store data {command}"), "roots/00000000000000000001 is missing");
    }
    home.fails("clone data clone", "roots/00000000000000000001 is missing");
    assert_eq!(home.texts("data", "notes --as-of 1"), "a");
    home.ok("--store data gc --delete-unowned");
    home.write("data", "notes", &["c"]);
    assert_eq!(home.texts("data", "notes"), "ac");
}

#[test]
fn a_commit_after_one_from_the_future_gives_a_warning() {
    use annals_db::Context;
    use annals_store::standalone::{Config, Standalone};

    let home = Home::new();
    let warnings = || errors(&home.shell.output("--store data transact notes tx.edn"));
    assert_eq!(warnings(), "");
    let store = Standalone::open(&annals_store::url_of(&home.path("data")), &Config::default());
    let mut log = store.unwrap().unwrap().log("notes").unwrap();
    let in_2100 = 4_102_444_800_000;
    let context = Context { now: in_2100, ..Context::default() };
    let body =
        annals_db::transact(&log.tip().unwrap().db.fork(), &annals_edn::read_one("[]").unwrap(), &context);
    log.append(&[body.unwrap()]).unwrap();
    assert!(warnings().contains("ahead of this host's clock"));
}
