//! Parses one-dimensional arrays as PostgreSQL writes them: `{a,"b c",NULL}`.

/// The elements of an array, with `None` for `NULL`. Returns `None` if `text` is not such an array.
#[must_use]
pub fn elements(text: &str) -> Option<Vec<Option<String>>> {
    let mut rest = text.strip_prefix('{')?.strip_suffix('}')?.trim_ascii();
    let mut elements = Vec::new();
    while !rest.is_empty() {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',')?.trim_ascii_start();
        }
        let (element, after) = rest.strip_prefix('"').map_or_else(|| bare(rest), quoted)?;
        elements.push(element);
        rest = after.trim_ascii_start();
    }
    Some(elements)
}

/// The element at the beginning of `text`, and the text after it.
fn bare(text: &str) -> Option<(Option<String>, &str)> {
    let (element, after) = text.split_at(text.find(',').unwrap_or(text.len()));
    let element = element.trim_ascii_end();
    let is_valid = !element.is_empty() && !element.contains(['{', '}', '"', '\\']);
    is_valid.then(|| ((!element.eq_ignore_ascii_case("null")).then(|| element.to_owned()), after))
}

/// As [`bare`], after an opening quote.
fn quoted(text: &str) -> Option<(Option<String>, &str)> {
    let (mut element, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next()? {
            '"' => return Some((Some(element), chars.as_str())),
            '\\' => element.push(chars.next()?),
            c => element.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_unquoted_and_other_text_is_not_an_array() {
        let found = elements(r#"{a,"b, \"c\\",NULL,"NULL",""}"#).unwrap();
        let found: Vec<_> = found.iter().map(Option::as_deref).collect();
        assert_eq!(found, [Some("a"), Some("b, \"c\\"), None, Some("NULL"), Some("")]);
        assert_eq!(elements("{}"), Some(Vec::new()));
        for text in ["a,b", "{{1,2},{3,4}}", r#"{"a": 1}"#, "{a,}", r#"{"a}"#, "[0:1]={1,2}"] {
            assert_eq!(elements(text), None, "{text}");
        }
    }
}
