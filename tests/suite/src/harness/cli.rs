//! Runs the `annals` command in a directory, and checks its outcome. Every function panics if the check fails.

use std::ffi::{OsStr, OsString};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use super::{Process, annals};

/// How often a server is started if it exits before it is ready.
const START_ATTEMPTS: u64 = 4;

/// A working directory, and the options and variables of the commands that run in it.
#[derive(Clone)]
pub struct Cli {
    directory: PathBuf,
    options: Vec<OsString>,
    variables: Vec<(String, String)>,
}

/// A list of arguments, or a line that is split at spaces, except between single quotes.
pub trait Arguments {
    /// The separate arguments.
    fn words(&self) -> Vec<OsString>;
}

impl Cli {
    pub(super) fn new(directory: &Path) -> Cli {
        Cli { directory: directory.to_owned(), options: Vec::new(), variables: Vec::new() }
    }

    /// The same with more options before the arguments of each command.
    pub fn with(&self, options: &(impl Arguments + ?Sized)) -> Cli {
        Cli { options: [self.options.clone(), options.words()].concat(), ..self.clone() }
    }

    /// The same with more environment variables.
    pub fn with_env(&self, variables: &[(&str, &str)]) -> Cli {
        let more = variables.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        Cli { variables: self.variables.iter().cloned().chain(more).collect(), ..self.clone() }
    }

    /// The same with an access key, a key pair or a JWT.
    pub fn with_key(&self, key: &str) -> Cli {
        self.with_env(&[("ANNALS_ACCESS_KEY", key)])
    }

    /// The working directory.
    pub fn path(&self) -> &Path {
        &self.directory
    }

    /// The absolute path of a file in the working directory.
    pub fn file(&self, name: &str) -> String {
        self.directory.join(name).into_os_string().into_string().expect("the path is UTF-8")
    }

    /// Writes a file, and returns its absolute path.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> String {
        std::fs::write(self.file(name), contents).expect(name);
        self.file(name)
    }

    /// Reads a text file.
    #[track_caller]
    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).expect(name)
    }

    /// A command that has not been started. It has no input, and its outputs are pipes.
    pub fn command(&self, arguments: &(impl Arguments + ?Sized)) -> Command {
        self.command_of(annals(), arguments)
    }

    /// The same with another binary, such as an earlier release.
    pub fn command_of(&self, binary: impl AsRef<OsStr>, arguments: &(impl Arguments + ?Sized)) -> Command {
        let mut command = Command::new(binary);
        // The variables that configure the tests, or the user's own cluster, would be read as settings.
        let inherited = std::env::vars_os().map(|(name, _)| name);
        for name in inherited.filter(|name| name.as_encoded_bytes().starts_with(b"ANNALS_")) {
            command.env_remove(name);
        }
        command.current_dir(&self.directory).envs(self.variables.clone());
        command.args(&self.options).args(arguments.words());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a command with `input` on its standard input.
    pub fn run(&self, arguments: &(impl Arguments + ?Sized), input: &str) -> Output {
        let mut child = self.command(arguments).stdin(Stdio::piped()).spawn().expect("annals starts");
        // A command may fail before it has read everything.
        let _ = child.stdin.take().expect("its input is a pipe").write_all(input.as_bytes());
        child.wait_with_output().expect("it is a child of this process")
    }

    /// Runs a command without input.
    pub fn output(&self, arguments: &(impl Arguments + ?Sized)) -> Output {
        self.command(arguments).output().expect("annals starts")
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub fn ok(&self, arguments: &(impl Arguments + ?Sized)) -> String {
        let output = self.output(arguments);
        assert!(output.status.success(), "{:?}: {output:?}", arguments.words());
        printed(&output)
    }

    /// The same with `--format json`.
    #[track_caller]
    pub fn json(&self, arguments: &(impl Arguments + ?Sized)) -> serde_json::Value {
        let text = self.ok(&[arguments.words(), "--format json".words()].concat());
        serde_json::from_str(&text).expect("the output is JSON")
    }

    /// The standard error of a command that must fail. It must contain `expected`, wherever its lines are wrapped.
    #[track_caller]
    pub fn fails(&self, arguments: &(impl Arguments + ?Sized), expected: &str) -> String {
        let output = self.output(arguments);
        let has_failed = !output.status.success() && one_line(&errors(&output)).contains(expected);
        assert!(has_failed, "{:?}: {output:?}", arguments.words());
        errors(&output)
    }

    /// Creates a database, and commits the transactions in `forms`.
    #[track_caller]
    pub fn create(&self, database: &str, forms: &str) {
        self.ok(&["db", "create", database]);
        self.transact(database, forms);
    }

    /// Commits the transactions in `forms`, and returns their reports.
    #[track_caller]
    pub fn transact(&self, database: &str, forms: &str) -> String {
        ok(&self.run(&["transact", database], forms))
    }

    /// Starts a command, and does not wait for it.
    pub fn launch(&self, arguments: &(impl Arguments + ?Sized)) -> Process {
        Process::spawn(&mut self.command(arguments)).expect("annals starts")
    }

    /// Starts a server, and waits until it is ready. A connection of another test may hold its port for a moment, so it
    /// is started again if it exits.
    #[track_caller]
    pub fn start(&self, arguments: &(impl Arguments + ?Sized)) -> Process {
        let mut started = self.launch(arguments).ready();
        for attempt in 1..START_ATTEMPTS {
            if started.as_ref().is_err_and(|error| error.kind() == ErrorKind::UnexpectedEof) {
                std::thread::sleep(Duration::from_secs(attempt));
                started = self.launch(arguments).ready();
            }
        }
        started.expect("the server becomes ready")
    }
}

impl Arguments for str {
    fn words(&self) -> Vec<OsString> {
        let parts = self.split('\'').enumerate();
        let split = parts
            .flat_map(|(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() });
        split.map(OsString::from).collect()
    }
}

impl Arguments for String {
    fn words(&self) -> Vec<OsString> {
        self.as_str().words()
    }
}

impl<S: AsRef<OsStr>> Arguments for [S] {
    fn words(&self) -> Vec<OsString> {
        self.iter().map(OsString::from).collect()
    }
}

impl<S: AsRef<OsStr>, const N: usize> Arguments for [S; N] {
    fn words(&self) -> Vec<OsString> {
        self.as_slice().words()
    }
}

impl<S: AsRef<OsStr>> Arguments for Vec<S> {
    fn words(&self) -> Vec<OsString> {
        self.as_slice().words()
    }
}

/// The standard output of a command.
pub fn printed(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("the output is UTF-8")
}

/// The standard error of a command.
pub fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The standard output of a command that must have succeeded.
#[track_caller]
pub fn ok(output: &Output) -> String {
    assert!(output.status.success(), "{}", errors(output));
    printed(output)
}

/// Checks the exit code of a command, and that its standard error contains `expected`.
#[track_caller]
pub fn assert_exit(output: &Output, code: i32, expected: &str) {
    let message = errors(output);
    assert!(
        output.status.code() == Some(code) && message.contains(expected),
        "{}: {message:.2000}",
        output.status
    );
}

/// The words of `text`, separated by single spaces.
pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
