//! Configuration keys by their full path: environment variable names, sample files and spelling suggestions.

use super::definitions::{self, ALIASES, DefaultValue, Definition, Table};

/// The kinds of configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A transactor's configuration.
    Transactor,
    /// A peer server's configuration.
    PeerServer,
    /// A client's profile.
    Profile,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Kind; 3] = [Kind::Transactor, Kind::PeerServer, Kind::Profile];

    /// The name of this kind in a message.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Kind::Transactor => "the configuration of a transactor",
            Kind::PeerServer => "the configuration of a peer server",
            Kind::Profile => "the profile of a client",
        }
    }

    /// The tables of this kind of file, starting with the top-level keys.
    #[must_use]
    pub fn tables(self) -> &'static [Table] {
        match self {
            Kind::Transactor => definitions::TRANSACTOR,
            Kind::PeerServer => definitions::PEER_SERVER,
            Kind::Profile => definitions::PROFILE,
        }
    }
}

/// A configuration key, described in plain text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The full path, including the table: `tls.cert`.
    pub path: String,
    /// `required`, `none`, or a value.
    pub default: String,
    /// The unit, the description and, for a limit, the result of exceeding it.
    pub meaning: String,
}

impl Key {
    fn new(table: &Table, key: &Definition) -> Self {
        let path =
            if table.name.is_empty() { key.name.to_owned() } else { format!("{}.{}", table.name, key.name) };
        let default = match key.default {
            DefaultValue::Required => "required",
            DefaultValue::Unset => "none",
            DefaultValue::Toml(literal) => literal,
        };
        let parts: Vec<&str> =
            [key.unit, Some(key.description), key.when_exceeded].into_iter().flatten().collect();
        Self { path, default: default.to_owned(), meaning: plain(&parts.join("; ")) }
    }

    fn of_array(table: &Table) -> Self {
        let fields: String =
            table.keys.iter().map(|key| format!(" {}: {};", key.name, key.description)).collect();
        let meaning = plain(&format!("{}{fields}", table.description));
        Self { path: table.name.to_owned(), default: "[]".to_owned(), meaning }
    }

    /// The environment variable that sets this key.
    #[must_use]
    pub fn variable(&self) -> String {
        variable(&self.path)
    }

    /// Whether the key must be set.
    #[must_use]
    pub fn is_required(&self) -> bool {
        self.default == "required"
    }
}

/// The environment variable that sets the key `path`.
#[must_use]
pub fn variable(path: &str) -> String {
    format!("ANNALS_{}", path.to_ascii_uppercase().replace('.', "__"))
}

/// Returns the key for which `path` is an alias, or else `path` itself.
pub(super) fn canonical(path: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == path).map_or(path, |(_, key)| key)
}

/// Returns `path`, followed by its aliases.
pub(super) fn spellings(path: &str) -> impl Iterator<Item = &str> {
    let aliases = ALIASES.iter().filter(move |(_, key)| *key == path).map(|(alias, _)| *alias);
    std::iter::once(path).chain(aliases)
}

/// Returns every key of a kind of configuration, in the order of the manual.
#[must_use]
pub fn keys(kind: Kind) -> Vec<Key> {
    let keys_of = |table: &Table| -> Vec<Key> {
        match table.is_array {
            true => vec![Key::of_array(table)],
            false => table.keys.iter().map(|key| Key::new(table, key)).collect(),
        }
    };
    kind.tables().iter().flat_map(keys_of).collect()
}

/// Returns a sample file that describes every key. Optional keys are commented out.
#[must_use]
pub fn sample(kind: Kind) -> String {
    let mut text = format!("# This is {}. Paths are relative to this file.\n", kind.title());
    let mut table = "";
    let mut keys = keys(kind);
    // Top-level keys must precede all tables.
    keys.sort_by_key(|key| key.path.contains('.'));
    for key in &keys {
        let (in_table, name) = key.path.rsplit_once('.').unwrap_or(("", &key.path));
        if in_table != table {
            text += &format!("\n[{in_table}]\n");
            table = in_table;
        }
        text += &format!("\n# {}\n", key.meaning.trim());
        text += &match key.default.as_str() {
            "required" => format!("{name} = {}\n", example(kind, &key.path)),
            "none" => format!("# {name} =\n"),
            default => format!("# {name} = {default}\n"),
        };
    }
    text
}

/// A placeholder value for a required key.
fn example(kind: Kind, path: &str) -> &'static str {
    match (path, kind) {
        ("cluster_id", _) => "\"music\"",
        ("node_id", _) => "1",
        ("id", _) => "\"peer-1\"",
        ("listen", Kind::Transactor) => "\"0.0.0.0:7101\"",
        ("listen", _) => "\"0.0.0.0:7071\"",
        ("endpoints", _) => "[\"peer-1.example:7071\"]",
        ("transactors", _) => "[\"node-1.example:7101\"]",
        ("tls.ca" | "ca", _) => "\"ca.pem\"",
        ("tls.cert", _) => "\"own.pem\"",
        ("tls.key", _) => "\"own.key\"",
        _ => "\"\"",
    }
}

/// Strips the Markdown syntax from a description.
fn plain(markdown: &str) -> String {
    let markdown = markdown.replace('`', "");
    let mut text = String::new();
    let mut rest = markdown.as_str();
    // Replace each link with its text.
    while let Some((before, (name, behind))) = rest.split_once('[').and_then(|(before, behind)| {
        let (name, link) = behind.split_once("](")?;
        Some((before, (name, link.split_once(')')?.1)))
    }) {
        text.extend([before, name]);
        rest = behind;
    }
    text + rest
}

/// Returns the entry of `known` that `name` is a likely misspelling of, if any.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_ascii_lowercase();
    let letters = name.strip_prefix("annals_").unwrap_or(&name).len();
    let most = if letters <= 5 { 1 } else { 2 };
    let near = known.map(|known| (strsim::damerau_levenshtein(&name, &known.to_ascii_lowercase()), known));
    near.filter(|(distance, _)| *distance <= most)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, known)| known)
}
