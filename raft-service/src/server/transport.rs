//! Opens the transport of one start, on its own port or on the HTTP port.

use std::sync::Arc;

use raft_admin::failure::Failure;
use raft_backends::{BackendConfig, BindError, TransportName};
use raft_core::Transport;
use raft_http::{Mounted, PeerRoute};
use tokio::time::timeout;

use super::instance::Instance;
use crate::config::ServiceConfig;
use crate::service::ServiceParts;

/// In election timeouts: two for the transfer of a leadership, and one for the successor's first entry.
const HAND_OVER_TIMEOUTS: u32 = 3;

pub(super) struct OpenedTransport {
    pub(super) transport: Box<dyn Transport>,
    /// A second handle, for the admin API. Only a built-in transport has one, because others expect to get their
    /// fallback addresses only once.
    pub(super) built_in: Option<Arc<dyn Transport>>,
}

/// Lets the node own a transport that is shared with the admin API.
struct BuiltIn {
    shared: Arc<dyn Transport>,
}

raft_transport_stream::delegate_transport!(BuiltIn);

/// The transport's share of the HTTP port.
#[derive(Default)]
pub(super) struct SharedPort {
    pub(super) route: PeerRoute,
    mounted: Option<Mounted>,
}

impl SharedPort {
    pub(super) fn open_transport(
        &mut self,
        parts: &ServiceParts,
        config: &ServiceConfig,
    ) -> Result<OpenedTransport, Failure> {
        if let Some(bind) = &parts.transport {
            return Ok(OpenedTransport {
                transport: bind(config)?,
                built_in: None,
            });
        }

        let backends = config.backends();
        let transport = if config.has_one_port() {
            self.mount(&backends)
        } else {
            backends.bind_transport()
        };
        let transport = transport.map_err(|error| Failure::of(&error))?;

        let is_built_in = backends.transport_name() == TransportName::from(backends.transport)
            || backends.can_mount_transport();
        if !is_built_in {
            return Ok(OpenedTransport {
                transport,
                built_in: None,
            });
        }
        let shared = Arc::from(transport);
        Ok(OpenedTransport {
            built_in: Some(Arc::clone(&shared)),
            transport: Box::new(BuiltIn { shared }),
        })
    }

    /// Transfers the leaderships before the server closes a shared port. A peer opens a connection only when it has
    /// something to send, so a leader behind a closed port would miss forwarded commands, and could not follow its
    /// successor.
    pub(super) fn hand_over_before_close(&self, instance: Instance, config: &ServiceConfig) {
        let within = HAND_OVER_TIMEOUTS * config.raft.tuning.election_timeout;
        self.route.before_close(Box::pin(async move {
            // The shutdown makes the transfers that are left.
            let _ = timeout(within, instance.hand_over_and_follow()).await;
        }));
    }

    /// Call it when the node has stopped. A server that has stopped before then closes the connections of the peers.
    pub(super) async fn close(&mut self) {
        if let Some(mounted) = self.mounted.take() {
            mounted.close().await;
        }
    }

    #[cfg(feature = "grpc")]
    fn mount(&mut self, backends: &BackendConfig) -> Result<Box<dyn Transport>, BindError> {
        use std::net::SocketAddr;

        use axum::body::Body;
        use axum::extract::ConnectInfo;
        use raft_backends::RaftService;

        let service = RaftService::new();
        let transport = backends.mount_transport(&service)?;

        let mounted = self.route.mount(RaftService::PATH, move |mut call, proof| {
            // The transport names the caller in its warnings.
            if let Some(&ConnectInfo(caller)) = call.extensions().get() {
                call.extensions_mut().insert::<SocketAddr>(caller);
            }
            service.answer(call, || proof.confirm()).map(Body::new)
        });
        self.mounted = Some(mounted);
        Ok(transport)
    }

    /// Fails, and names the missing feature.
    #[cfg(not(feature = "grpc"))]
    fn mount(&mut self, backends: &BackendConfig) -> Result<Box<dyn Transport>, BindError> {
        Err(BindError::Settings(format!(
            "nodes and clients can share {} only with the feature `grpc` of raft-service: turn it on",
            backends.listen
        )))
    }
}
