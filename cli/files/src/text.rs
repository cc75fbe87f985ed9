//! Decodes bytes to text: byte order marks, UTF-16, and legacy code pages.

use annals_edn::{Code, Error};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::spool::{Content, Spool, Text};

const CONVERT_UTF_32: &str = "convert it with 'iconv -f UTF-32 -t UTF-8'";
/// What to do with a SQL dump.
pub(crate) const FROM_SQL_DUMP: &str = "load it with psql, pg_restore or sqlite3, then import that database: annals \
                                        import DATABASE postgres://USER@HOST/NAME, or annals import DATABASE FILE.sqlite; \
                                        pgloader copies a MySQL database to PostgreSQL";

/// The signatures of unsupported files, with what they are and what to do.
const UNSUPPORTED: [(&[u8], &str, &str); 8] = [
    (b"PK\x03\x04", "a ZIP archive", "unpack it"),
    (b"\x1f\x8b", "compressed with gzip", "unpack it with 'gunzip'"),
    (b"PAR1\x15", "a Parquet file", "convert it to CSV or NDJSON"),
    (
        b"SQLite format 3\0",
        "a SQLite database in a pipe or an archive",
        "save it as a plain file, and import that",
    ),
    (b"PGDMP", "a PostgreSQL dump", FROM_SQL_DUMP),
    (b"%PDF-", "a PDF document", "import the file that it was printed from"),
    (b"\xff\xfe\0\0", "encoded in UTF-32", CONVERT_UTF_32),
    (b"\0\0\xfe\xff", "encoded in UTF-32", CONVERT_UTF_32),
];

/// Names that Python, Java, PostgreSQL and Windows use, without punctuation, and their WHATWG labels.
const ALIASES: [(&str, &str); 14] = [
    ("utf8sig", "utf-8"),
    ("utf8bom", "utf-8"),
    ("cp65001", "utf-8"),
    ("utf16", "utf-16le"),
    ("utf16le", "utf-16le"),
    ("utf16be", "utf-16be"),
    ("latin9", "iso-8859-15"),
    ("macroman", "macintosh"),
    ("cp874", "windows-874"),
    ("cp932", "shift_jis"),
    ("cp936", "gbk"),
    ("cp949", "euc-kr"),
    ("cp950", "big5"),
    ("shiftjis", "shift_jis"),
];

/// The number of bytes that are examined for zeros.
const SAMPLE: usize = 1024;
/// The size of the chunks in which the input is converted or examined.
const PART_BYTES: usize = 64 << 10;

// The bytes of windows-1252 that occur in units such as `°C`, `m²`, `cm³` and `µg`.
const DEGREE: u8 = 0xb0;
const SQUARED: u8 = 0xb2;
const CUBED: u8 = 0xb3;
const MICRO: u8 = 0xb5;

/// The text of a file.
pub struct Decoded {
    /// without byte order mark
    pub text: String,
    /// the encoding's name
    pub encoding: &'static str,
    /// true if the encoding was guessed from the content alone
    pub guessed: bool,
}

/// A [`Decoded`] whose text need not be in memory.
pub(crate) struct DecodedContent {
    pub text: Text,
    pub encoding: &'static str,
    pub guessed: bool,
}

/// Decodes by the byte order mark, or else as `label` specifies, or else by detection.
///
/// # Errors
/// `INVALID_ARGUMENT` for an unknown or ambiguous encoding, for invalid bytes, and for a file that is not text.
pub fn decode(bytes: Vec<u8>, label: Option<&str>) -> Result<Decoded, Error> {
    let DecodedContent { text, encoding, guessed } = decode_content(bytes.into(), label)?;
    Ok(Decoded { text: (*text).to_owned(), encoding, guessed })
}

pub(crate) fn decode_content(bytes: Content, label: Option<&str>) -> Result<DecodedContent, Error> {
    if let Some((_, what, hint)) = UNSUPPORTED.iter().find(|(signature, ..)| bytes.starts_with(signature)) {
        let message = format!("the file is {what}, which is not supported");
        return Err(Error::new(Code::InvalidArgument, message).hint(*hint));
    }
    let named = label.map(encoding_named).transpose()?;
    // The mark is reliable, whereas the label may have been meant for another file of the same command.
    let marked = Encoding::for_bom(&bytes).map(|(encoding, _)| encoding);
    if let Some(encoding) = marked.or(named).or_else(|| utf16_without_mark(&bytes)) {
        return decode_as(bytes, encoding, false);
    }
    if bytes.iter().take(SAMPLE).take_while(|byte| **byte != b'\n').any(|byte| *byte == 0) {
        return Err(Error::new(
            Code::InvalidArgument,
            "line 1 contains NUL bytes, so the file may not be text",
        )
        .hint("if it is text, specify its encoding with --encoding; UTF-32 must be converted first"));
    }
    match Text::of(bytes) {
        Ok(text) => Ok(DecodedContent { text, encoding: UTF_8.name(), guessed: false }),
        Err(bytes) => from_code_page(bytes),
    }
}

