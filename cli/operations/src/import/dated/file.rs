//! Recognizes a file of dated transactions, and reads it one transaction at a time.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use annals_client::{Edn, TxId};
use annals_edn::reader::Forms;
use annals_edn::{Code, Error, Node, read_one};
use annals_files::Content;
use flate2::read::MultiGzDecoder;

use crate::export::history::{END, FLEXIBILITY, HEADER, VERSION};
use crate::export::references::is_transaction;
use crate::failure::{Failure, prefixed};
use crate::forms::{Form, Input, WINDOW_BYTES};
use crate::history::log::TX_INSTANT;
use crate::import::file::id_of_parts;
use crate::import::input::{bytes_of, is_stream, read_rest, unreadable};
use crate::import::unpack::{GZIP_SIGNATURE, unpack};
use crate::options::{FileFormat, ImportArguments};

/// The content of a file.
pub enum Opened {
    Dated(DatedFile),
    /// The bytes of any other file.
    Records(Content),
}

/// A file of transactions in UTF-8. One that is compressed, in another encoding or a stream is a temporary copy.
pub struct DatedFile {
    pub name: String,
    content: File,
}

/// The transactions of a file, with their ids. Ends after the first error.
pub struct Transactions {
    name: String,
    forms: std::iter::Peekable<Input>,
    /// For an exported history, the `--schema-flexibility` of its database.
    pub flexibility: Option<String>,
    /// The id of the previous transaction.
    id: TxId,
    has_ended: bool,
}

/// Reads enough of `path` to see whether it has dated transactions, and all of it if it does not.
///
/// # Errors
/// The file cannot be read, or its copy cannot be written.
pub fn open(path: &Path, arguments: &ImportArguments) -> Result<Opened, Error> {
    let failed = |error| unreadable(path, &error);
    let mut rest: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(failed)?)
    };
    let (mut head, mut unpacked) = (Vec::new(), Vec::new());
    rest.by_ref().take(WINDOW_BYTES as u64).read_to_end(&mut head).map_err(failed)?;
    let (is_packed, is_file) = (head.starts_with(GZIP_SIGNATURE), !is_stream(path) && path.is_file());
    if is_packed {
        // The head may end anywhere. Corruption is reported when the whole file is read.
        let _ = MultiGzDecoder::new(&head[..]).take(WINDOW_BYTES as u64).read_to_end(&mut unpacked);
    }
    let start = if is_packed { &unpacked } else { &head };
    let text = String::from_utf8_lossy(start);
    // Without its zeros and its byte order mark, UTF-16 has the same delimiters and names.
    let ascii = text.contains('\0').then(|| text.replace(['\0', char::REPLACEMENT_CHARACTER], ""));
    let may_be_edn = arguments.format.map_or_else(|| !names_other_format(path), |it| it == FileFormat::Edn);
    if !may_be_edn || !is_dated(ascii.as_deref().unwrap_or(&text)) {
        return if is_file { bytes_of(path) } else { read_rest(path, &head, rest) }.map(Opened::Records);
    }
    let is_utf8 =
        ascii.is_none() && std::str::from_utf8(start).err().is_none_or(|it| it.error_len().is_none());
    let content = if !is_utf8 || arguments.encoding.is_some() {
        let text = unpack(path, read_rest(path, &head, rest)?)
            .and_then(|file| annals_files::text::decode(file.bytes, arguments.encoding.as_deref()));
        copy(path, text.map_err(|error| prefixed(path.display(), &error))?.text.as_bytes())?
    } else if is_packed {
        copy(path, MultiGzDecoder::new(head.chain(rest)))?
    } else if is_file {
        File::open(path).map_err(failed)?
    } else {
        copy(path, head.chain(rest))?
    };
    Ok(Opened::Dated(DatedFile { name: path.display().to_string(), content }))
}

fn copy(path: &Path, mut content: impl Read) -> Result<File, Error> {
    let copied = tempfile::tempfile().and_then(|mut file| io::copy(&mut content, &mut file).map(|_| file));
    copied.map_err(|error| {
        Error::new(
            Code::FileNotFound,
            format!("{} cannot be copied to a temporary file: {error}", path.display()),
        )
        .hint("check that the file is complete, and that $TMPDIR has room for it")
    })
}

/// Whether the extension of `path`, apart from that of gzip, is that of a table or of JSON.
fn names_other_format(path: &Path) -> bool {
    let name = path.to_string_lossy().to_ascii_lowercase();
    let name = name.strip_suffix(".gz").or_else(|| name.strip_suffix(".gzip")).unwrap_or(&name);
    [".csv", ".tsv", ".tab", ".psv", ".json", ".geojson", ".ndjson", ".jsonl"]
        .iter()
        .any(|it| name.ends_with(it))
}

/// Whether `text` begins with transaction data or a map, and not with the header of a table.
fn starts_like_edn(text: &str) -> bool {
    let is_skipped = |it: char| it.is_whitespace() || matches!(it, ',' | '[' | '(' | ']' | '\u{feff}');
    let mut rest = text.trim_start_matches(is_skipped);
    while rest.starts_with(';') {
        rest = rest.split_once(['\n', '\r']).map_or("", |(_, rest)| rest).trim_start_matches(is_skipped);
    }
    // A call of a function begins with a symbol, but within two brackets.
    let is_nested = text[..text.len() - rest.len()].matches(['[', '(']).count() > 1;
    is_nested || ["{", ":", "#:", "#_"].iter().any(|start| rest.starts_with(start))
}

