//! The gRPC service that an application's HTTP/2 server mounts. It outlives any one transport, so
//! that the node can restart while the server runs.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Version};
use http_body::Body;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use parking_lot::Mutex;
use raft_core::id::NodeId;
use tonic::Code;
use tonic::server::NamedService;

use super::acceptor::{Acceptor, Caller, OnPeer};
use crate::call::{self, BoxError, CallBody, GRPC, INSTANCE, MESSAGE, NODE, STATUS};

/// The gRPC service that takes the calls of peers: add it to a tonic `Server`, or route
/// [`PATH`](Self::PATH) to it in axum.
///
/// It passes them to the [mounted](crate::GrpcTransport::mounted) transport, and answers
/// `UNAVAILABLE` while none runs. So the server can start before the node, and stay while the node
/// restarts. Clones are handles to the same service.
#[derive(Clone, Debug, Default)]
pub struct RaftService {
    acceptor: Arc<Mutex<Option<Arc<Acceptor>>>>,
}

impl RaftService {
    /// The path of the service's only method: `/raft.Transport/Lane`.
    pub const PATH: &str = call::PATH;

    /// A service without a transport.
    pub fn new() -> Self {
        Self::default()
    }

    /// Answers a request as the tower service does, for a server that treats the connections of
    /// peers differently.
    ///
    /// `on_peer` is called when the caller has proved to be a node of this cluster, and its result
    /// is dropped when the call ends. For any other caller, `on_peer` is dropped within the
    /// `handshake_timeout`. If the request's extensions have a `SocketAddr`, log messages name the
    /// caller by it.
    pub fn answer<B, G>(
        &self,
        request: Request<B>,
        on_peer: impl FnOnce() -> G + Send + 'static,
    ) -> Response<CallBody>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
        G: Send + 'static,
    {
        let request = request.map(|body| body.map_err(Into::into).boxed_unsync());
        self.answer_boxed(request, Box::new(|| Box::new(on_peer())))
    }

    fn answer_boxed(
        &self,
        request: Request<UnsyncBoxBody<Bytes, BoxError>>,
        on_peer: OnPeer,
    ) -> Response<CallBody> {
        let (head, body) = request.into_parts();
        if head.version != Version::HTTP_2
            || head.method != Method::POST
            || head.uri.path() != Self::PATH
        {
            return rejection(
                Code::Unimplemented,
                "expected a gRPC call of raft.Transport/Lane over HTTP/2",
            );
        }
        let Some(claims) = claimed_node(&head.headers) else {
            return rejection(
                Code::Unauthenticated,
                "only nodes may call this method, and the header raft-node names none",
            );
        };
        let Some(acceptor) = self
            .acceptor
            .lock()
            .clone()
            .filter(|acceptor| acceptor.is_running())
        else {
            return rejection(Code::Unavailable, "the node is not running");
        };

        let caller = Caller {
            claims,
            address: head.extensions.get().copied(),
            body,
            on_peer,
        };
        let mut response = Response::new(acceptor.accept(caller));
        response
            .headers_mut()
            .extend([(CONTENT_TYPE, GRPC), (INSTANCE, acceptor.instance.clone())]);
        response
    }

    /// Passes calls to `acceptor` from now on.
    pub(crate) fn attach(&self, acceptor: Acceptor) -> io::Result<()> {
        let mut current = self.acceptor.lock();
        if current.as_ref().is_some_and(|other| other.is_running()) {
            let text = "a different transport is running on this RaftService: stop its node first, or run both groups in a Host";
            return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
        }

        *current = Some(Arc::new(acceptor));
        Ok(())
    }
}

impl<B> tower_service::Service<Request<B>> for RaftService
where
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<CallBody>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        ready(Ok(self.answer(request, || ())))
    }
}

impl NamedService for RaftService {
    const NAME: &'static str = call::SERVICE;
}

fn claimed_node(headers: &HeaderMap) -> Option<NodeId> {
    let text = headers.get(NODE)?.to_str().ok()?;
    text.parse().ok().map(NodeId::new)
}

fn rejection(code: Code, message: &'static str) -> Response<CallBody> {
    let mut response = Response::new(CallBody::empty());
    response.headers_mut().extend([
        (CONTENT_TYPE, GRPC),
        (STATUS, i32::from(code).into()),
        (MESSAGE, HeaderValue::from_static(message)),
    ]);
    response
}
