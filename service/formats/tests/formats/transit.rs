//! Transit agrees with transit-clj, reads what it writes, and rejects hostile input.

use annals_edn::{Code, Edn, Node};
use annals_formats::VALUES_LIMIT;
use annals_formats::transit::Encoding::{Json, MessagePack};
use annals_formats::transit::{Encoding, Writer, read, to_bytes};

use crate::{edn, random};

fn from_hex(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect(hex)).collect()
}

#[test]
fn the_vectors_of_transit_clj_are_read_and_written() {
    for line in include_str!("transit.tsv").lines().skip(1) {
        let [form, json, verbose, packed] = line.split('\t').collect::<Vec<_>>().try_into().expect(line);
        let form = edn(form);
        assert_eq!(read(json.as_bytes(), Json).expect(json), form);
        assert_eq!(read(verbose.as_bytes(), Json).expect(verbose), form);
        assert_eq!(read(&from_hex(packed), MessagePack).expect(packed), form);
        // That library escapes surrogate pairs, and uses str 16 where str 8 is enough. It reads both alternatives.
        assert_eq!(String::from_utf8(to_bytes(&form, Json)).unwrap(), json.replace(r"\uD83D\uDE00", "😀"));
        assert_eq!(to_bytes(&form, MessagePack), from_hex(&packed.replace("da002", "d92")), "{form}");
    }
}

/// The hashes (FNV-1a) are those of the output of transit-clj 1.0.329.
#[test]
fn the_cache_wraps_around_as_in_transit_clj() {
    for (distinct, hashes) in [
        (1935, [0xe1a1_e4a2_4e25_c20a, 0x0a64_33d6_a7ba_6479]),
        (1936, [0x534d_3105_d222_3daf, 0x85a2_9396_e20f_d582]),
        (1937, [0x0702_eaf0_4e2a_13b9, 0xc534_255b_fec2_bb88]),
        (5000, [0x7d9d_0289_e483_6d73, 0xdd64_9590_c9ec_0cf0]),
    ] {
        let numbers = (0..3 * distinct).flat_map(|at: u32| [at % distinct, at % distinct / 2]);
        let form = Edn::vector(numbers.map(|number| Edn::keyword(format!("k{number}"))).collect());
        for (encoding, expected) in [Json, MessagePack].into_iter().zip(hashes) {
            let bytes = to_bytes(&form, encoding);
            let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
            assert_eq!(bytes.iter().fold(0xcbf2_9ce4_8422_2325, step), expected, "{distinct} {encoding:?}");
            assert!(read(&bytes, encoding).unwrap() == form, "{distinct} {encoding:?}");
        }
    }
}

/// The form as it arrives: a float is a double, with the float's digits in JSON and its exact value in MessagePack.
fn without_floats(form: &Edn, encoding: Encoding) -> Edn {
    let one = |form: &Edn| without_floats(form, encoding);
    let all = |items: &[Edn]| items.iter().map(one).collect();
    match &form.node {
        Node::Tagged(tag, inner) => match inner.node {
            Node::Double(x) if tag.as_str() == "float" && (encoding == Json || x.is_nan()) => Edn::double(x),
            Node::Double(x) if tag.as_str() == "float" => Edn::double(f64::from(x as f32)),
            _ => Edn::tagged(tag.as_str(), one(inner)),
        },
        Node::Vector(items) => Edn::vector(all(items)),
        Node::List(items) => Edn::list(all(items)),
        Node::Set(items) => Edn::set(all(items)),
        Node::Map(entries) => Edn::map(entries.iter().map(|(key, value)| (one(key), one(value))).collect()),
        _ => form.clone(),
    }
}

#[test]
fn every_value_reads_back() {
    let forms: Vec<Edn> = random::forms(10_000).collect();
    for form in forms.iter().chain([&Edn::vector(forms.clone())]) {
        for encoding in [Json, MessagePack] {
            let found =
                read(&to_bytes(form, encoding), encoding).unwrap_or_else(|error| panic!("{form}: {error}"));
            assert!(found == without_floats(form, encoding), "{form} became {found} in {encoding:?}");
        }
    }
}

