//! The middleware that enforces the route table and attaches a caller to each request.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};

use annals_edn::{Code, Error, Kind};
use futures_util::future::{BoxFuture, Either};
use http::header::{CONTENT_TYPE, USER_AGENT, WWW_AUTHENTICATE};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use tower::Service;

use super::authenticate::{Authenticator, Sender};
use super::body::CallBody;
use crate::auth::identity::Principal;
use crate::auth::permit::Permit;
use crate::auth::routes::{self, Access, Protocol, Route};
use crate::auth::{AccessControl, CALLER_HEADER, supported_version};

/// The inner service's response, or else a rejection or a response that has to wait for authentication.
type ResponseFuture<F> = Either<F, BoxFuture<'static, Result<Response<CallBody>, Infallible>>>;

/// Rejects requests that the route table does not permit.
#[derive(Clone)]
pub(crate) struct Authorize<S> {
    inner: S,
    authenticator: Arc<Authenticator>,
}

impl<S> Authorize<S> {
    pub(crate) fn new(inner: S, authenticator: Arc<Authenticator>) -> Self {
        Self { inner, authenticator }
    }

    /// Passes on a request of `sender` if its route permits that.
    fn admit<B>(
        &mut self,
        mut request: Request<B>,
        route: Option<&Route>,
        sender: Result<Arc<Principal>, Error>,
    ) -> ResponseFuture<S::Future>
    where
        S: Service<Request<B>>,
    {
        match sender.and_then(|sender| authorize(&self.authenticator.access, &mut request, route, sender)) {
            Ok(()) => Either::Left(self.inner.call(request)),
            Err(error) => {
                self.authenticator.count(&error);
                Either::Right(Box::pin(ready(Ok(rejection(&request, &error)))))
            }
        }
    }
}

impl<S, B> Service<Request<B>> for Authorize<S>
where
    S: Service<Request<B>, Response = Response<CallBody>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
    B: Send + 'static,
{
    type Response = Response<CallBody>;
    type Error = Infallible;
    type Future = ResponseFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let route = routes::find(request.uri().path());
        if route.is_some_and(|route| route.access == Access::Open) {
            return Either::Left(self.inner.call(request));
        }
        match self.authenticator.sender(&mut request) {
            Sender::Known(sender) => self.admit(request, route, sender),
            Sender::Pending(sender) => {
                let mut this = self.clone();
                Either::Right(Box::pin(async move {
                    let sender = sender.await;
                    this.admit(request, route, sender).await
                }))
            }
        }
    }
}

/// Checks a request of `sender` against its route, and attaches its principal, its caller and its permit.
fn authorize<B>(
    access: &AccessControl,
    request: &mut Request<B>,
    route: Option<&Route>,
    sender: Arc<Principal>,
) -> Result<(), Error> {
    let route = route.ok_or_else(|| unlisted(request))?;
    let headers = request.headers();
    let forwarded = headers.get(CALLER_HEADER).map(|caller| access.forwarded(&sender, caller.as_bytes()));
    let version = || supported_version(headers.get(USER_AGENT).map(HeaderValue::as_bytes));
    let permit = Permit::new(access, route, sender.clone(), forwarded.transpose()?, version)?;
    if route.protocol == Protocol::Grpc && request.version() < Version::HTTP_2 {
        return Err(Error::new(Code::Unsupported, "gRPC requires HTTP/2"));
    }
    let extensions = request.extensions_mut();
    match extensions.get_mut::<Arc<Principal>>() {
        Some(principal) => *principal = sender,
        None => _ = extensions.insert(sender),
    }
    extensions.insert(permit.caller().clone());
    extensions.insert(permit);
    Ok(())
}

fn unlisted<B>(request: &Request<B>) -> Error {
    let path = request.uri().path();
    match protocol(request) {
        Protocol::Grpc => Error::new(Code::Unsupported, format!("unknown service or method {path}"))
            .hint("list the available methods with gRPC reflection; the server may be older than the client"),
        Protocol::Http => Error::new(Code::Unsupported, format!("unknown path {path}")),
    }
}

/// The protocol of a request's route. For an unlisted path, the content type decides.
fn protocol<B>(request: &Request<B>) -> Protocol {
    let content_type = request.headers().get(CONTENT_TYPE);
    let is_grpc = content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
    let by_content_type = if is_grpc { Protocol::Grpc } else { Protocol::Http };
    routes::find(request.uri().path()).map_or(by_content_type, |route| route.protocol)
}

