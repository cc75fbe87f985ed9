//! Validates query inputs from the command line. Invalid EDN is rejected with a hint that shows the correct form, and
//! an empty result gets a hint if an input was parsed as a symbol.

use annals_edn::{Edn, Error, instant, read_one};
use annals_files::spelling::{DayOrder, Decimal, instant as date, number, uuid};
use annals_operations::failure::Failure;
use annals_operations::shell::word;

/// Validates the `--arg` values in order.
///
/// # Errors
/// The first value that is not valid EDN.
pub fn check(args: &[String]) -> Result<(), Failure> {
    for (at, text) in args.iter().enumerate() {
        if let Err(error) = read_one(text) {
            let numbered = Error::new(error.code(), format!("argument {}: {}", at + 1, error.message()));
            let numbered = error.span().map_or(numbered.clone(), |span| numbered.at(span));
            return Err(Failure::in_source(numbered.hint(written(text)), text));
        }
    }
    Ok(())
}

/// Validates an entity argument.
///
/// # Errors
/// Invalid EDN. A lookup ref without brackets gets a hint with the correct form.
pub fn check_entity(text: &str) -> Result<(), Failure> {
    let Err(error) = read_one(text) else { return Ok(()) };
    let meant = lookup_ref(text).map(|form| format!("write a lookup ref as {form}: {}", word(&form)));
    let error = if let Some(hint) = meant { error.hint(hint) } else { error };
    Err(Failure::in_source(error, text))
}

/// Adds brackets to `text` if it is an attribute followed by a value.
fn lookup_ref(text: &str) -> Option<String> {
    let form = format!("[{}]", text.trim());
    let is_pair =
        matches!(read_one(&form).ok()?.as_seq()?, [attribute, _] if attribute.as_keyword().is_some());
    is_pair.then_some(form)
}

/// The hint for an empty result, if one of the inputs is a symbol.
pub fn symbols(args: &[String]) -> Option<String> {
    let symbol = args.iter().find(|text| read_one(text).is_ok_and(|form| form.as_symbol().is_some()))?;
    Some(format!("no results; --arg {symbol} was parsed as a symbol; {}", written(symbol)))
}

/// A hint with the EDN form of the value that was probably intended, and its shell quoting.
fn written(text: &str) -> String {
    let (what, form) = match text.trim() {
        text if let Some(form) = lookup_ref(text) => ("a lookup ref", Some(form)),
        text if instant::parse(text).is_ok() && text.len() >= 8 => {
            ("an instant", Some(format!("#inst {}", Edn::string(text))))
        }
        text => {
            let millis = date(text, DayOrder::DayFirst);
            let decimal = number(text, Decimal::Comma).filter(|_| text.contains(','));
            match (millis, uuid(text), decimal) {
                (Some(millis), ..) => ("an instant", Some(Edn::instant(millis).to_string())),
                (_, Some(bits), _) => ("a UUID", Some(Edn::uuid(bits).to_string())),
                (.., Some(decimal)) => ("a number", Some(decimal)),
                _ => ("a string", None),
            }
        }
    };
    let form = form.unwrap_or_else(|| Edn::string(text).to_string());
    format!("write {what} as {form}: --arg {}", word(&form))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_inputs_get_their_edn_form_as_a_hint() {
        let cases = [
            ("2026-12-18", "write an instant as #inst \"2026-12-18\": --arg '#inst \"2026-12-18\"'"),
            ("18.12.2026", "write an instant as #inst \"2026-12-18T00:00:00.000-00:00\": "),
            ("f81d4fae-7dec-11d0-a765-00a0c91e6bf6", "write a UUID as #uuid \"f81d"),
            ("1,5", "write a number as 1.5: --arg 1.5"),
            (":a/b \"x\"", "write a lookup ref as [:a/b \"x\"]: --arg '[:a/b \"x\"]'"),
            ("New York", "write a string as \"New York\": --arg '\"New York\"'"),
        ];
        for (text, expected) in cases {
            assert!(written(text).starts_with(expected), "{}", written(text));
        }
        assert_eq!(lookup_ref(":a/b 5").as_deref(), Some("[:a/b 5]"));
        assert!(lookup_ref("5 6").is_none() && check_entity("[:a/b 5]").is_ok());
        assert!(symbols(&["5".into(), "Ann".into()]).unwrap().contains("--arg '\"Ann\"'"));
        assert!(symbols(&["-5".into(), "\"x\"".into(), "true".into()]).is_none());
        assert!(check(&["5".into(), "2026-12-18".into()]).is_err() && check(&["-5N".into()]).is_ok());
    }
}
