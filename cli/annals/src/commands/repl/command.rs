//! Parses a statement: a query with its inputs, transactions, or a backslash command.

use std::time::Duration;

use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Node, Span, read_all};
use annals_wire::v1::TimePoint;
use clap::ValueEnum;

use super::tokens::{Class, tokens};
use crate::args::Format;
use crate::output::layout::{width_of, wrapped};
use crate::point::{duration, time_point};

/// The name, arguments and description of each backslash command.
pub const COMMANDS: [(&str, &str, &str); 15] = [
    (r"\pull", "PATTERN ENTITY", "pull an entity"),
    (r"\watch", "QUERY", "print the changes of a result until Ctrl-C"),
    (r"\explain", "[analyze|watch] QUERY", "show the plan; analyze also runs it"),
    (r"\l", "", "list databases"),
    (r"\c", "DATABASE", "connect to a database"),
    (r"\d", "[NAME]", "list attributes, or describe one"),
    (r"\df", "", "list stored functions"),
    (r"\as-of", "[T]", "read as of T; without T, the present"),
    (r"\since", "[T]", "read only what was added after T"),
    (r"\history", "[on|off]", "include retracted facts"),
    (r"\format", "table|edn|json|ndjson|csv", "set the output format"),
    (r"\timeout", "DURATION", "set the time limit (default 60s)"),
    (r"\timing", "[on|off]", "show how long each statement takes"),
    (r"\help", "", "show this help"),
    (r"\q", "", "quit"),
];

/// A parsed statement.
pub enum Command<'a> {
    Query(Call<'a>),
    Watch(Call<'a>),
    Explain { call: Call<'a>, mode: ExplainMode },
    Pull { pattern: Source<'a>, entity: Source<'a> },
    Transact(Vec<Source<'a>>),
    Databases,
    Connect(&'a str),
    Describe(Option<&'a str>),
    Functions,
    Set(Setting),
    Help,
    Quit,
}

/// What `\explain` reports.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ExplainMode {
    Plan,
    Analyze,
    Watch,
}

/// A change to the session. A switch without a value toggles.
pub enum Setting {
    AsOf(Option<TimePoint>),
    Since(Option<TimePoint>),
    History(Option<bool>),
    Timing(Option<bool>),
    Format(Format),
    Timeout(Duration),
}

/// A query and its inputs.
pub struct Call<'a> {
    pub query: Source<'a>,
    inputs: Vec<Source<'a>>,
}

/// A part of a statement, as it was typed.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub text: &'a str,
    /// Its byte offset in the statement.
    start: u32,
}

impl Call<'_> {
    pub fn inputs(&self) -> Vec<String> {
        self.inputs.iter().map(|input| input.text.to_owned()).collect()
    }

    /// Moves the span of a server error to the query or the input that it refers to.
    pub fn locate(&self, error: Error) -> Error {
        let input =
            error.detail("argument").and_then(|n| self.inputs.get(n.parse::<usize>().ok()?.checked_sub(1)?));
        input.unwrap_or(&self.query).locate(error)
    }
}

impl<'a> Source<'a> {
    /// Moves the span of an error from this part to the statement.
    pub fn locate(&self, error: Error) -> Error {
        match error.span() {
            Some(span) => error.moved_to(Span { start: self.start + span.start, end: self.start + span.end }),
            None => error,
        }
    }

    fn part(&self, start: usize, end: usize) -> Source<'a> {
        Source { text: &self.text[start..end], start: self.start + start as u32 }
    }

    /// The EDN forms of this part, each with its text.
    fn forms(&self) -> Result<Vec<(Edn, Source<'a>)>, Error> {
        let forms = read_all(self.text).map_err(|error| self.locate(error))?;
        let with_text = |form: Edn| {
            let source = self.part(form.span.start as usize, form.span.end as usize);
            (form, source)
        };
        Ok(forms.into_iter().map(with_text).collect())
    }

    /// The first token and the remaining ones, without surrounding comments.
    fn split_first(&self) -> Option<(Source<'a>, Source<'a>)> {
        let mut ranges =
            tokens(self.text).filter(|token| token.class != Class::Comment).map(|token| token.range);
        let first = ranges.next()?;
        let rest = ranges.reduce(|all, next| all.start..next.end).unwrap_or(first.end..first.end);
        Some((self.part(first.start, first.end), self.part(rest.start, rest.end)))
    }

    fn optional(&self) -> Option<&'a str> {
        (!self.text.is_empty()).then_some(self.text)
    }

    fn invalid(&self, message: impl Into<String>) -> Error {
        let span = Span { start: self.start, end: self.start + self.text.len() as u32 };
        Error::new(Code::InvalidArgument, message).at(span)
    }
}

