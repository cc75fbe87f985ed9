//! Malformed JSON is rejected with its cause and position, and limits hold.

use annals_edn::{Code, Edn, Error};
use annals_formats::{VALUES_LIMIT, json};

#[test]
fn malformed_text_has_a_cause_a_line_and_a_column() {
    let cases: [(&[u8], &str, (u32, u32)); 26] = [
        (b"", "the input is empty", (1, 1)),
        (b"\xef\xbb\xbf \n", "the input is empty", (1, 1)),
        (b"\xff\xfe{\0}\0", "the input is encoded as UTF-16", (1, 1)),
        (b"\0{\0}", "the input is encoded as UTF-16", (1, 1)),
        (b"{\0\0\0}\0\0\0", "the input is encoded as UTF-32", (1, 1)),
        (b"[\n\"caf\xe9\"]", "invalid UTF-8 byte 0xe9", (2, 5)),
        (br#"["\ud83d"]"#, r"lone surrogate \ud83d in a string", (1, 3)),
        (br#""\ude00\ud83d""#, r"lone surrogate \ude00 in a string", (1, 2)),
        (br#""\ud83d\u0041""#, r"lone surrogate \ud83d in a string", (1, 2)),
        (br#""C:\users""#, r"expected four hexadecimal digits after \u", (1, 4)),
        (br#""C:\data""#, "invalid escape in a string", (1, 4)),
        (b"\"a\r\nb\"", "unescaped line break in a string", (1, 3)),
        (br#"{"a": "b}"#, "unterminated string", (1, 7)),
        (b"\xef\xbb\xbf[1,]", "trailing comma", (1, 3)),
        ("{\r\n \"é\": 1,\r\n}".as_bytes(), "trailing comma", (2, 8)),
        (b"[1 // one\n]", "expected `,` or `]`, found a comment", (1, 4)),
        (b"{'a': 1}", "expected a key in double quotes, found a single quote", (1, 2)),
        ("[“a”]".as_bytes(), "expected a value, found a typographic quote", (1, 2)),
        (b"{a: 1}", "expected a key in double quotes, found `a`", (1, 2)),
        (br#"{"a" 1}"#, "expected `:`, found `1`", (1, 6)),
        (b"{}\n{}", "expected the end of the input, found `{`", (2, 1)),
        (b"[[1]", "expected `,` or `]`, found the end of the input", (1, 5)),
        (b"[True]", "expected a value, found `True`", (1, 2)),
        (b"[\xc2\xa01]", "expected a value, found the character U+00A0", (1, 2)),
        (b"[007]", "invalid number `007`", (1, 2)),
        (b"2020-01-01", "invalid number `2020-01-01`", (1, 1)),
    ];
    for (text, cause, (line, column)) in cases {
        let error = json::read(text).expect_err(cause);
        assert_eq!(error.message(), format!("invalid JSON: {cause} at line {line}, column {column}"));
        assert_eq!(error.code(), Code::InvalidArgument);
    }
}

#[test]
fn the_grammar_of_numbers_is_exact() {
    let alphabet = ["", "0", "1", "-", "+", ".", "e", "E"];
    for digits in 0..8_usize.pow(5) {
        let text: String = (0..5).map(|at| alphabet[digits / 8_usize.pow(at) % 8]).collect();
        let parsed = serde_json::from_str::<f64>(&text);
        let expected = parsed.err().is_none_or(|error| error.to_string().contains("out of range"));
        assert_eq!(json::read(text.as_bytes()).is_ok(), expected, "{text}");
    }
}

/// Each case has the text, a part of the message or the hint, and the text of the span.
fn check(convert: fn(Edn) -> Result<Edn, Error>, cases: &[(&str, &str, &str)]) {
    for (text, expected, part) in cases {
        let error = json::read(text.as_bytes()).and_then(convert).expect_err(text);
        let said = format!("{} {}", error.message(), error.hint_text().unwrap_or_default());
        assert!(said.contains(expected), "{text}: {error:?}");
        let span = error.span().expect(text);
        assert_eq!(&text[span.start as usize..span.end as usize], *part, "{text}");
    }
}

#[test]
fn an_invalid_value_is_located() {
    check(
        json::value,
        &[
            (r#"{"a": 1, "\u0061": 2}"#, r#"duplicate key "a" at line 1, column 10"#, r#""\u0061""#),
            (r#"{"a": 1, ":a": 2}"#, "duplicate key :a", r#"":a""#),
            (r#"{"first name": 1}"#, "#map", r#""first name""#),
            (r##"[{"#keywrod": "a"}]"##, r##"did you mean "#keyword"?"##, r##""#keywrod""##),
            (r##"{"#Instant": "2020"}"##, r##"did you mean "#inst"?"##, r##""#Instant""##),
            (r##"{"#edn": "1"}"##, "the tags are #keyword, #symbol", r##""#edn""##),
            (r##"{"a": 1, "#long": "1"}"##, "must be the only key", r##""#long""##),
            (r##"{"#uuid": 1}"##, "#uuid requires a string, not a number", "1"),
            (r##"{"#set": null}"##, "#set requires an array, not null", "null"),
            (r##"{"#set": [1, 2, 1]}"##, "duplicate set element 1", "1"),
            (r##"{"#map": [[1]]}"##, "a key and a value", "[1]"),
            (r##"{"#inst": "2026-02-30"}"##, "invalid instant", r#""2026-02-30""#),
            (r##"{"#long": 9223372036854775808}"##, "at most 64 bits", "9223372036854775808"),
            (r##"{"#float": 1e39}"##, "out of range for a float", "1e39"),
            (r##"{"#bigdec": "1e10001"}"##, "exponent", r#""1e10001""#),
            (r##"{"#bigint": "1.5"}"##, "invalid bigint", r#""1.5""#),
            (r##"{"#bytes": "A"}"##, "invalid base64", r#""A""#),
            (r##"{"#char": "ab"}"##, "one character", r#""ab""#),
            (r##"{"#symbol": "nil"}"##, "invalid symbol", r#""nil""#),
            (r##"{"#keyword": "a] [:b"}"##, "invalid keyword", r#""a] [:b""#),
        ],
    );
    check(json::entity, &[("1.5", "a double", "1.5"), ("[1]", "lookup", "[1]")]);
    check(json::transaction_form, &[(r#""db/add""#, "an object or an array, not a string", r#""db/add""#)]);
}

#[test]
fn limits_are_exact() {
    let code = |text: String| json::read(text.as_bytes()).err().map(|error| error.code());
    let nested = |depth| ["[".repeat(depth), "]".repeat(depth)].concat();
    assert_eq!((code(nested(128)), code(nested(129))), (None, Some(Code::InvalidArgument)));
    assert_eq!(code("{\"a\":".repeat(1_000_000)), Some(Code::InvalidArgument));
    assert_eq!((code("9".repeat(10_000)), code("9".repeat(10_001))), (None, Some(Code::ValueOutOfRange)));
    assert_eq!((code("1e-10000".into()), code("1e-10001".into())), (None, Some(Code::ValueOutOfRange)));
    assert_eq!(code(format!("1e{}", "9".repeat(30))), Some(Code::ValueOutOfRange));
    let values = |count: usize| format!("[{}null]", "null,".repeat(count - 2));
    assert_eq!(
        (code(values(VALUES_LIMIT)), code(values(VALUES_LIMIT + 1))),
        (None, Some(Code::MessageTooLarge))
    );
}

/// Comparing these keys pairwise would take 2 * 10^10 steps.
#[test]
fn a_duplicate_is_found_among_many_keys() {
    let keys: String = (0..200_000).map(|key| format!("\"k{key}\":null,")).collect();
    let error = json::read(format!("{{{keys}\n\"k199999\":null}}").as_bytes()).unwrap_err();
    assert_eq!(error.message(), "duplicate key \"k199999\" at line 2, column 1");
}