/// A file with a syntax error before its first date counts too: importing it as records would move the database to the present.
fn is_dated(text: &str) -> bool {
    let is_dated = |form: Edn| {
        form.get(HEADER).is_some()
            || time_of(form.as_vector().unwrap_or(std::slice::from_ref(&form))).is_some()
    };
    (text.contains(TX_INSTANT) || text.contains(HEADER))
        && starts_like_edn(text)
        && (text.contains(".tx\" :db/txInstant #inst")
            || Forms::new(text).map_while(Result::ok).any(is_dated))
}

/// The `:db/txInstant` that the forms of a transaction give to it.
pub fn time_of(forms: &[Edn]) -> Option<&Edn> {
    let is_own = |entity: &Edn| match &entity.node {
        Node::Str(tempid) => matches!(&**tempid, "annals.tx" | "datomic.tx"),
        Node::Long(id) => is_transaction(*id),
        Node::Tagged(_, parts) => parts.as_seq().and_then(<[_]>::first) == Some(&Edn::keyword("db.part/tx")),
        _ => false,
    };
    forms.iter().find_map(|form| match form.as_seq() {
        Some([_, entity, attribute, time]) if is_own(entity) => {
            attribute.as_keyword().is_some_and(|it| it.as_str() == TX_INSTANT).then_some(time)
        }
        _ => form.get(TX_INSTANT).filter(|_| form.get("db/id").is_some_and(is_own)),
    })
}

impl DatedFile {
    /// Starts at the first transaction. Only one reader can be in use at a time.
    ///
    /// # Errors
    /// The file cannot be read, or is from a later release.
    pub fn transactions(&self) -> Result<Transactions, Failure> {
        let content = self.content.try_clone().and_then(|mut content| content.rewind().map(|()| content));
        let content = content.map_err(|error| unreadable(Path::new(&self.name), &error))?;
        let mut forms = Input::of(content, &self.name).peekable();
        let mut flexibility = None;
        if let Some(Ok(form)) = forms.next_if(|it| it.as_ref().is_ok_and(|it| marker(it, HEADER).is_some())) {
            let header = marker(&form, HEADER).filter(|it| it.get(HEADER) == Some(&Edn::long(VERSION)));
            let name = header.and_then(|header| Some(header.get(FLEXIBILITY)?.as_keyword()?.to_owned()));
            let error =
                Error::new(Code::Unsupported, format!("{} has an unknown format of history", self.name))
                    .hint("import it with the release that exported it");
            flexibility = Some(name.ok_or_else(|| form.failure(error))?.as_str().to_owned());
        }
        Ok(Transactions { name: self.name.clone(), forms, flexibility, id: TxId([0; 16]), has_ended: false })
    }
}

impl Transactions {
    fn read(&mut self) -> Result<Option<(TxId, Form)>, Failure> {
        let (name, is_export) = (&self.name, self.flexibility.is_some());
        let Some(form) = self.forms.next().transpose()? else {
            let error = Error::new(
                Code::EdnUnexpectedEof,
                format!("{name} is truncated: it does not end with :{END}"),
            )
            .hint(format!("export or copy it again, or append {{:{END} true}} to import what it has"));
            return if is_export { Err(error.into()) } else { Ok(None) };
        };
        if is_export && marker(&form, END).is_some() && self.forms.peek().is_none() {
            return Ok(None);
        }
        if !form.text().starts_with('[') {
            let error =
                Error::new(Code::NotTransactionData, format!("{name}: a transaction must be a vector"))
                    .hint("in a file with :db/txInstant, enclose the forms of each transaction in [ and ]");
            return Err(form.failure(error));
        }
        self.id = id_of_parts(&[b"annals import dated", &self.id.0, form.text().as_bytes()]);
        Ok(Some((self.id, form)))
    }
}

impl Iterator for Transactions {
    type Item = Result<(TxId, Form), Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = if self.has_ended { None } else { self.read().transpose() };
        self.has_ended = !matches!(next, Some(Ok(_)));
        next
    }
}

/// The map that `form` is, if it has `key`.
fn marker(form: &Form, key: &str) -> Option<Edn> {
    let text = Some(form.text()).filter(|text| !text.starts_with('['))?;
    read_one(text).ok().filter(|map| map.get(key).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_of_a_transaction_makes_a_file_dated() {
        for dated in [
            r#"[{:db/txInstant #inst "2020" :db/id "annals.tx"}]"#,
            r#"[{:a 1}] [[:db/add #db/id[:db.part/tx] :db/txInstant #inst "2020"]]"#,
            r#"[{:a 1 :b} {:db/id "datomic.tx" :db/txInstant #inst "2020"}]"#,
            "{:annals/history 1}",
            "\u{feff}; stock\n[ ; first\n[:db/add \"annals.tx\" :db/txInstant #inst \"2020\"]]",
        ] {
            assert!(is_dated(dated), "{dated}");
        }
        for records in [
            r#"[{:db/id "x" :db/txInstant #inst "2020"}]"#,
            r#"{:db/doc "{:db/id \"annals.tx\" :db/txInstant #inst \"2020\"} :annals/history"}"#,
            r#"{:db/ident :f :db/fn {:params [?at] :tx [[:db/add "annals.tx" :db/txInstant ?at]]}}"#,
            "name,db/txInstant\nAnn,2020-01-01",
            "name\tnote\nAnn\tuse {:db/id \"annals.tx\" :db/txInstant #inst \"2020\"} here",
        ] {
            assert!(!is_dated(records), "{records}");
        }
    }
}
