//! The named values of a request, checked against the parameters of its operation.

use annals_edn::suggest::nearest;
use annals_edn::{Edn, Error, Node, Span};
use annals_formats::{edn, json};

use super::argument::{Argument, Source};
use super::{excerpt, invalid};
use crate::Result;
use crate::http::native::operations::{ACCESS_TOKEN, Kind, Parameter};

/// The field of an error that concerns the body as a whole.
const BODY: &str = "body";

/// The values that have not been taken yet.
pub struct Parameters<'a> {
    known: &'static [&'static [Parameter]],
    /// What precedes a name in a field, such as `inputs[1].`.
    prefix: String,
    given: Vec<Argument<'a>>,
}

impl<'a> Parameters<'a> {
    pub fn new(known: &'static [&'static [Parameter]]) -> Parameters<'a> {
        Parameters { known, prefix: String::new(), given: Vec::new() }
    }

    /// The members of an argument that is an object.
    pub fn within(argument: Argument<'a>, known: &'static [&'static [Parameter]]) -> Result<Parameters<'a>> {
        let Argument { form, field, source, .. } = argument;
        let mut parameters = Parameters { known, prefix: format!("{field}."), given: Vec::new() };
        parameters.add_members(form, &field, source)?;
        parameters.check_required()?;
        Ok(parameters)
    }

    /// Adds a value of the URL, which is JSON, except that a string needs no quotes.
    pub fn add_from_url(&mut self, name: &str, text: &'a str) -> Result<()> {
        let source = Source { text, is_edn: false };
        let parameter =
            self.new_parameter(name).map_err(|error| source.locate(error, excerpt(name), Span::NONE))?;
        let form = match parameter.kind {
            Kind::Text | Kind::Uuid | Kind::Choice(_) | Kind::Edn | Kind::Position => Edn::string(text),
            _ if text.trim_start().starts_with(['[', '{', '"']) => {
                json::read(text.as_bytes()).map_err(|error| {
                    let hint = "write a structured value in a URL as JSON, such as [\"book/isbn\",\"b1\"]";
                    source.locate(error.hint(hint), parameter.name, Span::NONE)
                })?
            }
            _ => json::read(text.as_bytes())
                .ok()
                .filter(|form| !form.is_nil())
                .unwrap_or_else(|| Edn::string(text)),
        };
        self.push(parameter, form, source);
        Ok(())
    }

    /// Adds the members of a body. An EDN vector is the query or the transaction itself.
    pub fn add_body(&mut self, source: Source<'a>) -> Result<()> {
        let form = if source.is_edn { edn::read(source.text) } else { json::read(source.text.as_bytes()) };
        let form = form.map_err(|error| source.locate(error, BODY, Span::NONE))?;
        let main = self.all().find(|parameter| matches!(parameter.name, "query" | "data"));
        match main.filter(|_| source.is_edn && form.as_vector().is_some()) {
            Some(main) => self.add(main.name, Span::NONE, form, source),
            None => self.add_members(form, BODY, source),
        }
    }

    pub fn check_required(&self) -> Result<()> {
        let Some(missing) = self.all().find(|parameter| parameter.required && !self.has(parameter.name))
        else {
            return Ok(());
        };
        let field = self.field(missing.name);
        Err(invalid(format!("the parameter {field} is missing"))
            .hint(missing.description)
            .with("field", field))
    }

    /// Whether a parameter has a value other than null.
    pub fn has(&self, name: &str) -> bool {
        self.given.iter().any(|argument| argument.name == name && !argument.form.is_nil())
    }

    /// Rejects a request that has more than one of `names`.
    pub fn check_at_most_one(&self, names: &[&str]) -> Result<()> {
        let mut present = names.iter().filter(|name| self.has(name));
        let (Some(first), Some(second)) = (present.next(), present.next()) else { return Ok(()) };
        Err(invalid(format!("{first} and {second} cannot both be set"))
            .hint(format!("set only one of {}", names.join(", ")))
            .with("field", self.field(second)))
    }

    /// Removes and converts the value of a parameter. Null counts as absent.
    pub fn take<T>(
        &mut self,
        name: &str,
        convert: impl FnOnce(Argument<'a>) -> Result<T>,
    ) -> Result<Option<T>> {
        let at = self.given.iter().position(|argument| argument.name == name && !argument.form.is_nil());
        at.map(|at| convert(self.given.swap_remove(at))).transpose()
    }

    /// Removes a parameter that is a list, and converts each item. An absent list is empty.
    pub fn take_list<T>(
        &mut self,
        name: &str,
        convert: impl FnMut(Argument<'a>) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.take(name, Argument::items)?.unwrap_or_default().into_iter().map(convert).collect()
    }

    pub fn given(&self) -> &[Argument<'a>] {
        &self.given
    }

    fn add_members(&mut self, form: Edn, field: &str, source: Source<'a>) -> Result<()> {
        let Node::Map(entries) = form.node else {
            let expected = if source.is_edn { "a map" } else { "an object" };
            let error = invalid(format!("{field} must be {expected} of parameters")).hint(self.listing());
            return Err(source.locate(error, field, form.span));
        };
        entries.into_iter().try_for_each(|(key, value)| {
            let name = key.as_str().or_else(|| key.as_keyword().map(|keyword| keyword.as_str()));
            let error =
                || source.locate(invalid("the name of a parameter must be a keyword"), field, key.span);
            self.add(name.ok_or_else(error)?, key.span, value, source)
        })
    }

    fn add(&mut self, name: &str, name_span: Span, form: Edn, source: Source<'a>) -> Result<()> {
        let locate = |error| source.locate(error, &self.field(excerpt(name)), name_span);
        let parameter = self.new_parameter(name).map_err(locate)?;
        self.push(parameter, form, source);
        Ok(())
    }

    fn push(&mut self, parameter: &Parameter, form: Edn, source: Source<'a>) {
        let (name, kind) = (parameter.name, parameter.kind);
        self.given.push(Argument { name, kind, field: self.field(name), form, source });
    }

    /// The parameter called `name`, which must not have been given yet.
    fn new_parameter(&self, name: &str) -> Result<&'static Parameter> {
        let wanted = excerpt(name).replace('-', "_");
        let parameter =
            self.all().find(|parameter| parameter.name == wanted).ok_or_else(|| self.unknown(&wanted))?;
        if self.given.iter().any(|argument| argument.name == wanted) {
            return Err(invalid(format!("the parameter {wanted} is given twice"))
                .hint("give each parameter once, in the URL or in the body; write a list as one array"));
        }
        Ok(parameter)
    }

    fn unknown(&self, name: &str) -> Error {
        let wanted = match name {
            "args" | "arguments" => "inputs",
            "tx_data" | "txData" | "tx" => "data",
            "selector" => "pattern",
            "eid" | "id" => "entity",
            "next" | "cursor" => "resume",
            "timeout" => "timeout_ms",
            name => name,
        };
        let hint = match nearest(wanted, self.all().map(|parameter| parameter.name)) {
            Some(similar) => format!("did you mean {similar}?"),
            None if name == ACCESS_TOKEN => "send the credential in the Authorization header".to_owned(),
            None if name == "tx_id" => "send a transaction id in the Idempotency-Key header".to_owned(),
            None => self.listing(),
        };
        invalid(format!("unknown parameter {name:?}")).hint(hint)
    }

    fn listing(&self) -> String {
        let names: Vec<&str> = self.all().map(|parameter| parameter.name).collect();
        format!("the parameters are {}", names.join(", "))
    }

    fn field(&self, name: &str) -> String {
        [self.prefix.as_str(), name].concat()
    }

    fn all(&self) -> impl Iterator<Item = &'static Parameter> + use<> {
        self.known.iter().copied().flatten()
    }
}
