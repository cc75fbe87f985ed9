//! The door: who may call what.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use annals_edn::{Code, Error};
use http::{Request, Response, StatusCode, Version};
use pin_project_lite::pin_project;
use tower::Service;

use super::body::CallBody;
use crate::auth::access::{self, Access, METRICS_PATH};
use crate::auth::identity::Principal;
use crate::auth::scope::{Scope, refusal};

/// Refuses calls whose caller lacks the role that the path needs.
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
    type Future = Answer<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        match authorize(&mut request) {
            Ok(()) => Answer::Inner { inner: self.inner.call(request) },
            Err(refusal) => {
                Answer::Refused { refusal: ready(Ok(rejection_response(request.uri().path(), &refusal))) }
            }
        }
    }
}

/// A refusal in the words of whoever reads that path.
fn rejection_response(path: &str, refusal: &Error) -> Response<CallBody> {
    match (path, refusal.code()) {
        (METRICS_PATH, Code::Unauthenticated) => CallBody::plain_refusal(StatusCode::UNAUTHORIZED, refusal),
        (METRICS_PATH, _) => CallBody::plain_refusal(StatusCode::FORBIDDEN, refusal),
        _ => CallBody::refusal(refusal),
    }
}

/// Lets a call pass, with a [`Scope`] if its caller may use some databases only.
fn authorize<B>(request: &mut Request<B>) -> Result<(), Error> {
    let path = request.uri().path();
    let Access::Needs(role) = access::required(path) else { return Ok(()) };
    let Some(principal) = request.extensions().get::<Arc<Principal>>() else {
        return Err(Error::new(Code::Unauthenticated, "this call needs a client certificate")
            .hint("set tls.cert and tls.key in the profile"));
    };
    if !principal.has(role) {
        return Err(refusal(principal, role, format!("this call needs the role {}", role.as_str())));
    }
    let is_limited = !principal.has_everywhere(role);
    if is_limited && !access::is_within_databases(path) {
        let needs = format!("this call needs the role {} for all databases", role.as_str());
        return Err(refusal(principal, role, needs));
    }
    if request.version() < Version::HTTP_2 && path != METRICS_PATH {
        return Err(Error::new(Code::Unsupported, "gRPC calls need HTTP/2"));
    }
    if is_limited {
        let scope = Scope::limited(principal.clone(), role);
        request.extensions_mut().insert(scope);
    }
    Ok(())
}

pin_project! {
    /// The inner answer, or a refusal.
    #[project = AnswerProjection]
    pub(crate) enum Answer<F> {
        Inner { #[pin] inner: F },
        Refused { refusal: Ready<Result<Response<CallBody>, Infallible>> },
    }
}

impl<F> Future for Answer<F>
where
    F: Future<Output = Result<Response<CallBody>, Infallible>>,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project() {
            AnswerProjection::Inner { inner } => inner.poll(cx),
            AnswerProjection::Refused { refusal } => Pin::new(refusal).poll(cx),
        }
    }
}
