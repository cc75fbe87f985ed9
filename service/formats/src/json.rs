//! JSON for the native API and the command line.
//!
//! Reading has two stages. [`read`] parses a document without interpreting it. The caller then applies [`value`],
//! [`attribute_value`], [`entity`] or [`transaction_form`] to its parts, because the meaning of a string depends on its
//! position.
//!
//! A value that JSON cannot represent is an object with one key, its tag:
//!
//! | Type | Example |
//! |---|---|
//! | keyword, symbol, uri, char | `{"#keyword": "a/b"}`, `{"#symbol": "f"}`, `{"#uri": "https://a.example"}`, `{"#char": "c"}` |
//! | instant, uuid, bytes | `{"#inst": "2030-01-31T12:00:00.000Z"}`, `{"#uuid": "…"}`, `{"#bytes": "AAEC"}` |
//! | bigdec, bigint | `{"#bigdec": "1.50"}`, `{"#bigint": "42"}` |
//! | long beyond ±(2^53 − 1) | `{"#long": "2305843009213693953"}` |
//! | double that is whole or not finite | `{"#double": "2.0"}`, `{"#double": "NaN"}` |
//! | float | `{"#float": 1.5}`, `{"#float": "-0.0"}` |
//! | set, list | `{"#set": [1, 2]}`, `{"#list": [1, 2]}` |
//! | map with a key that is not a keyword, or begins with `#` | `{"#map": [[1, "one"]]}` |
//! | any other EDN tag | `{"#tagged": ["my/tag", 1]}` |
//! | lookup ref, in requests | `{"#lookup": ["book/isbn", "b1"]}` |

mod scanner;
mod tags;
mod writer;

use annals_edn::{Edn, Error, Node};
use annals_wire::footprint::Footprint;
use annals_wire::value::untyped_decimal;

use crate::footprint::Meter;
use crate::syntax::{self, span};
pub(crate) use scanner::scan;
pub use tags::{attribute_value, entity, input, transaction_form, value};
pub(crate) use writer::{Bare, SAFE_INTEGERS, write_bare};
pub use writer::{Style, to_string, write, write_cell, write_long, write_string};
// For annals-files, which builds its records from the tokens. These are not a stable interface.
pub use {
    crate::syntax::{Open, Token, Tokens},
    scanner::Scanner,
};

/// Parses a document (RFC 8259) in UTF-8, with an optional byte order mark. Objects become maps with string keys, in
/// order. Arrays become vectors, and numbers become untyped decimals that keep their literal. Every form has a span.
///
/// # Errors
/// `INVALID_ARGUMENT` for malformed input or a duplicate key, `VALUE_OUT_OF_RANGE` for a number with too many digits or
/// too large an exponent, and `MESSAGE_TOO_LARGE` for too many values. The message ends with the line and the column.
pub fn read(bytes: &[u8]) -> Result<Edn, Error> {
    scan(bytes, form)
}

/// The memory that [`read`] will take, up to its first error.
#[must_use]
pub fn footprint(bytes: &[u8]) -> Footprint {
    let mut meter = Meter::new(None);
    // Reading reports the error.
    let _ = scan(bytes, |tokens| meter.read(tokens));
    meter.footprint()
}

fn form(scanner: &mut Scanner<'_>) -> Result<Edn, Error> {
    let (token, start) = scanner.token()?;
    let node = match token {
        Token::Atom(node) => node,
        Token::Number(literal) => untyped_decimal(literal).node,
        Token::String(text) => Node::Str(text.into()),
        Token::Array(open) => array(scanner, open)?,
        Token::Map(open) => object(scanner, open)?,
    };
    Ok(Edn { node, span: span(start, scanner.offset()) })
}

fn array(scanner: &mut Scanner<'_>, mut open: Open) -> Result<Node, Error> {
    let mut items = Vec::new();
    while scanner.has_next(&mut open)? {
        items.push(form(scanner)?);
    }
    items.shrink_to_fit();
    Ok(Node::Vector(items))
}

fn object(scanner: &mut Scanner<'_>, mut open: Open) -> Result<Node, Error> {
    let mut entries = Vec::new();
    while scanner.has_next(&mut open)? {
        let key = form(scanner)?;
        scanner.after_key()?;
        entries.push((key, form(scanner)?));
    }
    syntax::map(entries)
}
