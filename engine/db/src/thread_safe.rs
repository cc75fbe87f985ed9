//! A shortcut for the compiler's proofs that a type is `Send` and `Sync`.

/// Implements `Send` and `Sync` for a struct, after checking that every field has them. It does not compile if a field
/// is not listed.
///
/// The compiler would derive both traits, but it repeats that proof through all nested types for each async method
/// whose future holds the struct. For a few large types, those proofs were a third of the time to compile a server.
#[doc(hidden)]
#[macro_export]
macro_rules! thread_safe {
    ($name:ident: $($field:ident),+) => {
        #[allow(unsafe_code)]
        const _: () = {
            fn check<T: Send + Sync>(_: &T) {}
            let _: fn(&$name) = |$name { $($field),+ }| { $(check($field);)+ };
            // SAFETY: the exhaustive pattern above proves it for every field.
            unsafe impl Send for $name {}
            // SAFETY: likewise.
            unsafe impl Sync for $name {}
        };
    };
}
