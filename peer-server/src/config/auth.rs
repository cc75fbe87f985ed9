//! The `[auth]` table: key pairs, the staleness limit of access rules, and the mode without authentication.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use annals_edn::{Code, Error};
use serde::Deserialize;

use crate::Result;

/// The smallest `auth.stale_after_ms`. With less, the rules would become stale between two heartbeats.
const MIN_STALE_AFTER_MS: u64 = 1000;
/// The maximum length of a pair's key.
const MAX_KEY_BYTES: usize = 128;
/// The maximum length of a pair's secret.
const MAX_SECRET_BYTES: usize = 1024;

/// How a peer server authenticates callers, in addition to certificates and access keys.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Auth {
    /// Key pairs, each as `key,secret`.
    pub pairs: Vec<String>,
    /// A file with one key pair per line, which is reloaded when it changes.
    pub pairs_file: Option<PathBuf>,
    /// Key pairs that are admins, each as `key,secret`.
    pub admin_pairs: Vec<String>,
    /// The time without contact with the cluster after which clients are rejected.
    pub stale_after_ms: u64,
    /// Whether a request without a credential is served as an administrator's.
    pub disabled: bool,
    /// Whether `disabled` is permitted on an address other than loopback.
    pub allow_remote: bool,
}

impl Default for Auth {
    fn default() -> Auth {
        Auth {
            pairs: Vec::new(),
            pairs_file: None,
            admin_pairs: Vec::new(),
            stale_after_ms: 30_000,
            disabled: false,
            allow_remote: false,
        }
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auth")
            .field("pairs", &self.pairs.len())
            .field("pairs_file", &self.pairs_file)
            .field("admin_pairs", &self.admin_pairs.len())
            .field("stale_after_ms", &self.stale_after_ms)
            .field("disabled", &self.disabled)
            .field("allow_remote", &self.allow_remote)
            .finish()
    }
}

impl Auth {
    /// Whether `pairs` or `pairs_file` is set.
    #[must_use]
    pub fn has_writer_pairs(&self) -> bool {
        !self.pairs.is_empty() || self.pairs_file.is_some()
    }

    pub(super) fn check(&self) -> Result<()> {
        if self.stale_after_ms < MIN_STALE_AFTER_MS {
            let message = format!("auth.stale_after_ms must be at least {MIN_STALE_AFTER_MS}");
            return Err(Error::new(Code::Config, message).with("field", "auth.stale_after_ms"));
        }
        self.parsed_pairs().and(self.parsed_admin_pairs()).map(drop)
    }

    /// The keys and secrets of `pairs`.
    pub(crate) fn parsed_pairs(&self) -> Result<Vec<(String, String)>> {
        parse_pairs(&self.pairs, "key pair", "auth.pairs")
    }

    /// The keys and secrets of `admin_pairs`.
    pub(crate) fn parsed_admin_pairs(&self) -> Result<Vec<(String, String)>> {
        parse_pairs(&self.admin_pairs, "admin key pair", "auth.admin_pairs")
    }

    /// Rejects `disabled` if other hosts can reach `address`, unless that is allowed.
    pub(crate) fn check_listener(&self, address: SocketAddr) -> Result<()> {
        if !self.disabled || self.allow_remote || address.ip().to_canonical().is_loopback() {
            return Ok(());
        }
        let message = format!("authentication cannot be disabled on {}, which is not loopback", address.ip());
        Err(Error::new(Code::Config, message).with("field", "auth.disabled").hint(
            "listen on 127.0.0.1, or set auth.allow_remote (--allow-remote) to give all hosts full access",
        ))
    }
}

fn parse_pairs(texts: &[String], kind: &str, field: &str) -> Result<Vec<(String, String)>> {
    let parse = |(text, number): (&String, usize)| {
        parse_pair_at(text, &format!("{kind} {number}")).map_err(|error| error.with("field", field))
    };
    texts.iter().zip(1..).map(parse).collect()
}

/// Splits `key,secret`. Spaces around either part are ignored.
///
/// # Errors
/// `CONFIG`. The error does not quote `text`.
pub fn parse_pair(text: &str) -> Result<(String, String)> {
    parse_pair_at(text, "the key pair")
}

/// As [`parse_pair`]. Errors refer to the pair as `place`.
pub(crate) fn parse_pair_at(text: &str, place: &str) -> Result<(String, String)> {
    let invalid = |cause: String| {
        Error::new(Code::Config, format!("{place} is invalid: {cause}")).hint("write a pair as key,secret")
    };
    let (key, secret) = text.split_once(',').ok_or_else(|| invalid("it has no comma".to_owned()))?;
    if secret.contains(',') {
        return Err(invalid("it has more than one comma, and a secret cannot contain one".to_owned()));
    }
    let (key, secret) = (key.trim(), secret.trim());
    let is_in_key = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@/".contains(&byte);
    if !(1..=MAX_KEY_BYTES).contains(&key.len()) || !key.bytes().all(is_in_key) {
        return Err(invalid(format!(
            "a key has 1 to {MAX_KEY_BYTES} letters, digits, '-', '_', '.', '@' and '/'"
        )));
    }
    // The secret is sent in a header.
    if !(1..=MAX_SECRET_BYTES).contains(&secret.len()) || !secret.bytes().all(|byte| byte.is_ascii_graphic())
    {
        let cause = format!("a secret has 1 to {MAX_SECRET_BYTES} printable ASCII characters and no spaces");
        return Err(invalid(cause));
    }
    Ok((key.to_owned(), secret.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_has_exactly_one_comma() {
        assert_eq!(parse_pair(" app , se:c ").unwrap(), ("app".to_owned(), "se:c".to_owned()));
        for text in ["app,secret,", "app,secret,Some remarks"] {
            assert!(parse_pair(text).unwrap_err().message().contains("more than one comma"));
        }
    }

    #[test]
    fn neither_errors_nor_debug_output_show_a_secret() {
        for text in ["hunter2", ",hunter2", "a:hunter2,x", "app,hunter2 x", "app,hunter2é", "hunter2,"] {
            let auth = Auth { pairs: vec!["a,b".to_owned(), text.to_owned()], ..Auth::default() };
            let error = auth.check().unwrap_err();
            assert!(error.message().starts_with("key pair 2 is invalid"), "{error}");
            assert!(!format!("{error:?} {auth:?}").contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn authentication_can_be_disabled_only_on_loopback_unless_forced() {
        let allows = |allow_remote, address: &str| {
            let auth = Auth { disabled: true, allow_remote, ..Auth::default() };
            auth.check_listener(address.parse().unwrap()).is_ok()
        };
        assert!(allows(false, "127.0.0.1:1") && allows(false, "[::1]:1") && allows(true, "0.0.0.0:1"));
        assert!(!allows(false, "0.0.0.0:1") && !allows(false, "[::]:1"));
    }
}
