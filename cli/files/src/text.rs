//! Decodes bytes to text: by a byte order mark, by the encoding that the user names, or by detection.

use annals_edn::{Code, Error};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{DecoderResult, Encoding, UTF_8};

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

/// The size of the chunks in which the input is converted.
const PART_BYTES: usize = 64 << 10;

/// The text of a file.
pub struct Decoded {
    /// without byte order mark
    pub text: Text,
    /// the encoding's name
    pub encoding: &'static str,
    /// true if the encoding was guessed from the content alone
    pub guessed: bool,
}

/// Decodes by the byte order mark, or else as `label` specifies, or else by detection.
///
/// # Errors
/// `INVALID_ARGUMENT` for an unknown encoding, for invalid bytes, and for a file that is not text.
pub fn decode(bytes: Content, label: Option<&str>) -> Result<Decoded, Error> {
    if let Some((_, what, hint)) = UNSUPPORTED.iter().find(|(signature, ..)| bytes.starts_with(signature)) {
        let message = format!("the file is {what}, which is not supported");
        return Err(Error::new(Code::InvalidArgument, message).hint(*hint));
    }
    let named = label.map(encoding_named).transpose()?;
    // The mark is reliable, whereas the label may have been meant for another file of the same command.
    let marked = Encoding::for_bom(&bytes).map(|(encoding, _)| encoding);
    if let Some(encoding) = marked.or(named) {
        return decode_as(bytes, encoding, false);
    }
    if bytes.iter().take_while(|byte| **byte != b'\n').any(|byte| *byte == 0) {
        return Err(Error::new(
            Code::InvalidArgument,
            "line 1 contains NUL bytes, so the file may not be text",
        )
        .hint(
            "if it is UTF-16, add --encoding utf-16le or --encoding utf-16be; UTF-32 must be converted first",
        ));
    }
    let bytes = match Text::of(bytes) {
        Ok(text) => return Ok(Decoded { text, encoding: UTF_8.name(), guessed: false }),
        Err(bytes) => bytes,
    };
    reject_corrupt_utf8(&bytes)?;
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(&bytes, true);
    decode_as(bytes, detector.guess(None, Utf8Detection::Deny), true)
}

fn encoding_named(label: &str) -> Result<&'static Encoding, Error> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
        Error::new(Code::InvalidArgument, format!("the encoding '{label}' is not supported"))
            .hint("use an encoding such as utf-8, utf-16le, windows-1252, windows-1250, windows-1251, gbk or shift_jis")
    })
}

fn decode_as(bytes: Content, encoding: &'static Encoding, guessed: bool) -> Result<Decoded, Error> {
    let converted = if encoding == UTF_8 { Some(bytes) } else { to_utf8(&bytes, encoding)? };
    let Some(mut text) = converted.and_then(|converted| Text::of(converted).ok()) else {
        let message = format!("the file is not valid {}", encoding.name());
        return Err(Error::new(Code::InvalidArgument, message).hint("specify its encoding with --encoding"));
    };
    if text.starts_with('\u{feff}') {
        text.narrow('\u{feff}'.len_utf8()..text.len());
    }
    Ok(Decoded { text, encoding: encoding.name(), guessed })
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

/// Rejects text that is mostly valid UTF-8, because any code page would corrupt all of it.
fn reject_corrupt_utf8(bytes: &[u8]) -> Result<(), Error> {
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
    Ok(())
}

#[cfg(test)]
mod tests {
    use encoding_rs::WINDOWS_1252;

    use super::*;

    fn text(bytes: &[u8]) -> (String, &'static str, bool) {
        let decoded = decode(bytes.to_vec().into(), None).unwrap();
        (decoded.text.to_string(), decoded.encoding, decoded.guessed)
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
        let unmarked = || Content::from(utf16(plain, u16::to_le_bytes));
        assert!(decode(unmarked(), None).err().unwrap().hint_text().unwrap().contains("--encoding utf-16le"));
        assert_eq!(&*decode(unmarked(), Some("utf-16le")).unwrap().text, plain);
    }

    #[test]
    fn a_text_of_many_parts_is_decoded_like_a_short_one() {
        let cases = [
            (encoding_rs::WINDOWS_1250, "Łukasz,Łódź\nMałgorzata Ł.,Wrocław\n"),
            (encoding_rs::SHIFT_JIS, "アイス,1\nカタカナ,2\n"),
            (WINDOWS_1252, "café,crème brûlée\n"),
        ];
        for (encoding, rows) in cases {
            let file = format!("{}{}", "a,b\n".repeat(PART_BYTES / 3), rows.repeat(PART_BYTES / 8));
            assert!(text(&encoding.encode(&file).0) == (file.clone(), encoding.name(), true), "{encoding:?}");
            assert!(text(&utf16(&format!("\u{feff}{file}"), u16::to_be_bytes)).0 == file);
        }
    }

    #[test]
    fn a_mark_wins_over_a_name() {
        let decode =
            |bytes: &[u8]| decode(bytes.to_vec().into(), Some("windows-1252")).unwrap().text.to_string();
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
    fn utf32_is_rejected() {
        for text in ["\u{feff}a,b\n", "a,b\n"] {
            for to_bytes in [u32::to_le_bytes, u32::to_be_bytes] {
                let bytes: Vec<u8> = text.chars().flat_map(|c| to_bytes(c.into())).collect();
                assert!(decode(bytes.into(), None).err().unwrap().hint_text().unwrap().contains("UTF-32"));
            }
        }
    }

    #[test]
    fn what_is_no_text_is_told_with_a_way_out() {
        let refusal = |bytes: &[u8], label| decode(bytes.to_vec().into(), label).err().unwrap();
        assert!(refusal(b"PK\x03\x04....", None).hint_text().unwrap().contains("unpack"));
        assert!(refusal(b"SQLite format 3\0\x10\0", None).message().contains("a SQLite database"));
        let astray = [b"gr\xc3\xb6\xc3\x9fe\nM\xc3\xbcller\n".as_slice(), b"Ren\xe9e\n"].concat();
        assert!(refusal(&astray, None).message().contains("line 3"));
        assert!(refusal(b"a", Some("klingon")).message().contains("klingon"));
    }
}
