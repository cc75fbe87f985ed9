//! Maps an error's span to the request text that it refers to: the main text, or one of the listed arguments.
//!
//! The engine tracks spans but not which text they belong to. The spans of text n of a list are therefore shifted by n
//! times [`STRIDE`] bytes, so that a span identifies both the text and the position in it. The shift does not depend on
//! the other texts, so the spans of a prepared query stay valid with any arguments. A form that is given as a value has
//! a span that identifies only its position in the list.

use std::sync::Arc;

use annals_edn::{Edn, Error, Span};
use annals_wire::error_location::in_field;

use crate::QUERY_BYTES;

/// The maximum length of a text in a request.
const STRIDE: u32 = QUERY_BYTES as u32;

/// Shifts the spans of list item `at`, counted from 0. Items beyond the range of a span get none, and an item that is
/// longer than the stride gets only its position.
pub fn placed(form: Edn, at: usize) -> Edn {
    let form = if form.span.end > STRIDE { form.without_spans() } else { form };
    let Some(begin) = u32::try_from(at + 1).ok().and_then(|text| text.checked_mul(STRIDE)) else {
        return form.without_spans();
    };
    let form = form.moved(begin);
    let span = if form.span.is_none() { Span { start: begin, end: begin + 1 } } else { form.span };
    Edn { span, ..form }
}

/// The texts of a request.
#[derive(Clone, Debug, Default)]
pub struct Texts {
    /// The field name and content of the main text.
    main: (&'static str, Arc<str>),
    /// The noun for a list item in messages, and the field name of the list.
    list: (&'static str, &'static str),
    /// `None` for an item that was given as a value.
    listed: Vec<Option<Arc<str>>>,
}

impl Texts {
    /// A request with only a main text.
    pub fn new(field: &'static str, text: &str) -> Texts {
        Texts { main: (field, text.into()), ..Texts::default() }
    }

    /// Adds the list in `field`, whose items messages call `noun`. An item that is given as a value has no text.
    pub fn and<'a>(
        self,
        noun: &'static str,
        field: &'static str,
        listed: impl Iterator<Item = Option<&'a str>>,
    ) -> Texts {
        Texts { list: (noun, field), listed: listed.map(|text| text.map(Arc::from)).collect(), ..self }
    }

    /// The main text.
    pub fn main(&self) -> &str {
        &self.main.1
    }

    /// Makes an error's span relative to the text that it refers to, and names that text's field.
    pub fn told(&self, error: Error) -> Error {
        let Some(span) = error.span() else { return error };
        let text = span.start / STRIDE;
        let Some(at) = text.checked_sub(1) else { return in_field(error, self.main.0, Some(self.main())) };
        let begin = text * STRIDE;
        let span = Span { start: span.start - begin, end: span.end.max(begin) - begin };
        self.told_of(&error.moved_to(span), at as usize)
    }

    /// Attributes an error to list item `at`, counted from 0. Its span must be relative to that item.
    pub fn told_of(&self, error: &Error, at: usize) -> Error {
        let text = self.listed.get(at).and_then(Option::as_deref);
        let message = format!("{} {}: {}", self.list.0, at + 1, error.message());
        let about = Error::new(error.code(), message).with(self.list.0, at + 1);
        let about = error.details().iter().fold(about, |about, (name, fact)| about.with(name.clone(), fact));
        let about = error.span().filter(|_| text.is_some()).into_iter().fold(about, Error::at);
        let about = error.hint_text().into_iter().fold(about, Error::hint);
        in_field(about, format_args!("{}[{at}]", self.list.1), text)
    }
}

#[cfg(test)]
mod tests {
    use annals_edn::{Code, read_one};

    use super::*;

    fn texts() -> Texts {
        let args = ["1", "2", "[[(r ?n)]]"].into_iter().map(Some);
        Texts::new("query", "[:find ?x]").and("argument", "args", args)
    }

    #[test]
    fn an_error_points_into_the_argument_that_it_is_about() {
        let form = placed(read_one("[[(r ?n)]]").expect("it reads"), 2);
        let rule = &form.as_seq().expect("a vector")[0];
        let error = texts()
            .told(Error::new(Code::InvalidRule, "no body").at(rule.span).with("rule", "r").hint("add one"));
        assert_eq!(error.message(), "argument 3: no body");
        assert_eq!(error.span(), Some(Span { start: 1, end: 9 }));
        let details: Vec<String> =
            error.details().iter().map(|(name, fact)| format!("{name}={fact}")).collect();
        assert_eq!(details, ["argument=3", "rule=r", "field=args[2]", "bytes=1..9", "line=1", "column=2"]);
        assert_eq!(error.hint_text(), Some("add one"));
    }

    #[test]
    fn an_error_about_a_value_names_its_place_in_the_list() {
        let texts =
            Texts::new("query", "[:find ?x]").and("argument", "inputs", [Some("1"), None].into_iter());
        let form = placed(Edn::string("x"), 1);
        let error = texts.told(Error::new(Code::InvalidArgument, "no").at(form.span));
        assert_eq!((error.message(), error.span()), ("argument 2: no", None));
        assert_eq!(error.details().last(), Some(&("field".into(), "inputs[1]".to_owned())));
    }

    #[test]
    fn an_error_of_the_query_points_into_it() {
        let error = texts().told(Error::new(Code::InvalidQuery, "no :find").at(Span { start: 1, end: 6 }));
        assert_eq!((error.message(), error.span()), ("no :find", Some(Span { start: 1, end: 6 })));
        assert_eq!(error.details()[0], ("field".into(), "query".to_owned()));
    }

    #[test]
    fn so_many_arguments_that_places_run_out_have_none() {
        assert!(placed(read_one("[1]").expect("it reads"), 5_000).span.is_none());
    }
}