/// Parses a statement. Returns `None` if it has only comments. The span of an error refers to `text`.
pub fn parse(text: &str) -> Result<Option<Command<'_>>, Error> {
    let statement = Source { text, start: 0 };
    // Only a line feed ends a comment, so with CR line endings the first comment would hide the rest of a script.
    let mut comments = tokens(text).filter(|token| token.class == Class::Comment).map(|token| token.range);
    if let Some(comment) = comments.find(|range| text[range.clone()].trim_end().contains('\r')) {
        let error =
            statement.part(comment.start, comment.start + 1).invalid("comment contains a carriage return");
        return Err(error.hint("save the script with LF or CRLF line endings"));
    }
    let Some((first, rest)) = statement.split_first() else { return Ok(None) };
    match (first.text, rest.text) {
        ("help" | r"\?" | r"\h", "") => Ok(Some(Command::Help)),
        ("exit" | "quit", "") => Ok(Some(Command::Quit)),
        (name, _) if name.starts_with('\\') => backslash(first, rest).map(Some),
        _ => data(statement.forms()?),
    }
}

fn data<'a>(forms: Vec<(Edn, Source<'a>)>) -> Result<Option<Command<'a>>, Error> {
    if forms.first().is_none_or(|(form, _)| is_query(form)) {
        return Ok(call(forms).map(Command::Query));
    }
    let transaction = |(form, source): (Edn, Source<'a>)| match form.as_vector() {
        Some(items) if items.iter().all(Edn::is_collection) => Ok(source),
        _ => Err(source.invalid("expected a query, a transaction or a backslash command").hint(
            r"a query is [:find …] and a transaction is [{…}] or [[:db/add …]]; \help lists the commands",
        )),
    };
    Ok(Some(Command::Transact(forms.into_iter().map(transaction).collect::<Result<_, _>>()?)))
}

/// Whether `form` starts like a query. Sections have no namespace, unlike `:db/add` and most attributes.
fn is_query(form: &Edn) -> bool {
    let first = match &form.node {
        Node::Vector(items) | Node::List(items) => items.first(),
        Node::Map(entries) => entries.first().map(|(key, _)| key),
        _ => None,
    };
    first.and_then(Edn::as_keyword).is_some_and(|keyword| keyword.namespace().is_none())
}

fn call<'a>(forms: Vec<(Edn, Source<'a>)>) -> Option<Call<'a>> {
    let mut sources = forms.into_iter().map(|(_, source)| source);
    Some(Call { query: sources.next()?, inputs: sources.collect() })
}

fn backslash<'a>(name: Source<'a>, arguments: Source<'a>) -> Result<Command<'a>, Error> {
    let Some((_, syntax, _)) = COMMANDS.iter().find(|(known, ..)| *known == name.text) else {
        let hint = match nearest(name.text, COMMANDS.iter().map(|(known, ..)| *known)) {
            Some(known) if name.text.len() > 3 => format!("did you mean {known}?"),
            _ => r"\help lists the commands".to_owned(),
        };
        return Err(name.invalid(format!("unknown command {}", name.text)).hint(hint));
    };
    let usage = || {
        let error = match arguments.text {
            "" => name.invalid(format!("{} requires an argument", name.text)),
            _ => arguments.invalid(format!("invalid arguments for {}", name.text)),
        };
        error.hint(format!("usage: {} {syntax}", name.text).trim_end())
    };
    let point = || arguments.optional().map(time_point).transpose().map_err(|why| arguments.invalid(why));
    let switch = || match arguments.text {
        "" => Ok(None),
        "on" => Ok(Some(true)),
        "off" => Ok(Some(false)),
        _ => Err(usage()),
    };
    Ok(match (name.text, arguments.optional()) {
        (r"\pull", _) => match arguments.forms()?[..] {
            [(_, pattern), (_, entity)] => Command::Pull { pattern, entity },
            _ => return Err(usage()),
        },
        (r"\explain", _) => {
            let (mode, rest) = explain_mode(arguments);
            Command::Explain { call: call(rest.forms()?).ok_or_else(usage)?, mode }
        }
        (r"\watch", _) => Command::Watch(call(arguments.forms()?).ok_or_else(usage)?),
        (r"\l", None) => Command::Databases,
        (r"\c", Some(database)) => Command::Connect(database),
        (r"\d", name) => Command::Describe(name),
        (r"\df", None) => Command::Functions,
        (r"\as-of", _) => Command::Set(Setting::AsOf(point()?)),
        (r"\since", _) => Command::Set(Setting::Since(point()?)),
        (r"\history", _) => Command::Set(Setting::History(switch()?)),
        (r"\timing", _) => Command::Set(Setting::Timing(switch()?)),
        (r"\format", Some(text)) => {
            Command::Set(Setting::Format(Format::from_str(text, true).map_err(|_| usage())?))
        }
        (r"\timeout", Some(text)) => {
            Command::Set(Setting::Timeout(duration(text).map_err(|why| arguments.invalid(why))?))
        }
        (r"\help", _) => Command::Help,
        (r"\q", None) => Command::Quit,
        _ => return Err(usage()),
    })
}

