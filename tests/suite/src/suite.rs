//! Runs case files against a system and reports the passed, failed and pending cases.

use std::fmt::Write;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use annals_db::segment::Hash;

use crate::case::{Case, read_cases};
use crate::differences::Differences;
use crate::pending::Pending;
use crate::runner::{Failure, Outcome, run_case};
use crate::system::{Feature, System};
use crate::{data, harness};

/// How long a case may take before it counts as hung.
const CASE_TIMEOUT: Duration = Duration::from_secs(20);
/// Stack of the thread that runs a case, so that a deep recursion shows as a failure of the engine and not of the runner.
const STACK_BYTES: usize = 16 << 20;
/// Characters of an answer that a report shows.
const SHOWN: usize = 4_000;

/// The directories of the cases that write their own data.
pub const SELF_CONTAINED: &[&str] = &["oracle", "annals"];
/// The directories of the cases that need a data set from outside the repository.
pub const EXTERNAL: &[&str] = &["mbrainz"];

/// Which cases run, and how.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// only the case of this id, each step printed
    pub only: Option<String>,
    /// Runs about one case in this many. A hash of the id decides, so every run has the same sample.
    pub sample: Option<NonZeroU64>,
    /// the cases that must fail
    pub pending: Pending,
    /// the cases that are answered otherwise than recorded
    pub differences: Differences,
    /// the cases whose results in the native dialect differ from those in the compatible one
    pub native: Differences,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// cases that passed
    pub passed: Vec<String>,
    /// pending cases that failed as they must
    pub pending: Vec<(String, Failure)>,
    /// cases that failed and are not pending
    pub failed: Vec<(String, Failure)>,
    /// pending cases that passed
    pub surprising: Vec<String>,
    /// cases that only the oracle can run, or whose data is not at hand
    pub skipped: Vec<String>,
}

impl Selection {
    /// All cases, or the one in `ANNALS_CASE`. The file `failing` of tests/conformance lists those that must fail.
    pub fn all(failing: &str) -> Selection {
        Selection {
            only: std::env::var("ANNALS_CASE").ok(),
            sample: None,
            pending: Pending::read(&directory().join(failing)).expect("the list of pending cases"),
            differences: Differences::read(&directory().join("differences.edn"))
                .expect("the list of differences"),
            native: Differences::read(&directory().join("native-dialect.edn")).expect("the native results"),
        }
    }

    /// The same for a system with the compatible dialect, which must give the recorded results.
    #[must_use]
    pub fn compatible(self) -> Selection {
        Selection { native: Differences::default(), ..self }
    }

    /// The same, but only the sample of `ANNALS_SAMPLE` if that is set.
    pub fn sampled(failing: &str) -> Selection {
        let sample = std::env::var("ANNALS_SAMPLE").ok();
        let sample = sample.map(|text| text.parse().expect("ANNALS_SAMPLE is a positive number"));
        Selection { sample, ..Selection::all(failing) }
    }

    /// Runs the selected cases of `directories`, and panics if one has the wrong result or none passes.
    pub fn check(&self, system: Arc<dyn System>, directories: &[&str]) {
        let tally = run_files(system, &case_files(directories), self).expect("the case files");
        assert!(tally.is_good(), "cases failed, or passed although pending; see above");
        assert!(
            self.only.is_some() || !tally.passed.is_empty(),
            "no case ran; ANNALS_SAMPLE may be too large"
        );
    }

    fn includes(&self, id: &str) -> bool {
        let hash = u64::from_le_bytes(*Hash::of(id.as_bytes()).0.first_chunk().expect("a hash is longer"));
        self.only.as_ref().map_or(self.sample.is_none_or(|sample| hash % sample == 0), |only| only == id)
    }
}

