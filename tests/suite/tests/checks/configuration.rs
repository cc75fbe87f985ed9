//! Compares the configuration key definitions with the types that the processes deserialize, and the fixed limits in
//! docs/configuration.md with the constants in the source.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use annals_edn::Error;
use annals_suite::harness::files;
use annals_transactor::config::RaftTimes;
use annals_transport::settings;
use annals_transport::settings::definitions::{DefaultValue, Table};

/// One kind of file.
struct Kind {
    /// Selects its key definitions.
    kind: settings::Kind,
    /// The least that such a file says.
    least: &'static [&'static str],
    /// What a file comes to.
    read: fn(&Path) -> Result<String, Error>,
}

const KINDS: [Kind; 3] = [
    Kind {
        kind: settings::Kind::Transactor,
        least: &[
            "cluster_id = 'music'",
            "node_id = 1",
            "listen = '127.0.0.1:0'",
            "data_dir = 'data'",
            "tls.ca = 'ca.pem'",
            "tls.cert = 'node-1.pem'",
            "tls.key = 'node-1.key'",
        ],
        read: |file| {
            let mut config = annals_transactor::config::Config::read(file)?;
            let times = std::mem::take::<RaftTimes>(&mut config.raft).resolved();
            Ok(format!("{config:?} {times:?}"))
        },
    },
    Kind {
        kind: settings::Kind::PeerServer,
        least: &[
            "cluster_id = 'music'",
            "id = 'peer-1'",
            "listen = '127.0.0.1:0'",
            "transactors = ['127.0.0.1:7101']",
            "tls.ca = 'ca.pem'",
            "tls.cert = 'peer-1.pem'",
            "tls.key = 'peer-1.key'",
        ],
        read: |file| {
            annals_peer_server::Config::of(&settings::Settings::file(file)?)
                .map(|config| format!("{config:?}"))
        },
    },
    Kind {
        kind: settings::Kind::Profile,
        least: &["endpoints = ['127.0.0.1:7071']", "ca = 'ca.pem'"],
        read: |file| annals_client::Profile::load(file).map(|profile| format!("{profile:?}")),
    },
];

impl Kind {
    /// What a file of these lines comes to, or why it is refused.
    fn of(&self, lines: &[String]) -> Result<String, String> {
        static FILES: AtomicUsize = AtomicUsize::new(0);
        let number = FILES.fetch_add(1, Ordering::Relaxed);
        let file = std::env::temp_dir().join(format!("annals-{}-{number}.toml", std::process::id()));
        std::fs::write(&file, lines.join("\n")).expect("the folder for temporary files is writable");
        let read = (self.read)(&file).map_err(|error| error.message().to_owned());
        std::fs::remove_file(&file).expect("it was written");
        read
    }

    fn least_without(&self, key: &str) -> Vec<String> {
        let others = self.least.iter().filter(|line| !line.starts_with(&format!("{key} = ")));
        others.map(ToString::to_string).collect()
    }