/// The mode that the arguments of `\explain` start with, and the other arguments.
fn explain_mode(arguments: Source<'_>) -> (ExplainMode, Source<'_>) {
    match arguments.split_first() {
        Some((word, rest)) if word.text.eq_ignore_ascii_case("analyze") => (ExplainMode::Analyze, rest),
        Some((word, rest)) if word.text.eq_ignore_ascii_case("watch") => (ExplainMode::Watch, rest),
        _ => (ExplainMode::Plan, arguments),
    }
}

/// The text that `\help` prints. If `width` is too small for two columns, each description follows on its own line.
pub fn help(width: Option<u16>) -> String {
    let statements =
        [("[:find …]", "[INPUT…]", "run a query"), ("[{…} [:db/add …]]", "", "commit a transaction")];
    let list = |layout: fn(String, &str) -> String| -> String {
        let entries = statements.iter().chain(&COMMANDS);
        entries.map(|(name, syntax, purpose)| layout(format!("{name} {syntax}"), purpose)).collect()
    };
    let mut lines = list(|usage, purpose| format!("{usage:34} {purpose}\n"));
    if width.is_some_and(|width| width < width_of(&lines)) {
        lines = list(|usage, purpose| format!("{}\n    {purpose}\n", usage.trim_end()));
    }
    let text = format!(
        "{lines}\nT is a t, a transaction id or an instant, such as 2026-01-31T12:00:00Z.\n\
         Enter runs a statement once its brackets are closed.\n\
         Tab completes, Ctrl-R searches the history, Ctrl-C cancels, Ctrl-D quits.\n"
    );
    wrapped(&text, width, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text that the error of a statement marks.
    fn marked(text: &str) -> &str {
        let span = parse(text).err().unwrap().span().unwrap();
        &text[span.start as usize..span.end as usize]
    }

    #[test]
    fn the_first_form_determines_the_statement() {
        let Ok(Some(Command::Query(call))) = parse("{:find [?x] :in [?x ?y]} \"é\" #inst \"2020\";") else {
            panic!("not a query")
        };
        assert_eq!(call.inputs(), ["\"é\"", "#inst \"2020\""]);
        assert!(
            matches!(parse("[{:a 1}] [[:db/add 1 :a 2]] []"), Ok(Some(Command::Transact(all))) if all.len() == 3)
        );
        assert!(matches!(parse(" \\c my-db; comment\r\n"), Ok(Some(Command::Connect("my-db")))));
        assert!(matches!(parse("\\explain ANALYZE\n"), Err(error) if error.hint_text().is_some()));
        assert!(matches!(parse("; nothing\n"), Ok(None)) && matches!(parse("#_[{:a 1}]"), Ok(None)));
    }

    #[test]
    fn errors_mark_the_offending_text() {
        assert_eq!(marked("[:db/add 1 :a 2]"), "[:db/add 1 :a 2]");
        assert_eq!(marked("[{:a 1}] [:find ?e]"), "[:find ?e]");
        assert_eq!(marked("\\pull [*] [:a/é 1x]"), "1x");
        assert_eq!(marked("\\as-of last week ; why"), "last week");
        assert_eq!(marked("\\timing maybe"), "maybe");
        assert_eq!(marked(" \\nope 1"), "\\nope");
        assert_eq!(marked("; CR line endings\r[{:a 1}]\r"), ";");
    }

    #[test]
    fn help_fits_the_terminal() {
        assert_eq!(help(Some(80)), help(None));
        assert!(help(Some(40)).contains("\n\\l\n    list databases\n"));
        for width in [20, 40, 60] {
            assert!(width_of(&help(Some(width))) <= width, "{}", help(Some(width)));
        }
    }

    #[test]
    fn every_listed_command_is_parsed() {
        for (name, ..) in COMMANDS {
            let accepts = |arguments: &&str| parse(&format!("{name} {arguments}")).is_ok();
            assert!(["", "[*] 1", "csv", "5s"].iter().any(accepts), "{name}");
        }
    }
}
