//! Mutual TLS (mTLS) for TCP, QUIC and gRPC: how nodes authenticate each other, which files they
//! need, and how certificates are rotated while a node runs.
//!
//! **Identity.** Both ends always present a certificate. It must come from one of the configured
//! CAs, be valid and not revoked, and name its node. The name is a DNS name among the subject
//! alternative names, `node-<id>.<cluster>.raft.internal`, where the cluster is written as 32
//! hexadecimal digits ([`NamePattern::name_of`] returns it). TLS itself verifies DNS names, so the
//! dialer has proof that it has reached the right node before it sends any data. The listener reads
//! the dialer's hello, of 1 KiB at most, and checks that the certificate names the node that the
//! hello claims. It reads nothing more from any other dialer, and checks the sender of every later
//! message against that name. So a node's key cannot be used in the name of a different node, and a
//! certificate for a different cluster of the same CA is useless here.
//!
//! **Protocol.** Only TLS 1.3 is used, with the ALPN protocol `raft/1` on top. No session is
//! resumed and nothing is sent before the handshake is complete, so every connection is checked
//! against the certificates that are trusted when it is made. The cryptography comes from `ring`.
//! It is configured for this library alone, and the default provider of the process is neither used
//! nor set.
//!
//! **One secret** can take the place of all files ([`TlsConfig::from_secret_file`]). Each node
//! derives the same CA from it, and issues its own certificate in memory. Nothing expires, and
//! everything else here applies. Any holder of the secret has that CA, and so can act as any node.
//!
//! **Certificates** can be issued by any CA. With `openssl`, for node 1 of a cluster whose name in
//! certificates [`NamePattern::name_of`] gives:
//!
//! ```sh
//! NAME=node-1.$CLUSTER.raft.internal
//! openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj '/CN=our nodes' -keyout ca.key -out authorities.pem
//! openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node-1 -keyout node-1.key -out node-1.csr
//! printf "subjectAltName=DNS:$NAME\nextendedKeyUsage=serverAuth,clientAuth\n" > node-1.ext
//! openssl x509 -req -in node-1.csr -CA authorities.pem -CAkey ca.key -days 90 -extfile node-1.ext -out node-1.pem
//! ```
//!
//! **A node's own chain** is verified as its peers will verify it, when the transport is bound and
//! before each reload ([`Credentials::verify`]).
//!
//! **Rotation.** The files are reloaded when the program asks for it (`reload` of the transport),
//! and when they have changed ([`TlsConfig::poll`]). If the new files fail, the current ones stay
//! in use; the error names the file, and is logged, counted and returned. New connections use the
//! new files at once. Open connections, in both directions, are replaced within
//! [`TlsConfig::renew_within`]. All data sent over the old one is read first, so nothing is lost. A
//! new CA is introduced in three steps, each on all nodes: trust both CAs, replace the
//! certificates, trust only the new CA.
//!
//! **Revocation and expiry** apply to the whole chain, and to open connections, even if the other
//! end does nothing. A connection ends when a certificate that the other end has presented expires.
//! After a reload that revokes one, the connection cannot be replaced.
//!
//! **Limits of this protection.**
//! - A trusted node can lie. Raft tolerates crashes, not malicious members: anybody with a member's
//!   key can vote in that member's name, though in no other. Input from such a node is still
//!   treated as hostile: sizes, lengths and names are checked, and it can neither make this node
//!   panic nor use unbounded memory.
//! - A CA can name any node. A certificate with a wildcard stands for all nodes that it matches, so
//!   do not issue one.
//! - A stolen key works until its certificate is revoked or expires, so issue certificates for a
//!   short time. Revocations are read from a file and never requested over the network.
//! - An observer of the network sees which nodes communicate, when and how much, and the names in
//!   the first packet. An attacker there can delay or block all messages.

mod config;
mod credentials;
mod error;
mod explain;
mod files;
mod https;
mod issuer;
mod material;
mod names;
mod peer;
mod pem;
mod readers;
mod revocations;
mod secret;
mod secret_failures;
#[doc(hidden)]
pub mod secret_lines;
mod trust;
mod verify;
mod x509;

pub use config::TlsConfig;
pub use credentials::Credentials;
pub use error::TlsError;
pub use explain::explain;
#[doc(hidden)]
pub use explain::of_alert;
pub use https::ClientCertificate;
#[doc(hidden)]
pub use https::https_client;
pub use material::Material;
pub use names::{NamePattern, NodeName};
#[doc(hidden)]
pub use pem::{PemBlock, pem_blocks};
#[doc(hidden)]
pub use verify::verify_chain;

/// The protocol on top of TLS, named in its handshake (ALPN). The handshake fails with a different
/// program, or with an incompatible later protocol.
#[doc(hidden)]
pub const ALPN: &[u8] = b"raft/1";