fn encoding_named(label: &str) -> Result<&'static Encoding, Error> {
    let bare = label.to_lowercase().replace(['-', '_', ' '], "");
    let alias = ALIASES.iter().find(|(alias, _)| *alias == bare).map_or(bare.as_str(), |(_, label)| *label);
    let spellings = [label, &label.replace('_', "-"), alias, &bare.replace("win", "windows-")];
    spellings.iter().find_map(|label| Encoding::for_label_no_replacement(label.as_bytes())).ok_or_else(|| {
        Error::new(Code::InvalidArgument, format!("the encoding '{label}' is not supported"))
            .hint("use an encoding such as utf-8, utf-16le, windows-1252, windows-1250, windows-1251, gbk or shift_jis")
    })
}

fn decode_as(bytes: Content, encoding: &'static Encoding, guessed: bool) -> Result<DecodedContent, Error> {
    let converted = if encoding == UTF_8 { Some(bytes) } else { to_utf8(&bytes, encoding)? };
    let Some(mut text) = converted.and_then(|converted| Text::of(converted).ok()) else {
        let message = format!("the file is not valid {}", encoding.name());
        return Err(Error::new(Code::InvalidArgument, message).hint("specify its encoding with --encoding"));
    };
    if text.starts_with('\u{feff}') && [UTF_8, UTF_16LE, UTF_16BE].contains(&encoding) {
        text.narrow('\u{feff}'.len_utf8()..text.len());
    }
    Ok(DecodedContent { text, encoding: encoding.name(), guessed })
}

/// Returns `None` if the bytes are not valid.
fn to_utf8(mut bytes: &[u8], encoding: &'static Encoding) -> Result<Option<Content>, Error> {
    let (mut decoder, mut converted) = (encoding.new_decoder_without_bom_handling(), Spool::default());
    let mut part = vec![0; PART_BYTES];
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, &mut part, true);
        converted.push(&part[..written]);
        match result {
            DecoderResult::InputEmpty => return converted.finish().map(Some),
            DecoderResult::OutputFull => bytes = &bytes[read..],
            DecoderResult::Malformed(..) => return Ok(None),
        }
    }
}

/// Most text begins with characters below 256, for which every other byte of UTF-16 is zero.
fn utf16_without_mark(bytes: &[u8]) -> Option<&'static Encoding> {
    let sample = &bytes[..bytes.len().min(SAMPLE) & !1];
    let zeros = |parity| sample.iter().skip(parity).step_by(2).filter(|byte| **byte == 0).count();
    let (even, odd, many) = (zeros(0), zeros(1), sample.len() / 4);
    match () {
        () if sample.is_empty() => None,
        () if odd > many && even == 0 => Some(UTF_16LE),
        () if even > many && odd == 0 => Some(UTF_16BE),
        () => None,
    }
}

/// Decodes text that is not valid UTF-8. Text that is mostly valid is rejected: a code page would corrupt all of it.
fn from_code_page(bytes: Content) -> Result<DecodedContent, Error> {
    let (mut letters, mut strays, mut at, mut first) = (0, 0, 0, 0);
    for chunk in bytes.utf8_chunks() {
        letters += chunk.valid().chars().filter(|c| !c.is_ascii()).count();
        at += chunk.valid().len();
        if !chunk.invalid().is_empty() {
            first = if strays == 0 { at } else { first };
            strays += 1;
            at += chunk.invalid().len();
        }
    }
    if letters > strays {
        let line = 1 + bytes[..first].iter().filter(|byte| **byte == b'\n').count();
        let message = format!("line {line} is not valid UTF-8, although the rest of the file is");
        return Err(Error::new(Code::InvalidArgument, message)
            .hint("correct the character there, or specify the encoding of the whole file with --encoding"));
    }
    let encoding = detect(&bytes);
    check_symbols(&bytes, encoding)?;
    decode_as(bytes, encoding, true)
}

