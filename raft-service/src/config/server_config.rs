//! [`ServerConfig`]: the keys of the configuration file that describe a node and its cluster, and the values derived
//! from them.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use raft_admin::autopilot::Autopilot;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::online::ClientProof;
use raft_admin::server::{Access, AccessConfig, Certificates, Tokens};
use raft_backends::{Address, BackendConfig};
use raft_core::address::AddressHost;
use raft_core::config::Config;
use raft_core::id::ClusterId;
use raft_core::membership::Membership;
use raft_http::{HttpLimits, TlsConfig};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The keys of a configuration file that describe the node and its cluster. Unknown keys are rejected. A
/// [`ServiceConfig`](super::ServiceConfig) adds the other sections.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerConfig {
    /// The cluster's name: nodes of other clusters are rejected, on the wire and on disk.
    pub cluster: String,
    /// This node's ID.
    pub id: u64,
    /// The address of the HTTP API for clients, with the admin API below `/raft`.
    pub http: Address,
    /// Whether clients are served by HTTPS, with the certificate of `[raft.tls]`. It must be the same on every node.
    #[serde(default, skip_serializing_if = "is_no")]
    pub https: bool,
    /// Whether anybody who reaches the address may read and change all data. Without it, `http` must be a loopback
    /// address, or clients must authenticate: by `https`, the secret or tokens.
    #[serde(default, skip_serializing_if = "is_no")]
    pub open: bool,
    /// The permissions of the clients. They need `https`, a secret, or a transport in plain text. The nodes have every permission.
    #[serde(default, skip_serializing_if = "is_default")]
    pub access: AccessConfig,
    /// The autopilot, which replaces or removes nodes that have been down for long if its mode is `on`. By default it
    /// only advises.
    #[serde(default, skip_serializing_if = "is_default")]
    pub autopilot: Autopilot,
    /// The recovery epoch of the cluster that a new node joins; zero if it was never recovered. It is used
    /// only if the directory has no data. Without it, such a node learns the epoch when the cluster reaches it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub recovery_epoch: u64,
    /// Whether a node that finds its data corrupt repairs itself. It moves the corrupt files to `damaged-1`
    /// (then `-2`, `-3`) in its directory, gets all data from the others, and then is a voter again.
    /// Otherwise the server ends, and reports what is corrupt. It always ends if the other voters of the
    /// cluster's current membership do not form a quorum.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub self_repair: bool,
    /// The limits for the connections of clients.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: HttpLimits,
    /// For a node that joins a running cluster: the HTTP addresses of any members. A node without data asks them to add
    /// it. One host name may stand for all members, as a headless service of Kubernetes does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub join: Vec<Address>,
    /// The store, the transport and their settings.
    pub raft: BackendConfig,
    /// The initial members, which bootstrap the cluster, by ID and including this node. Every node's file must list the
    /// same ones, which prevents split brain.
    ///
    /// After the bootstrap, the cluster stores its members and their addresses. This node's own table then updates its
    /// stored address, and the other tables are fallbacks for when a stored address fails.
    ///
    /// A node that joins a running cluster needs no table, or only its own. Without one, the node is reached where it
    /// listens.
    #[serde(default)]
    pub peers: BTreeMap<NodeName, PeerConfig>,
}

/// The addresses of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerConfig {
    /// The address for the other nodes, in the form of the transport. With `grpc`, a file may leave it out if it is `http`.
    #[serde(deserialize_with = "Address::deserialize_any_form")]
    pub raft: Address,
    /// The address for clients.
    pub http: Address,
}

/// A node's ID, as the key of a `[peers.N]` table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeName(pub u64);

impl<'de> Deserialize<'de> for NodeName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let number = text.parse().map_err(|_| {
            D::Error::custom(format!(
                "[peers.{text}]: a node is named by its number, for example [peers.1]"
            ))
        })?;
        Ok(Self(number))
    }
}

impl Serialize for NodeName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl ServerConfig {
    /// The nodes of the file as the cluster's first membership. `None` if this node joins a cluster.
    ///
    /// # Errors
    /// [`Failure`] if they cannot form a cluster.
    pub fn membership(&self) -> Result<Option<Membership>, Failure> {
        if !self.join.is_empty() {
            return Ok(None);
        }
        let voters = self
            .peers
            .iter()
            .map(|(name, peer)| (name.0, peer.raft.to_string()));
        let members = Membership::of_voters(voters);
        members.map(Some).or_fail(|| "the [peers] tables".into())
    }

    /// The addresses at which others reach this node.
    pub fn own(&self) -> PeerConfig {
        let own = self.peers.get(&NodeName(self.id)).cloned();
        own.unwrap_or_else(|| PeerConfig {
            raft: self.raft.listen.clone(),
            http: self.http.clone(),
        })
    }

    /// The section `[raft]`. The node's own address is added to it, unless `[raft.network]` has one.
    pub fn backends(&self) -> BackendConfig {
        let mut backends = self.raft.clone();
        let advertise = &mut backends.network.advertise;
        if advertise.is_empty() {
            *advertise = self.own().raft.to_string();
        }
        backends
    }

    /// Whether the transport shares the HTTP port.
    pub(crate) fn has_one_port(&self) -> bool {
        self.raft.can_mount_transport() && self.raft.listen == self.http
    }

    /// Whether the node repairs corrupt data by itself, as far as the file tells. Once the node has run in its cluster, the membership
    /// decides instead of `peers` and `join`.
    #[doc(hidden)]
    pub fn repairs_itself(&self) -> bool {
        self.self_repair && (self.peers.len() > 2 || !self.join.is_empty())
    }

