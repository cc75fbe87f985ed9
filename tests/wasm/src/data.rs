//! Replaces the module `data` of tests/suite. WebAssembly has no files and no clock, so the driver supplies both.

use std::cell::{Cell, RefCell};

use annals_edn::{Edn, Error, Forms};

/// The number of forms in one transaction.
const BATCH: usize = 1_000;

thread_local! {
    /// The contents of the files of the preloaded database, in order.
    pub static FILES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    pub static NOW_MS: Cell<i64> = const { Cell::new(0) };
}

pub fn now_ms() -> i64 {
    NOW_MS.get()
}

/// Passes the preloaded database to `transact` in batches. Returns false if the driver has supplied none.
pub fn load(_name: &str, mut transact: impl FnMut(&Edn) -> Result<(), Error>) -> Result<bool, Error> {
    let files = FILES.take();
    for text in &files {
        for batch in Forms::new(text).collect::<Result<Vec<Edn>, Error>>()?.chunks(BATCH) {
            transact(&Edn::vector(batch.to_vec()))?;
        }
    }
    Ok(!files.is_empty())
}
