//! Locates the warnings of the engine in their request, and omits those that a comment in it ignores.

use annals_edn::WARNING;
use annals_edn::{Edn, Error, Span, read_one};
use annals_query::{MAX_WARNINGS, locate_truncation};
use annals_wire::v1;
use annals_wire::warning_to_wire;

use crate::texts::Texts;

/// The first word of a comment that lists the codes to ignore.
const IGNORE: &str = "ignore-warning";

/// The messages for the `warnings` about a request.
#[must_use]
pub fn reported(texts: &Texts, warnings: Vec<Error>) -> Vec<v1::WarningDetail> {
    if warnings.is_empty() {
        return Vec::new();
    }
    let (ignored, whole) = (ignored_codes(texts.main()), Span { start: 0, end: texts.main().len() as u32 });
    let is_wanted = |warning: &Error| warning.detail(WARNING).is_none_or(|code| !ignored.contains(&code));
    let wanted = warnings.into_iter().filter(is_wanted).take(MAX_WARNINGS);
    wanted.map(|warning| warning_to_wire(&texts.told(warning.at(whole)))).collect()
}

/// Gives positions to the warnings that a governor has `observed`.
pub fn locate_observed<'a>(
    texts: &Texts,
    arguments: impl Iterator<Item = &'a Edn>,
    observed: Vec<Error>,
) -> Vec<Error> {
    if observed.is_empty() {
        return observed;
    }
    let main = read_one(texts.main()).ok();
    let mut forms = Vec::from_iter(&main);
    arguments.for_each(|argument| forms.push(argument));
    observed.into_iter().map(|warning| locate_truncation(warning, &forms)).collect()
}

/// The words that follow [`IGNORE`] in the comments of an EDN text.
fn ignored_codes(text: &str) -> Vec<&str> {
    let (mut codes, mut is_in_string, mut bytes) = (Vec::new(), false, text.bytes().enumerate());
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b';' if !is_in_string => {
                let end = bytes.find(|(_, byte)| *byte == b'\n').map_or(text.len(), |(end, _)| end);
                let listed = text[at..end].trim_start_matches([';', ' ', '\t']).strip_prefix(IGNORE);
                codes.extend(listed.unwrap_or_default().split(|c: char| !c.is_ascii_uppercase() && c != '_'));
            }
            _ => {}
        }
    }
    codes.retain(|code| !code.is_empty());
    codes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_comment_ignores_a_code() {
        assert_eq!(ignored_codes("[a ;; ignore-warning A_B, C\n b] ;ignore-warning D"), ["A_B", "C", "D"]);
        assert_eq!(ignored_codes("[\\\" ; a \"quote\n ; ignore-warning A\r\n]"), ["A"]);
        assert!(ignored_codes("[\"\\\" ; ignore-warning A\" \\; ignore-warning B ; not C\n]").is_empty());
    }
}
