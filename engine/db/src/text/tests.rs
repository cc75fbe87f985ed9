//! Tests of words, of the syntax, and of what a search matches.

use annals_edn::Code;
use proptest::prelude::*;
use unicode_normalization::UnicodeNormalization;

use super::search::stem_prefix;
use super::words::{ANALYZER, each_word, stem};
use super::{Language, Search};

fn words(text: &str) -> String {
    let mut all = Vec::new();
    each_word(text, &mut |word, _| all.push(word.to_owned()));
    all.join("|")
}

/// The parts of `text` that `search` marks.
fn marked<'t>(search: &Search, text: &'t str) -> Vec<&'t str> {
    search.positions(text).into_iter().map(|range| &text[range]).collect()
}

#[test]
fn texts_in_many_scripts_have_these_words() {
    for (text, expected) in [
        ("John's e-mail: ann@example.com, snake_case 3.14", "john|s|e|mail|ann|example|com|snake|case|3|14"),
        ("Café Cafe\u{301} STRAẞE Łódź İstanbul ﬁn ＡＢＣ", "cafe|cafe|strasse|lodz|istanbul|fin|abc"),
        ("Sau\u{34F}\u{308}l", "saul"),
        ("co\u{AD}operate Acme™ 👍🏽ok ❤\u{FE0F}x", "cooperate|acme|ok|x"),
        ("ΟΔΌΣ οδός Йод и\u{306}од Ёж за\u{301}мок", "οδοσ|οδοσ|йод|йод|еж|замок"),
        ("東京タワー、Tokyo東", "東|京|タ|ワ|ー|tokyo|東"),
        ("ｶﾞ カ\u{3099} カ", "ガ|ガ|カ"),
        (
            "한가 \u{1112}\u{1161}\u{11AB}",
            "\u{1112}\u{1161}\u{11AB}|\u{1100}\u{1161}|\u{1112}\u{1161}\u{11AB}",
        ),
        (
            "\u{2F47}本 CO₂ m² 5km² 10² Bohr¹ ⓒAcme 1½ 5㎏ Œuvre Ærø it´s",
            "日|本|co2|m2|5km2|10|2|bohr|1|c|acme|1|1|2|5|kg|oeuvre|aero|it|s",
        ),
        ("مَرْحَبًا أحمد שָׁלוֹם", "مرحبا|احمد|שלום"),
        ("हिन्दी भाषा। สวัสดี", "हिन्दी|भाषा|ส|ว|\u{E31}|ส|ด|\u{E35}"),
        ("\u{995}\u{9C7}\u{9BE} \u{995}\u{9CB}", "\u{995}\u{9CB}|\u{995}\u{9CB}"),
        ("ทำ ทา", "ท|\u{E4D}|า|ท|า"),
        ("مرحبـا، עולם", "مرحبا|עולם"),
    ] {
        assert_eq!(words(text), expected, "{text}");
    }
    assert_eq!(words(&"x".repeat(1000)).len(), 128);
}

/// Stored indexes are rebuilt only if `ANALYZER` changes. If the words change with the same tables, raise its second byte.
#[test]
fn the_words_of_all_characters_change_only_with_the_analyzer() {
    let mut hasher = blake3::Hasher::new();
    for c in ('\0'..='\u{33FFF}')
        .filter(|c| !('\u{3400}'..'\u{A000}').contains(c) || (*c as u32).is_multiple_of(64))
    {
        hasher.update(words(&format!("a{c}b {c}")).as_bytes());
    }
    assert_eq!(format!("{ANALYZER:x} {:.16}", hasher.finalize().to_hex()), "2120012001000 7063bf24f243a3de");
}

#[test]
fn a_search_matches_these_texts() {
    let texts = ["red fox", "fox, red", "the red dog", "foxes ran", "fax"];
    for (search, expected) in [
        ("red fox", "012"),
        ("red OR fax || nothing", "0124"),
        ("+red fox", "012"),
        ("red AND fox", "01"),
        ("red && !fox", "2"),
        ("red AND NOT fox", "2"),
        ("red - fox", "2"),
        ("-fox", ""),
        ("\"red fox\"", "0"),
        ("red-fox", "0"),
        ("red-fo*", "0"),
        ("red -\"red fox\"", "12"),
        ("(dog OR fax) AND (red OR fax)", "24"),
        ("fo*", "013"),
        ("fox~", "014"),
        ("ofx~1 dogs~", "012"),
        ("dog^2.5 (fax ran)^3", "234"),
        ("and or not", ""),
        ("+() +& dog\\?", "2"),
        ("", ""),
    ] {
        let parsed = Search::parse(search, None).unwrap();
        let found = (0..texts.len()).filter(|at| parsed.matches(texts[*at]));
        assert_eq!(found.map(|at| at.to_string()).collect::<String>(), expected, "{search}");
    }
}

