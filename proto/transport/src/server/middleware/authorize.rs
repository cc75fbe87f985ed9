//! The middleware that enforces the route table and attaches a caller to each request.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use annals_edn::{Code, Error};
use http::header::CONTENT_TYPE;
use http::{Request, Response, StatusCode, Version};
use pin_project_lite::pin_project;
use tower::Service;

use super::body::CallBody;
use crate::auth::identity::Principal;
use crate::auth::routes::{self, Access, Protocol};
use crate::auth::{CALLER_HEADER, Caller};

/// Rejects requests that the route table does not permit.
#[derive(Clone)]
pub(crate) struct Authorize<S> {
    inner: S,
}

impl<S> Authorize<S> {
    pub(crate) fn new(inner: S) -> Self {
        Self { inner }
    }
}

impl<S, B> Service<Request<B>> for Authorize<S>
where
    S: Service<Request<B>, Response = Response<CallBody>, Error = Infallible>,
{
    type Response = Response<CallBody>;
    type Error = Infallible;
    type Future = ResponseFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        match authorize(&mut request) {
            Ok(()) => ResponseFuture::Inner { inner: self.inner.call(request) },
            Err(error) => ResponseFuture::Rejected { response: ready(Ok(rejection(&request, &error))) },
        }
    }
}

/// Checks a request against its route, and attaches its [`Caller`] unless the route is open.
fn authorize<B>(request: &mut Request<B>) -> Result<(), Error> {
    let route = routes::find(request.uri().path());
    if route.is_some_and(|route| route.access == Access::Open) {
        return Ok(());
    }
    let Some(principal) = request.extensions().get::<Arc<Principal>>() else {
        return Err(Error::new(Code::Unauthenticated, "this request requires a client certificate")
            .hint("set tls.cert and tls.key in the profile"));
    };
    let route = route.ok_or_else(|| unlisted(request))?;
    let principal = match request.headers().get(CALLER_HEADER) {
        Some(forwarded) => principal.forwarded(forwarded.as_bytes())?,
        None => principal.clone(),
    };
    let caller = Caller::authorize(principal, route)?;
    if route.protocol == Protocol::Grpc && request.version() < Version::HTTP_2 {
        return Err(Error::new(Code::Unsupported, "gRPC requires HTTP/2"));
    }
    request.extensions_mut().insert(caller);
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
    match (protocol(request), error.code()) {
        (Protocol::Grpc, _) => CallBody::refusal(error),
        (Protocol::Http, Code::Unauthenticated) => CallBody::plain_refusal(StatusCode::UNAUTHORIZED, error),
        (Protocol::Http, Code::Unsupported) => CallBody::plain_refusal(StatusCode::NOT_FOUND, error),
        (Protocol::Http, _) => CallBody::plain_refusal(StatusCode::FORBIDDEN, error),
    }
}

pin_project! {
    /// The inner service's response, or a rejection.
    #[project = ResponseProjection]
    pub(crate) enum ResponseFuture<F> {
        Inner { #[pin] inner: F },
        Rejected { response: Ready<Result<Response<CallBody>, Infallible>> },
    }
}

impl<F> Future for ResponseFuture<F>
where
    F: Future<Output = Result<Response<CallBody>, Infallible>>,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project() {
            ResponseProjection::Inner { inner } => inner.poll(cx),
            ResponseProjection::Rejected { response } => Pin::new(response).poll(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn every_route_that_is_not_open_needs_and_gets_a_caller() {
        for route in routes::ROUTES {
            let is_open = route.access == Access::Open;
            assert_eq!(authorize(&mut request(route.path, None, None)).is_ok(), is_open, "{}", route.path);
            let mut request = request(route.path, Some(NODE), None);
            authorize(&mut request).unwrap();
            assert_eq!(request.extensions().get::<Caller>().is_none(), is_open, "{}", route.path);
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
