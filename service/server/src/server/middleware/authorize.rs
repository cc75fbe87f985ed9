//! The middleware that enforces the rules of a request's route, and attaches a caller to the request.

use std::future::ready;
use std::sync::Arc;

use annals_edn::Error;
use annals_transport::auth::supported_version;
use axum::body::Body;
use futures_util::future::{BoxFuture, Either};
use http::header::USER_AGENT;
use http::{HeaderValue, Request, Response};

use super::authenticate::{Authenticator, Sender};
use super::body::CallBody;
use super::deadline::{Deadlines, Timed};
use super::lease::Rights;
use super::routing::{Routed, Target};
use crate::auth::Principal;
use crate::auth::permit::Permit;
use crate::auth::routes::{Access, MULTIPLEX_PATH, Protocol, Route};
use crate::auth::{AccessControl, CALLER_HEADER};
use crate::front_end::HttpCall;

/// The inner layer's response, or else one that is known at once or has to wait for authentication.
pub(super) type Authorizing = Either<Timed, BoxFuture<'static, Result<Response<CallBody>, Error>>>;

/// Rejects requests that their route does not permit.
#[derive(Clone)]
pub(super) struct Authorize {
    inner: Deadlines,
    authenticator: Arc<Authenticator>,
}

impl Authorize {
    pub(super) fn new(inner: Deadlines, authenticator: Arc<Authenticator>) -> Self {
        Self { inner, authenticator }
    }

    pub(super) fn call(&self, routed: Routed) -> Authorizing {
        let Routed { request, target, credential, http } = routed;
        let route = match target {
            Target::Route(route) => Ok(route),
            Target::Unknown(error) => Err(error),
            Target::Rejected(error) => return immediate(Err(error)),
        };
        // A browser sends no credential with a preflight request.
        if let Some(call) = http.as_ref().filter(|call| call.is_preflight()) {
            return immediate(call.preflight().map(|response| response.map(CallBody::without_lease)));
        }
        if let Ok(route @ Route { access: Access::Open, .. }) = route {
            return started(self.inner.call(request, route, http.map_or(Rights::Open, Rights::Http)));
        }
        let protocol = if http.is_some() { Protocol::Http } else { Protocol::Grpc };
        match self.authenticator.sender(&request, credential, protocol) {
            Sender::Known(sender) => started(self.admit(request, route, http, sender)),
            Sender::Pending(sender) => {
                let this = self.clone();
                Either::Right(Box::pin(async move {
                    let sender = sender.await;
                    this.admit(request, route, http, sender)?.await
                }))
            }
        }
    }

    /// Passes on a request of `sender` if its route permits that.
    fn admit(
        &self,
        mut request: Request<Body>,
        route: Result<&'static Route, Error>,
        http: Option<Arc<HttpCall>>,
        sender: Result<Arc<Principal>, Error>,
    ) -> Result<Timed, Error> {
        let access = &self.authenticator.access;
        let authorized = sender.and_then(|sender| {
            let route = route?;
            let rights = match http {
                Some(call) => authorize_http(access, call, route, sender)?,
                None => authorize_grpc(access, &mut request, route, sender)?,
            };
            Ok((route, rights))
        });
        let (route, rights) = authorized.inspect_err(|error| self.authenticator.count(error))?;
        self.inner.call(request, route, rights)
    }
}

fn started(call: Result<Timed, Error>) -> Authorizing {
    call.map_or_else(|error| immediate(Err(error)), Either::Left)
}

fn immediate(outcome: Result<Response<CallBody>, Error>) -> Authorizing {
    Either::Right(Box::pin(ready(outcome)))
}

/// Checks a gRPC call of `sender` against its route, and attaches its principal and its caller.
fn authorize_grpc<B>(
    access: &AccessControl,
    request: &mut Request<B>,
    route: &Route,
    sender: Arc<Principal>,
) -> Result<Rights, Error> {
    let headers = request.headers();
    let forwarded = headers.get(CALLER_HEADER).map(|caller| access.forwarded(&sender, caller.as_bytes()));
    let version = || supported_version(headers.get(USER_AGENT).map(HeaderValue::as_bytes));
    let permit = Permit::new(access, route, sender.clone(), forwarded.transpose()?, version)?;
    let extensions = request.extensions_mut();
    match extensions.get_mut::<Arc<Principal>>() {
        Some(principal) => *principal = sender,
        None => _ = extensions.insert(sender),
    }
    extensions.insert(permit.caller().clone());
    if route.path == MULTIPLEX_PATH {
        extensions.insert(permit.clone());
    }
    Ok(Rights::Grpc(permit))
}

/// Checks an HTTP request of `sender` against its origin and its route. Nodes forward callers only over gRPC.
fn authorize_http(
    access: &AccessControl,
    call: Arc<HttpCall>,
    route: &Route,
    sender: Arc<Principal>,
) -> Result<Rights, Error> {
    call.check_origin(&sender)?;
    call.set_permit(Permit::new(access, route, sender, None, || supported_version(None))?);
    Ok(Rights::Http(call))
}

#[cfg(test)]
mod tests {
    use annals_edn::Code;

    use super::*;
    use crate::auth::{Caller, routes};

    const NODE: &str = "annals://dev/node/1";
    const ADMIN: &str = "annals://dev/client/root?roles=admin";
    const CLERK: &str = "annals://dev/client/clerk?roles=admin&databases=shop";

    /// The caller of a call that the holder of the certificate `sender` forwards for the clerk.
    fn forwarded(path: &str, sender: &str) -> Result<Caller, Error> {
        let mut request = Request::builder().header(CALLER_HEADER, CLERK).body(()).unwrap();
        let sender = Arc::new(Principal::new("dev", &[sender.to_owned()], &[]));
        authorize_grpc(&AccessControl::default(), &mut request, routes::find(path).unwrap(), sender)?;
        Ok(request.extensions_mut().remove().unwrap())
    }

    #[test]
    fn a_forwarded_caller_is_authorized_in_place_of_the_node() {
        let caller = forwarded("/annals.v1.DatabaseService/CreateDatabase", NODE).unwrap();
        assert_eq!(caller.principal().name, CLERK);
        assert!(caller.scope().includes("shop") && !caller.scope().includes("wages"));
        for denied in [
            forwarded("/annals.v1.AdminService/AddMember", NODE),
            forwarded("/annals.v1.DatabaseService/CreateDatabase", ADMIN),
        ] {
            assert_eq!(denied.unwrap_err().code(), Code::RoleMissing);
        }
    }
}
