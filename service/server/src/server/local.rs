//! Transactions from a peer server to a transactor in the same process, without encoding or a connection.

use std::sync::{Arc, Mutex, PoisonError};

use annals_edn::{Code, Error};
use annals_transport::auth::{supported_version, user_agent};
use annals_transport::client::local_feed::LocalFeed;
use annals_transport::context::RequestContext;
use annals_transport::tls::TlsIdentity;
use annals_wire::v1::transact_service_server::TransactService;
use annals_wire::{to_status, v1};
use futures_util::future::BoxFuture;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::Handle;
use super::middleware::direct::{Head, Sender};
use crate::auth::Principal;
use crate::auth::permit::Permit;
use crate::auth::routes::{self, Route};

/// The `Transact` method of a server in this process.
pub struct LocalTransactions {
    sender: Mutex<Sender>,
    route: &'static Route,
    transact: Transact,
    feed: Option<LocalFeed>,
}

type Transacting<A> = BoxFuture<'static, Result<A, Status>>;
type Transact = Arc<dyn Fn(Request<v1::TransactRequest>) -> Transacting<v1::TransactResponse> + Send + Sync>;

/// A call that continues in a task of its own if it is dropped, so that its outcome is audited.
struct Detachable(Option<Transacting<v1::TransactResponse>>);

impl LocalTransactions {
    /// Calls `service`, which belongs to `server`, with the name and roles of `identity`. No certificate is presented, so
    /// its renewal or revocation has no effect.
    ///
    /// # Errors
    /// `CONFIG` if `identity` has no certificate; `ROLE_MISSING` if it may not write.
    pub fn new(
        server: &Handle,
        service: impl TransactService,
        identity: &TlsIdentity,
    ) -> Result<Self, Error> {
        let (own, facts) = (identity.identity().zip(identity.facts()))
            .ok_or_else(|| Error::new(Code::Config, "a peer server needs a certificate"))?;
        let principal = Arc::new(Principal::new(&own.cluster, &facts.uris, &facts.hosts));
        let route = routes::find(routes::TRANSACT_PATH).expect("it is in the table");
        let version = || supported_version(Some(user_agent().as_bytes()));
        let permit = Permit::new(&server.access, route, principal.clone(), None, version)?;
        let record = server.audit.is_on().then(|| server.audit.begin(None, Some(principal.clone()), None));
        let sender = Sender { layers: server.direct.clone(), permit, certificate: Some(principal), record };
        let service = Arc::new(service);
        let transact: Transact = Arc::new(move |request| {
            let service = service.clone();
            Box::pin(async move { service.transact(request).await.map(Response::into_inner) })
        });
        Ok(Self { sender: Mutex::new(sender), route, transact, feed: None })
    }

    /// Commits a transaction, as part of the current trace.
    ///
    /// # Errors
    /// Those of the method.
    pub async fn transact(&self, message: v1::TransactRequest) -> Result<v1::TransactResponse, Status> {
        let head =
            Head { route: self.route, parent: RequestContext::current().trace_parent(), timeout: None };
        let admitted = {
            let mut sender = self.sender.lock().unwrap_or_else(PoisonError::into_inner);
            sender.permit.check().map_err(|error| to_status(&error))?;
            sender.admit(head)
        };
        let transact = self.transact.clone();
        let serve = move |extensions| transact(Request::from_parts(MetadataMap::new(), extensions, message));
        let mut call = Detachable(None);
        let outcome = call.0.insert(Box::pin(async { admitted.run(serve).await.flatten() })).await;
        call.0 = None;
        outcome
    }
}

/// Adds the feed of the same transactor.
#[must_use]
pub fn with_local_feed(transactions: LocalTransactions, feed: LocalFeed) -> LocalTransactions {
    LocalTransactions { feed: Some(feed), ..transactions }
}

/// The feed that [`with_local_feed`] has added.
#[must_use]
pub fn local_feed_of(transactions: &LocalTransactions) -> Option<LocalFeed> {
    transactions.feed.clone()
}

impl Drop for Detachable {
    fn drop(&mut self) {
        if let Some((call, runtime)) = self.0.take().zip(tokio::runtime::Handle::try_current().ok()) {
            runtime.spawn(call);
        }
    }
}
