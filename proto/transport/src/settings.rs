//! Layered configuration: flags override environment variables, which override the TOML file.
//!
//! The key `tls.cert` is `ANNALS_TLS__CERT` in the environment, and `--set tls.cert=…` as a flag. `ANNALS_TLS__CERT_FILE`
//! names a file that contains the value, which keeps secrets out of the environment. [`definitions`] lists the keys.
//! Other variables that start with `ANNALS_` are ignored, with a warning if they resemble a key
//! ([`Settings::warnings`]).
//!
//! Each process deserializes [`Settings`] into its own types, and does not read files or variables itself.

pub mod definitions;
mod keys;
mod layers;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use figment::error::Kind as Mismatch;
use serde::de::{DeserializeOwned, Error as _};
use toml::de::{DeTable, DeValue};

use crate::secrets::{self, NOT_SHOWN, has_key, is_pem_text, may_have_key};
pub use keys::{Key, Kind, keys, nearest, sample, variable};
use keys::{canonical, spellings};

/// A key whose name contains one of these words holds a secret.
const SECRET: [&str; 6] = ["secret", "password", "token", "credential", "access_key", "pairs"];
/// The variable that holds a client's access key. Unlike the others, it applies even if it is empty: after
/// `ANNALS_ACCESS_KEY=$(failed command)`, a client must not continue with the certificate in its profile.
pub const ACCESS_KEY_VARIABLE: &str = "ANNALS_ACCESS_KEY";

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This line of the file.
    File(usize),
    /// This environment variable.
    Variable(String),
    /// A `--set` flag.
    Flag,
}

/// The sources of a configuration: an optional file, and overrides from the environment and flags.
#[derive(Clone, Default)]
pub struct Settings {
    file: Option<File>,
    /// The override with the highest precedence for each key.
    overrides: BTreeMap<String, (String, Origin)>,
    /// The names of all variables that start with `ANNALS_`.
    variables: Vec<String>,
}

#[derive(Clone)]
struct File {
    path: PathBuf,
    text: String,
}

impl Settings {
    /// Reads the file at `path`, without overrides.
    ///
    /// # Errors
    /// [`Code::FileNotFound`].
    pub fn file(path: &Path) -> Result<Self, Error> {
        let text = std::fs::read_to_string(path).map_err(|error| {
            let path = secrets::shown(path);
            Error::new(Code::FileNotFound, format!("cannot read {path}: {error}")).with("file", path)
        })?;
        Ok(Self { file: Some(File { path: path.to_owned(), text }), ..Self::default() })
    }

    /// Reads the settings for a process of `kind` from an optional file, this process's environment, and `sets`, each
    /// of the form `KEY=VALUE`.
    ///
    /// # Errors
    /// [`Code::FileNotFound`]; [`Code::Config`] for a flag with an unknown key.
    pub fn of_process(kind: Kind, file: Option<&Path>, sets: &[String]) -> Result<Self, Error> {
        let settings = file.map_or_else(|| Ok(Self::default()), Self::file)?;
        settings.with_variables(kind, environment())?.with_flags(kind, sets)
    }