    /// The URL at which clients reach the node `id`. `None` if the node is not listed.
    pub fn url(&self, id: u64) -> Option<String> {
        let peer = self.peers.get(&NodeName(id));
        peer.map(|peer| self.url_at(&peer.http))
    }

    /// The URL of this node for clients.
    pub fn own_url(&self) -> String {
        self.url_at(&self.own().http)
    }

    /// The client URLs of the other nodes in `[peers]` and `join`. One URL may stand for several nodes.
    pub fn other_urls(&self) -> impl Iterator<Item = String> + '_ {
        let peers = self.peers.iter().filter(|(name, _)| name.0 != self.id);
        let peers = peers.map(|(_, peer)| &peer.http);
        peers.chain(&self.join).map(|address| self.url_at(address))
    }

    fn url_at(&self, address: &Address) -> String {
        let scheme = if self.https { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    /// The certificate or the secret with which this node authenticates. `None` if it has neither.
    #[cfg(any(feature = "tls", feature = "quic"))]
    pub fn certificate_files(&self) -> Option<&TlsConfig> {
        self.raft.tls.as_ref()
    }

    /// The certificate with which this node authenticates. This build has none, and rejects a section
    /// `[raft.tls]`.
    #[cfg(not(any(feature = "tls", feature = "quic")))]
    pub fn certificate_files(&self) -> Option<&TlsConfig> {
        None
    }

    /// Whether the cluster has a secret. The HTTP port then takes TLS even without `https`.
    pub(crate) fn has_secret(&self) -> bool {
        self.certificate_files().is_some_and(TlsConfig::has_secret)
    }

    /// Whether a client on a different machine has a way to prove a permission.
    pub(crate) fn authenticates(&self) -> bool {
        self.https || self.has_secret() || !is_default(&self.access)
    }

    /// The authentication and the permissions that `[access]`, `https` and the secret select.
    pub fn client_access(&self) -> Access {
        // A file without a valid rule was rejected when it was read.
        self.access_rule().unwrap_or(Access::Loopback)
    }

    pub(super) fn access_rule(&self) -> Result<Access, String> {
        let cluster = ClusterId::from_name(&self.cluster);
        let has_permissions = !is_default(&self.access);

        if !self.https && self.has_secret() && !has_permissions {
            let holders = Access::Certificates(Certificates {
                cluster,
                writers: Vec::new(),
                operators: Vec::new(),
            });
            return Ok(Access::Any(vec![Access::Loopback, holders]));
        }

        let has_tls = self.https || self.has_secret();
        if !has_tls && has_permissions && self.may_send_tokens_in_plain_text() {
            return self.tokens().map(Access::Tokens);
        }
        let rule = self.access.rule(cluster, has_tls);
        rule.map_err(|error| error.to_string())
    }

    /// Anyone who can read the tokens on such a network can forge Raft's messages anyway.
    fn may_send_tokens_in_plain_text(&self) -> bool {
        let has_names = !self.access.writers.is_empty() || !self.access.operators.is_empty();
        let transport = self.raft.transport_provider();
        !has_names && transport.is_ok_and(|transport| !transport.is_secure())
    }

    fn tokens(&self) -> Result<Tokens, String> {
        if self.operate_token().is_none() {
            return Err("without https or a secret, the nodes authenticate with operate_token of [access]: set it, the \
                        same on every node"
                .into());
        }

        Ok(Tokens {
            read: self.access.read_token.clone(),
            write: self.access.write_token.clone(),
            operate: self.access.operate_token.clone(),
        })
    }

    fn operate_token(&self) -> Option<String> {
        let tokens = Tokens {
            operate: self.access.operate_token.clone(),
            ..Tokens::default()
        };
        Access::Tokens(tokens).own_token()
    }

    /// The credentials with which this node, and an operator on its machine, call the API of the other nodes.
    pub fn client_proof(&self) -> ClientProof {
        let files = self.certificate_files();
        match files.filter(|_| self.https || self.has_secret()) {
            Some(files) => ClientProof::of_node(files),
            None => ClientProof {
                token: self.operate_token(),
                ..ClientProof::default()
            },
        }
    }

    /// The client URLs of all listed nodes, this node's first.
    pub fn urls(&self) -> impl Iterator<Item = String> + '_ {
        [self.own_url()].into_iter().chain(self.other_urls())
    }
}

impl Display for ServerConfig {
    /// Writes a file that [`ServerConfig::parse`] reads as this configuration. Settings with their default
    /// value are left out.
    #[inline] // Only a program that writes files compiles the large TOML serializer.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = toml::to_string(self).map_err(|_| fmt::Error)?;
        let defaults = toml::to_string(&Config::default()).map_err(|_| fmt::Error)?;
        let mut is_tuning = false;
        for line in file.lines() {
            if line.starts_with('[') {
                is_tuning = line == "[raft.tuning]";
            }
            // A different build rejects a setting that it does not know, even with its default value.
            if !is_tuning || defaults.lines().all(|default| default != line) {
                writeln!(f, "{line}")?;
            }
        }
        Ok(())
    }
}

/// Whether only programs on this machine can reach an address.
pub(crate) fn is_of_this_machine(address: &Address) -> bool {
    address.host().is_some_and(AddressHost::is_loopback)
}

/// Whether a server listens there on all addresses of its machine.
pub(super) fn is_wildcard(address: &Address) -> bool {
    address.host().is_some_and(AddressHost::is_wildcard)
}

const fn yes() -> bool {
    true
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
const fn is_yes(setting: &bool) -> bool {
    *setting
}

fn is_default<T: Default + PartialEq>(section: &T) -> bool {
    *section == T::default()
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
const fn is_no(setting: &bool) -> bool {
    !*setting
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
const fn is_zero(setting: &u64) -> bool {
    *setting == 0
}
