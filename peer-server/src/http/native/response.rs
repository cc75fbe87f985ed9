//! Writes responses: `format` has the formats and small documents, `rows` streamed results, and `problem` errors.

pub(super) mod format;
pub(super) mod problem;
pub(super) mod rows;

use annals_edn::Edn;
use annals_server::front_end::Response;
use annals_wire::v1;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use uuid::Uuid;

/// The response header with the token of the next page.
pub(super) const NEXT_HEADER: HeaderName = HeaderName::from_static("annals-next");
const T_HEADER: HeaderName = HeaderName::from_static("annals-t");
const INCARNATION_HEADER: HeaderName = HeaderName::from_static("annals-incarnation");
const POSITION_HEADER: HeaderName = HeaderName::from_static("annals-position");

/// The database value that a response refers to. A query without a database has none.
pub(super) struct Basis(Option<(v1::Position, Uuid)>);

impl Basis {
    /// `mark` is 0 if it is unknown.
    pub(super) fn new(t: u64, incarnation: &Bytes, mark: u64) -> Basis {
        let position = v1::Position { incarnation: incarnation.clone(), t, mark };
        Basis(Uuid::from_slice(incarnation).ok().map(|incarnation| (position, incarnation)))
    }

    /// The first fields of a response.
    pub(super) fn fields(&self) -> Vec<(&'static str, Edn)> {
        let t = or_nil(self.0.as_ref().map(|(position, _)| count(position.t)));
        let incarnation = or_nil(self.0.as_ref().map(|(_, incarnation)| Edn::uuid(incarnation.as_u128())));
        vec![("t", t), ("incarnation", incarnation)]
    }

    /// Adds the headers that repeat these fields, and the position from which the change feed continues.
    pub(super) fn apply(self, mut response: Response) -> Response {
        if let Some((position, incarnation)) = self.0 {
            response.headers_mut().insert(T_HEADER, position.t.into());
            set_header(&mut response, INCARNATION_HEADER, incarnation.to_string());
            set_header(&mut response, POSITION_HEADER, position.to_string());
        }
        response
    }
}

/// Sets a header to printable ASCII.
pub(super) fn set_header(response: &mut Response, name: HeaderName, value: String) {
    if let Ok(value) = HeaderValue::try_from(value) {
        response.headers_mut().insert(name, value);
    }
}

/// The field with the token of a serializable transaction, if there is one.
pub(super) fn transaction_field(token: &[u8]) -> Option<(&'static str, Edn)> {
    (!token.is_empty()).then(|| ("transaction", Edn::string(URL_SAFE_NO_PAD.encode(token))))
}

/// A t, a count or an entity id.
pub(super) fn count(number: u64) -> Edn {
    Edn::long(i64::try_from(number).unwrap_or(i64::MAX))
}

/// A UUID, or nil unless there are 16 bytes.
pub(super) fn uuid(bytes: &[u8]) -> Edn {
    or_nil(Uuid::from_slice(bytes).ok().map(|uuid| Edn::uuid(uuid.as_u128())))
}

/// A string, or nil if it is empty.
pub(super) fn text_or_nil(text: &str) -> Edn {
    or_nil((!text.is_empty()).then(|| Edn::string(text)))
}

pub(super) fn or_nil(form: Option<Edn>) -> Edn {
    form.unwrap_or_else(Edn::nil)
}
