//! A linearizable read sees every transaction observed before it and has the contents of the model at its t, a new
//! transaction is ordered after it, and a rejection reflects a value that was committed between request and response.
//!
//! The history is thus linearizable: the order of t agrees with real time, and explains every result.

use crate::simulation::history::{Answer, Book};

pub(super) fn check(book: &Book) -> Result<(), String> {
    for read in &book.reads {
        let t = read.contents.t;
        if let Some(confirmed) = read.confirmed_t.filter(|confirmed| *confirmed < read.floor) {
            return Err(format!("a quorum confirmed t {confirmed} when t {} was known", read.floor));
        }
        if t < read.floor {
            return Err(format!("a read saw t {t} when t {} was known", read.floor));
        }
        book.compare(read.db, t, &read.contents).map_err(|difference| format!("a read saw {difference}"))?;
    }
    for write in &book.writes {
        match write.answer {
            Some(Answer::Committed { t }) if t <= write.floor => {
                return Err(format!("a new transaction got t {t} when t {} was known", write.floor));
            }
            Some(Answer::Refused { sum, at }) => {
                let log = book.logs.get(&write.db);
                let mut seen = log.into_iter().flat_map(|log| log.range(write.floor..));
                let first = write.floor == 0 && sum == 0;
                if !first && !seen.any(|(_, committed)| committed.at < at && committed.after.sum == sum) {
                    return Err(format!(
                        "{:?} was refused for a sum of {sum}, which was never committed",
                        write.operation
                    ));
                }
            }
            _ => {}
        }
    }
    Ok(())
}
