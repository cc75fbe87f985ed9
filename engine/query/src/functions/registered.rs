//! Functions that the embedding program provides. They continue the table of scalar functions, for the whole process.

use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, OnceLock, PoisonError};

use annals_edn::{Code, Error, Symbol};

use super::scalar::{Entry, Eval};
use super::{CallResult, Function, names};
use crate::values::datum::Datum;

/// The maximum number of registered functions.
const MAX_FUNCTIONS: usize = 1024;

/// Filled from the start, and never changed, so that a call needs no lock.
static ENTRIES: [OnceLock<&Entry>; MAX_FUNCTIONS] = [const { OnceLock::new() }; MAX_FUNCTIONS];
static REGISTERING: Mutex<()> = Mutex::new(());

/// Makes `function` callable as `name` in every later query of this process. It must be deterministic: the planner
/// decides how often it is called, in which order and on which threads. A panic fails the call like an error.
///
/// # Errors
/// `INVALID_ARGUMENT` if `name` has no namespace or is taken, or if 1,024 functions are registered.
pub fn register(
    name: &str,
    arity: RangeInclusive<usize>,
    function: impl Fn(&[Datum]) -> CallResult + Send + Sync + 'static,
) -> Result<(), Error> {
    let invalid = |why: &str| Error::new(Code::InvalidArgument, format!("cannot register {name:?}: {why}"));
    let form = annals_edn::read_one(name).ok();
    let symbol = form.as_ref().and_then(|form| form.as_symbol()).filter(|symbol| is_available(symbol, name));
    let symbol = symbol.ok_or_else(|| {
        invalid("the name must be a symbol in your own namespace").hint("for example app/slug")
    })?;
    let _only_one = REGISTERING.lock().unwrap_or_else(PoisonError::into_inner);
    if Function::named(symbol).is_ok() {
        return Err(invalid("a function with this name exists").hint("register each function once"));
    }
    let slot = ENTRIES.get(entries().count()).ok_or_else(|| invalid("there are too many functions"))?;
    let name: &str = name.to_owned().leak();
    let guarded = move |args: &[Datum]| {
        catch_unwind(AssertUnwindSafe(|| function(args))).unwrap_or_else(|_| {
            Err(Error::new(Code::FunctionFailed, format!("{name} panicked")).with("function", name))
        })
    };
    let eval = Eval::Registered(Box::leak(Box::new(guarded)));
    slot.get_or_init(|| Box::leak(Box::new(Entry { name, arity: arity.into_inner(), eval })));
    Ok(())
}

/// Whether this process has registered a function.
#[must_use]
pub fn has_registered() -> bool {
    ENTRIES[0].get().is_some()
}

/// Whether `text` is exactly `symbol`, in a namespace that is not an alias of the built-in functions.
fn is_available(symbol: &Symbol, text: &str) -> bool {
    symbol.as_str() == text && symbol.namespace().is_some() && names::plain(text) == text
}

/// The registered functions, in order.
pub(super) fn entries() -> impl Iterator<Item = &'static Entry> {
    ENTRIES.iter().map_while(|slot| slot.get().copied())
}

/// The function at a position of [`entries`].
pub(super) fn at(position: usize) -> &'static Entry {
    ENTRIES[position].get().expect("only a registered function has a position")
}