    /// The keys that `table` may have: the refusal of one that no table has lists them.
    fn known(&self, table: &Table) -> BTreeSet<String> {
        let line = match (table.name, table.is_array) {
            ("", _) => "unheard-of = 1".to_owned(),
            (name, false) => format!("{name}.unheard-of = 1"),
            (name, true) => format!("{name} = [{{ unheard-of = 1 }}]"),
        };
        let lines: Vec<String> = std::iter::once(line).chain(self.least_without("")).collect();
        let refusal = self.of(&lines).expect_err("unknown keys are refused");
        let (_, list) = refusal.split_once("unknown field `unheard-of`, expected ").unwrap_or_else(|| {
            panic!("{:?} has no table [{}]: {refusal}", self.kind, table.name);
        });
        list.split('`').skip(1).step_by(2).map(ToOwned::to_owned).collect()
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn section(name: &str) -> String {
    let page = std::fs::read_to_string(root().join("docs/configuration.md")).expect("the page is there");
    let found = page.split("\n## ").find(|part| part.lines().next() == Some(name));
    found.unwrap_or_else(|| panic!("the page has no section '{name}'")).to_owned()
}

#[test]
fn the_definitions_have_every_key_and_no_other() {
    for kind in &KINDS {
        let tables = kind.kind.tables();
        for table in tables {
            let mut defined: BTreeSet<String> = table.keys.iter().map(|key| key.name.to_owned()).collect();
            if table.name.is_empty() {
                defined.extend(tables.iter().skip(1).map(|inner| inner.name.to_owned()));
            }
            let mut known = kind.known(table);
            match table.name {
                "" => defined.retain(|name| !name.contains('.')),
                // One type reads both tables, and rejects these two keys later.
                "jwt" => known.retain(|name| name != "name" && name != "issuers"),
                "jwt.issuers" => known.retain(|name| defined.contains(name)),
                _ => {}
            }
            assert_eq!(defined, known, "{:?} [{}]", kind.kind, table.name);
        }
    }
}

#[test]
fn the_definitions_have_the_actual_defaults() {
    for kind in &KINDS {
        let least = kind.of(&kind.least_without("")).expect("the least is enough");
        for table in kind.kind.tables().iter().filter(|table| !table.is_array) {
            for definition in table.keys {
                let key = format!("{}.{}", table.name, definition.name).trim_start_matches('.').to_owned();
                let mut lines = kind.least_without(&key);
                let required = kind.of(&lines).is_err();
                assert_eq!(required, definition.default == DefaultValue::Required, "{:?}: {key}", kind.kind);
                if let DefaultValue::Toml(value) = definition.default {
                    lines.push(format!("{key} = {value}"));
                    assert_eq!(kind.of(&lines).as_ref(), Ok(&least), "{:?}: {key} = {value}", kind.kind);
                }
            }
        }
    }
}

#[test]
fn the_page_has_the_fixed_limits() {
    let mut constants = Vec::new();
    for folder in ["engine", "proto", "service", "transactor", "peer", "peer-server", "client", "cli"] {
        collect(&root().join(folder), &mut constants);
    }
    let text = section("Fixed limits");
    let rows = text.lines().filter_map(|line| line.strip_suffix("` |"));
    let mut count = 0;
    for row in rows {
        let (rest, name) = row.rsplit_once('`').expect("the last cell is a constant");
        let value = rest.split(" | ").nth(1).expect("the second cell is the value");
        let values: Vec<_> = constants.iter().filter(|(known, _)| known == name).map(|(_, v)| *v).collect();
        assert!(!values.is_empty(), "docs/configuration.md: no constant is called {name}");
        assert!(values.contains(&amount(value)), "docs/configuration.md: {name} is not {value}: {values:?}");
        count += 1;
    }
    assert!(count > 20, "the table has {count} limits");
}

#[test]
fn a_file_with_every_key_reads_and_says_the_defaults() {
    for kind in &KINDS {
        let sample = settings::sample(kind.kind);
        kind.of(std::slice::from_ref(&sample)).unwrap_or_else(|error| panic!("{error}\n{sample}"));
        // Without the marks before them, those that are commented out are legal too.
        let said = sample.lines().map(|line| match line.strip_prefix("# ") {
            Some(key) if key.contains(" = ") && !key.ends_with('=') && !key.contains(". ") => key.to_owned(),
            _ => line.to_owned(),
        });
        let all: Vec<String> = said.collect();
        kind.of(&all).unwrap_or_else(|error| panic!("{error}\n{}", all.join("\n")));
    }
}

/// Every numeric constant in the Rust files below `folder`.
fn collect(folder: &Path, constants: &mut Vec<(String, Option<u64>)>) {
    for path in files(folder).iter().filter(|path| path.extension().is_some_and(|end| end == "rs")) {
        let text = std::fs::read_to_string(path).expect("a source file reads");
        let declared = text.lines().filter_map(|line| line.split_once("const ")?.1.split_once(": "));
        constants.extend(declared.filter_map(|(name, rest)| {
            let (_, value) = rest.strip_suffix(';')?.split_once(" = ")?;
            Some((name.to_owned(), computed(value)))
        }));
    }
}

/// The value of a constant: a number, perhaps shifted; a time in milliseconds.
fn computed(text: &str) -> Option<u64> {
    let number = |text: &str| text.replace('_', "").parse::<u64>().ok();
    let unit = |prefix: &str| text.strip_prefix(prefix)?.strip_suffix(')').and_then(number);
    if let Some((number_part, bits)) = text.split_once(" << ") {
        return number(number_part)?.checked_shl(bits.parse().ok()?);
    }
    number(text)
        .or_else(|| unit("Duration::from_millis("))
        .or_else(|| unit("Duration::from_secs(").map(|seconds| seconds * 1_000))
}

/// The same of a value on the page: `64 KiB`, `1,000`, `30 s`.
fn amount(text: &str) -> Option<u64> {
    let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
    let scale = match unit {
        "" => 1,
        "s" => 1_000,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        _ => return None,
    };
    Some(number.replace(',', "").parse::<u64>().ok()? * scale)
}
