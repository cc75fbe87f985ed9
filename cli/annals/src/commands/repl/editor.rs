//! The line editor: multi-line input, history, highlighting and completion, on top of rustyline.

use std::borrow::Cow;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use annals_client::Client;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hint, Hinter};
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{Behavior, CompletionType, Config, Context, Result};
use tokio::runtime::Handle;

use super::completion::complete;
use super::statements::{is_complete, missing};
use super::tokens::{Class, tokens};
use crate::output::note;

const HISTORY_ENTRIES: usize = 1_000;
/// The ANSI style of comments and reminders.
const DIM: &str = "2";

/// Reads statements from the terminal.
pub struct Editor {
    inner: rustyline::Editor<Helper, FileHistory>,
    /// `None` if the history cannot be saved.
    history_file: Option<PathBuf>,
}

/// The callbacks of the line editor.
struct Helper {
    client: Client,
    database: Option<String>,
}

/// A reminder on an empty continuation line, which has no prompt. Unlike other hints, it cannot be inserted.
struct Reminder(String);

impl Editor {
    pub fn new(client: Client) -> Result<Editor> {
        let config = Config::builder()
            .max_history_size(HISTORY_ENTRIES)?
            .history_ignore_space(true)
            .completion_type(CompletionType::List)
            // Keeps prompts out of a redirected standard output.
            .behavior(Behavior::PreferTerm)
            .build();
        let mut inner = rustyline::Editor::with_config(config)?;
        inner.set_helper(Some(Helper { client, database: None }));
        let mut editor = Editor { inner, history_file: history_file() };
        editor.with_history_file(|inner, file| if file.exists() { inner.load_history(file) } else { Ok(()) });
        Ok(editor)
    }

    /// Waits for complete input. Ctrl-C discards what was typed, and Ctrl-D returns `None`.
    pub fn read(&mut self, prompt: &str, database: Option<&str>) -> Result<Option<String>> {
        if let Some(helper) = self.inner.helper_mut() {
            helper.database = database.map(str::to_owned);
        }
        let input = match tokio::task::block_in_place(|| self.inner.readline(prompt)) {
            Err(ReadlineError::Eof) => return Ok(None),
            Err(ReadlineError::Interrupted) => String::new(),
            input => input?,
        };
        if self.inner.add_history_entry(input.trim_end())? {
            // rustyline creates the file with mode 0600 and merges the entries of concurrent shells.
            self.with_history_file(|inner, file| {
                DirBuilder::new().recursive(true).mode(0o700).create(file.parent().unwrap_or(file))?;
                inner.append_history(file)
            });
        }
        Ok(Some(input))
    }

    /// Accesses the history file. After a failure the shell continues without it.
    fn with_history_file(
        &mut self,
        access: impl FnOnce(&mut rustyline::Editor<Helper, FileHistory>, &Path) -> Result<()>,
    ) {
        let Some(file) = &self.history_file else { return };
        if let Err(error) = access(&mut self.inner, file) {
            note(format_args!("history will not be saved: cannot use {}: {error}", file.display()));
            self.history_file = None;
        }
    }
}

fn history_file() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(state.or_else(|| Some(std::env::home_dir()?.join(".local/state")))?.join("annals/history"))
}

impl rustyline::Helper for Helper {}

impl Hinter for Helper {
    type Hint = Reminder;

    fn hint(&self, line: &str, cursor: usize, _: &Context<'_>) -> Option<Reminder> {
        let missing = (cursor == line.len() && line.ends_with('\n')).then(|| missing(line))?;
        (!missing.is_empty()).then(|| Reminder(format!("  … close with {missing}")))
    }
}

impl Hint for Reminder {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Validator for Helper {
    fn validate(&self, context: &mut ValidationContext) -> Result<ValidationResult> {
        Ok(if is_complete(context.input()) {
            ValidationResult::Valid(None)
        } else {
            ValidationResult::Incomplete
        })
    }
}

impl Completer for Helper {
    type Candidate = String;

    fn complete(&self, line: &str, cursor: usize, _: &Context<'_>) -> Result<(usize, Vec<String>)> {
        let (before, after) = line.split_at(cursor);
        Ok(Handle::current().block_on(complete(&self.client, self.database.as_deref(), before, after)))
    }
}

impl Highlighter for Helper {
    fn highlight<'l>(&self, line: &'l str, _cursor: usize) -> Cow<'l, str> {
        let (mut styled, mut end) = (String::new(), 0);
        for token in tokens(line) {
            let text = &line[token.range.clone()];
            if let Some(style) = style(token.class, text) {
                styled.extend([&line[end..token.range.start], "\x1b[", style, "m", text, "\x1b[0m"]);
                end = token.range.end;
            }
        }
        Cow::Owned(styled + &line[end..])
    }

    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("\x1b[{DIM}m{hint}\x1b[0m"))
    }

    fn highlight_char(&self, _line: &str, _cursor: usize, kind: CmdKind) -> bool {
        kind == CmdKind::Other
    }
}

/// The ANSI style of a token. Only basic colors are used, which follow the terminal's theme.
fn style(class: Class, text: &str) -> Option<&'static str> {
    const BOLD: &str = "1";
    const GREEN: &str = "32";
    const YELLOW: &str = "33";
    const MAGENTA: &str = "35";
    const CYAN: &str = "36";
    match (class, text.as_bytes()) {
        (Class::Comment, _) => Some(DIM),
        (Class::String | Class::OpenString, _) => Some(GREEN),
        (_, [b'\\', ..]) => Some(BOLD),
        (_, [b':', ..]) => Some(CYAN),
        (_, [b'?', ..]) => Some(YELLOW),
        (_, [b'0'..=b'9', ..] | [b'-' | b'+', b'0'..=b'9', ..] | b"true" | b"false" | b"nil") => {
            Some(MAGENTA)
        }
        _ => None,
    }
}
