//! The meaning of JSON in each position, and the text of each style.

use annals_edn::{Edn, Error, Span};
use annals_formats::json::{self, Style};

use crate::edn;

/// In the expected EDN, `#t` is an untyped string and `#d` an untyped decimal.
fn check(convert: fn(Edn) -> Result<Edn, Error>, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let expected = edn(&expected.replace("#t ", "#annals/text ").replace("#d ", "#annals/decimal "));
        let found = json::read(text.as_bytes()).and_then(convert).expect(text);
        assert_eq!(found.to_string(), expected.to_string(), "{text}");
    }
}

#[test]
fn reading_keeps_literals_and_order() {
    check(
        Ok,
        &[
            (
                "[1.50, -0, 1E+400, 12345678901234567890123]",
                r#"[#d "1.50" #d "-0" #d "1E+400" #d "12345678901234567890123"]"#,
            ),
            (
                r##"{"b": null, "a": [true, false], "#long": {}}"##,
                r##"{"b" nil "a" [true false] "#long" {}}"##,
            ),
            (r#""\"\\\/\b\f\n\r\t\u00e9\uD83D\ude00é""#, r#""\"\\/\u0008\u000c\n\r\té😀é""#),
            ("\u{feff} [\r\n\t\"\" ] \r\n", r#"[""]"#),
        ],
    );
}

#[test]
fn forms_have_spans_before_and_after_conversion() {
    let form = json::read(br##" [7, {"#keyword": "a"}]"##).unwrap();
    for form in [form.clone(), json::value(form).unwrap()] {
        let spans: Vec<Span> = form.as_vector().unwrap().iter().map(|item| item.span).collect();
        assert_eq!(spans, [Span { start: 2, end: 3 }, Span { start: 5, end: 22 }]);
    }
}

#[test]
fn a_value_has_its_natural_type() {
    check(
        json::value,
        &[
            (
                r#"[1, 1.0, 1e2, 9223372036854775808, "2020-01-01", ":a"]"#,
                r#"[1 1.0 100.0 9223372036854775808N "2020-01-01" ":a"]"#,
            ),
            (r##"{"#inst": "2020-01-02 03:04z"}"##, r#"#inst "2020-01-02T03:04""#),
            (r#"{"a/b": {":c": 1}}"#, "{:a/b {:c 1}}"),
            (
                r##"[{"#keyword": ":a"}, {"#long": 1}, {"#double": 2}, {"#bigdec": 1.50}]"##,
                "[:a 1 2.0 1.50M]",
            ),
            (r##"[{"#lookup": ["book/isbn", "b1"]}]"##, r#"[[:book/isbn #t "b1"]]"#),
        ],
    );
}

#[test]
fn an_entity_is_an_id_an_ident_or_a_lookup_ref() {
    check(
        json::entity,
        &[
            ("17", "17"),
            (r##"{"#long": "2305843009213693953"}"##, "2305843009213693953"),
            (r#""color/red""#, ":color/red"),
            (r#"":color/red""#, ":color/red"),
            (r##"{"#keyword": "color/red"}"##, ":color/red"),
            (r#"["book/id", 7]"#, r#"[:book/id #d "7"]"#),
            (r##"{"#lookup": [":book/id", {"#long": "7"}]}"##, "[:book/id 7]"),
        ],
    );
}

#[test]
fn transaction_forms_have_keywords_by_position() {
    check(
        json::transaction_form,
        &[
            (r#"["db/add", "tmp", "book/title", "db/add"]"#, r#"[:db/add #t "tmp" :book/title #t "db/add"]"#),
            (r#"[":db/cas", 1, 2, null, 3]"#, r#"[:db/cas #d "1" 2 nil #d "3"]"#),
            (
                r##"{"db/id": {"#lookup": ["a/k", true]}, "a/b": {"#lookup": ["a/k", false]}}"##,
                "{:db/id [:a/k true] :a/b #{[:a/k false]}}",
            ),
            (r#"["my/function", "a", "b"]"#, r#"[:my/function #t "a" #t "b"]"#),
            (
                r##"{"db/id": "x", "a/b": [{"a/c": {"#set": [1]}}]}"##,
                r##"{:db/id #t "x" :a/b [{:a/c #{#d "1"}}]}"##,
            ),
            (r#"{"db/force-partition": {"my book": "p"}}"#, r#"{:db/force-partition {"my book" #t "p"}}"#),
        ],
    );
}

#[test]
fn each_style_has_its_notation() {
    for (form, untagged, plain, typed) in [
        (":a/b", r#""a/b""#, "", r##"{"#keyword":"a/b"}"##),
        ("9007199254740991", "9007199254740991", "", "9007199254740991"),
        (
            "-9007199254740992",
            "-9007199254740992",
            r##"{"#long":"-9007199254740992"}"##,
            r##"{"#long":"-9007199254740992"}"##,
        ),
        (
            "[1.5 2.0 ##-Inf]",
            r#"[1.5,2.0,"-Infinity"]"#,
            "",
            r##"[1.5,{"#double":"2.0"},{"#double":"-Infinity"}]"##,
        ),
        ("[#float 1.1 #float -0.0]", "[1.1,-0.0]", "", r##"[{"#float":1.1},{"#float":"-0.0"}]"##),
        ("1E+3M", r#""1000""#, r#""1E+3""#, r##"{"#bigdec":"1E+3"}"##),
        (
            r#"#inst "2020-01-02""#,
            r#""2020-01-02T00:00:00.000Z""#,
            "",
            r##"{"#inst":"2020-01-02T00:00:00.000Z"}"##,
        ),
        ("{:b #{1} :a ()}", r#"{"b":[1],"a":[]}"#, "", r##"{"b":{"#set":[1]},"a":{"#list":[]}}"##),
        (
            r#"{"a" 1 [2] 2 :a 3}"#,
            r#"{"a":3,"[2]":2}"#,
            "",
            r##"{"#map":[["a",1],[[2],2],[{"#keyword":"a"},3]]}"##,
        ),
        ("#my/tag [1]", r##""#my/tag [1]""##, "", r##"{"#tagged":["my/tag",[1]]}"##),
    ] {
        let plain = if plain.is_empty() { untagged } else { plain };
        let found =
            [Style::Untagged, Style::Plain, Style::Typed].map(|style| json::to_string(&edn(form), style));
        assert_eq!(found, [untagged, plain, typed]);
    }
}
