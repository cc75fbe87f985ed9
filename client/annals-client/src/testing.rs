//! A disposable server for tests. It runs the `annals` command, which is `$ANNALS`, or else on the `PATH`. The methods
//! block until that command is done.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use annals_transport::Settings;

use crate::{Bearer, Client, Code, Edn, Error, Profile, Result};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `annals dev --memory` on a free loopback port until it is dropped.
#[derive(Debug)]
pub struct TestServer {
    process: Child,
    directory: Directory,
}

/// The rights of an access key, for [`TestServer::create_key`]. They are those of `annals access key create`.
#[derive(Clone, Debug)]
#[must_use]
pub struct Key {
    name: String,
    role: String,
    options: Vec<String>,
}

/// A temporary directory that is deleted when it is dropped.
#[derive(Debug)]
struct Directory(PathBuf);

impl TestServer {
    /// Starts a server with the default settings.
    ///
    /// # Errors
    /// `CONFIG` if the command is missing, or the server does not start.
    pub fn start() -> Result<TestServer> {
        TestServer::with_settings(&[])
    }

    /// Starts a server with configuration keys and their values, such as `("limits.transaction_datoms", "100")`.
    ///
    /// # Errors
    /// As [`TestServer::start`].
    pub fn with_settings(settings: &[(&str, &str)]) -> Result<TestServer> {
        let directory = Directory::create().map_err(cannot_run)?;
        let log = directory.0.join("stderr.log");
        let mut command = annals();
        command.args(["dev", "--memory", "--listen", "127.0.0.1:0", "--data"]).arg(&directory.0);
        command.args(settings.iter().map(|(key, value)| format!("--set={key}={value}")));
        command.stdout(Stdio::piped()).stderr(File::create(&log).map_err(cannot_run)?);
        let mut server = TestServer { process: command.spawn().map_err(cannot_run)?, directory };
        if server.becomes_ready() {
            return Ok(server);
        }
        let output = fs::read_to_string(log).unwrap_or_default();
        Err(Error::new(Code::Config, format!("annals dev did not start: {}", output.trim())))
    }

    /// The path of its profile, for example for `$ANNALS_PROFILE` of a program under test.
    #[must_use]
    pub fn profile(&self) -> PathBuf {
        self.directory.0.join("profile.toml")
    }

    /// A client of the administrator, whatever `$ANNALS_ENDPOINTS` and the like are set to.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn connect(&self) -> Result<Client> {
        Client::new(&self.saved_profile()?)
    }

    /// A client that has only the rights of `access_key`.
    ///
    /// # Errors
    /// As [`Client::with_bearer`].
    pub fn connect_with_key(&self, access_key: &str) -> Result<Client> {
        Client::with_bearer(&self.saved_profile()?, Bearer::new(access_key)?)
    }

    /// Applies a schema file as `annals schema apply` does. Creates the database if it does not exist.
    ///
    /// # Errors
    /// `CONFIG` with the output of the command.
    pub fn apply_schema(&self, database: &str, file: impl AsRef<Path>) -> Result<()> {
        if !self.run(["db", "list"])?.lines().any(|name| name == database) {
            self.run(["db", "create", "--", database])?;
        }
        let arguments = ["schema", "apply", "--yes", "--", database].map(OsStr::new);
        self.run(arguments.into_iter().chain([file.as_ref().as_os_str()])).map(drop)
    }

    /// Creates an access key, and returns it.
    ///
    /// # Errors
    /// `CONFIG` with the output of the command.
    pub fn create_key(&self, key: &Key) -> Result<String> {
        let options = key.options.iter().map(String::as_str);
        let arguments = ["access", "key", "create", "--role", &key.role].into_iter().chain(options);
        Ok(self.run(arguments.chain(["--", &key.name]))?.trim().to_owned())
    }

    fn becomes_ready(&mut self) -> bool {
        let output = BufReader::new(self.process.stdout.take().expect("the output is piped"));
        let (ready, wait) = mpsc::channel();
        std::thread::spawn(move || {
            for _ in
                output.lines().map_while(io::Result::ok).filter(|line| line.starts_with("annals is ready"))
            {
                // Nobody waits after the timeout.
                let _ = ready.send(());
            }
        });
        wait.recv_timeout(START_TIMEOUT).is_ok()
    }

    fn saved_profile(&self) -> Result<Profile> {
        Profile::of(&Settings::file(&self.profile())?)
    }

    /// Runs a command as the administrator, and returns its output.
    fn run(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Result<String> {
        let output =
            annals().arg("--profile").arg(self.profile()).args(arguments).output().map_err(cannot_run)?;
        let [printed, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        match output.status.success() {
            true => Ok(printed.into_owned()),
            false => Err(Error::new(Code::Config, format!("annals failed: {printed}{}", errors.trim_end()))),
        }
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        // Both fail only if the server has already been reaped.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Key {
    /// A key of the principal `key:NAME` that may read and write `database`, which can end with `*`.
    pub fn new(name: &str, database: &str) -> Key {
        Key {
            name: name.to_owned(),
            role: "writer".to_owned(),
            options: vec![format!("--database={database}")],
        }
    }

    /// Replaces the role by `reader`, `writer` or `admin`.
    pub fn role(self, role: &str) -> Key {
        Key { role: role.to_owned(), ..self }
    }

    /// Adds a claim, which policies see as `?claim/NAME`.
    pub fn claim(self, name: &str, value: &Edn) -> Key {
        self.with(format!("--claim={name}:={value}"))
    }

    /// Permits reading only the facts that satisfy a call such as `(doc/read? ?e ?claim/tenant)`.
    pub fn read_policy(self, call: &str) -> Key {
        self.with(format!("--read-policy={call}"))
    }

    /// Permits writing only the facts that satisfy a call. The default is the read policy.
    pub fn write_policy(self, call: &str) -> Key {
        self.with(format!("--write-policy={call}"))
    }

    /// Permits calling a transaction function under the policy.
    pub fn function(self, name: &str) -> Key {
        self.with(format!("--function={name}"))
    }

    fn with(mut self, option: String) -> Key {
        self.options.push(option);
        self
    }
}

impl Directory {
    fn create() -> io::Result<Directory> {
        let path = std::env::temp_dir().join(format!("annals-{}", uuid::Uuid::new_v4()));
        DirBuilder::new().mode(0o700).create(&path).map(|()| Directory(path))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // A leftover in the temporary directory must not fail a test.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// The command, without the variables that are meant for other servers.
fn annals() -> Command {
    let program = std::env::var_os("ANNALS").filter(|program| !program.is_empty());
    let mut command = Command::new(program.unwrap_or_else(|| "annals".into()));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ANNALS_")) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

fn cannot_run(error: io::Error) -> Error {
    Error::new(Code::Config, format!("cannot run annals: {error}"))
        .hint("put annals on the PATH, or set $ANNALS to its path")
}