    /// Applies environment variables as overrides. Empty variables are ignored, except [`ACCESS_KEY_VARIABLE`].
    ///
    /// # Errors
    /// [`Code::FileNotFound`] if a `_FILE` variable names a file that cannot be read.
    pub fn with_variables(
        mut self,
        kind: Kind,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, Error> {
        let applies = |(name, value): &(String, String)| {
            name.starts_with("ANNALS_") && (!value.is_empty() || name.starts_with(ACCESS_KEY_VARIABLE))
        };
        let (ours, keys): (BTreeMap<String, String>, _) = (variables.filter(applies).collect(), keys(kind));
        for key in &keys {
            // `ANNALS_AUTH__PAIRS_FILE` is the variable of `auth.pairs_file`, not a file with the value of `auth.pairs`.
            let has_file_form = !keys.iter().any(|other| other.path.strip_suffix("_file") == Some(&key.path));
            for name in spellings(&key.path).map(variable) {
                let in_file = format!("{name}_FILE");
                let value = match (ours.get(&name), ours.get(&in_file).filter(|_| has_file_form)) {
                    (Some(value), _) => (value.clone(), Origin::Variable(name)),
                    (None, Some(path)) => (read_value_file(&in_file, path)?, Origin::Variable(in_file)),
                    (None, None) => continue,
                };
                self.overrides.insert(key.path.clone(), value);
                break;
            }
        }
        self.variables = ours.into_keys().collect();
        Ok(self)
    }

    /// Applies flags of the form `KEY=VALUE` as overrides.
    ///
    /// # Errors
    /// [`Code::Config`] for a flag with an unknown key.
    pub fn with_flags(mut self, kind: Kind, sets: &[String]) -> Result<Self, Error> {
        let keys = keys(kind);
        for set in sets {
            let (name, value) = set.split_once('=').ok_or_else(|| {
                let message = format!("--set {} has no value", secrets::shown(set));
                Error::new(Code::Config, message).hint("use --set KEY=VALUE")
            })?;
            let name = canonical(name);
            if !keys.iter().any(|key| key.path == name) {
                return Err(unknown(kind, name));
            }
            self.overrides.insert(name.to_owned(), (value.to_owned(), Origin::Flag));
        }
        Ok(self)
    }

    /// Deserializes the merged settings as `T`.
    ///
    /// # Errors
    /// [`Code::Config`], naming the line, variable or flag at fault.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let table = self.file.as_ref().map_or_else(|| Ok(toml::Table::new()), File::table)?;
        table.iter().try_for_each(|(key, value)| self.reject_misplaced_keys(key, value))?;
        let overrides = self.overrides.iter().map(|(key, (text, _))| (key.as_str(), text.as_str()));
        overrides.clone().try_for_each(|(key, text)| self.reject_misplaced_keys(key, &text.into()))?;
        layers::extract(table, overrides).map_err(|cause| self.locate(&cause))
    }

    /// Resolves `path`, the value of `key`, relative to the file, unless a variable or flag set it, or it is PEM text.
    pub fn resolve_path(&self, key: &str, path: &mut PathBuf) {
        if let (Some(file), false) = (&self.file, self.overrides.contains_key(key) || is_pem_text(path)) {
            *path = file.path.parent().unwrap_or(Path::new(".")).join(&*path);
        }
    }

