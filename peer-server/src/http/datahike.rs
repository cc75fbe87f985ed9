//! Datahike's HTTP API, as a translation to [`crate::api`]. docs/from-datahike.md describes it for users.
//!
//! Each function of Datahike's API is a route whose request is the vector of its arguments. Connections and database
//! values travel as pointers that contain all that is needed to resolve them, so the server keeps no state. The routes
//! are under `/datahike`, and with `http.datahike_at_root` also at the root of the web listener.
//!
//! Layout: `functions` is the route table and `swagger` its document. `call`, `arguments`, `format`, `tagged_json`,
//! `writer` and `errors` read requests and write responses. `pointers` and `schema` map the two data models.
//! `catalog`, `transact`, `query`, `entities`, `datoms` and `views` are the functions, and `token` is the credential.

mod arguments;
mod call;
mod catalog;
mod datoms;
mod entities;
mod errors;
mod format;
mod functions;
mod pointers;
mod query;
mod schema;
mod swagger;
mod tagged_json;
mod token;
mod transact;
mod views;
mod writer;

use std::sync::Arc;

use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error};
use annals_server::auth::routes::Route;
use annals_server::front_end::{
    Credential, Exchange, FrontEnd, Head, Listener, Response, method_not_allowed, with_status,
};
use futures_util::future::BoxFuture;
use http::{Method, StatusCode};

use self::call::Call;
use self::format::Format;
use self::functions::{FUNCTIONS, Function};
pub use self::token::pair_of_token;
use super::Shared;
use crate::Result;

/// The path under which every listener serves the API.
const PREFIX: &str = "/datahike";

/// The front end for Datahike's clients.
pub struct Datahike {
    shared: Arc<Shared>,
}

/// A request path, split into the API's prefix and the rest.
struct Path<'a> {
    /// [`PREFIX`], or empty at the root.
    prefix: &'static str,
    /// The rest, without its leading slash.
    name: &'a str,
}

impl Datahike {
    /// Creates the front end.
    #[must_use]
    pub fn new(shared: Arc<Shared>) -> Datahike {
        Datahike { shared }
    }

    /// The path of a request, if it is for this API.
    fn path<'a>(&self, head: &'a Head) -> Option<Path<'a>> {
        let path = head.uri.path();
        match path.strip_prefix(PREFIX) {
            Some("") => return Some(Path { prefix: PREFIX, name: "" }),
            Some(rest) if rest.starts_with('/') => return Some(Path { prefix: PREFIX, name: &rest[1..] }),
            _ => {}
        }
        let name = path.strip_prefix('/')?;
        let is_ours = swagger::serves(name) || (!name.contains('/') && name != "v1");
        let is_at_root = self.shared.config.datahike_at_root && head.listener == Listener::Web;
        (is_at_root && is_ours).then_some(Path { prefix: "", name })
    }

    async fn respond(&self, exchange: Exchange) -> Result<Response> {
        let head = exchange.head().clone();
        let path = self.path(&head).ok_or_else(|| unknown(head.uri.path()))?;
        let Some(function) = Function::named(path.name) else {
            return swagger::respond(path.prefix, path.name).ok_or_else(|| unknown(path.name));
        };
        let call = Call::new(self.shared.clone(), exchange, function.name)?;
        let (format, wants_value) = (call.format, call.wants_value);
        let response = (function.serve)(call).await?;
        // The client parses every response, so an empty body would be an error.
        Ok(if wants_value { response } else { format.respond(&Edn::nil()) })
    }
}

impl FrontEnd for Datahike {
    fn routes(&self) -> Vec<&'static Route> {
        FUNCTIONS.iter().map(|function| &function.route).chain([&swagger::ROUTE]).collect()
    }

    fn route(&self, head: &Head) -> Option<Result<&'static Route>> {
        self.path(head).map(|path| route(path.name, &head.method))
    }

    fn credential(&self, head: &Head) -> Result<Option<Credential>> {
        Ok(token::credential(head, &self.shared.api.peer.access()))
    }

    fn serve(self: Arc<Self>, exchange: Exchange) -> BoxFuture<'static, Result<Response>> {
        Box::pin(async move { self.respond(exchange).await })
    }

    fn rejection(&self, head: &Head, error: &Error) -> (&'static str, Vec<u8>) {
        let format = Format::of_error(head);
        let reworded = token::reworded(error, &self.shared.api.peer.access());
        (format.media_type(), format.encode(&errors::form_of(reworded.as_ref().unwrap_or(error))))
    }
}

fn route(name: &str, method: &Method) -> Result<&'static Route> {
    let is_get = matches!(*method, Method::GET | Method::HEAD);
    if swagger::serves(name) {
        return if is_get { Ok(&swagger::ROUTE) } else { Err(method_not_allowed("GET, HEAD")) };
    }
    match Function::named(name) {
        Some(function) if method == Method::POST || (is_get && function.is_read) => Ok(&function.route),
        Some(function) => Err(method_not_allowed(if function.is_read { "GET, HEAD, POST" } else { "POST" })),
        None => Err(functions::unsupported(name).unwrap_or_else(|| unknown(name))),
    }
}

fn unknown(name: &str) -> Error {
    let name = &name[..name.floor_char_boundary(64)];
    let hint = match nearest(name, FUNCTIONS.iter().map(|function| function.name)) {
        Some(near) => format!("did you mean {near}?"),
        None => "swagger.json lists the routes".to_owned(),
    };
    let error = Error::new(Code::InvalidArgument, format!("Datahike's API has no route {name:?}"));
    with_status(error.hint(hint), StatusCode::NOT_FOUND)
}
