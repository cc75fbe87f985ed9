//! SQL databases for the tests.

use std::io::Write;
use std::process::{Child, Command, Stdio};

use annals_suite::harness::{Folder, ok, skip_test};

const LAUNCHER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../bench/opponents/postgres");

/// A SQLite file, or a database of a [`Postgres`].
pub struct Sql {
    /// As `annals import` takes it.
    pub location: String,
    psql: Option<String>,
}

/// A private server, which stops when it is dropped.
pub struct Postgres {
    folder: Folder,
    pub port: String,
    pub password: String,
    psql: String,
}

impl Postgres {
    /// Skips the test if PostgreSQL is not installed.
    pub fn start() -> Option<Postgres> {
        Postgres::with(&[])
    }

    /// The same with `settings`, each as `NAME=VALUE`.
    pub fn with(settings: &[&str]) -> Option<Postgres> {
        let programs = Command::new(LAUNCHER).arg("programs").output().expect("the script starts");
        if !programs.status.success() {
            skip_test("install the PostgreSQL server");
            return None;
        }
        let (folder, psql) = (Folder::empty(), format!("{}/psql", ok(&programs).trim()));
        let arguments = ["serve", &folder.file("data"), &folder.file(""), "fsync=off", "shared_buffers=16MB"];
        let started =
            ok(&Command::new(LAUNCHER).args(arguments).args(settings).output().expect("the script starts"));
        let (port, password) = started.trim().split_once(' ').expect("a port and a password");
        Some(Postgres { folder, port: port.to_owned(), password: password.to_owned(), psql })
    }

    /// Gives the server a certificate for `localhost` from the CA `ca.crt`, which has also issued `client.crt` to the user
    /// `certified`. `own.crt` is self-signed, `plain.crt` has no extensions, and each `by-ROOT.crt` is from a root that
    /// may not issue it. Returns the directory of these files, or skips the test.
    pub fn enable_tls(&self) -> Option<String> {
        let script = "issue() { name=$1 subject=$2; shift 2; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
                          -subj /CN=$subject -keyout $name.key -out $name.crt \"$@\"; }
            signed='-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE'
            cd data && issue ca ca && issue own localhost && issue server localhost $signed && issue client certified $signed &&
            forge() { root=$1; shift; issue $root other \"$@\" &&
                      issue by-$root localhost -CA $root.crt -CAkey $root.key -addext basicConstraints=CA:FALSE; } &&
            forge pinned -addext basicConstraints=CA:FALSE && forge signer -addext keyUsage=digitalSignature &&
            forge bare -config /dev/null -addext subjectAltName=DNS:other && forge limited -addext 'nameConstraints=permitted;DNS:corp.test' &&
            openssl req -new -key server.key -subj /CN=localhost | openssl x509 -req -CA ca.crt -CAkey ca.key -out plain.crt &&
            cp server.key plain.key &&
            sed -i.old '1i\\\nhostssl all certified all cert' pg_hba.conf && chown --reference=. *.crt *.key pg_hba.conf";
        if !self
            .folder
            .shell()
            .command_of("sh", &["-c", script])
            .output()
            .expect("sh starts")
            .status
            .success()
        {
            skip_test("install openssl 3");
            return None;
        }
        self.database("settings").execute(
            "CREATE USER certified SUPERUSER; ALTER SYSTEM SET ssl_ca_file = 'ca.crt'; ALTER SYSTEM SET ssl = on;
             SELECT pg_reload_conf()",
        );
        Some(self.folder.file("data"))
    }

    pub fn socket_directory(&self) -> String {
        self.folder.file("")
    }

    /// Creates a database.
    pub fn database(&self, name: &str) -> Sql {
        let at = |name: &str| Sql {
            location: format!("postgres://bench:{}@127.0.0.1:{}/{name}", self.password, self.port),
            psql: Some(self.psql.clone()),
        };
        at("postgres").execute(&format!("CREATE DATABASE {name}"));
        at(name)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = Command::new(LAUNCHER).args(["stop", &self.folder.file("data")]).status();
    }
}

impl Sql {
    pub fn sqlite(path: &str) -> Sql {
        Sql { location: path.to_owned(), psql: None }
    }

    pub fn is_sqlite(&self) -> bool {
        self.psql.is_none()
    }

    pub fn execute(&self, script: &str) {
        match &self.psql {
            Some(_) => drop(self.psql(script)),
            None => self.open().execute_batch(&format!("PRAGMA foreign_keys = OFF; {script}")).expect(script),
        }
    }

    /// The rows of a query with one text column.
    pub fn strings(&self, query: &str) -> Vec<String> {
        if !self.is_sqlite() {
            return self.psql(query).lines().map(str::to_owned).collect();
        }
        let connection = self.open();
        let mut statement = connection.prepare(query).expect(query);
        statement.query_map([], |row| row.get(0)).and_then(Iterator::collect).expect(query)
    }

    /// Starts psql, which runs what is written to its input.
    pub fn session(&self) -> Child {
        let mut command = Command::new(self.psql.as_ref().expect("it is a database of PostgreSQL"));
        command.args(["-XqAt", "-v", "ON_ERROR_STOP=1", &self.location]).env("PGCLIENTENCODING", "UTF8");
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("psql starts")
    }

    pub fn open(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(&self.location).expect("the directory is writable")
    }

    fn psql(&self, script: &str) -> String {
        let mut child = self.session();
        child.stdin.take().expect("its input is a pipe").write_all(script.as_bytes()).expect("psql reads");
        ok(&child.wait_with_output().expect("it is a child"))
    }
}
