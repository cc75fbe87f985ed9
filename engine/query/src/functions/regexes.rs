//! Regular expression functions, which match in linear time. A pattern is a `#"…"` literal, a result of `re-pattern`,
//! or a string.

use std::cell::RefCell;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use annals_db::Value;
use annals_edn::{Code, Error};
use regex::{Captures, Regex, RegexBuilder};

use super::java_regex::translated;
use super::refusal::{MAX_PARTS, too_large, wrong};
use super::size::take_part;
use super::text::{self, text};
use super::text_builder::TextBuilder;
use crate::functions::CallResult;
use crate::governor::weighted_cache::WeightedCache;
use crate::values::datum::Datum;

/// The maximum size of a compiled pattern in bytes.
const MAX_COMPILED_BYTES: usize = 1 << 20;

/// The number of small patterns that each thread caches.
const MAX_KEPT: usize = 32;
/// The maximum size of a small pattern as written, and compiled.
const SMALL_TEXT_BYTES: usize = 1 << 10;
const SMALL_COMPILED_BYTES: usize = 16 << 10;
/// The capacity of the cache of larger patterns, which all threads share.
const SHARED_BYTES: usize = 32 << 20;

/// A pattern and whether it must match the whole text.
type RegexKey = (Box<str>, bool);

thread_local! {
    static KEPT: RefCell<Vec<(RegexKey, Regex)>> = const { RefCell::new(Vec::new()) };
}

/// A compiled pattern does not report its size, so each counts as the maximum.
static SHARED: LazyLock<Mutex<WeightedCache<RegexKey, Arc<Regex>>>> = LazyLock::new(|| {
    Mutex::new(WeightedCache::new(SHARED_BYTES, |key: &RegexKey, _| key.0.len() + MAX_COMPILED_BYTES))
});

pub(super) fn compiled<T>(pattern: &str, whole: bool, run: impl FnOnce(&Regex) -> T) -> Result<T, Error> {
    KEPT.with_borrow_mut(|kept| {
        if let Some((_, regex)) = kept.iter().rfind(|((known, all), _)| **known == *pattern && *all == whole)
        {
            return Ok(run(regex));
        }
        let key: RegexKey = (pattern.into(), whole);
        let shared = || SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let known = shared().get(&key).cloned();
        if let Some(regex) = known {
            return Ok(run(&regex));
        }
        if pattern.len() <= SMALL_TEXT_BYTES
            && let Ok(regex) = compile(pattern, whole, SMALL_COMPILED_BYTES)
        {
            if kept.len() == MAX_KEPT {
                kept.remove(0);
            }
            let result = run(&regex);
            kept.push((key, regex));
            return Ok(result);
        }
        let regex = Arc::new(compile(pattern, whole, MAX_COMPILED_BYTES)?);
        shared().insert(key, regex.clone());
        Ok(run(&regex))
    })
}

fn compile(pattern: &str, whole: bool, max_bytes: usize) -> Result<Regex, Error> {
    let mut translated = translated(pattern).map_err(|reason| invalid(pattern, &reason))?;
    if whole {
        translated = format!(r"\A(?:{translated})\z");
    }
    RegexBuilder::new(&translated).size_limit(max_bytes).build().map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => invalid(pattern, "pattern is too large"),
        other => {
            let text = other.to_string();
            invalid(pattern, text.lines().last().unwrap_or_default().trim_start_matches("error: "))
        }
    })
}

fn invalid(pattern: &str, reason: &str) -> Error {
    let error = Error::new(Code::FunctionFailed, format!("invalid regular expression: {reason}"));
    let error = error.with("pattern", pattern);
    match reason.contains("not supported") {
        true => {
            error.hint("backreferences and lookaround are not supported, so that matching takes linear time")
        }
        false => error,
    }
}

/// The text of a pattern.
pub(super) fn pattern<'a>(function: &str, datum: &'a Datum) -> Result<&'a str, Error> {
    match datum {
        Datum::Regex(text) | Datum::Value(Value::String(text)) => Ok(text),
        _ => Err(wrong(function, "a regular expression", datum)),
    }
}

