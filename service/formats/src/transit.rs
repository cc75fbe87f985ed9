//! Transit 0.8, over JSON and MessagePack.
//!
//! | Value | Encoding |
//! |---|---|
//! | string that begins with `~`, `^` or a backquote | prefixed with `~` |
//! | keyword, symbol, uri, char, bytes | `"~:a/b"`, `"~$f"`, `"~r…"`, `"~cx"`, `"~b…"` (base64) |
//! | bigint, bigdec; NaN and infinities | `"~n42"`, `"~f1.50"`; `"~zNaN"`, `"~zINF"`, `"~z-INF"` |
//! | instant, uuid | `"~m…"` and `"~u…"` in JSON and as keys; otherwise `["~#m", ms]` and `["~#u", [high, low]]` |
//! | nil, boolean, long, double as a JSON key | `"~_"`, `"~?t"`, `"~i1"`, `"~d1.5"`; `"~i"` also for a long beyond ±(2^53 − 1) |
//! | set, list, other tags | `["~#set", [1, 2]]` |
//! | map with scalar keys | a MessagePack map, or `["^ ", key, value, …]` in JSON |
//! | other map | `["~#cmap", [key, value, …]]` |
//! | scalar at the top level | `["~#'", value]` |
//!
//! A repeated keyword, symbol, tag or key is replaced by a reference such as `"^1"`: see [`cache`].

mod cache;
mod message_pack;
mod reader;
mod writer;

use annals_edn::{Edn, Error};
use annals_wire::footprint::Footprint;

use crate::footprint::Meter;
use crate::json;
use cache::{ReadCache, is_cacheable};
pub use writer::Writer;

/// The format that carries the transit values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// `application/transit+json`
    Json,
    /// `application/transit+msgpack`
    MessagePack,
}

/// Parses one value. Verbose JSON is accepted too. Bytes and URIs become `#bytes` and `#uri`, a float becomes a double,
/// and any other tag without a counterpart in EDN, such as `ratio`, becomes a tagged form. Keywords, symbols and tags
/// must be valid in EDN, so that the printed form parses to the same value.
///
/// # Errors
/// `INVALID_ARGUMENT` for malformed input, `VALUE_OUT_OF_RANGE` for a number that is too large, and `MESSAGE_TOO_LARGE`
/// for too many values or for cache references that expand too far. The message ends with the position.
pub fn read(bytes: &[u8], encoding: Encoding) -> Result<Edn, Error> {
    match encoding {
        Encoding::Json => json::scan(bytes, |tokens| reader::read(tokens, bytes.len())),
        Encoding::MessagePack => message_pack::scan(bytes, |tokens| reader::read(tokens, bytes.len())),
    }
}

/// The memory that [`read`] will take, up to its first error. A reference counts as a copy of its string.
#[must_use]
pub fn footprint(bytes: &[u8], encoding: Encoding) -> Footprint {
    let mut lengths = ReadCache::new(bytes.len());
    let mut resolve = |text: &str, is_key: bool| {
        if text.starts_with('^') {
            return lengths.get(text);
        }
        if is_cacheable(text, is_key) {
            lengths.insert(text, text.len());
        }
        Ok(text.len())
    };
    let mut meter = Meter::new(Some(&mut resolve));
    // Reading reports the error.
    let _ = match encoding {
        Encoding::Json => json::scan(bytes, |tokens| meter.read(tokens)),
        Encoding::MessagePack => message_pack::scan(bytes, |tokens| meter.read(tokens)),
    };
    meter.footprint()
}

/// Encodes one value.
#[must_use]
pub fn to_bytes(form: &Edn, encoding: Encoding) -> Vec<u8> {
    let mut writer = Writer::new(encoding);
    writer.form(form);
    writer.take()
}