/// The response that reports `error` in the request's protocol.
fn rejection<B>(request: &Request<B>, error: &Error) -> Response<CallBody> {
    if protocol(request) == Protocol::Grpc {
        return CallBody::refusal(error);
    }
    let status = match error.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Unsupported => StatusCode::NOT_FOUND,
        _ if error.kind() == Kind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::FORBIDDEN,
    };
    let mut response = CallBody::plain_refusal(status, error);
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"annals\""));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Caller;

    const NODE: &str = "annals://dev/node/1";
    const ADMIN: &str = "annals://dev/client/root?roles=admin";
    const CLERK: &str = "annals://dev/client/clerk?roles=admin&databases=shop";

    fn request(path: &str, certificate: Option<&str>, header: Option<(&str, &str)>) -> Request<()> {
        let mut request = Request::builder().uri(path).version(Version::HTTP_2);
        if let Some(uri) = certificate {
            request = request.extension(Arc::new(Principal::new("dev", &[uri.to_owned()], &[])));
        }
        header
            .into_iter()
            .fold(request, |request, (name, value)| request.header(name, value))
            .body(())
            .unwrap()
    }

    fn authorize(request: &mut Request<()>) -> Result<(), Error> {
        let authenticator = Authenticator::new(AccessControl::default());
        let Sender::Known(sender) = authenticator.sender(request) else {
            panic!("there is nothing to wait for")
        };
        let route = routes::find(request.uri().path());
        super::authorize(&authenticator.access, request, route, sender?)
    }

    #[test]
    fn an_http_rejection_says_whether_to_authenticate_or_to_retry() {
        let metrics = request("/metrics", None, None);
        let unauthenticated = rejection(&metrics, &Error::new(Code::Unauthenticated, "who?"));
        assert_eq!(unauthenticated.headers()[WWW_AUTHENTICATE], "Bearer realm=\"annals\"");
        assert_eq!(rejection(&metrics, &Error::new(Code::AccessStale, "cut off")).status(), 503);
    }

    #[test]
    fn every_route_that_is_not_open_needs_and_gets_a_caller() {
        for route in routes::ROUTES.iter().filter(|route| route.access != Access::Open) {
            assert!(authorize(&mut request(route.path, None, None)).is_err(), "{}", route.path);
            let mut request = request(route.path, Some(NODE), None);
            authorize(&mut request).unwrap();
            assert!(request.extensions().get::<Caller>().is_some(), "{}", route.path);
        }
    }

    #[test]
    fn an_unlisted_path_is_denied_to_everyone() {
        let paths =
            ["/", "/v1/transact", "/health/x", "/annals.v1.QueryService/New", "/grpc.health.v1.Health/New"];
        for path in paths {
            for (certificate, code, status) in [
                (None, Code::Unauthenticated, StatusCode::UNAUTHORIZED),
                (Some(ADMIN), Code::Unsupported, StatusCode::NOT_FOUND),
                (Some(NODE), Code::Unsupported, StatusCode::NOT_FOUND),
            ] {
                let mut plain = request(path, certificate, None);
                let error = authorize(&mut plain).unwrap_err();
                assert_eq!((error.code(), rejection(&plain, &error).status()), (code, status), "{path}");
                let mut grpc = request(path, certificate, Some(("content-type", "application/grpc+proto")));
                let error = authorize(&mut grpc).unwrap_err();
                let status = tonic::Status::from_header_map(rejection(&grpc, &error).headers()).unwrap();
                assert_eq!(annals_wire::from_status(&status).code(), code, "{path}");
            }
        }
    }

    #[test]
    fn a_forwarded_caller_is_authorized_in_place_of_the_node() {
        let forwarded = |path, sender| request(path, Some(sender), Some((CALLER_HEADER, CLERK)));
        let mut create = forwarded("/annals.v1.DatabaseService/CreateDatabase", NODE);
        authorize(&mut create).unwrap();
        let caller = create.extensions().get::<Caller>().unwrap();
        assert_eq!(caller.principal().name, CLERK);
        assert!(caller.scope().includes("shop") && !caller.scope().includes("wages"));
        for mut denied in [
            forwarded("/annals.v1.AdminService/AddMember", NODE),
            forwarded("/annals.v1.DatabaseService/CreateDatabase", ADMIN),
        ] {
            assert_eq!(authorize(&mut denied).unwrap_err().code(), Code::RoleMissing);
        }
    }
}