#[test]
fn invalid_syntax_has_a_position_and_a_hint() {
    use Code::{InvalidArgument as Invalid, Unsupported};
    for (search, code, position) in [
        ("é \"red", Invalid, 3),
        ("a (b", Invalid, 3),
        ("a)", Invalid, 2),
        ("*ox", Invalid, 1),
        ("a OR b AND c", Invalid, 8),
        ("a b AND c", Invalid, 5),
        ("AND a", Invalid, 1),
        ("a AND", Invalid, 3),
        ("a OR OR b", Invalid, 3),
        ("a +", Invalid, 3),
        ("a ~", Invalid, 3),
        ("a^0", Invalid, 2),
        ("a^NaN", Invalid, 2),
        (&"(".repeat(100_000), Invalid, 33),
        (&"a ".repeat(100_000), Invalid, 2049),
        (&String::from_iter((10..50).map(|n| format!("{n}~ "))), Invalid, 129),
        ("f?x", Unsupported, 2),
        ("f*x", Unsupported, 2),
        ("*:*", Unsupported, 1),
        ("\"a b\"~1", Unsupported, 6),
        ("fax~2", Unsupported, 4),
        ("[a TO c]", Unsupported, 1),
    ] {
        let error = Search::parse(search, None).unwrap_err();
        assert_eq!(
            (error.code(), error.detail("position")),
            (code, Some(&*position.to_string())),
            "{search:.20}"
        );
        assert!(error.hint_text().unwrap().contains(":syntax :plain"));
    }
}

#[test]
fn a_plain_search_requires_every_word_and_completes_the_last() {
    let search = Search::plain("\"Red\" (AND -fo", None);
    assert!(
        search.matches("foxes and red") && !search.matches("red foxes") && !search.matches("reds and foxes")
    );
    assert!(
        Search::plain("fox,red", None).matches("red fox") && !Search::plain("東京", None).matches("京東")
    );
    for (typed, text, is_match) in [
        ("ann", "Anna", true),
        ("ann ", "Anna", false),
        ("ann ", "Ann", true),
        ("C++", "cooking", false),
        ("한구", "한국", true),
        ("한ㄱ", "한국", true),
        ("東京", "関東、京都", false),
        ("東京", "東\n京", true),
        ("東、京", "関東、京都", true),
    ] {
        assert_eq!(Search::plain(typed, None).matches(text), is_match, "{typed:?} in {text:?}");
    }
    assert!(!Search::plain("?!", None).matches("?!"));
    assert_eq!(
        Search::plain(&(0..5000).map(|n| format!("w{n} ")).collect::<String>(), None).terms.len(),
        1024
    );
}

#[test]
fn stemming_finds_other_inflections() {
    let families = "run runs running|die died dying|happy happiness|hope hoping|sky skies|sensible sensibility|\
                    organize organization|relate relational|lie lying|agree agreed|cry cried";
    for family in families.split('|') {
        for word in family.split(' ') {
            assert!(word.starts_with(stem_prefix(&stem(word))), "{word}");
            let search = Search::parse(word, Some(Language::English)).unwrap();
            assert_eq!(marked(&search, families), Vec::from_iter(family.split(' ')));
        }
    }
    assert_eq!(
        marked(&Search::plain("running", Some(Language::English)), "runs runningly rung"),
        ["runs", "runningly"]
    );
}

#[test]
fn positions_cover_words_and_phrases_as_they_are_written() {
    let search = Search::parse("cafe 東京 \"red fox\" qui* -dog", None).unwrap();
    let text = "Cafe\u{301} 東京都 京, a red dog, a RED  fox. Quick";
    assert_eq!(marked(&search, text), ["Cafe\u{301}", "東京", "RED  fox", "Quick"]);
}

proptest! {
    #[test]
    fn a_fuzzy_word_matches_within_one_edit(x in "[abя]{1,4}", y in "[abя]{1,4}") {
        let search = Search::parse(&format!("{x}~"), None).unwrap();
        prop_assert_eq!(search.matches(&y), strsim::osa_distance(&x, &y) <= 1);
    }

    #[test]
    fn composed_and_decomposed_texts_have_the_same_words(text in "[a-c \u{C0}-\u{17F}\u{390}-\u{3CE}\u{400}-\u{45F}\u{995}\u{9CB}\u{CCB}\u{304B}-\u{3050}\u{AC00}-\u{AC20}]{0,8}") {
        prop_assert_eq!(words(&text.nfd().collect::<String>()), words(&text));
    }

    #[test]
    fn any_text_finds_itself_and_no_search_panics(text in "([-+!()\"*?~^\\\\ a-c]|AND|\\PC){0,12}") {
        let search = Search::plain(&text, Some(Language::English));
        prop_assert_eq!(search.matches(&text), !words(&text).is_empty());
        if let Ok(search) = Search::parse(&text, None) {
            prop_assert!(search.positions(&text).iter().all(|range| text.get(range.clone()).is_some()));
        }
    }
}
