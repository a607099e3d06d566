//! Runs the shared transport tests on gRPC, on a port of its own or mounted in a server.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::sync::{Arc, Weak};

use raft_core::Identity;
use raft_transport_grpc::RaftService;
pub(crate) use raft_transport_grpc::{GrpcTransport as Carrier, TransportConfig, TransportStats};
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use crate::authority::any_cluster;

thread_local! {
    /// The servers of the current test, by address. They stay while their nodes restart.
    static SERVERS: RefCell<BTreeMap<String, RaftService>> = RefCell::default();
    /// The ports of servers that end with their transports. A restart may come before a server has
    /// noticed the stop.
    static PORTS: RefCell<BTreeMap<String, Weak<std::net::TcpListener>>> = RefCell::default();
}

pub(crate) fn bind(listen: &str, config: TransportConfig, local: Identity) -> io::Result<Carrier> {
    Carrier::bind(listen, config, any_cluster(local.node))
}

/// Mounts a transport in the tonic server at `listen`, or in a new one.
pub(crate) fn mount(listen: &str, config: TransportConfig, local: Identity) -> io::Result<Carrier> {
    if let Some(service) = SERVERS.with_borrow(|servers| servers.get(listen).cloned()) {
        return Carrier::mounted(&service, listen, config, any_cluster(local.node));
    }

    let (listener, address) = listener();
    let service = RaftService::new();
    tokio::spawn(serve_in_tonic(listener, service.clone(), pending()));
    SERVERS.with_borrow_mut(|servers| servers.insert(address.clone(), service));
    mount(&address, config, local)
}

/// Mounts a transport in a tonic server that frees its port when the transport ends. Start the
/// transport before any await.
pub(crate) fn mount_until_stop(
    listen: &str,
    config: TransportConfig,
    local: Identity,
) -> io::Result<Carrier> {
    let port = match PORTS.with_borrow(|ports| ports.get(listen)?.upgrade()) {
        Some(port) => port,
        None => Arc::new(std::net::TcpListener::bind(listen)?),
    };
    port.set_nonblocking(true)?;
    let address = port.local_addr()?.to_string();
    PORTS.with_borrow_mut(|ports| ports.insert(address.clone(), Arc::downgrade(&port)));

    let service = RaftService::new();
    let transport = Carrier::mounted(&service, &address, config, any_cluster(local.node))?;
    let listener = TcpListener::from_std(port.try_clone()?)?;
    let running = transport.clone();
    tokio::spawn(async move {
        let _port = port;
        tokio::select! {
            biased;
            () = running.ended() => {}
            () = serve_in_tonic(listener, service, pending()) => {}
        }
    });
    Ok(transport)
}

pub(crate) fn listener() -> (TcpListener, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (TcpListener::from_std(listener).unwrap(), address)
}

pub(crate) async fn serve_in_tonic(
    listener: TcpListener,
    service: RaftService,
    stop: impl Future<Output = ()>,
) {
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let server = Server::builder().add_service(service);
    server
        .serve_with_incoming_shutdown(incoming, stop)
        .await
        .unwrap();
}
