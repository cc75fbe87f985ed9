//! The background task of a session: opens calls, sends commands and applies updates.

use std::convert::Infallible;
use std::sync::Arc;

use annals_wire::{from_status, is_broken, v1};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};

use super::ConnectionState;
use super::state::Shared;
use super::update::Update;
use crate::client::{ROW_FORMAT, Read, live_service, millis};
use crate::connections::{Link, may_have_acted};
use crate::reconnect::{Reconnector, Responses, first_response, next_response};
use crate::session_basis::{Floor, position};
use crate::{Kind, Result};

/// A call that has responded.
struct Call {
    requests: mpsc::Sender<v1::LiveRequest>,
    first: v1::LiveResponse,
    responses: Responses<v1::LiveResponse>,
}

/// Keeps the session connected until an error ends it.
pub(super) async fn run(shared: Arc<Shared>) {
    let Err(error) = reconnect_forever(&shared).await;
    shared.close(error);
}

async fn reconnect_forever(shared: &Shared) -> Result<Infallible> {
    let (mut reconnector, mut broken) = (Reconnector::new(shared.client.clone()), None);
    loop {
        let floor = shared.client.floor(&shared.database);
        let opened = reconnector.open(broken, |link, head| open(shared, link, head));
        let Call { requests, first, responses } = opened.await?;
        let status = tokio::select! {
            status = receive(shared, first, responses, floor) => status?,
            never = send(shared, requests) => match never {},
        };
        shared.state().call_ended(true);
        shared.set_connection(ConnectionState::Reconnecting(from_status(&status)));
        broken = Some(status);
    }
}

/// Opens a call with all subscriptions and all transactions that have no outcome.
async fn open(shared: &Shared, link: Link, head: Request<()>) -> Result<Call, Status> {
    let (requests, later) = mpsc::channel(1);
    let first = first_request(shared);
    let request = head.map(|()| tokio_stream::once(first).chain(ReceiverStream::new(later)));
    let mut service = live_service(link.channel());
    let opened = first_response(link, async move { service.live(request).await }).await;
    let (first, responses) = opened.inspect_err(|status| {
        let error = from_status(status);
        // A server may start on the transactions, and then fail for a reason of its own before it responds.
        let is_rejected =
            matches!(error.kind(), Kind::Incorrect | Kind::Forbidden | Kind::NotFound | Kind::Unsupported);
        shared.state().call_ended(may_have_acted(status) || !(is_broken(status) || is_rejected));
        shared.set_connection(ConnectionState::Reconnecting(error));
    })?;
    Ok(Call { requests, first, responses })
}

fn first_request(shared: &Shared) -> v1::LiveRequest {
    let options = &shared.options;
    let mut state = shared.state();
    let read = Read { view: options.view, filters: options.filters.clone(), ..Read::default() };
    let (mut client, last) = (shared.client.clone(), &state.basis);
    if !last.incarnation.is_empty() {
        client.required = Some(position(&last.incarnation, last.basis_t, last.mark).into());
    }
    let mut database = client.value(&shared.database, &read);
    // Subscriptions can continue in a restored database, but the outcome of a transaction cannot be found there.
    if state.has_transactions() {
        database.incarnation = last.incarnation.clone();
    }
    let min_interval_ms = millis(options.min_interval);
    let open = v1::LiveOpen {
        database: Some(database),
        min_interval_ms,
        row_format: ROW_FORMAT,
        ..Default::default()
    };
    v1::LiveRequest { open: Some(open), ..state.take_request() }
}

/// The latest t that the client has seen of the session's incarnation of the database, or 0.
fn seen_t(shared: &Shared, basis: &v1::LiveAdvance) -> u64 {
    let seen = shared.client.shared.basis.of(&shared.database);
    seen.filter(|seen| seen.incarnation == basis.incarnation).map_or(0, |seen| seen.t)
}

/// Sends commands as they are queued. Those that accumulate while the call is busy go into one request.
async fn send(shared: &Shared, requests: mpsc::Sender<v1::LiveRequest>) -> Infallible {
    while let Ok(permit) = requests.reserve().await {
        shared.unsent.notified().await;
        let mut state = shared.state();
        // `at_least_t` refers to an incarnation, which is known from the first update. That update notifies again.
        if state.basis.incarnation.is_empty() {
            continue;
        }
        let mut request = state.take_request();
        if request == v1::LiveRequest::default() {
            continue;
        }
        if !request.subscribe.is_empty() {
            request.at_least_t = seen_t(shared, &state.basis);
        }
        permit.send(request);
    }
    // The receiving side reports why the call ended.
    std::future::pending().await
}

/// Applies updates until the call ends, and returns its status.
///
/// # Errors
/// A response that violates the protocol.
async fn receive(
    shared: &Shared,
    mut response: v1::LiveResponse,
    mut responses: Responses<v1::LiveResponse>,
    mut floor: Option<Floor>,
) -> Result<Status> {
    let mut update = Update::default();
    loop {
        if let Some(advance) = update.add(response)? {
            shared.apply(std::mem::take(&mut update), advance, floor.take())?;
        }
        response = match next_response(&mut responses).await {
            Ok(response) => response,
            Err(status) => return Ok(status),
        };
    }
}
