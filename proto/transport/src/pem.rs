//! Reads certificates and keys from a setting that is either the path of a PEM file or the PEM text itself.

use std::fmt::Display;
use std::path::Path;

use annals_edn::{Code, Error};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::secrets::{NOT_SHOWN, PEM_BEGIN, is_pem_text, shown};

/// The contents of a setting at one moment.
pub struct Pem {
    /// What errors call it: its path or, if that cannot be shown, its setting.
    pub name: String,
    /// The PEM text.
    pub bytes: Vec<u8>,
}

impl Pem {
    /// Reads `value`, which is that of `setting`.
    ///
    /// # Errors
    /// [`Code::FileNotFound`] or [`Code::Config`] if it is neither PEM text nor a readable file.
    pub fn read(setting: &str, value: &Path) -> Result<Self, Error> {
        let (text, shown) = (value.to_string_lossy(), shown(value));
        let name = if shown == text { shown.clone() } else { format!("{setting} {shown}") };
        if is_pem_text(value) {
            return Ok(Self { name, bytes: normalized(&text).into_bytes() });
        }
        let bytes = std::fs::read(value).map_err(|cause| {
            let is_absent = cause.kind() == std::io::ErrorKind::NotFound;
            let code = if is_absent { Code::FileNotFound } else { Code::Config };
            let error = Error::new(code, format!("cannot read {name}: {cause}")).with("file", &name);
            match shown == NOT_SHOWN {
                true => {
                    error.hint("specify the path of a PEM file, or PEM text with its BEGIN and END lines")
                }
                false => error,
            }
        })?;
        Ok(Self { name, bytes })
    }

    /// The certificates, of which there is at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let bytes = self.bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.bytes);
        // The parser's message can quote a private key.
        let problem = match CertificateDer::pem_slice_iter(bytes).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if !certificates.is_empty() => return Ok(certificates),
            Ok(_) => "it contains no certificate",
            Err(_) => "a PEM block is truncated or corrupt",
        };
        Err(self.invalid(problem).hint("specify a PEM file or PEM text with a BEGIN CERTIFICATE block"))
    }

    /// An error about the contents.
    pub(crate) fn invalid(&self, problem: impl Display) -> Error {
        Error::new(Code::Config, format!("{}: {problem}", self.name)).with("file", &self.name)
    }
}

/// The blocks of `text`, without what surrounds them, and with the line breaks that a platform has escaped or replaced.
fn normalized(text: &str) -> String {
    let block = |block: &str| {
        let (label, rest) = block.split_once("-----").unwrap_or((block, ""));
        let Some((body, _)) = rest.split_once("-----END ") else {
            return format!("{PEM_BEGIN}{label}-----\n");
        };
        let body = ["\\n", "\\r", "\\t", "\\"]
            .iter()
            .fold(body.to_owned(), |body, escape| body.replace(escape, " "));
        let body: String = body.split_whitespace().collect();
        format!("{PEM_BEGIN}{label}-----\n{body}\n-----END {label}-----\n")
    };
    text.split(PEM_BEGIN).skip(1).map(block).collect()
}
