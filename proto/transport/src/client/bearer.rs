//! A credential that a client sends in the `authorization` header of each request.

use std::fmt;
use std::sync::Arc;

use annals_edn::{Code, Error};
use tonic::Request;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

/// The header that carries the credential.
pub(crate) const AUTHORIZATION: &str = "authorization";
/// Servers accept no larger JWT, and cannot report the cause if the headers of a request exceed 16 KiB.
const MAX_CREDENTIAL_BYTES: usize = 12 << 10;

/// An access key, a key pair (`KEY:SECRET`) or a JWT. `Debug` and errors never show it.
#[derive(Clone)]
pub struct Bearer(Source);

#[derive(Clone)]
enum Source {
    Fixed(AsciiMetadataValue),
    Refreshed(Arc<dyn Fn() -> Result<String, Error> + Send + Sync>),
}

impl Bearer {
    /// A credential that does not change. Whitespace around it is ignored.
    ///
    /// # Errors
    /// [`Code::Config`] if it is empty, exceeds 12 KiB, or contains anything but visible ASCII characters.
    pub fn new(credential: &str) -> Result<Bearer, Error> {
        header(credential).map(|value| Bearer(Source::Fixed(value)))
    }

    /// A credential that expires, such as a JWT. `current` is called before every request, so it must not block: return
    /// a cached token, and renew it in another task. If it fails, the request fails with its error.
    pub fn refreshed_by(current: impl Fn() -> Result<String, Error> + Send + Sync + 'static) -> Bearer {
        Bearer(Source::Refreshed(Arc::new(current)))
    }

    /// Whether a later request may carry another credential.
    #[must_use]
    pub fn is_refreshed(&self) -> bool {
        matches!(self.0, Source::Refreshed(_))
    }

    /// Sets the `authorization` header.
    ///
    /// # Errors
    /// For a refreshed credential, the error of its callback, or that of [`Bearer::new`].
    pub fn attach(&self, metadata: &mut MetadataMap) -> Result<(), Error> {
        let value = match &self.0 {
            Source::Fixed(value) => value.clone(),
            Source::Refreshed(current) => header(&current()?)?,
        };
        metadata.insert(AUTHORIZATION, value);
        Ok(())
    }

    /// A request that carries the credential.
    ///
    /// # Errors
    /// As [`Bearer::attach`].
    pub fn request<T>(&self, message: T) -> Result<Request<T>, Error> {
        let mut request = Request::new(message);
        self.attach(request.metadata_mut())?;
        Ok(request)
    }
}

impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bearer").finish_non_exhaustive()
    }
}

fn header(credential: &str) -> Result<AsciiMetadataValue, Error> {
    let credential = credential.trim_start_matches('\u{feff}').trim();
    if credential.is_empty() {
        return Err(Error::new(Code::Config, "the access key is empty")
            .hint("check the command that produced it, or remove the setting to use a certificate"));
    }
    if credential.len() > MAX_CREDENTIAL_BYTES {
        let message = format!("the access key exceeds the maximum size of {MAX_CREDENTIAL_BYTES} bytes");
        return Err(Error::new(Code::Config, message).hint("request a JWT with fewer claims"));
    }
    if let Some(at) = credential.chars().position(|character| !character.is_ascii_graphic()) {
        let message = format!("character {} of the access key is a space or not visible ASCII", at + 1);
        return Err(Error::new(Code::Config, message)
            .hint("give only the key, KEY:SECRET or the JWT, on one line and without the word Bearer"));
    }
    let mut value: AsciiMetadataValue =
        format!("Bearer {credential}").parse().expect("visible ASCII is a valid header value");
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_trimmed_and_never_shown() {
        let bearer = Bearer::new("\u{feff} me:hunter2\r\n").unwrap();
        let request = bearer.request(()).unwrap();
        assert_eq!(request.metadata().get(AUTHORIZATION).unwrap(), "Bearer me:hunter2");
        assert!(!format!("{bearer:?} {request:?}").contains("hunter2"));
        for invalid in ["", " \n", "Bearer hunter2", "hunter2\nhunter2", "hunter2\u{201d}"] {
            let error = Bearer::new(invalid).unwrap_err();
            assert_eq!(error.code(), Code::Config);
            assert!(!format!("{error:?}").contains("hunter2"), "{error}");
        }
    }
}
