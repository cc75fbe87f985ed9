//! Reads the `config.edn` of Datahike's server. The file contains the token, so errors never quote it.

use std::io::ErrorKind;
use std::path::Path;

use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Node, Span, read_all};

const KEYS: [&str; 7] =
    ["port", "host", "level", "dev-mode", "token", "access-control-allow-origin", "cache"];
/// Datahike's defaults.
const DEFAULT_PORT: u16 = 4444;
const DEFAULT_ORIGINS: [&str; 2] = ["http://localhost", "http://localhost:8080"];

/// The entries that Annals uses.
pub struct Config {
    pub port: u16,
    pub host: Option<String>,
    /// The log level, under the name that Annals uses.
    pub level: Option<&'static str>,
    pub dev_mode: bool,
    pub token: Option<String>,
    /// Regular expressions for the origins that CORS allows.
    pub origins: Vec<String>,
    pub max_age_seconds: u32,
}

/// The text of the file, for the positions in errors.
struct File<'a> {
    path: &'a Path,
    text: &'a str,
}

impl Config {
    /// Reads a file, and logs a warning for each key that has no effect.
    pub fn load(path: &Path) -> Result<Config, Error> {
        let text = read_text(path)?;
        let file = File { path, text: &text };
        let forms = read_all(&text).map_err(|error| {
            file.invalid(
                error.span().unwrap_or_default(),
                &format!("invalid EDN ({})", error.code().as_str()),
            )
            .hint(error.code().remedy())
        })?;
        let [form @ Edn { node: Node::Map(entries), .. }] = &forms[..] else {
            let span = forms.last().map_or(Span::NONE, |form| form.span);
            let found = if forms.is_empty() { "the file is empty; " } else { "" };
            return Err(file.invalid(
                span,
                &format!("{found}expected one map, such as {{:port 4444 :token \"SECRET\"}}"),
            ));
        };
        entries.iter().for_each(|(key, _)| file.warn_if_unknown(key));
        let config = file.config(form)?;
        if config.token.is_none() && !config.dev_mode {
            let message = format!(
                "{} has neither :token nor :dev-mode, so the server would reject every request",
                path.display()
            );
            let hint = "add :token \"SECRET\", or :dev-mode true to turn authentication off";
            return Err(Error::new(Code::Config, message).hint(hint));
        }
        Ok(config)
    }
}

impl File<'_> {
    fn config(&self, map: &Edn) -> Result<Config, Error> {
        let levels = ":trace, :debug, :info, :warn, :error or :fatal";
        let origins = "a vector of regular expressions, such as [#\"https://app\\.example\"]";
        Ok(Config {
            port: self.entry(map, "port", "a number from 0 to 65535", number)?.unwrap_or(DEFAULT_PORT),
            host: self.entry(map, "host", "a string", |form| form.as_str().map(str::to_owned))?,
            level: self.entry(map, "level", levels, level)?,
            dev_mode: self.entry(map, "dev-mode", "true or false", Edn::as_bool)?.unwrap_or(false),
            token: self.entry(
                map,
                "token",
                "a string that is not blank and has no control characters",
                token,
            )?,
            origins: self
                .entry(map, "access-control-allow-origin", origins, patterns)?
                .unwrap_or_else(|| DEFAULT_ORIGINS.map(str::to_owned).to_vec()),
            max_age_seconds: self.entry(map, "cache", "{:get {:max-age SECONDS}}", max_age)?.unwrap_or(0),
        })
    }

    /// The value of a key, which `read` accepts if it is `expected`. Nil is the same as no entry.
    fn entry<T>(
        &self,
        map: &Edn,
        key: &str,
        expected: &str,
        read: fn(&Edn) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let Some(form) = map.get(key).filter(|form| !form.is_nil()) else { return Ok(None) };
        read(form).map(Some).ok_or_else(|| self.invalid(form.span, &format!(":{key} must be {expected}")))
    }

    fn warn_if_unknown(&self, key: &Edn) {
        let place = self.place(key.span);
        let Some(name) = key.as_keyword().map(|key| key.as_str()) else {
            tracing::warn!("{place}: the entry is ignored, because its key is not a keyword");
            return;
        };
        if !KEYS.contains(&name) {
            let near = nearest(name, KEYS.into_iter()).map(|near| format!("; did you mean :{near}?"));
            tracing::warn!(
                "{place}: the key :{name} is not supported and has no effect{}",
                near.unwrap_or_default()
            );
        }
    }

    fn invalid(&self, span: Span, message: &str) -> Error {
        Error::new(Code::Config, format!("{}: {message}", self.place(span)))
    }

    fn place(&self, span: Span) -> String {
        let before = self.text.get(..span.start as usize).unwrap_or_default();
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        format!("{}, line {}, column {column}", self.path.display(), before.matches('\n').count() + 1)
    }
}

/// Reads UTF-8, or UTF-16 with a byte order mark, which is how PowerShell writes files.
fn read_text(path: &Path) -> Result<String, Error> {
    let bytes = std::fs::read(path).map_err(|error| {
        let code = if error.kind() == ErrorKind::NotFound { Code::FileNotFound } else { Code::Config };
        Error::new(code, format!("cannot read {}: {error}", path.display()))
    })?;
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16(&bytes.as_chunks::<2>().0.iter().copied().map(unit).collect::<Vec<u16>>()).ok()
    };
    let text = match &bytes[..] {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };
    let text = text.filter(|text| !text.contains('\0')).ok_or_else(|| {
        Error::new(Code::Config, format!("{} is not UTF-8 text", path.display()))
            .hint("save the file as UTF-8")
    })?;
    // A comment ends at any kind of line ending.
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn number<T: TryFrom<i64>>(form: &Edn) -> Option<T> {
    form.as_long()?.try_into().ok()
}

fn level(form: &Edn) -> Option<&'static str> {
    let name = form.as_keyword().map(|name| name.as_str()).or(form.as_str())?;
    let name = if matches!(name, "fatal" | "report") { "error" } else { name };
    ["trace", "debug", "info", "warn", "error"].into_iter().find(|level| *level == name)
}

fn token(form: &Edn) -> Option<String> {
    form.as_str()
        .filter(|token| !token.trim().is_empty() && !token.contains(char::is_control))
        .map(str::to_owned)
}

fn patterns(form: &Edn) -> Option<Vec<String>> {
    let pattern = |form: &Edn| match &form.node {
        Node::Tagged(tag, text) if tag.as_str() == "regex" => text.as_str().map(str::to_owned),
        _ => form.as_str().map(str::to_owned),
    };
    form.as_seq().or(form.as_set()).unwrap_or(std::slice::from_ref(form)).iter().map(pattern).collect()
}

fn max_age(cache: &Edn) -> Option<u32> {
    if cache.as_map()?.is_empty() { Some(0) } else { number(cache.get("get")?.get("max-age")?) }
}
