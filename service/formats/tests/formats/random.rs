//! Seeded values of every type, with many edge cases.

use std::collections::HashSet;

use annals_edn::Edn;
use annals_seeds::seeds;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use fastrand::Rng;

/// The value types of attributes, without ref and tuple.
pub const TYPES: [&str; 13] = [
    "string", "keyword", "symbol", "boolean", "long", "double", "float", "bigint", "bigdec", "instant",
    "uuid", "uri", "bytes",
];

const NAMES: [&str; 10] = ["a", "ab", "book/title", "db/id", "__proto__", "toJSON", "é/ü", "=", "-", "+x"];
const KEYWORD_NAMES: [&str; 6] = ["1", "0", "10", "#long", "#x", "nil"];
const PIECES: [&str; 26] = [
    "a", "abcd", "1", " ", "\"", "\\", "\n", "\r", "\t", "\0", "\u{7f}", "\u{85}", "\u{61c}", "\u{2028}",
    "\u{feff}", "é", "😀", "~", "^", "`", "#", ":", ",", "=", "-", "NaN",
];
const LONGS: [i64; 7] = [0, -1, (1 << 53) - 1, 1 << 53, -(1 << 53), i64::MAX, i64::MIN];
const DOUBLES: [f64; 12] =
    [0.0, -0.0, 2.0, 0.1, 1e21, 1e-7, 1e16, 5e-324, f64::MAX, f64::NAN, f64::INFINITY, f64::NEG_INFINITY];
const FLOATS: [f32; 11] =
    [0.0, -0.0, 2.0, 1.1, 3_154_416.3, 1e14, 1e30, 1e-45, f32::MAX, f32::NAN, f32::NEG_INFINITY];

/// `count` forms, each from its own seed.
pub fn forms(count: u64) -> impl Iterator<Item = Edn> {
    seeds(0..count).map(|seed| form(&mut Rng::with_seed(seed), 3))
}

fn form(random: &mut Rng, depth: usize) -> Edn {
    let items =
        |random: &mut Rng| (0..random.usize(..5)).map(|_| form(random, depth - 1)).collect::<Vec<_>>();
    match random.usize(if depth == 0 { 6..16 } else { 0..16 }) {
        0 => Edn::vector(items(random)),
        1 => Edn::list(items(random)),
        2 => Edn::set(distinct(items(random))),
        3 => {
            let keys = distinct(items(random));
            Edn::map(keys.into_iter().zip(items(random)).collect())
        }
        4 => {
            let keys = distinct((0..4).map(|_| scalar(random, "keyword")).collect());
            Edn::map(keys.into_iter().zip(items(random)).collect())
        }
        5 => Edn::tagged("my/tag", form(random, depth - 1)),
        6 => Edn::nil(),
        7 => annals_edn::Node::Char(pick(random, &PIECES).chars().next().expect("it is not empty")).into(),
        _ => {
            let ty = pick(random, &TYPES);
            scalar(random, ty)
        }
    }
}

/// A value of one of the [`TYPES`].
pub fn scalar(random: &mut Rng, ty: &str) -> Edn {
    let is_edge = random.bool();
    match ty {
        "string" => Edn::string(text(random)),
        "keyword" if random.usize(..4) == 0 => Edn::keyword(pick(random, &KEYWORD_NAMES)),
        "keyword" => Edn::keyword(pick(random, &NAMES)),
        "symbol" => Edn::symbol(pick(random, &NAMES)),
        "boolean" => Edn::bool(is_edge),
        "long" => Edn::long(long(random)),
        "double" if is_edge => Edn::double(pick(random, &DOUBLES)),
        "double" => {
            Edn::double(Some(f64::from_bits(random.u64(..))).filter(|x| x.is_finite()).unwrap_or(0.5))
        }
        "float" => {
            let any = Some(f32::from_bits(random.u32(..))).filter(|x| x.is_finite() && !is_edge);
            let digits = any.unwrap_or_else(|| pick(random, &FLOATS)).to_string();
            Edn::tagged("float", Edn::double(digits.parse().expect("a float is a double")))
        }
        "bigint" => Edn::bigint(BigInt::from(long(random)) * long(random)),
        "bigdec" => Edn::bigdec(BigDecimal::new(long(random).into(), random.i64(-30..30))),
        "instant" => Edn::instant(long(random)),
        "uuid" => Edn::uuid(random.u128(..)),
        "uri" => Edn::tagged("uri", Edn::string(text(random))),
        _ => {
            let bytes: Vec<u8> = (0..random.usize(..8)).map(|_| random.u8(..)).collect();
            Edn::tagged("bytes", Edn::string(STANDARD.encode(bytes)))
        }
    }
}

fn long(random: &mut Rng) -> i64 {
    if random.usize(..4) == 0 { pick(random, &LONGS) } else { random.i64(..) >> random.u32(..64) }
}

fn text(random: &mut Rng) -> String {
    (0..random.usize(..4)).map(|_| pick(random, &PIECES)).collect()
}

fn pick<T: Copy>(random: &mut Rng, options: &[T]) -> T {
    options[random.usize(..options.len())]
}

/// Transit has no floats, so a float and a double of the same value count as equal.
fn distinct(mut forms: Vec<Edn>) -> Vec<Edn> {
    let mut seen = HashSet::new();
    forms.retain(|form| seen.insert(form.to_string().replace("#float ", "")));
    forms
}