/// True for the bytes that are mostly symbols in windows-1252, such as `£` and `½`, but letters in other code pages.
fn is_symbol(byte: u8) -> bool {
    (0x80..0xc0).contains(&byte)
}

/// Detects a code page from the words of a text. The detector scores letters, so symbols outside words are hidden from
/// it: it would take each `£` as evidence for the `Ł` of windows-1250. Without evidence it returns windows-1252.
fn detect(mut bytes: &[u8]) -> &'static Encoding {
    let ends_word = |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphabetic();
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    let (mut words, mut has_run) = (Vec::new(), false);
    while !bytes.is_empty() {
        let end = bytes.iter().skip(PART_BYTES).position(ends_word).map_or(bytes.len(), |at| PART_BYTES + at);
        // A run may begin in the previous part.
        words.drain(..words.len().saturating_sub(2));
        let start = words.len();
        words.extend_from_slice(&bytes[..end]);
        words[start..].split_mut(ends_word).for_each(hide_symbols);
        bytes = &bytes[end..];
        detector.feed(&words[start..], bytes.is_empty());
        has_run |= words.windows(3).any(|three| three.iter().filter(|byte| !byte.is_ascii()).count() > 1);
    }
    let guess = detector.guess(None, Utf8Detection::Deny);
    // A symbol and the letter after it also form an East Asian character, but such text has runs of non-ASCII bytes.
    if guess.is_single_byte() || has_run { guess } else { WINDOWS_1252 }
}

fn hide_symbols(word: &mut [u8]) {
    let is_unit =
        matches!(&*word, [DEGREE | MICRO, rest @ ..] | [rest @ .., b'm', SQUARED | CUBED] if rest.is_ascii());
    if is_unit || word.iter().all(|byte| is_symbol(*byte) && *byte == word[0]) {
        word.fill(b' ');
    }
}

