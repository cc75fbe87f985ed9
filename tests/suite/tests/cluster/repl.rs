//! `annals repl`, both as a script runner and on a pseudo-terminal, which util-linux `script` provides.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc;

use annals_suite::harness::{
    Folder, PATIENCE, Process, annals, assert_exit, errors, free_addresses, http_get, metric, ok, printed,
    skip_test, wait_until,
};

const SCHEMA: &str = "[{:db/ident :pet/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one
                        :db/unique :db.unique/identity :db/doc \"What it answers to\"}]\n";

/// A server with the database `pets`, which has [`SCHEMA`] at t 1.
fn start() -> (Folder, Process) {
    let folder = Folder::empty();
    let server = folder.dev(&["--memory"]);
    folder.ok(&["db", "create", "pets"]);
    ok(&folder.run(&["repl", "pets"], SCHEMA));
    (folder, server)
}

/// The same for a test that needs a [`Terminal`]. Reports a skip if there can be none.
fn start_for_terminal() -> Option<(Folder, Process)> {
    if !Command::new("script").arg("--version").output().is_ok_and(|it| printed(&it).contains("util-linux")) {
        skip_test("script from util-linux is missing; on Debian, install bsdutils");
        return None;
    }
    Some(start())
}

/// The standard output of a script that must succeed.
fn script(folder: &Folder, format: &str, text: &str) -> String {
    ok(&folder.run(&["repl", "pets", "--format", format], text))
}

#[test]
fn a_script_runs_every_kind_of_statement() {
    let (folder, _server) = start();
    let text = r#"; a comment
[{:pet/name "Rex ]; \"the\" dog"}]
[{:pet/name "Tom"}]

[:find ?n .
 :in $ ?prefix
 :where [_ :pet/name ?n] [(clojure.string/starts-with? ?n ?prefix)]] "Rex";
\as-of 2
[:find (count ?e) . :where [?e :pet/name]]
\as-of
\pull [:pet/name] [:pet/name
                   "Tom"]
\d
\l
\q
not read"#;
    // With a byte order mark and CRLF, as Windows editors save it.
    let printed = script(&folder, "edn", &format!("\u{feff}{text}").replace('\n', "\r\n"));
    let lines: Vec<&str> = printed.lines().collect();
    assert!(lines[0].starts_with("{:t 2 ") && lines[1].starts_with("{:t 3 "), "{printed}");
    let expected = [
        r#""Rex ]; \"the\" dog""#,
        "1",
        r#"{:pet/name "Tom"}"#,
        r#"[{:attribute :pet/name :type "string" :options "identity" :doc "What it answers to"}]"#,
        r#"[{:database "pets" :t 3}]"#,
    ];
    assert_eq!(lines[2..], expected);
    assert!(script(&folder, "edn", "\\d pet/name").contains(":db/unique :db.unique/identity"));
    assert!(script(&folder, "edn", "\\explain analyze [:find ?e :where [?e :pet/name]]").contains("2 rows"));

    let tables = script(&folder, "table", "[:find ?n :where [(range 2500) [?n ...]]]");
    let counts: Vec<&str> = tables.lines().filter(|line| line.contains("rows")).collect();
    assert_eq!(counts, ["1000 rows", "1000 rows", "500 rows", "2500 rows in total"]);
}

#[test]
fn a_script_stops_at_its_first_error_and_marks_it() {
    let (folder, _server) = start();
    let cases = [
        ("[:find ?e\n :where [?e :pet/nmae]]", 12, "(line 3, column 13)"),
        ("[:find ?e :in $ % :where (p ?e)] [[(p ?e) [?e :pet/nmae]]]", 12, "(line 2, column 47)"),
        ("  [{:pet/name 5}]", 12, "(line 2, column 15)"),
        ("[:find (count ?e] :where [?e :pet/name]]", 12, "EDN_UNBALANCED"),
        ("[{:pet/name \"Rex}]", 12, "(line 2, column 13)"),
        ("\\c cats", 15, "(line 2, column 1)"),
        ("\\d pet/nmae", 12, "did you mean :pet/name?"),
        ("\\as-of 99", 10, "is in the future: pets is at t 1 (line 2, column 1)"),
        ("\\as-of 1", 12, "while reading a past state of the database (line 3, column 1)"),
    ];
    for (statement, code, message) in cases {
        let output =
            folder.run(&["repl", "pets"], &format!("; first\n{statement}\n[{{:pet/name :not-run}}]\n"));
        assert_exit(&output, code, message);
        assert_eq!(errors(&output).lines().filter(|line| line.starts_with("error ")).count(), 1);
    }
}

