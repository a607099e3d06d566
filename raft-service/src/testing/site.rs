//! The files, ports and network of a test cluster, which outlast its nodes.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use raft_core::Network;
use tempfile::{TempDir, tempdir};
use tokio::net::TcpSocket;

/// The temporary folder, the ports and the in-memory network for nodes with IDs from 1.
pub(crate) struct Site {
    pub(crate) place: TempDir,
    pub(crate) network: Network,
    /// For each node, the port for the other nodes and the port for clients.
    ports: Vec<[ReservedPort; 2]>,
}

struct ReservedPort {
    address: SocketAddr,
    /// It is bound and does not listen, so no other program gets the port while its node is down.
    _socket: Option<TcpSocket>,
}

impl Site {
    pub(crate) fn reserve(nodes: usize) -> io::Result<Self> {
        let ports = (0..nodes)
            .map(|_| Ok([ReservedPort::new()?, ReservedPort::new()?]))
            .collect::<io::Result<_>>()?;

        Ok(Self {
            place: tempdir()?,
            network: Network::new(),
            ports,
        })
    }

    /// The keys of a node's configuration that say where it and its peers are.
    pub(crate) fn keys(&self, id: usize) -> String {
        let peers: Vec<String> = (1..=self.ports.len())
            .map(|peer| {
                let [raft, http] = self.addresses(peer);
                format!("peers.{peer} = {{ raft = '{raft}', http = '{http}' }}")
            })
            .collect();

        let [raft, http] = self.addresses(id);
        format!(
            "id = {id}\nhttp = '{http}'\n{}\nraft.listen = '{raft}'\nraft.transport = 'tcp'\nraft.directory = 'data-{id}'",
            peers.join("\n")
        )
    }

    /// The address for the other nodes, and the address for clients.
    pub(crate) fn addresses(&self, id: usize) -> [String; 2] {
        let ports = self.ports.get(id - 1).expect("callers have checked the ID");
        ports.each_ref().map(|port| port.address.to_string())
    }

    pub(crate) fn file(&self, id: usize) -> PathBuf {
        self.place.path().join(format!("{id}.toml"))
    }

    pub(crate) fn data_directory(&self, id: usize) -> PathBuf {
        self.place.path().join(format!("data-{id}"))
    }
}

impl ReservedPort {
    fn new() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;

        Ok(Self {
            address: socket.local_addr()?,
            // Other systems would not let the node bind the port too.
            _socket: cfg!(target_os = "linux").then_some(socket),
        })
    }
}
