//! What docs/configuration.md says of each key: the one list of them, for people and for programs.
//!
//! A key is a row `` | `key` | default | … | `` below `## Transactor` and so on; it belongs to the table that the last
//! heading ``### `[table]` `` names. ``### `[[table]]` `` is a list of tables, which is one key.

/// The page as it was when this was built.
const PAGE: &str = include_str!("../../../../../docs/configuration.md");

/// The kinds of configurations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Of a transactor.
    Transactor,
    /// Of a peer server.
    PeerServer,
    /// Of a client.
    Profile,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Kind; 3] = [Kind::Transactor, Kind::PeerServer, Kind::Profile];

    /// What to call it in a sentence.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Kind::Transactor => "the configuration of a transactor",
            Kind::PeerServer => "the configuration of a peer server",
            Kind::Profile => "the profile of a client",
        }
    }

    fn heading(self) -> &'static str {
        match self {
            Kind::Transactor => "Transactor",
            Kind::PeerServer => "Peer server",
            Kind::Profile => "Profile",
        }
    }
}

/// A key as the page has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// With its table: `tls.cert`.
    pub path: String,
    /// `required`, `none`, or a value.
    pub default: String,
    /// The other cells of its row, as plain text.
    pub meaning: String,
}

impl Key {
    /// The variable of the environment that says it.
    #[must_use]
    pub fn variable(&self) -> String {
        variable(&self.path)
    }

    /// Whether there is no configuration without it.
    #[must_use]
    pub fn is_required(&self) -> bool {
        self.default == "required"
    }
}

/// The variable of the environment that says `path`.
#[must_use]
pub fn variable(path: &str) -> String {
    format!("ANNALS_{}", path.to_ascii_uppercase().replace('.', "__"))
}

/// Every key of a kind, in the order of the page.
#[must_use]
pub fn keys(kind: Kind) -> Vec<Key> {
    let section = PAGE.split("\n## ").find(|part| part.lines().next() == Some(kind.heading()));
    let (mut table, mut in_list, mut keys) = (String::new(), false, Vec::<Key>::new());
    for line in section.unwrap_or_default().lines() {
        if let Some(name) = line.strip_prefix("### `[") {
            in_list = name.starts_with('[');
            let name = name.trim_matches(['[', ']', '`']);
            table = if in_list { String::new() } else { format!("{name}.") };
            if in_list {
                keys.push(Key { path: name.to_owned(), default: "[]".to_owned(), meaning: String::new() });
            }
        } else if let Some((name, rest)) = line.strip_prefix("| `").and_then(|row| row.split_once("` | ")) {
            let (default, meaning) = rest.split_once(" | ").unwrap_or((rest, ""));
            match keys.last_mut().filter(|_| in_list) {
                Some(list) => list.meaning = format!("{} {name}: {};", list.meaning, plain(meaning)),
                None => keys.push(Key {
                    path: format!("{table}{name}"),
                    default: plain(default).split(", ").next().unwrap_or_default().to_owned(),
                    meaning: plain(meaning),
                }),
            }
        } else if let Some(list) = keys.last_mut().filter(|list| in_list && list.meaning.is_empty()) {
            list.meaning = plain(line);
        }
    }
    keys
}

/// A file of a kind with every key explained; those that are not required are commented out.
#[must_use]
pub fn sample(kind: Kind) -> String {
    let mut text = format!("# This is {}. Paths are relative to this file.\n", kind.title());
    let mut table = "";
    let keys = keys(kind);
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

/// Something to replace.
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
        ("tls.cert" | "cert", _) => "\"own.pem\"",
        ("tls.key" | "key", _) => "\"own.key\"",
        _ => "\"\"",
    }
}

/// Cells without Markdown's marks.
fn plain(cells: &str) -> String {
    let cells = cells.trim_end_matches(['|', ' ']).replace('`', "").replace(" | ", "; ");
    let mut text = String::new();
    let mut rest = cells.as_str();
    // A link is what it is called.
    while let Some((before, (name, behind))) = rest.split_once('[').and_then(|(before, behind)| {
        let (name, link) = behind.split_once("](")?;
        Some((before, (name, link.split_once(')')?.1)))
    }) {
        text.extend([before, name]);
        rest = behind;
    }
    text + rest
}

/// The one of `known` that `name` is nearly, if there is one.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_ascii_lowercase();
    let letters = name.strip_prefix("annals_").unwrap_or(&name).len();
    let most = if letters <= 5 { 1 } else { 2 };
    let near = known.map(|known| (strsim::damerau_levenshtein(&name, &known.to_ascii_lowercase()), known));
    near.filter(|(distance, _)| *distance <= most)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, known)| known)
}
