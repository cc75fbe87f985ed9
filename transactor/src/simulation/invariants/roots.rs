//! Roots are numbered in order, cover an increasing range of committed transactions, and never come from a build of a
//! closed epoch.

use std::collections::BTreeMap;

use crate::machine::Command;
use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    let mut newest = BTreeMap::new();
    for (index, db, build, root) in book.roots() {
        let before = newest.insert(db, root);
        if root.number != before.map_or(0, |before| before.number) + 1 {
            return Err(format!("root {} at {index} does not follow {before:?}", root.number));
        }
        if before.is_some_and(|before| before.covers_t >= root.covers_t) {
            return Err(format!("root {} at {index} covers nothing new", root.number));
        }
        let covered = book.logs.get(&db).and_then(|log| log.get(&root.covers_t));
        if covered.is_none_or(|covered| covered.lineage != root.lineage) {
            return Err(format!("root {} covers t {} of another history", root.number, root.covers_t));
        }
        let opens = |(command, _): &(bytes::Bytes, _)| {
            matches!(Command::decode(command.clone()), Ok(Command::OpenEpoch(_)))
        };
        if book.log.range(build..index).any(|(_, entry)| opens(entry)) {
            return Err(format!("root {} of a build of a closed epoch was let in at {index}", root.number));
        }
    }
    Ok(())
}