#[test]
fn output_can_be_taken_in_parts() {
    let form = edn(r#"{:data [#datom [1 true nil "~"] #datom :data] :token #bytes "AQI="}"#);
    for encoding in [Json, MessagePack] {
        let (mut writer, mut out) = (Writer::new(encoding), Vec::new());
        writer.begin_map(2);
        writer.keyword("data");
        writer.begin_array((encoding == MessagePack).then_some(2));
        writer.begin_tagged("datom");
        writer.begin_array(Some(4));
        writer.long(1);
        writer.boolean(true);
        writer.nil();
        writer.string("~");
        writer.end();
        writer.end();
        writer.drain_into(&mut out);
        assert_eq!(writer.buffered(), 0);
        writer.form(&edn("#datom :data"));
        writer.end();
        writer.keyword("token");
        writer.bytes(&[1, 2]);
        writer.end();
        out.extend(writer.take());
        assert_eq!(out, to_bytes(&form, encoding));
        writer.form(&form);
        assert_eq!(writer.take(), out, "a second value has its own cache");
    }
}

#[test]
fn other_spellings_are_read() {
    for (text, expected) in [
        ("\u{feff}\"~:bare\"\n", ":bare"),
        (
            r#"["^ ", "~Xkey", ["~#m", "~i1"], "~i9223372036854775808", "~"]"#,
            r#"{#X "key" #inst "1970-01-01T00:00:00.001" 9223372036854775808N "~"}"#,
        ),
        (r#"[["^ ", "~Xkey", 1], "^0", ["~#i", "7"], "~d1.0E21"]"#, r#"[{#X "key" 1} #X "key" 7 1e21]"#),
    ] {
        assert_eq!(read(text.as_bytes(), Json).expect(text), edn(expected));
    }
    let expected = edn(r#"[#bytes "AQI=" 18446744073709551615N 1.5]"#);
    assert_eq!(read(&from_hex("93c4020102cfffffffffffffffffca3fc00000"), MessagePack).unwrap(), expected);
}

#[test]
fn malformed_input_has_a_cause_and_a_position() {
    for (text, message) in [
        (r#"[1,"^0"]"#, r#"invalid transit cache reference "^0" at line 1, column 4"#),
        (r#"["~:abc","^é"]"#, r#"invalid transit cache reference "^é" at line 1, column 10"#),
        (r#"["^ ",1]"#, "a key of a transit map has no value at line 1, column 7"),
        (r#"["~#cmap",[1]]"#, "a key of a transit map has no value at line 1, column 12"),
        (r#"["^ ","~:ab",1,"^0",2]"#, "duplicate key :ab at line 1, column 16"),
        (r#"[1,"^ "]"#, "the transit map marker must begin an array at line 1, column 4"),
        (r#"["~#set"]"#, "a transit tag must be the first of two elements at line 1, column 2"),
        (r#"["~#set",[],1]"#, r#"the transit tag "set" has more than one value at line 1, column 1"#),
        (r#"["~#set",1]"#, r#"the transit tag "set" cannot be applied to a long at line 1, column 1"#),
        (r#"["~#u",[1]]"#, "a transit UUID must be two longs at line 1, column 1"),
        (r#""~:a] [:b""#, r#"invalid keyword "a] [:b" at line 1, column 1"#),
        (r#""~$nil""#, r#"invalid symbol "nil" at line 1, column 1"#),
        (r#"["~#_ x",1]"#, r#"invalid tag "_ x" at line 1, column 1"#),
        (
            r#""~f1e10001""#,
            "the exponent of 1e10001M exceeds the maximum magnitude of 10000 at line 1, column 1",
        ),
    ] {
        assert_eq!(read(text.as_bytes(), Json).expect_err(text).message(), message);
    }
    for (hex, cause) in [
        ("", "the input is empty at byte 0"),
        ("91ddffffffff", "the input ends in the middle of a value at byte 1"),
        ("dfffffffff", "the input ends in the middle of a value at byte 0"),
        ("dbffffffff61", "the input ends in the middle of a value at byte 0"),
        ("c6ffffffff", "the input ends in the middle of a value at byte 0"),
        ("8101", "the input ends in the middle of a value at byte 2"),
        ("91a1ff", "a string is not valid UTF-8 at byte 1"),
        ("d40000", "transit does not use the type 0xd4 at byte 0"),
        ("0102", "unexpected data after the value at byte 1"),
    ] {
        let error = read(&from_hex(hex), MessagePack).expect_err(hex);
        assert_eq!(error.message(), format!("invalid MessagePack: {cause}"));
    }
}

#[test]
fn depth_and_the_number_of_values_are_limited() {
    let code = |bytes: Vec<u8>| read(&bytes, MessagePack).err().map(|error| error.code());
    let nested = |depth| [vec![0x91; depth], vec![0]].concat();
    assert_eq!((code(nested(128)), code(nested(129))), (None, Some(Code::InvalidArgument)));
    let many = [&[0xdd][..], &(VALUES_LIMIT as u32).to_be_bytes(), &vec![0; VALUES_LIMIT]].concat();
    assert_eq!(code(many), Some(Code::MessageTooLarge));
}

#[test]
fn keys_that_are_hashed_again_at_every_level_are_limited() {
    let nested = |depth| [vec![0x81; depth], vec![0; depth + 1]].concat();
    let code = |depth| read(&nested(depth), MessagePack).err().map(|error| error.code());
    assert_eq!((code(8), code(9)), (None, Some(Code::InvalidArgument)));
}

#[test]
fn cache_references_share_their_string_and_cannot_amplify_the_input() {
    let repeated = |length: usize, count: usize| {
        read(format!("[\"~:{}\"{}]", "a".repeat(length), ",\"^0\"".repeat(count)).as_bytes(), Json)
    };
    let form = repeated(90, 100_000).unwrap();
    let names: Vec<&str> =
        form.as_vector().unwrap().iter().map(|item| item.as_keyword().unwrap().as_str()).collect();
    assert!(names.iter().all(|name| std::ptr::eq(*name, names[0])));
    assert_eq!(repeated(10_000, 1000).unwrap_err().code(), Code::MessageTooLarge);
}
