//! Type-erased versions of axum's routing functions, which shorten the build.
//!
//! Axum would otherwise compile its whole stack of services once for each handler and middleware.

use std::sync::Arc;

use axum::extract::{FromRequestParts, Request, State};
use axum::handler::Handler;
use axum::middleware::{FromFnLayer, Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{self, MethodRouter};
use futures_util::future::BoxFuture;

type Responding = BoxFuture<'static, Response>;
type AnyMiddleware = Arc<dyn Fn(Request, Next) -> Responding + Send + Sync>;
type RunMiddleware = fn(State<AnyMiddleware>, Request, Next) -> Responding;
type AnyLayer = FromFnLayer<RunMiddleware, AnyMiddleware, (State<AnyMiddleware>, Request)>;

/// As [`routing::get`].
pub(super) fn get<T, S: Clone + Send + Sync + 'static>(
    handler: impl Handler<T, S>,
) -> MethodRouter<S> {
    routing::get(AnyHandler::new(handler))
}

/// As [`routing::post`].
pub(super) fn post<T, S: Clone + Send + Sync + 'static>(
    handler: impl Handler<T, S>,
) -> MethodRouter<S> {
    routing::post(AnyHandler::new(handler))
}

/// As [`axum::middleware::from_fn`], for a function without an extractor.
pub(super) fn middleware<F>(
    function: impl Fn(Request, Next) -> F + Send + Sync + 'static,
) -> AnyLayer
where
    F: Future<Output: IntoResponse> + Send + 'static,
{
    let untyped: AnyMiddleware = Arc::new(move |request, next| {
        let response = function(request, next);
        Box::pin(async { response.await.into_response() })
    });
    let run: RunMiddleware = |State(untyped), request, next| untyped(request, next);
    from_fn_with_state(untyped, run)
}

/// As [`from_fn_with_state`], for a function with one extractor, which may be a tuple.
pub(super) fn middleware_with<S, X, F>(state: S, function: fn(X, Request, Next) -> F) -> AnyLayer
where
    S: Clone + Send + Sync + 'static,
    X: FromRequestParts<S, Rejection: Send> + Send + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    middleware(move |request, next| {
        let state = state.clone();
        async move {
            let (mut parts, body) = request.into_parts();
            match X::from_request_parts(&mut parts, &state).await {
                Ok(extracted) => function(extracted, Request::from_parts(parts, body), next).await,
                Err(rejection) => rejection.into_response(),
            }
        }
    })
}

#[derive(Clone)]
struct AnyHandler<S>(Arc<dyn Fn(Request, S) -> Responding + Send + Sync>);

impl<S> AnyHandler<S> {
    fn new<T>(handler: impl Handler<T, S>) -> Self {
        Self(Arc::new(move |request, state| {
            Box::pin(handler.clone().call(request, state))
        }))
    }
}

impl<S: Clone + 'static> Handler<(), S> for AnyHandler<S> {
    type Future = Responding;

    fn call(self, request: Request, state: S) -> Self::Future {
        (self.0)(request, state)
    }
}