#[test]
fn ctrl_c_stops_the_query_on_the_server_and_keeps_the_shell() {
    let Some((folder, _server)) = start_for_terminal() else { return };
    // A second peer server, because that of `annals dev` does not serve metrics.
    let [endpoint, metrics] = free_addresses();
    let (listen, health) = (format!("listen={endpoint}"), format!("health_listen={metrics}"));
    let _peer = folder.start_server("peer-1", &[&listen, &health]);

    let mut terminal = Terminal::open(&folder, &endpoint, 200);
    terminal.run("\\timeout 10m");
    terminal
        .send("[:find (count-distinct ?c) . :where [(range 100000) [?a ...]] [(range 100000) [?b ...]]\r");
    terminal.send("[(* ?a ?b) ?c] [(neg? ?c)]]\r");
    wait_for_running_queries(&metrics, 1.0);
    terminal.send("\x03");
    terminal.expect("error CANCELLED");
    terminal.expect(PROMPT);
    wait_for_running_queries(&metrics, 0.0);
    assert!(terminal.run("[:find ?n :where [(* 6 7) ?n]]").contains("│ 42 │"));
}

#[test]
fn ctrl_c_ends_a_watch_and_returns_to_the_prompt() {
    let Some((folder, _server)) = start_for_terminal() else { return };
    let mut terminal = Terminal::open(&folder, &folder.profile().endpoints[0], 200);
    let query = "[:find ?name :in $ ?not :where [_ :pet/name ?name] [(not= ?name ?not)]] \"Tom\"";
    terminal.send(&format!("\\watch {query}\r"));
    terminal.expect("t 1: 0 rows");
    script(&folder, "edn", "[{:pet/name \"Rex\"} {:pet/name \"Tom\"}]");
    terminal.expect("t 2: 0 removed, 1 added");
    terminal.expect("│ + ┆ Rex   │");
    terminal.send("\x03");
    assert!(!terminal.expect(PROMPT).contains("error"));
    assert!(terminal.run(&format!("\\explain watch {query}")).contains(":pet/name"));
}

