//! Keeps keys out of messages, even if they were given in place of a path or of another setting.
//!
//! A key is recognized by its form. The client libraries of the other languages apply a similar rule.

use std::path::Path;

pub use crate::auth::keys::has_key;

/// What a message shows instead of a value that may be a key.
pub(crate) const NOT_SHOWN: &str = "(not shown)";
/// The start of a PEM block.
pub(super) const PEM_BEGIN: &str = "-----BEGIN ";
/// The shortest run of base64 or hexadecimal digits that may be a key.
const MIN_ENCODED_CHARS: usize = 40;

/// A path, or another value that a user gave, as a message may show it: unchanged, unless it may be a key.
#[must_use]
pub fn shown(value: impl AsRef<Path>) -> String {
    let (path, text) = (value.as_ref(), value.as_ref().to_string_lossy());
    if is_pem_text(path) {
        return "(PEM text)".to_owned();
    }
    let has_extension = text.rsplit_once('.').is_some_and(|(_, end)| {
        (2..=4).contains(&end.len()) && end.bytes().all(|byte| byte.is_ascii_alphabetic())
    });
    let is_harmless = !has_key(&text) && (has_extension || !(may_have_key(&text) || is_pair(&text)));
    if is_harmless || path.exists() { text.into_owned() } else { NOT_SHOWN.to_owned() }
}

/// Whether a setting that names a PEM file holds the text itself.
#[must_use]
pub fn is_pem_text(value: &Path) -> bool {
    value.to_string_lossy().contains(PEM_BEGIN)
}

/// Whether `text` contains a key, a JWT, or anything that resembles a key in base64 or hexadecimal digits.
#[must_use]
pub fn may_have_key(text: &str) -> bool {
    // Slashes occur in both base64 and paths, but a path has few capitals.
    let is_encoded = |word: &str| {
        word.len() >= MIN_ENCODED_CHARS
            && (!word.contains('/') || word.bytes().filter(u8::is_ascii_uppercase).count() * 5 >= word.len())
    };
    has_key(text) || words(text).any(|word| word.starts_with("eyJ") || is_encoded(word))
}

/// Like [`may_have_key`], for a path or a URL, a part of which can be a hash in hexadecimal digits.
pub(crate) fn location_may_have_key(location: &str) -> bool {
    let is_hash = |word: &str| word != location && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    has_key(location) || words(location).any(|word| !is_hash(word) && may_have_key(word))
}

/// `message` without the parts of `key` that it quotes, in whatever way it escapes line breaks.
#[must_use]
pub fn without(message: &str, key: &str) -> String {
    // A shorter word is a part of the armor, or too short to matter.
    let parts = words(key).filter(|word| word.len() > "CERTIFICATE".len());
    parts.fold(message.to_owned(), |message, part| message.replace(part, NOT_SHOWN))
}

/// The runs of base64 characters.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_ascii_alphanumeric() && !matches!(character, '+' | '/'))
}

/// Whether `text` may be `KEY:SECRET`, rather than an address, a URL or a path with a drive letter.
fn is_pair(text: &str) -> bool {
    let Some((_, secret)) = text.rsplit_once(':') else { return false };
    secret.chars().find(|character| !character.is_ascii_digit()).is_some_and(|first| !"/\\".contains(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_addresses_are_shown() {
        for value in [
            "/run/secrets/annals_key",
            "/Users/Alice/Documents/Projects/MyApp/Config/Certificates/key",
            "/cache/0123456789abcdef0123456789abcdef01234567/client.pem",
            "/srv/annals_3f786850e387550fdab836ed7e6dc881de23001b/client.pem",
            "https://db.example:7071/",
            "[::1]:7071",
            r"C:\keys\client",
        ] {
            assert_eq!(shown(value), value);
        }
    }

    #[test]
    fn keys_are_not_shown() {
        let access_key = crate::auth::keys::generate("a", "key:a", 0).0;
        for value in [
            "MC4CAQAwBQYDK2VwBCIEIAb/cdEfGh1jKlMn0pQrS/uVwXyZ012345+789aBcDeF",
            "/etc/annals/MC4CAQAwBQYDK2VwBCIEIAb/cdEfGh1jKlMn0pQrS/uVwXyZ012345+789aBcDeF",
            "Ab/cd\n-----END PRIVATE KEY-----",
            "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJhIn0.c2ln",
            "me:1hunter",
            &access_key,
            &format!("{access_key}.txt"),
        ] {
            assert_eq!(shown(value), NOT_SHOWN, "{value}");
        }
        assert!(!without(&format!("no database {access_key:?}"), &access_key).contains(&access_key[24..]));
    }
}
