//! The native HTTP API under `/v1` (docs/http.md).
//!
//! It translates requests to [`crate::api`] and results to JSON, EDN, NDJSON or CSV, and keeps no state. It is the last
//! front end, so it also rejects every path that the others do not claim.
//!
//! Layout: [`operations`] is the table that `request` and [`openapi`] read. `request` turns the URL and
//! the body into a `v1` request, `response` writes results and errors, and `reads`, `transactions`, `changes`,
//! `catalog` and `inspection` serve the operations. `live` is the WebSocket of live queries, which is a front end
//! of its own.

mod catalog;
mod changes;
mod inspection;
mod live;
pub mod openapi;
pub mod operations;
mod reads;
mod request;
mod response;
mod transactions;

use std::sync::Arc;

use annals_edn::Error;
use annals_server::auth::routes::Route;
use annals_server::front_end::{Credential, Exchange, FrontEnd, Head, Response};
use futures_util::future::BoxFuture;
use http::header::{AUTHORIZATION, LOCATION};
use http::{HeaderValue, StatusCode};

pub use self::live::Live;
use self::operations::{ACCESS_TOKEN, Action, DOCUMENT_PATH, HTML, JSON, PAGE_PATH};
use self::request::routing::{self, Target};
use self::response::problem;
use super::buffering::whole;
use super::media::negotiate;
use super::{Shared, swagger_ui};
use crate::Result;

/// The front end of the native API.
pub struct Native {
    shared: Arc<Shared>,
}

impl Native {
    /// Creates the front end.
    #[must_use]
    pub fn new(shared: Arc<Shared>) -> Native {
        Native { shared }
    }

    async fn dispatch(&self, exchange: Exchange) -> Result<Response> {
        let (shared, target) = (&self.shared, Target::of(exchange.head())?);
        match target.operation.action {
            Action::Read(read) => reads::serve(shared, exchange, target, read).await,
            Action::Transact => transactions::transact(&shared.api, exchange, target).await,
            Action::Speculate => transactions::speculate(&shared.api, exchange, target).await,
            Action::Status => transactions::status(&shared.api, exchange, target).await,
            Action::Changes => changes::serve(&shared.api, exchange, target).await,
            Action::List => catalog::list(&shared.api, exchange, target).await,
            Action::Describe => catalog::describe(&shared.api, exchange, target).await,
            Action::Create => catalog::create(&shared.api, exchange, target).await,
            Action::Delete => catalog::delete(&shared.api, exchange, target).await,
            Action::WhoAmI => catalog::who_am_i(&shared.api, exchange, target).await,
            Action::Inspect(subject) => inspection::serve(&shared.api, exchange, target, subject).await,
            Action::Index => index(exchange.head()),
            Action::Document => Ok(whole(JSON, openapi::document().to_vec())),
            Action::Page => Ok(swagger_ui::page("Annals", DOCUMENT_PATH, PAGE_PATH)),
            Action::Asset => {
                swagger_ui::asset(&target.item).ok_or_else(|| routing::not_found(exchange.head().uri.path()))
            }
        }
    }
}

impl FrontEnd for Native {
    fn routes(&self) -> Vec<&'static Route> {
        operations::OPERATIONS.iter().map(|operation| &operation.route).collect()
    }

    fn route(&self, head: &Head) -> Option<Result<&'static Route>> {
        Some(routing::operation(head).map(|operation| &operation.route))
    }

    fn credential(&self, head: &Head) -> Result<Option<Credential>> {
        if head.headers.contains_key(AUTHORIZATION) || !is(head, Action::Changes) {
            return Ok(None);
        }
        let token =
            request::url_pairs(head)?.into_iter().find(|(name, _)| name.replace('-', "_") == ACCESS_TOKEN);
        Ok(token.map(|(_, token)| Credential::Bearer(token.into_owned())))
    }

    fn serve(self: Arc<Self>, exchange: Exchange) -> BoxFuture<'static, Result<Response>> {
        Box::pin(async move { self.dispatch(exchange).await })
    }

    fn rejection(&self, head: &Head, error: &Error) -> (&'static str, Vec<u8>) {
        // The transport can end a write too, and does not know its id.
        let sent = is(head, Action::Transact).then(|| transactions::idempotency_key(head).ok()?).flatten();
        let error = sent.into_iter().fold(error.clone(), |error, id| error.with(problem::TX_ID, id));
        problem::rejection(&error)
    }
}

fn is(head: &Head, action: Action) -> bool {
    routing::operation(head).is_ok_and(|operation| operation.action == action)
}

/// Redirects a browser to the documentation, and gives any other client its address.
fn index(head: &Head) -> Result<Response> {
    let links = format!("{{\"docs\":\"{PAGE_PATH}\",\"openapi\":\"{DOCUMENT_PATH}\"}}\n");
    let mut response = whole(JSON, links.into_bytes());
    if negotiate(head, &[JSON, HTML])? == HTML {
        *response.status_mut() = StatusCode::FOUND;
        response.headers_mut().insert(LOCATION, HeaderValue::from_static(PAGE_PATH));
    }
    Ok(response)
}
