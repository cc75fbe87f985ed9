//! SQL databases for the tests.

use std::io::Write;
use std::process::{Command, Stdio};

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
    port: String,
    pub password: String,
    psql: String,
}

impl Postgres {
    /// Skips the test if PostgreSQL is not installed.
    pub fn start() -> Option<Postgres> {
        let programs = Command::new(LAUNCHER).arg("programs").output().expect("the script starts");
        if !programs.status.success() {
            skip_test("install the PostgreSQL server");
            return None;
        }
        let (folder, psql) = (Folder::empty(), format!("{}/psql", ok(&programs).trim()));
        let arguments = ["serve", &folder.file("data"), &folder.file(""), "fsync=off", "shared_buffers=16MB"];
        let started = ok(&Command::new(LAUNCHER).args(arguments).output().expect("the script starts"));
        let (port, password) = started.trim().split_once(' ').expect("a port and a password");
        Some(Postgres { folder, port: port.to_owned(), password: password.to_owned(), psql })
    }

    /// Gives the server a self-signed certificate. Returns its path and that of another one, or skips the test.
    pub fn enable_tls(&self) -> Option<[String; 2]> {
        let script = "for name in server other; do openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
                      -subj /CN=$name -keyout data/$name.key -out data/$name.crt || exit; done; chown --reference=data data/server.*";
        if !self
            .folder
            .shell()
            .command_of("sh", &["-c", script])
            .output()
            .expect("sh starts")
            .status
            .success()
        {
            skip_test("install openssl");
            return None;
        }
        self.database("settings").execute("ALTER SYSTEM SET ssl = on; SELECT pg_reload_conf()");
        Some(["server", "other"].map(|name| self.folder.file(&format!("data/{name}.crt"))))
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
            Some(psql) => drop(self.psql(psql, script)),
            None => self.open().execute_batch(&format!("PRAGMA foreign_keys = OFF; {script}")).expect(script),
        }
    }

    /// The rows of a query with one text column.
    pub fn strings(&self, query: &str) -> Vec<String> {
        if let Some(psql) = &self.psql {
            return self.psql(psql, query).lines().map(str::to_owned).collect();
        }
        let connection = self.open();
        let mut statement = connection.prepare(query).expect(query);
        statement.query_map([], |row| row.get(0)).and_then(Iterator::collect).expect(query)
    }

    fn open(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(&self.location).expect("the directory is writable")
    }

    fn psql(&self, psql: &str, script: &str) -> String {
        let mut command = Command::new(psql);
        command.args(["-XqAt", "-v", "ON_ERROR_STOP=1", &self.location]).env("PGCLIENTENCODING", "UTF8");
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = child.expect("psql starts");
        child.stdin.take().expect("its input is a pipe").write_all(script.as_bytes()).expect("psql reads");
        ok(&child.wait_with_output().expect("it is a child"))
    }
}
