//! The middleware that enforces an [`Access`] rule on routes.
//!
//! One check at the start is not enough for a long upload or a watch, which would outlive a revoked
//! token. So a streamed body keeps the request's credentials, and fails as soon as the rule stops
//! granting them.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use futures_util::future::{BoxFuture, select_all};
use hyper::body::Frame;
use raft_base::Problem;

use super::cross_site::check_site;
use super::proof::Proof;
use super::right::Right;
use super::rule::Access;

impl Access {
    /// Rejects every request to these routes that lacks the permission. A streamed request or
    /// response body fails as soon as a `CurrentAccess` no longer grants it.
    pub fn guard<S>(&self, routes: Router<S>, right: Right) -> Router<S>
    where
        S: Clone + Send + Sync + 'static,
    {
        routes.route_layer(from_fn_with_state((self.clone(), right), answer))
    }

    /// Does what [`Access::guard`] does for one request, in a middleware that chooses the
    /// permission itself.
    pub async fn admit(&self, right: Right, mut request: Request, next: Next) -> Response {
        match self.admission(right, &mut request) {
            Ok(admission) => admission.limit_response(next.run(request).await),
            Err(problem) => problem.into_response(),
        }
    }

    /// The first half of [`Access::admit`], for a middleware that has further steps.
    ///
    /// # Errors
    /// As [`Access::check`].
    #[doc(hidden)]
    pub fn admission(&self, right: Right, request: &mut Request) -> Result<Admission<'_>, Problem> {
        check_site(right, request)?;
        let proof = Proof::of(request);
        self.grant(right, &proof)?;
        let admission = Admission {
            access: self,
            right,
            proof,
        };
        admission.limit(request.body_mut());
        Ok(admission)
    }
}

async fn answer(
    State((access, right)): State<(Access, Right)>,
    request: Request,
    next: Next,
) -> Response {
    access.admit(right, request, next).await
}

/// The permission of a request in progress, and the credentials that it rests on.
#[doc(hidden)]
#[must_use = "a streamed response must end with the permission"]
pub struct Admission<'a> {
    access: &'a Access,
    right: Right,
    proof: Proof,
}

/// An [`Admission`] that a stream owns.
struct Grant {
    access: Access,
    right: Right,
    proof: Proof,
}

impl Admission<'_> {
    /// Makes a streamed response fail when the permission ends.
    pub fn limit_response(self, mut response: Response) -> Response {
        self.limit(response.body_mut());
        response
    }

    fn limit(&self, body: &mut Body) {
        if body.size_hint().exact().is_none() && !body.is_end_stream() {
            let grant = Grant {
                access: self.access.clone(),
                right: self.right,
                proof: self.proof.clone(),
            };
            *body = Body::new(WhileGranted {
                body: std::mem::take(body),
                revoked: Some(Box::pin(grant.end())),
            });
        }
    }
}

impl std::fmt::Debug for Admission<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Admission").field(&self.right).finish()
    }
}

/// A streamed body that fails when the permission ends. A regular end would pass for a complete
/// body.
struct WhileGranted {
    body: Body,
    /// `None` after the end of the body.
    revoked: Option<BoxFuture<'static, Problem>>,
}

impl HttpBody for WhileGranted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(revoked) = &mut self.revoked else {
            return Poll::Ready(None);
        };
        let next = match revoked.as_mut().poll(context) {
            Poll::Ready(rejection) => Some(Err(axum::Error::new(rejection))),
            Poll::Pending => ready!(Pin::new(&mut self.body).poll_frame(context)),
        };

        if !matches!(next, Some(Ok(_))) {
            self.revoked = None;
            self.body = Body::empty();
        }
        Poll::Ready(next)
    }
}

impl Grant {
    /// Waits until the rule no longer grants the permission.
    async fn end(self) -> Problem {
        loop {
            let mut parts = self.access.subscribe();
            if let Err(rejection) = self.access.grant(self.right, &self.proof) {
                return rejection;
            }
            if parts.is_empty() {
                return std::future::pending().await;
            }
            // An error means that a nested rule is gone, which is a change too.
            let _ = select_all(parts.iter_mut().map(|part| Box::pin(part.changed()))).await;
        }
    }
}
