//! One call of a function: its arguments from the body or the URL, the format of its response, and its caching.

use std::sync::Arc;

use annals_edn::{Code, Dialect, Error};
use annals_server::Caller;
use annals_server::front_end::{Exchange, Response};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::Method;

use super::arguments::Arguments;
use super::format::Format;
use crate::Result;
use crate::api::{Api, Prepared};
use crate::http::Shared;
use crate::http::body::parse_body;
use crate::http::caching::Validator;

/// A request for one function.
pub struct Call {
    shared: Arc<Shared>,
    exchange: Exchange,
    function: &'static str,
    request_format: Format,
    /// The encoded arguments, if they are in the URL or the body has been read.
    encoded: Option<Bytes>,
    /// The sender.
    pub caller: Caller,
    /// The format of the response.
    pub format: Format,
    /// False if the header `no-return-value` is present.
    pub wants_value: bool,
    /// Whether the URL identifies the arguments. With `args-id`, that is only the sender's claim, which is safe because
    /// caches keep the responses for different credentials apart.
    pub is_in_url: bool,
}

impl Call {
    /// Checks the formats of a request.
    pub fn new(shared: Arc<Shared>, exchange: Exchange, function: &'static str) -> Result<Call> {
        let head = exchange.head().clone();
        let query = head.uri.query().filter(|_| head.method != Method::POST).unwrap_or_default();
        let parameter = |name: &str| {
            form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name).map(|(_, value)| value)
        };
        let (request_format, encoded) = match parameter("args") {
            Some(text) => (Format::named(parameter("f").as_deref())?, Some(from_base64(&text)?)),
            None => (Format::of_body(&head)?, None),
        };
        Ok(Call {
            caller: exchange.caller()?.clone().with_dialect(Dialect::Compatible),
            format: request_format.response(&head)?,
            wants_value: !head.headers.contains_key("no-return-value"),
            is_in_url: encoded.is_some() || parameter("args-id").is_some_and(|id| !id.is_empty()),
            shared,
            exchange,
            function,
            request_format,
            encoded,
        })
    }

    /// The operations of the server.
    pub fn api(&self) -> &Api {
        &self.shared.api
    }

    /// Reads the arguments and translates them, on another thread if they are large. All must be used.
    pub async fn arguments<T: Send + 'static>(
        &mut self,
        translate: impl FnOnce(&mut Arguments) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (function, format) = (self.function, self.request_format);
        let parse = move |encoded: Bytes| -> Result<(T, Bytes)> {
            let mut arguments = Arguments::decode(function, format, &encoded)?;
            let translated = translate(&mut arguments)?;
            arguments.finish()?;
            Ok((translated, encoded))
        };
        let measure = move |encoded: &Bytes| match function {
            "transact" => format.footprint(encoded).forwarded(),
            _ => format.footprint(encoded),
        };
        let (translated, encoded) = match self.encoded.take() {
            Some(encoded) => parse(encoded)?,
            None => parse_body(&mut self.exchange, measure, parse).await?,
        };
        self.encoded = Some(encoded);
        Ok(translated)
    }

    /// The validator of the response to a read.
    pub fn validator<T>(&self, prepared: &Prepared<'_, T>) -> Validator {
        let request = [
            self.function.as_bytes(),
            self.request_format.name().as_bytes(),
            self.format.name().as_bytes(),
            self.encoded.as_deref().unwrap_or_default(),
        ];
        Validator::new(&self.shared, &self.exchange, prepared, &request, self.is_in_url)
    }
}

/// Runs `read` unless the client's copy of its response is still valid.
pub async fn cached(validator: Validator, read: impl Future<Output = Result<Response>>) -> Result<Response> {
    if let Some(response) = validator.not_modified() {
        return Ok(response);
    }
    Ok(validator.apply(read.await?))
}

fn from_base64(text: &str) -> Result<Bytes> {
    let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).map_err(|error| {
        Error::new(Code::InvalidArgument, format!("the parameter args is not base64url: {error}"))
    })?;
    Ok(bytes.into())
}