    /// True if there is no file and no override.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.file.is_none() && self.overrides.is_empty()
    }

    /// Returns a warning with a suggestion for each unknown variable that resembles a key.
    #[must_use]
    pub fn warnings(&self, kind: Kind) -> Vec<String> {
        let known: Vec<String> =
            keys(kind).iter().flat_map(|key| spellings(&key.path)).map(variable).collect();
        let is_known =
            |name: &String| known.iter().any(|known| name.strip_suffix("_FILE").unwrap_or(name) == known);
        let unknown = self.variables.iter().filter(|name| !known.contains(name) && !is_known(name));
        let warning = |name: &String| {
            let near = nearest(name, known.iter().map(String::as_str))?;
            Some(format!("unknown environment variable {name}; did you mean {near}?"))
        };
        unknown.filter_map(warning).collect()
    }

    /// Returns the value of `key` as TOML, and its source. Secrets are redacted.
    ///
    /// # Errors
    /// [`Code::Config`] if the file is not valid TOML.
    pub fn lookup(&self, key: &str) -> Result<Option<(String, Origin)>, Error> {
        let hidden = |shown: String| match is_secret(key) || may_reveal_key(key, &shown) {
            true => format!("{NOT_SHOWN:?}"),
            false => shown,
        };
        if let Some((value, origin)) = self.overrides.get(key) {
            let shown = match value.parse::<toml::Value>() {
                Ok(plain) if !plain.is_str() => plain,
                _ => toml::Value::String(without_password(value)),
            };
            return Ok(Some((hidden(shown.to_string()), origin.clone())));
        }
        let Some(file) = &self.file else { return Ok(None) };
        let table = toml::Value::Table(file.table()?);
        let found = key.split('.').try_fold(&table, |value, name| value.get(name));
        let shown = |value: &toml::Value| match value {
            toml::Value::String(text) => toml::Value::String(without_password(text)).to_string(),
            value => value.to_string(),
        };
        let line = spellings(key).find_map(|spelling| file.line_of(spelling));
        Ok(found.map(|value| (hidden(shown(value)), Origin::File(line.unwrap_or(1)))))
    }

    /// The path of the file, if there is one.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        self.file.as_ref().map(|file| file.path.as_path())
    }

    /// Rejects a key in a setting that is not meant for one, because logs and errors show such settings.
    fn reject_misplaced_keys(&self, key: &str, value: &toml::Value) -> Result<(), Error> {
        let is_key = match value {
            toml::Value::Table(table) => {
                let check = |(name, value)| self.reject_misplaced_keys(&format!("{key}.{name}"), value);
                return table.iter().try_for_each(check);
            }
            toml::Value::String(text) => has_key(text),
            value => has_key(&value.to_string()),
        };
        if !is_key || is_secret(key) || takes_pem(key) {
            return Ok(());
        }
        let key = secrets::shown(key);
        let place = match (self.overrides.get(&key), self.path()) {
            (Some((_, origin)), _) => format!("{origin}: "),
            (None, file) => file.map(|file| format!("{}: ", file.display())).unwrap_or_default(),
        };
        Err(Error::new(Code::Config, format!("{place}{key} contains a private key or an access key"))
            .hint("set a private key as key or tls.key, and an access key as access_key")
            .with("field", key))
    }

    /// An error that names the variable, the flag or the line at fault.
    fn locate(&self, cause: &figment::Error) -> Error {
        let key = cause.path.join(".");
        let message = match &cause.kind {
            Mismatch::UnknownField(name, known) => {
                serde::de::value::Error::unknown_field(name, known).to_string()
            }
            mismatch => mismatch.to_string(),
        };
        let is_name = matches!(cause.kind, Mismatch::UnknownField(..) | Mismatch::MissingField(_));
        let is_hidden = may_have_key(&message) || (is_secret(&key) && !is_name);
        let message = if is_hidden { "invalid value for this key" } else { &message };
        // The position of an element, or of a missing key, is that of the closest key around it.
        let enclosing = (1..=cause.path.len()).rev().map(|depth| cause.path[..depth].join("."));
        let overridden = enclosing.clone().filter(|key| self.overrides.contains_key(key));
        let position = overridden.chain(enclosing).find_map(|key| self.position_of(&key));
        let is_in_list = cause.path.iter().any(|name| name.parse::<usize>().is_ok());
        let message = match position.or_else(|| Some(self.path()?.display().to_string())) {
            Some(position) => format!("{position}: {message}"),
            None => message.to_owned(),
        };
        let error = Error::new(Code::Config, message).with("field", secrets::shown(&key));
        match &cause.kind {
            Mismatch::MissingField(name) if !is_in_list => {
                let key = [cause.path.as_slice(), &[name.to_string()]].concat().join(".");
                error.hint(format!(
                    "set it in the file, in the variable {}, or with --set {key}=…",
                    variable(&key)
                ))
            }
            Mismatch::UnknownField(name, known) => match nearest(name, known.iter().copied()) {
                Some(near) => error.hint(format!("did you mean {near}?")),
                None => error,
            },
            _ => error,
        }
    }

    /// The variable, the flag or the line that sets `key`.
    fn position_of(&self, key: &str) -> Option<String> {
        match self.overrides.get(key) {
            Some((_, Origin::Variable(name))) => Some(name.clone()),
            Some(_) => Some(format!("--set {key}")),
            None => {
                let file = self.file.as_ref()?;
                let line = spellings(key).find_map(|spelling| file.line_of(spelling))?;
                Some(format!("{}: line {line}", file.path.display()))
            }
        }
    }
}

impl File {
    /// The contents of the file, with each alias replaced by its key.
    fn table(&self) -> Result<toml::Table, Error> {
        let mut document = self.parse()?;
        for (alias, key) in definitions::ALIASES {
            let (table, alias_name) = alias.split_once('.').expect("an alias is in a table");
            let (_, key_name) = key.split_once('.').expect("its key is in the same table");
            if let Some(toml::Value::Table(table)) = document.get_mut(table)
                && let Some(value) = table.remove(alias_name)
                && table.insert(key_name.to_owned(), value).is_some()
            {
                let message = format!("{}: both {key} and its alias {alias} are set", self.path.display());
                return Err(Error::new(Code::Config, message).hint("remove one of them").with("field", key));
            }
        }
        Ok(document)
    }

    fn parse(&self) -> Result<toml::Table, Error> {
        toml::from_str(&self.text).map_err(|error| {
            let shown = self.describe(&error);
            Error::new(Code::Config, format!("{}: {shown}", self.path.display()))
                .with("file", self.path.display())
        })
    }