impl Tally {
    /// True when nothing failed that must pass and nothing passed that is pending.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.failed.is_empty() && self.surprising.is_empty()
    }

    /// The pending list that fits this run: reasons are kept, a new one says how the case failed.
    #[must_use]
    pub fn new_pending(&self, old: &Pending) -> Pending {
        let mut pending = Pending::default();
        for (case, failure) in self.pending.iter().chain(&self.failed) {
            let how =
                || format!("step {}: {}", failure.step, failure.got.chars().take(90).collect::<String>());
            pending.set(case, &old.reason(case).map_or_else(how, str::to_owned));
        }
        pending
    }

    fn count(&mut self, case: &Case, outcome: Outcome, is_pending: bool) {
        let id = case.id.clone();
        match (outcome, is_pending) {
            (Outcome::Skipped, _) => {
                harness::skip(&format!("case {id}: its data set is not available"));
                self.skipped.push(id);
            }
            (Outcome::Passed, false) => self.passed.push(id),
            (Outcome::Passed, true) => self.surprising.push(id),
            (Outcome::Failed(failure), false) => self.failed.push((id, failure)),
            (Outcome::Failed(failure), true) => self.pending.push((id, failure)),
        }
    }

    fn add(&mut self, other: Tally) {
        self.passed.extend(other.passed);
        self.pending.extend(other.pending);
        self.failed.extend(other.failed);
        self.surprising.extend(other.surprising);
        self.skipped.extend(other.skipped);
    }

    fn line(&self) -> String {
        format!(
            "{} passed, {} failed, {} pending, {} pending but passed, {} skipped",
            self.passed.len(),
            self.failed.len(),
            self.pending.len(),
            self.surprising.len(),
            self.skipped.len()
        )
    }
}

/// The directory tests/conformance.
pub fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../conformance")
}

/// The case files in these directories of tests/conformance.
pub fn case_files(directories: &[&str]) -> Vec<PathBuf> {
    let all = directories.iter().flat_map(|name| harness::files(directory().join(name)));
    all.filter(|path| path.extension().is_some_and(|end| end == "edn")).collect()
}

/// Whether the data of the [`EXTERNAL`] cases is available. If it is not, reports the calling test as skipped.
pub fn has_external_data() -> bool {
    let is_available = data::files("mbrainz").is_some();
    if !is_available {
        harness::skip_test(
            "the MusicBrainz sample is missing: set ANNALS_SHARED to a directory with data/mbrainz",
        );
    }
    is_available
}

/// Runs the cases of `files` and prints a line a file, then each failure with step, expected and got.
///
/// # Errors
/// A message for a file that is no case file.
pub fn run_files(system: Arc<dyn System>, files: &[PathBuf], selection: &Selection) -> Result<Tally, String> {
    let mut total = Tally::default();
    for file in files {
        let tally = run_file(&system, file, selection)?;
        println!("{}: {}", file.file_name().unwrap_or_default().to_string_lossy(), tally.line());
        total.add(tally);
    }
    println!("all: {}", total.line());
    print!("{}", failures_text(&total));
    Ok(total)
}

fn failures_text(tally: &Tally) -> String {
    let mut text = String::new();
    let cut = |shown: &str| shown.chars().take(SHOWN).collect::<String>();
    for (case, failure) in &tally.failed {
        let Failure { step, asked, expected, got } = failure;
        let _ = writeln!(text, "\nFAILED {case}, step {step}: {}", cut(asked));
        let _ = writeln!(text, "  expected {}\n  got      {}", cut(expected), cut(got));
    }
    for case in &tally.surprising {
        let _ = writeln!(text, "\nPASSED although pending: {case}; take it out of pending.edn");
    }
    text
}

fn run_file(system: &Arc<dyn System>, file: &Path, selection: &Selection) -> Result<Tally, String> {
    let mut tally = Tally::default();
    for mut case in read_cases(file)? {
        selection.differences.apply(&mut case)?;
        selection.native.apply(&mut case)?;
        if !selection.includes(&case.id) {
            continue;
        }
        let missing = |feature| !system.offers(feature) && case.needs(feature);
        if case.datomic_only || missing(Feature::Unindexed) {
            tally.skipped.push(case.id);
            continue;
        }
        let outcome = run_guarded(system, &case, selection.only.is_some());
        tally.count(&case, outcome, selection.pending.reason(&case.id).is_some());
    }
    Ok(tally)
}

/// Runs a case in a thread of its own; one that hangs is left behind.
fn run_guarded(system: &Arc<dyn System>, case: &Case, verbose: bool) -> Outcome {
    // The first use of a data set loads it, which is not part of the case. The case reports an error of the load.
    drop(case.database.as_ref().map(|name| system.open(name)));
    let (done, result) = mpsc::channel();
    let (system, moved) = (Arc::clone(system), case.clone());
    let run = move || {
        let mut trace = |step: &annals_edn::Edn, answer: &str| {
            if verbose {
                println!("{step}\n  => {answer}");
            }
        };
        // The receiver is gone when the case took too long.
        let _ = done.send(run_case(&*system, &moved, &mut trace));
    };
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run);
    thread.map_err(|error| error.to_string()).expect("a thread starts");
    let hung = || Outcome::Failed(Failure::before_steps(format!("no answer within {CASE_TIMEOUT:?}")));
    result.recv_timeout(CASE_TIMEOUT).unwrap_or_else(|_| hung())
}
