//! The calls that upload segments, which have connections of their own.
//!
//! On a slow link, a probe or a ping that follows their data would time out although the upload makes progress. So the
//! pool probes the server on an ordinary connection, which a call holds but does not use.

use std::time::{Duration, Instant};

use annals_transport::client::Pipe;
use annals_transport::{ConnectOptions, Connections, TlsIdentity};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::Result;
use crate::connections::Lease;
use crate::pool::Pool;
use crate::trace_context::traced;

/// The longest call that a server allows. A connection is replaced when a call on it fails, not when a ping does.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// One connection for each endpoint, which is opened on first use.
pub(crate) struct Transfers(Connections);

impl Transfers {
    pub(crate) fn over_network(identity: TlsIdentity) -> Transfers {
        let options = ConnectOptions { keepalive_timeout: KEEPALIVE_TIMEOUT, ..ConnectOptions::client() };
        Transfers(Connections::new(identity, options))
    }

    pub(crate) fn in_process(pipe: Pipe) -> Transfers {
        Transfers(Connections::in_process(pipe))
    }
}

/// Like [`retry`](crate::client::retry), on the connections for transfers.
pub(crate) async fn transfer<Q: Clone, A, F: Future<Output = Result<Response<A>, Status>>>(
    pool: &Pool,
    timeout: Duration,
    request: &Q,
    call: impl Fn(Channel, Request<Q>) -> F,
) -> Result<A> {
    let (mut attempts, mut lease) = (pool.attempts(Instant::now() + timeout), Lease::default());
    let Transfers(connections) = &pool.transfers;
    loop {
        let probed = Box::pin(attempts.connect(&mut lease, timeout)).await?;
        let endpoint = &pool.endpoints()[attempts.at().endpoint];
        let call = call(connections.to(endpoint)?, pool.authorized(traced(request.clone()))?);
        let outcome = tokio::time::timeout(attempts.left(), Box::pin(probed.watch(call))).await;
        if !matches!(outcome, Ok(Ok(_))) {
            connections.reconnect(endpoint);
        }
        match outcome {
            Ok(Ok(response)) => {
                attempts.succeeded();
                return Ok(response.into_inner());
            }
            Ok(Err(status)) => attempts.failed(status).await?,
            Err(_) => {
                attempts.elsewhere(&Status::deadline_exceeded("timed out waiting for a response")).await?
            }
        }
    }
}