    /// The error with an excerpt of the file or, if that could reveal a secret, only the line number.
    fn describe(&self, error: &toml::de::Error) -> String {
        let mut settings = self.text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let is_sensitive = |text: &str| is_secret(text) || may_have_key(text);
        match is_sensitive(&error.to_string()) || settings.any(is_sensitive) {
            true => {
                let line = self.line_at(error.span().map_or(0, |span| span.start));
                format!("line {line}: {}", error.message())
            }
            false => error.to_string(),
        }
    }

    fn line_at(&self, offset: usize) -> usize {
        self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
    }

    /// The line that sets `key`, in which a number selects an element of an array.
    fn line_of(&self, key: &str) -> Option<usize> {
        let document = DeValue::Table(DeTable::parse(&self.text).ok()?.into_inner());
        let (mut value, mut offset) = (&document, 0);
        for name in key.split('.') {
            let found = match value {
                DeValue::Array(elements) => elements.get(name.parse::<usize>().ok()?)?,
                table => table.get(name)?,
            };
            (value, offset) = (found.get_ref(), found.span().start);
        }
        Some(self.line_at(offset))
    }
}

/// Omits the values, which include secrets.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Settings");
        fields.field("file", &self.path()).field("overrides", &self.overrides.keys()).finish_non_exhaustive()
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File(line) => write!(f, "line {line}"),
            Origin::Variable(name) => f.write_str(name),
            Origin::Flag => f.write_str("--set"),
        }
    }
}

/// The environment variables of this process. A value that is not UTF-8 is kept, so that it is rejected, not ignored.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.to_string_lossy().into_owned())))
}

/// The error for a key that `kind` does not have.
#[must_use]
pub fn unknown(kind: Kind, name: &str) -> Error {
    let shown = secrets::shown(name);
    let error = Error::new(Code::Config, format!("{} has no key {shown}", kind.title())).with("field", shown);
    let keys = keys(kind);
    match nearest(canonical(name), keys.iter().map(|key| key.path.as_str())) {
        Some(near) => error.hint(format!("did you mean {near}?")),
        None => error.hint("'annals config init' lists every key"),
    }
}

fn is_secret(text: &str) -> bool {
    // The name of a file is not a secret.
    let text = text.to_ascii_lowercase().replace("pairs_file", "");
    SECRET.iter().any(|part| text.contains(part))
}

/// Whether the setting `key` is the path of a PEM file, or PEM text.
fn takes_pem(key: &str) -> bool {
    matches!(key.rsplit('.').next(), Some("ca" | "cert" | "key"))
}

/// Whether the setting `key` is a path or a URL.
fn is_location(key: &str) -> bool {
    matches!(key.rsplit(['.', '_']).next(), Some("store" | "dir" | "file" | "url" | "endpoint" | "issuer"))
}

/// Whether showing `toml`, the value of `key`, may reveal a key that its name does not suggest.
fn may_reveal_key(key: &str, toml: &str) -> bool {
    match toml.parse::<toml::Value>() {
        Ok(toml::Value::String(path)) if takes_pem(key) => secrets::shown(&path) != path,
        // The contents of a file in place of its path: a key pair, or a JSON Web Key.
        Ok(toml::Value::String(path)) if key.ends_with("_file") && path.contains([',', '"']) => {
            !Path::new(&path).exists()
        }
        Ok(toml::Value::String(path)) if key.ends_with("pairs_file") => secrets::shown(&path) != path,
        Ok(toml::Value::String(location)) if is_location(key) => secrets::location_may_have_key(&location),
        _ => may_have_key(toml),
    }
}

/// Removes the user name, the password and the query, which can have a signature, from a URL.
fn without_password(text: &str) -> String {
    let text = text.split_once('?').filter(|(url, _)| url.contains("://")).map_or(text, |(url, _)| url);
    match text.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.split_once('@')?.1))) {
        Some((scheme, host)) => format!("{scheme}://{host}"),
        None => text.to_owned(),
    }
}

/// Reads the value from the file that a `_FILE` variable names.
fn read_value_file(variable: &str, path: &str) -> Result<String, Error> {
    let text = std::fs::read_to_string(path).map_err(|error| {
        let path = secrets::shown(path);
        Error::new(Code::FileNotFound, format!("{variable}: cannot read {path}: {error}")).with("file", path)
    })?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests;
