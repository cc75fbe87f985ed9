//! The entries of a request map. An entry whose value is nil counts as absent.

use annals_edn::{Code, Edn, Error};
use annals_wire::v1;

use crate::Result;
use crate::api::read::request::wire_point;

pub(super) fn optional<'a>(map: &'a Edn, key: &str) -> Option<&'a Edn> {
    map.get(key).filter(|value| !value.is_nil())
}

pub(super) fn required<'a>(map: &'a Edn, key: &str) -> Result<&'a Edn> {
    optional(map, key).ok_or_else(|| Error::new(Code::InvalidArgument, format!("the request has no :{key}")))
}

/// The error for an entry of the wrong type. It omits the value, which can be large or secret.
pub(super) fn expected(key: &str, what: &str) -> Error {
    Error::new(Code::InvalidArgument, format!(":{key} must be {what}"))
}

pub(super) fn string<'a>(map: &'a Edn, key: &str) -> Result<&'a str> {
    required(map, key)?.as_str().ok_or_else(|| expected(key, "a string"))
}

/// An integer of at least `least`.
pub(super) fn integer(map: &Edn, key: &str, least: i64) -> Result<Option<i64>> {
    let check = |value: &Edn| {
        let number = value.as_long().filter(|number| *number >= least);
        number.ok_or_else(|| expected(key, &format!("an integer of at least {least}")))
    };
    optional(map, key).map(check).transpose()
}

/// The elements of a vector, list or set. An absent entry has none.
pub(super) fn elements<'a>(map: &'a Edn, key: &str) -> Result<&'a [Edn]> {
    let Some(value) = optional(map, key) else { return Ok(&[]) };
    value.as_seq().or_else(|| value.as_set()).ok_or_else(|| expected(key, "a vector or a sequence"))
}

pub(super) fn time_point(map: &Edn, key: &str) -> Result<Option<v1::TimePoint>> {
    let invalid = || expected(key, "a t, a transaction id or an instant");
    optional(map, key).map(|value| wire_point(value).ok_or_else(invalid)).transpose()
}

/// `:timeout`, or 0 for the default.
pub(super) fn timeout_ms(map: &Edn) -> Result<u32> {
    Ok(integer(map, "timeout", 0)?.map_or(0, |ms| u32::try_from(ms).unwrap_or(u32::MAX)))
}
