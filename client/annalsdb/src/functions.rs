//! Rust functions for queries that run in this process.

use std::fmt::Display;

use annals_client::{Code, Edn, Error, Result};
use annals_peer::query::{Datum, functions};

/// Makes `function` callable as `name`, with `arity` arguments, in the queries and subscriptions of every peer and
/// standalone client of this process. The servers of a thin client do not know it.
///
/// The function must be deterministic and should not block: the planner decides how often it is called, in which order
/// and on which threads. An error or a panic fails the query with `FUNCTION_FAILED`. It hides a stored function with the
/// same name, so register it before the first query.
///
/// ```
/// use annalsdb::Edn;
///
/// annalsdb::register_function("app/initial", 1, |args| {
///     let name = args[0].as_str().ok_or("a string was expected")?;
///     Ok::<_, &str>(Edn::string(name.chars().take(1).collect::<String>()))
/// })?;
/// # Ok::<(), annalsdb::Error>(())
/// ```
///
/// # Errors
/// `INVALID_ARGUMENT` if `name` has no namespace or is taken, or if 1,024 functions are registered.
pub fn register_function<E: Display>(
    name: &str,
    arity: usize,
    function: impl Fn(&[Edn]) -> Result<Edn, E> + Send + Sync + 'static,
) -> Result<()> {
    let shown = name.to_owned();
    functions::register(name, arity..=arity, move |args| {
        let failed = |why: &dyn Display| {
            Error::new(Code::FunctionFailed, format!("{shown} failed: {why}")).with("function", &shown)
        };
        let args: Vec<Edn> = args.iter().map(Datum::to_edn).collect();
        Datum::from_edn(&function(&args).map_err(|why| failed(&why))?).map_err(|why| failed(&why.message()))
    })
}