/// The match, or a vector of the match and its groups. Groups can repeat the same text many times, so each is charged
/// to `left`.
fn groups(captures: &Captures<'_>, left: &mut usize) -> CallResult {
    let mut group = |at: usize| {
        let found = captures.get(at).map(|found| found.as_str());
        match take_part(left, found.map_or(0, str::len)) {
            true => Ok(found.map_or(Datum::Nil, Datum::text)),
            false => Err(too_large()),
        }
    };
    match captures.len() {
        1 => group(0),
        count => Ok(Datum::vector((0..count).map(group).collect::<Result<_, _>>()?)),
    }
}

/// The first match, nil without one.
fn first_match(regex: &Regex, whole: &str) -> CallResult {
    let mut left = MAX_PARTS;
    regex.captures(whole).map_or(Ok(Datum::Nil), |found| groups(&found, &mut left))
}

pub(super) fn re_pattern(args: &[Datum]) -> CallResult {
    let pattern = pattern("re-pattern", &args[0])?;
    compiled(pattern, false, |_| ())?;
    Ok(Datum::Regex(pattern.into()))
}

pub(super) fn re_find(args: &[Datum]) -> CallResult {
    let (pattern, whole) = (pattern("re-find", &args[0])?, text("re-find", &args[1])?);
    compiled(pattern, false, |regex| first_match(regex, whole))?
}

pub(super) fn re_matches(args: &[Datum]) -> CallResult {
    let (pattern, whole) = (pattern("re-matches", &args[0])?, text("re-matches", &args[1])?);
    compiled(pattern, true, |regex| first_match(regex, whole))?
}

/// `(.matches text pattern)`
pub(super) fn matches(args: &[Datum]) -> CallResult {
    let (whole, pattern) = (text(".matches", &args[0])?, pattern(".matches", &args[1])?);
    compiled(pattern, true, |regex| Datum::bool(regex.is_match(whole)))
}

pub(super) fn re_seq(args: &[Datum]) -> CallResult {
    let (pattern, whole) = (pattern("re-seq", &args[0])?, text("re-seq", &args[1])?);
    compiled(pattern, false, |regex| {
        let mut left = MAX_PARTS;
        let all = regex.captures_iter(whole).map(|found| groups(&found, &mut left));
        let all: Vec<Datum> = all.collect::<Result<_, _>>()?;
        Ok(if all.is_empty() { Datum::Nil } else { Datum::vector(all) })
    })?
}

/// Replaces all matches, or only the first.
fn replaced(function: &str, args: &[Datum], first: bool) -> CallResult {
    let (whole, pattern) = (text(function, &args[0])?, pattern(function, &args[1])?);
    let by = text(function, &args[2])?;
    compiled(pattern, false, |regex| {
        let by = Replacement::parse(by, regex)?;
        let (mut made, mut from) = (TextBuilder::default(), 0);
        for found in regex.captures_iter(whole).take(if first { 1 } else { usize::MAX }) {
            let place = found.get_match();
            made.push(&whole[from..place.start()])?;
            by.fill(&found, &mut made)?;
            from = place.end();
        }
        made.push(&whole[from..])?;
        Ok(made.into_datum())
    })?
}

/// `$1` and `${name}` in the replacement are groups, `\$` is a dollar sign.
pub(super) fn re_replace(args: &[Datum]) -> CallResult {
    replaced("re-replace", args, false)
}

pub(super) fn re_replace_first(args: &[Datum]) -> CallResult {
    replaced(".replaceFirst", args, true)
}

/// Replaces a regular expression as `re-replace` does, or a string literally.
pub(super) fn replace(args: &[Datum]) -> CallResult {
    match args[1] {
        Datum::Regex(_) => replaced("replace", args, false),
        _ => text::replace(args),
    }
}

pub(super) fn replace_first(args: &[Datum]) -> CallResult {
    match args[1] {
        Datum::Regex(_) => replaced("replace-first", args, true),
        _ => text::replace_first(args),
    }
}

/// A parsed replacement string.
struct Replacement(Vec<ReplacementPart>);

enum ReplacementPart {
    Char(char),
    Group(usize),
}

