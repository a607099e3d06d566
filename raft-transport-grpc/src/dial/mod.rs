//! Dials peers: makes a gRPC call, and the mTLS handshake inside it. For each address it remembers
//! which kind of outer TLS has worked.

mod connection;
mod cuts;
mod outer_tls;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use http::header::{CONTENT_TYPE, TE};
use http::{Request, Uri};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use raft_core::id::NodeId;
use raft_transport_stream::tcp::{SocketOptions, connect_tls};
use raft_transport_stream::tls::Credentials;
use raft_transport_stream::{CallCut, Established, Tasks};
use tokio::net::TcpStream;
use tokio::time::Instant;

use self::connection::{Call, CallFailure};
use self::cuts::Cuts;
use self::outer_tls::OuterTls;
use crate::call::{GRPC, NODE, PATH, Reader};

/// The dialing side of a running transport.
#[derive(Debug)]
pub(crate) struct Dialer {
    node: NodeId,
    credentials: Arc<Credentials>,
    options: SocketOptions,
    tasks: Tasks,
    routes: Mutex<BTreeMap<String, Arc<Mutex<Route>>>>,
}

/// The findings of earlier calls to an address.
#[derive(Debug, Default)]
struct Route {
    outer_tls: OuterTls,
    cuts: Cuts,
}

/// With more addresses, those without a call are forgotten.
const ROUTES_MAX: usize = 1_024;

impl Dialer {
    pub(crate) fn new(
        node: NodeId,
        credentials: Arc<Credentials>,
        options: SocketOptions,
        tasks: Tasks,
    ) -> Self {
        Self {
            node,
            credentials,
            options,
            tasks,
            routes: Mutex::default(),
        }
    }

    /// Makes a call, and the handshake inside it.
    pub(crate) async fn dial(&self, peer: NodeId, address: &str) -> io::Result<Established> {
        let route = self.route(address);
        let call = self.call(address, &route).await?;

        if let Some(cut) = route.lock().cuts.answered_by(&call.instance) {
            tracing::warn!(
                node = %self.node, %peer, address, last_call = ?cut.lasted, reason = cut.reason,
                "calls to a running peer keep being cut: lift the limits that a proxy or middleware puts on the size and duration of {PATH}"
            );
        }

        let began = Instant::now();
        let retired = call.retired.clone();
        let on_cut = move |reason: &str| {
            if !*retired.borrow() {
                route.lock().cuts.add(&call.instance, began, reason);
            }
        };
        let reader = Reader::new(call.response.boxed_unsync(), on_cut).needing_status();
        let stream = tokio::io::join(reader, call.writer);

        let secured = connect_tls(stream, call.local, &self.credentials, peer).await;
        let mut established = secured.map_err(|error| match error.downcast::<CallCut>() {
            // This is a failed dial, which is worth a warning.
            Ok(cut) => io::Error::other(cut.to_string()),
            Err(error) => error,
        })?;
        established.renewals = established.renewals.or_when(call.retired);
        Ok(established)
    }

    /// Tries each kind of outer TLS, beginning with the one that has last worked.
    async fn call(&self, address: &str, route: &Mutex<Route>) -> io::Result<Call> {
        let usual = route.lock().outer_tls;
        let kinds = OuterTls::ALL
            .into_iter()
            .cycle()
            .skip_while(|kind| *kind != usual);

        let mut reasons = Vec::new();
        for outer_tls in kinds.take(OuterTls::ALL.len()) {
            let tcp = self.options.connect(address).await?;
            // On a slow link the dial may time out, and the next one then goes on from here.
            route.lock().outer_tls = outer_tls;
            match self.call_over(tcp, address, outer_tls).await {
                Ok(call) => return Ok(call),
                Err(CallFailure::Unavailable(reason)) => return Err(io::Error::other(reason)),
                Err(CallFailure::Other(reason)) => {
                    reasons.push(format!("{}: {reason}", outer_tls.name()));
                }
            }
        }

        route.lock().outer_tls = usual;
        Err(io::Error::other(format!(
            "the address does not serve {PATH} over HTTP/2: check the peer's transport, and any proxy or middleware before it ({})",
            reasons.join("; ")
        )))
    }

    async fn call_over(
        &self,
        tcp: TcpStream,
        address: &str,
        outer_tls: OuterTls,
    ) -> Result<Call, CallFailure> {
        let uri = Uri::builder()
            .scheme(outer_tls.scheme())
            .authority(address)
            .path_and_query(PATH)
            .build()?;
        let request = Request::post(uri)
            .header(CONTENT_TYPE, GRPC)
            .header(TE, "trailers")
            .header(NODE, self.node.get())
            .body(())?;

        let local = tcp.local_addr().ok();
        let host = request.uri().host().unwrap_or_default();
        let stream = outer_tls.connect(tcp, host, &self.credentials).await?;
        Call::open(stream, local, request, &self.tasks).await
    }

    fn route(&self, address: &str) -> Arc<Mutex<Route>> {
        let mut routes = self.routes.lock();
        if routes.len() > ROUTES_MAX {
            routes.retain(|_, route| Arc::strong_count(route) > 1);
        }
        Arc::clone(routes.entry(address.to_owned()).or_default())
    }
}