/// Fails if the words of a text suggest `encoding`, but that would turn the `£` of an amount into a letter.
fn check_symbols(bytes: &[u8], encoding: &'static Encoding) -> Result<(), Error> {
    const POUND: u8 = 0xa3;
    let (read, _) = encoding.decode_without_bom_handling(&[POUND]);
    let is_amount = |three: &[u8]| three[0].is_ascii() && three[1] == POUND && three[2].is_ascii_digit();
    let Some(at) = bytes.windows(3).position(is_amount).filter(|_| read.chars().all(char::is_alphabetic))
    else {
        return Ok(());
    };
    let (line, name) = (1 + bytes[..=at].iter().filter(|byte| **byte == b'\n').count(), encoding.name());
    let message = format!("a character in line {line} may be '£' or '{read}'");
    Err(Error::new(Code::InvalidArgument, message)
        .hint(format!("--encoding windows-1252 reads '£', --encoding {name} reads '{read}'")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8]) -> (String, &'static str, bool) {
        let decoded = decode(bytes.to_vec(), None).unwrap();
        (decoded.text, decoded.encoding, decoded.guessed)
    }

    fn utf16(text: &str, to: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to).collect()
    }

    #[test]
    fn marks_tell_the_encoding() {
        let plain = "name;größe\n";
        assert_eq!(text(format!("\u{feff}{plain}").as_bytes()), (plain.into(), "UTF-8", false));
        let marked = format!("\u{feff}{plain}");
        assert_eq!(text(&utf16(&marked, u16::to_le_bytes)), (plain.into(), "UTF-16LE", false));
        assert_eq!(text(&utf16(&marked, u16::to_be_bytes)), (plain.into(), "UTF-16BE", false));
        assert_eq!(text(&utf16(plain, u16::to_le_bytes)), (plain.into(), "UTF-16LE", false));
    }

    #[test]
    fn a_text_of_many_parts_is_decoded_like_a_short_one() {
        let cases = [
            (encoding_rs::WINDOWS_1250, "Łukasz,Łódź\nMałgorzata Ł.,Wrocław\n"),
            (encoding_rs::SHIFT_JIS, "アイス,1\nカタカナ,2\n"),
            (WINDOWS_1252, "café,£1,5µg\n"),
        ];
        for (encoding, rows) in cases {
            let file = format!("{}{}", "a,b\n".repeat(PART_BYTES / 3), rows.repeat(PART_BYTES / 8));
            assert!(text(&encoding.encode(&file).0) == (file.clone(), encoding.name(), true), "{encoding:?}");
            assert!(text(&utf16(&format!("\u{feff}{file}"), u16::to_be_bytes)).0 == file);
        }
    }

    #[test]
    fn a_mark_wins_over_a_name() {
        let decode = |bytes: &[u8]| decode(bytes.to_vec(), Some("windows-1252")).unwrap().text;
        assert_eq!(decode("\u{feff}größe".as_bytes()), "größe");
        assert_eq!(decode(b"gr\xf6\xdfe"), "größe");
    }

    #[test]
    fn western_code_pages_are_recognised() {
        let cases: [(&[u8], &str); 3] = [
            (b"name;gr\xf6\xdfe\nM\xfcller;5\nStra\xdfe;6\n", "name;größe\nMüller;5\nStraße;6\n"),
            (b"nom,pr\xe9nom\nLef\xe8vre,Ren\xe9e\n", "nom,prénom\nLefèvre,Renée\n"),
            (b"price\n12 \x80\n", "price\n12 €\n"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(text(bytes), (expected.into(), "windows-1252", true));
        }
    }

    #[test]
    fn a_pound_sign_is_not_a_letter() {
        let prices: String = (0..2000).map(|n| format!("tea,£{n}.50,££\n")).collect();
        let file = format!("item,Price (£),class\n{prices}café,£1,£\n");
        let western = |text: &str| encoding_rs::WINDOWS_1252.encode(text).0.into_owned();
        assert_eq!(text(&western(&file)), (file.clone(), "windows-1252", true));
        // Words that fit another code page leave two readings.
        match decode(western(&format!("{file}{}", "£ukasz,£ódka,ma³y\n".repeat(50))), None) {
            Ok(decoded) => assert_eq!(decoded.encoding, "windows-1252"),
            Err(error) => assert!(error.hint_text().unwrap().contains("--encoding windows-1252")),
        }
        let polish = "imię,miasto\nŁukasz,Łódź\nMałgorzata Ł.,Wrocław\nPaweł,Gdańsk\n";
        assert_eq!(text(&encoding_rs::WINDOWS_1250.encode(polish).0).0, polish);
    }

    #[test]
    fn units_are_not_east_asian_characters() {
        for unit in ["µg", " µm", "°C", " °F", "µg/m³", "m²", "½in", "×g", "±x"] {
            let file = format!("name,dose\nA,5{unit}\nB,3{unit}\n");
            assert_eq!(text(&WINDOWS_1252.encode(&file).0).0, file);
        }
        let eastern = [
            (encoding_rs::BIG5, "name,city\n陳大文,台北市\n林小明,高雄市\n"),
            (encoding_rs::SHIFT_JIS, "name\nアイス\nカタカナ\n"),
        ];
        for (encoding, file) in eastern {
            assert_eq!(text(&encoding.encode(file).0).0, file);
        }
    }

    #[test]
    fn encodings_have_their_usual_names() {
        let cases = [
            ("latin-1", "windows-1252"),
            ("WIN1250", "windows-1250"),
            ("utf-8-sig", "UTF-8"),
            ("utf_16_be", "UTF-16BE"),
            ("cp932", "Shift_JIS"),
            ("euc_kr", "EUC-KR"),
        ];
        for (label, name) in cases {
            assert_eq!(encoding_named(label).unwrap().name(), name);
        }
    }

    #[test]
    fn utf32_is_rejected() {
        for text in ["\u{feff}a,b\n", "a,b\n"] {
            for to_bytes in [u32::to_le_bytes, u32::to_be_bytes] {
                let bytes = text.chars().flat_map(|c| to_bytes(c.into())).collect();
                assert!(decode(bytes, None).err().unwrap().hint_text().unwrap().contains("UTF-32"));
            }
        }
    }

    #[test]
    fn what_is_no_text_is_told_with_a_way_out() {
        let refusal = |bytes: &[u8], label| decode(bytes.to_vec(), label).err().unwrap();
        assert!(refusal(b"PK\x03\x04....", None).hint_text().unwrap().contains("unpack"));
        assert!(refusal(b"SQLite format 3\0\x10\0", None).message().contains("a SQLite database"));
        let astray = [b"gr\xc3\xb6\xc3\x9fe\nM\xc3\xbcller\n".as_slice(), b"Ren\xe9e\n"].concat();
        assert!(refusal(&astray, None).message().contains("line 3"));
        assert!(refusal(b"a", Some("klingon")).message().contains("klingon"));
    }
}
