//! The directory after interrupted writes, corruption and misuse.

use tempfile::{TempDir, tempdir};

use super::*;

fn write(record: &'static str, is_snapshot: bool, dequeue: &[u8]) -> StoreWrite {
    let dequeue = dequeue.iter().map(|id| Bytes::from(vec![*id; ID_BYTES])).collect();
    StoreWrite { record: record.into(), is_snapshot, dequeue, ..StoreWrite::default() }
}

/// The entries "a", "b" and "c", and two records, of which the second removes "a".
fn filled() -> TempDir {
    let directory = tempdir().unwrap();
    let (mut store, _) = Store::open(directory.path(), "shop").unwrap();
    for (id, entry) in [(1, "a"), (2, "b"), (3, "c")] {
        store.enqueue(&[id; ID_BYTES], entry.as_bytes()).unwrap();
    }
    store.write(&write("first", true, &[])).unwrap();
    store.write(&write("second", false, &[1])).unwrap();
    directory
}

/// The records and the entries as text.
fn contents(directory: &TempDir) -> Result<String> {
    let (_, Contents { read, damage }) = Store::open(directory.path(), "shop")?;
    let text = |parts: Vec<Bytes>| String::from_utf8(parts.join(&b' ')).unwrap();
    let damage = damage.map(|error| format!(" {}", error.code().as_str())).unwrap_or_default();
    Ok(format!("{} / {}{damage}", text(read.records), text(read.entries)))
}

#[test]
fn a_record_and_its_removals_are_written_together_or_not_at_all() {
    let directory = filled();
    assert_eq!(contents(&directory).unwrap(), "first second / b c");
    let path = directory.path().join("records");
    let whole = fs::read(&path).unwrap();
    let first = 16 + 4 + "first".len();
    for tail in (first..whole.len()).map(|end| &whole[first..end]).chain([&[0; 100][..]]) {
        fs::write(&path, [&whole[..first], tail].concat()).unwrap();
        assert_eq!(contents(&directory).unwrap(), "first / a b c");
    }
    Store::open(directory.path(), "shop").unwrap().0.write(&write("third", false, &[2])).unwrap();
    assert_eq!(contents(&directory).unwrap(), "first third / a c");
}

#[test]
fn a_torn_entry_is_dropped_and_reported() {
    let directory = filled();
    let path = directory.path().join("queue");
    let whole = fs::read(&path).unwrap();
    for end in whole.len() / 3 * 2 + 1..whole.len() {
        fs::write(&path, &whole[..end]).unwrap();
        assert_eq!(contents(&directory).unwrap(), "first second / b DATA_LOSS");
    }
    Store::open(directory.path(), "shop").unwrap().0.enqueue(&[4; ID_BYTES], b"d").unwrap();
    assert_eq!(contents(&directory).unwrap(), "first second / b d");
}

#[test]
fn every_corrupt_byte_is_reported_and_the_queue_is_left_as_it_is() {
    let directory = filled();
    for name in ["queue", "records"] {
        let path = directory.path().join(name);
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut corrupt = whole.clone();
            corrupt[at] ^= 0x40;
            fs::write(&path, &corrupt).unwrap();
            match name {
                "queue" => assert_eq!(contents(&directory).unwrap_err().code(), Code::DataLoss),
                _ => assert!(contents(&directory).unwrap().ends_with("/ a b c DATA_LOSS")),
            }
            assert_eq!(fs::read(&path).unwrap(), corrupt);
        }
        fs::write(&path, whole).unwrap();
    }
}

#[test]
fn removed_entries_stay_removed_if_the_queue_is_not_compacted_after_a_snapshot() {
    let directory = filled();
    let (path, obstacle) = (directory.path().join("queue"), directory.path().join("queue.new"));
    let size = fs::metadata(&path).unwrap().len();
    fs::create_dir(&obstacle).unwrap();
    let failed = Store::open(directory.path(), "shop").unwrap().0.write(&write("third", true, &[2]));
    assert_eq!(failed.unwrap_err().code(), Code::Storage);
    assert_eq!(contents(&directory).unwrap(), "third / c");
    fs::remove_dir(&obstacle).unwrap();
    Store::open(directory.path(), "shop").unwrap().0.write(&write("fourth", true, &[])).unwrap();
    assert_eq!(contents(&directory).unwrap(), "fourth / c");
    assert_eq!(fs::metadata(&path).unwrap().len(), size / 3);
}

#[test]
fn a_directory_that_is_in_use_foreign_or_newer_is_rejected() {
    let directory = filled();
    let code = |database| Store::open(directory.path(), database).err().map(|error| error.code());
    let open = Store::open(directory.path(), "shop").unwrap();
    assert_eq!(code("shop"), Some(Code::DataDirLocked));
    drop(open);
    assert_eq!(code("garden"), Some(Code::DataDirInvalid));
    fs::write(directory.path().join("format"), "annals replica 2\n").unwrap();
    assert_eq!(code("shop"), Some(Code::FormatUnsupported));
    fs::remove_file(directory.path().join("format")).unwrap();
    assert_eq!(code("shop"), Some(Code::DataDirInvalid));
}

#[test]
fn a_closed_store_is_unlocked_while_a_child_process_still_has_the_file() {
    let directory = filled();
    let (store, _) = Store::open(directory.path(), "shop").unwrap();
    let _inherited = store.lock.try_clone().unwrap();
    assert_eq!(contents(&directory).unwrap_err().code(), Code::DataDirLocked);
    drop(store);
    assert!(contents(&directory).is_ok());
}
