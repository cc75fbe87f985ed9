//! Media types: that of a request's body, and the choice of the response's.

use std::cmp::Reverse;

use annals_edn::{Code, Error};
use annals_server::front_end::{Head, with_status};
use http::StatusCode;
use http::header::{ACCEPT, CONTENT_TYPE};

use crate::Result;

/// Further entries of `Accept` are ignored.
const RANGES_MAX: usize = 64;

/// One entry of `Accept`.
struct MediaRange<'a> {
    /// `type/subtype`, `type/*` or `*/*`.
    name: &'a str,
    /// From 0, which is unacceptable, to 1000.
    quality: u16,
}

/// The media type of the request's body, without parameters and in the case in which it was sent.
#[must_use]
pub fn content_type(head: &Head) -> Option<&str> {
    head.headers.get(CONTENT_TYPE)?.to_str().ok().map(essence).filter(|name| !name.is_empty())
}

/// Whether the request's body has the media type `name`.
#[must_use]
pub fn is_type(head: &Head, name: &str) -> bool {
    content_type(head).is_some_and(|given| given.eq_ignore_ascii_case(name))
}

/// The type among `offered` that the request's `Accept` header prefers. Without a preference, it is the first.
///
/// # Errors
/// `INVALID_ARGUMENT` with status 406 if none is acceptable.
pub fn negotiate(head: &Head, offered: &[&'static str]) -> Result<&'static str> {
    let lines = head.headers.get_all(ACCEPT).into_iter().filter_map(|line| line.to_str().ok());
    preferred(lines, offered).ok_or_else(|| {
        let error =
            Error::new(Code::InvalidArgument, "the Accept header excludes every format of this response")
                .hint(format!("accept one of {}", offered.join(", ")));
        with_status(error, StatusCode::NOT_ACCEPTABLE)
    })
}

/// The most specific range that matches a type determines its quality. Among types of equal quality, a more specific
/// range wins, then an earlier range, and then an earlier type.
fn preferred<'a>(lines: impl Iterator<Item = &'a str>, offered: &[&'static str]) -> Option<&'static str> {
    let entries = lines.flat_map(|line| line.split(','));
    let ranges: Vec<MediaRange<'_>> = entries.filter_map(MediaRange::parse).take(RANGES_MAX).collect();
    if ranges.is_empty() {
        return offered.first().copied();
    }
    let rank = |name: &str| {
        let matches = ranges.iter().enumerate();
        let matches =
            matches.filter_map(|(at, range)| Some((range.specificity(name)?, Reverse(at), range.quality)));
        let (specificity, at, quality) = matches.max()?;
        (quality > 0).then_some((quality, specificity, at))
    };
    let ranked = offered.iter().filter_map(|name| Some((rank(essence(name))?, *name)));
    ranked.min_by_key(|(rank, _)| Reverse(*rank)).map(|(_, name)| name)
}

impl<'a> MediaRange<'a> {
    fn parse(entry: &'a str) -> Option<MediaRange<'a>> {
        let mut parameters = entry.split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
        let quality = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("q"));
        let quality = quality.and_then(|(_, value)| value.trim().parse::<f32>().ok()).unwrap_or(1.0);
        let range =
            MediaRange { name: essence(entry), quality: (quality.clamp(0.0, 1.0) * 1000.0).round() as u16 };
        (!range.name.is_empty()).then_some(range)
    }

    /// `None` if the range does not include the type `name`.
    fn specificity(&self, name: &str) -> Option<u8> {
        match self.name.strip_suffix('*') {
            Some("" | "*/") => Some(0),
            Some(prefix) => name.get(..prefix.len())?.eq_ignore_ascii_case(prefix).then_some(1),
            None => name.eq_ignore_ascii_case(self.name).then_some(2),
        }
    }
}

/// A media type without its parameters.
fn essence(media_type: &str) -> &str {
    media_type.split_once(';').map_or(media_type, |(name, _)| name).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quality_then_specificity_then_order_decide() {
        let offered = ["application/json", "application/edn", "text/csv; charset=utf-8"];
        for (accept, expected) in [
            ("", Some(0)),
            ("text/html, */*;q=0.8", Some(0)),
            ("text/html, *; q=.2", Some(0)),
            ("Application/EDN, application/json", Some(1)),
            ("*/*, application/edn", Some(1)),
            ("application/json;q=0.5, text/*", Some(2)),
            ("application/*, application/json;q=0", Some(1)),
            ("text/html", None),
            ("*/*;q=0", None),
        ] {
            assert_eq!(preferred([accept].into_iter(), &offered), expected.map(|at| offered[at]), "{accept}");
        }
    }
}