#[test]
fn a_terminal_has_completion_history_and_no_control_characters_from_data() {
    let Some((folder, _server)) = start_for_terminal() else { return };
    let endpoint = &folder.profile().endpoints[0];
    let mut terminal = Terminal::open(&folder, endpoint, 200);
    terminal.send("[{:pet/n\t");
    assert!(terminal.run(r#" "\u001b]0;title\u009b\u202e"}]"#).contains("committed at t 2"));
    for format in ["table", "edn", "json", "ndjson", "csv"] {
        terminal.run(&format!("\\format {format}"));
        let printed = terminal.run("[:find ?n ?k :where [_ :pet/name ?n] [(keyword ?n) ?k]]");
        assert_eq!(printed.matches("title").count(), 2, "{printed}");
        assert!(!printed.contains("\x1b]") && !printed.contains(['\u{9b}', '\u{202e}']), "{printed:?}");
    }
    terminal.run("[:find (count-d\t ?e) :where\r[?e :pet/name]]");
    drop(terminal);

    let history = std::fs::metadata(folder.path().join("annals/history")).expect("the history is saved");
    assert_eq!(history.permissions().mode() & 0o777, 0o600);
    let recalled = Terminal::open(&folder, endpoint, 200).run("\x1b[A");
    assert!(recalled.contains("│ (count-distinct ?e) │") && recalled.contains("1 row"), "{recalled}");
}

#[test]
fn a_narrow_terminal_is_not_overrun_and_a_stopped_peer_server_is_named() {
    let Some((folder, server)) = start_for_terminal() else { return };
    let mut terminal = Terminal::open(&folder, &folder.profile().endpoints[0], 40);
    let query = "[:find ?e :where [?e :pet/name ?name] [?e :pet/name \"Rex\"]]";
    let cases = [
        (r"\help".to_owned(), "\n    list databases\r"),
        (r"\d".to_owned(), "\nattribute  :pet/name\r"),
        (format!("\\explain {query}"), ":pet/name"),
        (query.replace("name \"", "nmae \""), " ^^^^^^^^^\r"),
    ];
    for (statement, expected) in cases {
        let printed = terminal.run(&statement).replace(PROMPT, "");
        // The terminal wraps the message and the request id itself, which keeps them intact for copying.
        let fits =
            |line: &str| line.contains("error ") || line.contains("id: ") || line.chars().count() <= 40;
        assert!(printed.contains(expected) && printed.lines().all(fits), "{printed}");
    }
    terminal.send("\\d \t");
    assert!(terminal.run("").contains(":db/valueType"), "the only ident of the user is completed");
    terminal.send("[:find (count\r");
    terminal.expect("close with )]");
    terminal.send("\x03");
    terminal.expect(PROMPT);

    server.kill();
    terminal.run("\\timeout 1ms");
    let printed = terminal.run("\\d");
    assert!(printed.contains("no peer server answered") && !printed.contains("transactor"), "{printed}");
}

/// The line editor enables bracketed paste when it starts to read, and disables it when the input is submitted.
const PROMPT: &str = "\x1b[?2004h";
const SUBMITTED: &str = "\x1b[?2004l";

/// A shell on a pseudo-terminal.
struct Terminal {
    keys: ChildStdin,
    output: mpsc::Receiver<Vec<u8>>,
    unread: Vec<u8>,
    _script: Process,
}

impl Terminal {
    fn open(folder: &Folder, endpoint: &str, columns: u16) -> Terminal {
        let command = format!("stty cols {columns} rows 50; exec \"$REPL\" repl pets");
        let mut child = folder
            .shell()
            .command_of("script", &["-qfc", &command, "/dev/null"])
            .envs([("SHELL", "/bin/sh"), ("TERM", "xterm"), ("ANNALS_ENDPOINTS", endpoint)])
            .env("REPL", annals())
            .env("ANNALS_PROFILE", folder.profile_file())
            .env("XDG_STATE_HOME", folder.path())
            .stdin(Stdio::piped())
            .spawn()
            .expect("script from util-linux is installed");
        let (keys, mut screen) = child.stdin.take().zip(child.stdout.take()).expect("both are pipes");
        let (sender, output) = mpsc::channel();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = screen.read(&mut buffer) {
                let _ = sender.send(buffer[..length].to_vec());
            }
        });
        let mut terminal = Terminal { keys, output, unread: Vec::new(), _script: Process::of(child) };
        terminal.expect(PROMPT);
        terminal
    }

    fn send(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("the shell is running");
    }

    /// Types `keys` and Enter, and returns what is printed before the next prompt.
    fn run(&mut self, keys: &str) -> String {
        self.send(&format!("{keys}\r"));
        self.expect(SUBMITTED);
        self.expect(PROMPT)
    }

    /// Consumes and returns the output up to and including `text`.
    fn expect(&mut self, text: &str) -> String {
        loop {
            if let Some(at) = self.unread.windows(text.len()).position(|window| window == text.as_bytes()) {
                let consumed: Vec<u8> = self.unread.drain(..at + text.len()).collect();
                return String::from_utf8_lossy(&consumed).into_owned();
            }
            match self.output.recv_timeout(PATIENCE) {
                Ok(bytes) => self.unread.extend(bytes),
                Err(error) => panic!("{error}: no {text:?} in {:?}", String::from_utf8_lossy(&self.unread)),
            }
        }
    }
}

fn wait_for_running_queries(address: &str, count: f64) {
    let running = || metric(&http_get(address, "/metrics"), "annals_queries_running");
    wait_until(&format!("{count} queries run"), || running() == Some(count));
}