impl Replacement {
    fn parse(text: &str, regex: &Regex) -> Result<Replacement, Error> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            rest = &rest[first.len_utf8()..];
            let next = rest.chars().next();
            parts.push(match (first, next) {
                ('\\', Some(next)) | ('$', Some(next @ '$')) => {
                    rest = &rest[next.len_utf8()..];
                    ReplacementPart::Char(next)
                }
                ('$', _) => {
                    let (group, length) = group(rest, regex).ok_or_else(|| no_group(text, regex))?;
                    rest = &rest[length..];
                    ReplacementPart::Group(group)
                }
                _ => ReplacementPart::Char(first),
            });
        }
        Ok(Replacement(parts))
    }

    fn fill(&self, found: &Captures<'_>, made: &mut TextBuilder) -> Result<(), Error> {
        self.0.iter().try_for_each(|part| match part {
            ReplacementPart::Char(char) => made.push(char.encode_utf8(&mut [0; 4])),
            ReplacementPart::Group(at) => made.push(found.get(*at).map_or("", |group| group.as_str())),
        })
    }
}

/// The group referenced after a dollar sign, and the length of the reference. It takes as many digits as still denote a
/// group.
fn group(text: &str, regex: &Regex) -> Option<(usize, usize)> {
    if let Some(name) = text.strip_prefix('{') {
        let name = &name[..name.find('}')?];
        let named = |known: Option<&str>| known == Some(name);
        let at = regex.capture_names().position(named).or_else(|| name.parse().ok())?;
        return (at < regex.captures_len()).then_some((at, name.len() + 2));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count().min(4);
    let longest = (1..=digits).rev().filter_map(|length| Some((text[..length].parse().ok()?, length)));
    longest.into_iter().find(|(at, _)| *at < regex.captures_len())
}

fn no_group(text: &str, regex: &Regex) -> Error {
    let message = format!("a dollar sign in {text:?} does not refer to a group of the regular expression");
    Error::new(Code::FunctionFailed, message)
        .with("groups", regex.captures_len() - 1)
        .hint(r"write $1 or ${name} for a group, $0 for the whole match, and \$ for a literal dollar sign")
}

/// Without a limit or with 0, trailing empty parts are dropped. A positive limit is the maximum number of parts, and a
/// negative one means no maximum.
pub(super) fn split(args: &[Datum]) -> CallResult {
    let (whole, pattern) = (text("split", &args[0])?, pattern("split", &args[1])?);
    let limit = match args.get(2) {
        None => 0,
        Some(Datum::Value(Value::Long(n))) => *n,
        Some(datum) => return Err(wrong("split", "an integer limit", datum)),
    };
    compiled(pattern, false, |regex| {
        let mut parts = parts(regex, whole, usize::try_from(limit).ok().filter(|most| *most > 0));
        while limit == 0 && parts.len() > 1 && parts.last().is_some_and(|part| part.is_empty()) {
            parts.pop();
        }
        Datum::vector(parts.into_iter().map(Datum::text).collect())
    })
}

/// The text between the matches. An empty match at the start does not split.
fn parts<'a>(regex: &Regex, whole: &'a str, most: Option<usize>) -> Vec<&'a str> {
    let (mut parts, mut from) = (Vec::new(), 0);
    for found in regex.find_iter(whole).filter(|found| found.end() > 0) {
        if most.is_some_and(|most| parts.len() + 1 >= most) {
            break;
        }
        parts.push(&whole[from..found.start()]);
        from = found.end();
    }
    parts.push(&whole[from..]);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_keeps_only_small_patterns() {
        for (pattern, text) in [("a+", "aa".to_owned()), ("[ab]{3000}", "ab".repeat(1500))] {
            assert!((0..2).all(|_| compiled(pattern, true, |regex| regex.is_match(&text)).unwrap()));
            let is_kept = KEPT.with_borrow(|kept| kept.iter().any(|((known, _), _)| **known == *pattern));
            assert_eq!(is_kept, pattern == "a+");
        }
    }

    #[test]
    fn groups_count_among_the_parts_of_an_answer() {
        let regex = Regex::new("(a)(b)").expect("a pattern");
        let (found, mut left) = (regex.captures("ab").expect("a match"), 3);
        assert!(groups(&found, &mut left).is_ok());
        assert_eq!(groups(&found, &mut left).expect_err("nothing is left").code(), Code::FunctionFailed);
    }
}
