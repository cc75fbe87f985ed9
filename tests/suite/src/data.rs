//! The shared data sets: transaction files next to the repository, loaded in dependency order.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use annals_edn::{Edn, Error, Forms};

/// Maps that one transaction takes.
const BATCH: usize = 1_000;

const MBRAINZ: &[&str] = &[
    "schema",
    "enums",
    "super-enums",
    "artists",
    "areleases",
    "areleases-artists",
    "labels",
    "releases",
    "releases-artists",
];

/// The current time in milliseconds since 1970. It is in this module because tests/wasm replaces the module.
pub(crate) fn now_ms() -> i64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX / 2)
}

/// The folder of shared data, which may not be there.
#[must_use]
pub fn shared() -> PathBuf {
    let beside = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared");
    std::env::var_os("ANNALS_SHARED").map_or_else(beside, PathBuf::from)
}

/// The files of the loaded database `name`, nothing where they are not at hand.
#[must_use]
pub fn files(name: &str) -> Option<Vec<PathBuf>> {
    let folder = shared().join("data").join(name);
    let known = name == "mbrainz" && folder.is_dir();
    known.then(|| MBRAINZ.iter().map(|file| folder.join(file).with_extension("edn")).collect())
}

/// Hands the tx-data of the loaded database `name` to `transact`, a batch at a time; false where it is not at hand.
///
/// # Errors
/// Those of `transact`, and of reading.
pub fn load(name: &str, mut transact: impl FnMut(&Edn) -> Result<(), Error>) -> Result<bool, Error> {
    let Some(files) = files(name) else { return Ok(false) };
    for file in files {
        let text = std::fs::read_to_string(&file).map_err(|error| {
            Error::new(annals_edn::Code::FileNotFound, format!("{}: {error}", file.display()))
        })?;
        let mut forms = Forms::new(&text);
        loop {
            let batch = forms.by_ref().take(BATCH).collect::<Result<Vec<Edn>, Error>>()?;
            if batch.is_empty() {
                break;
            }
            transact(&Edn::vector(batch))?;
        }
    }
    Ok(true)
}
