//! The in-process conformance runner of tests/suite as a WebAssembly module, which conformance.mjs drives.
//!
//! The driver writes text at [`input`] and calls a function, which returns the length of the text at [`output`].

#![cfg(target_family = "wasm")]
#![expect(unsafe_code, reason = "exports need `no_mangle`; there is no unsafe block")]

mod data;

#[path = "../../suite/src"]
#[expect(dead_code, reason = "other systems under test use the rest")]
mod suite {
    pub mod case;
    pub mod columns;
    pub mod engine;
    pub mod names;
    pub mod runner;
    pub mod shape;
    pub mod system;
}

use std::cell::RefCell;
use std::sync::{Arc, LazyLock};

use annals_edn::{Edn, read_one};
use suite::case::Case;
use suite::engine::Engine;
use suite::runner::{Failure, Outcome, run_case};
use suite::{case, columns, names, shape, system};

thread_local! {
    static INPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static OUTPUT: RefCell<String> = const { RefCell::new(String::new()) };
    static CASES: RefCell<Vec<Case>> = const { RefCell::new(Vec::new()) };
}

/// Allocates `len` bytes for the next input, and returns their address.
#[unsafe(no_mangle)]
pub extern "C" fn input(len: usize) -> *mut u8 {
    std::panic::set_hook(Box::new(|panic| OUTPUT.set(panic.to_string())));
    INPUT.set(vec![0; len]);
    INPUT.with_borrow_mut(Vec::as_mut_ptr)
}

/// The address of the latest output.
#[unsafe(no_mangle)]
pub extern "C" fn output() -> *const u8 {
    OUTPUT.with_borrow(|text| text.as_ptr())
}

/// The length of the latest output, which after a trap is the panic message.
#[unsafe(no_mangle)]
pub extern "C" fn output_len() -> usize {
    OUTPUT.with_borrow(String::len)
}

/// Sets the current time, in milliseconds since 1970.
#[unsafe(no_mangle)]
pub extern "C" fn set_clock(now_ms: i64) {
    data::NOW_MS.set(now_ms);
}

/// Appends the input to the files of the preloaded database.
#[unsafe(no_mangle)]
pub extern "C" fn add_data() -> usize {
    data::FILES.with_borrow_mut(|files| files.push(take_input()));
    set_output(String::new())
}

/// Reads `[differences cases]`. Outputs the ids of the cases that can run without a JVM, one per line.
#[unsafe(no_mangle)]
pub extern "C" fn load_cases() -> usize {
    let form = read_one(&take_input()).expect("the input is EDN");
    let Some([differences, cases]) = form.as_seq() else { panic!("the input is not a pair") };
    let read = |form: &Edn| {
        let mut case = Case::of(form).expect("the case is valid");
        let mut differences = differences.as_map().unwrap_or_default().iter();
        if let Some((_, difference)) = differences.find(|(id, _)| id.as_str() == Some(&case.id)) {
            case.replace(difference.get("annals").expect("a difference has results"))
                .expect("the steps exist");
        }
        case
    };
    CASES.set(cases.as_seq().expect("a vector").iter().map(read).filter(|case| !case.datomic_only).collect());
    set_output(CASES.with_borrow(|cases| cases.iter().map(|case| format!("{}\n", case.id)).collect()))
}

/// Runs case number `at` of those loaded: in mode 0 from novelty, in mode 1 from an index, and in mode 2 as
/// subscriptions. Outputs `passed`, `skipped`, `not applicable` or the failure.
#[unsafe(no_mangle)]
pub extern "C" fn run(at: usize, mode: usize) -> usize {
    static ENGINES: LazyLock<[Engine; 3]> = LazyLock::new(|| {
        [Engine::default(), Engine::that_indexes(), Engine::that_subscribes(Arc::default())]
    });
    let case = CASES.with_borrow(|cases| cases[at].clone());
    if (mode == 1 && case.unindexed) || (mode != 0 && case.database.is_some()) {
        return set_output("not applicable".to_owned());
    }
    set_output(String::new());
    set_output(match run_case(&ENGINES[mode], &case, &mut |_, _| {}) {
        Outcome::Passed => "passed".to_owned(),
        Outcome::Skipped => "skipped".to_owned(),
        Outcome::Failed(Failure { step, asked, expected, got }) => {
            format!("step {step}: {asked:.1000}\n  expected {expected:.1000}\n  got      {got:.1000}")
        }
    })
}

fn take_input() -> String {
    String::from_utf8(INPUT.take()).expect("the input is UTF-8")
}

fn set_output(text: String) -> usize {
    OUTPUT.set(text);
    output_len()
}
