//! A linearizable read sees every transaction observed before it, a new transaction is ordered after it, and a
//! rejection reflects a value that was committed between request and response.

use crate::simulation::history::{Answer, Book};

pub(super) fn check(book: &Book) -> Result<(), String> {
    for read in &book.reads {
        if read.t < read.floor {
            return Err(format!("a read saw t {} when t {} was known", read.t, read.floor));
        }
        let there = book.logs.get(&read.db).and_then(|log| log.get(&read.t));
        let sum = there.map_or(0, |committed| committed.sum);
        if sum != read.sum || (there.is_none() && read.t > 0) {
            return Err(format!("a read saw {} at t {}, where the sum is {sum}", read.sum, read.t));
        }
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
                if !first && !seen.any(|(_, committed)| committed.at < at && committed.sum == sum) {
                    return Err(format!(
                        "{} was refused for a sum of {sum}, which was never committed",
                        write.text
                    ));
                }
            }
            _ => {}
        }
    }
    Ok(())
}
