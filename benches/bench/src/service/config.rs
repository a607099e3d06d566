//! The configuration file of a `Service`.

use std::path::{Path, PathBuf};

use raft_admin::failure::{Failure, OrFail};
use raft_backends::TransportKind;
use raft_kv::local::certified;

use super::servers::{Member, Plan};

/// How clients reach the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Http,
    /// Clients must send [`WRITE_TOKEN`].
    Https,
}

const CLUSTER: &str = "bench";
/// It need not be secret: the servers listen on loopback, where without HTTPS any client may write.
pub(crate) const WRITE_TOKEN: &str = "the-clients-of-the-benchmark";

/// Writes the file of one member that serves plain HTTP, and returns its path.
pub(crate) fn write(
    plan: &Plan,
    own: Member,
    all: &[Member],
    directory: &Path,
) -> Result<PathBuf, Failure> {
    write_for(plan, Scheme::Http, own, all, directory)
}

/// As [`write()`], for either scheme.
pub(super) fn write_for(
    plan: &Plan,
    scheme: Scheme,
    own: Member,
    all: &[Member],
    directory: &Path,
) -> Result<PathBuf, Failure> {
    let line = |Member { id, peer, client }: &Member| {
        if plan.has_one_port {
            format!("peers.{id} = {{ http = '{client}' }}")
        } else {
            format!("peers.{id} = {{ raft = '{peer}', http = '{client}' }}")
        }
    };
    let peers = Vec::from_iter(all.iter().map(line)).join("\n");

    let Member { id, peer, client } = own;
    let transport = if plan.has_one_port {
        "transport = 'grpc'".to_owned()
    } else {
        format!("transport = 'tcp'\nlisten = '{peer}'")
    };

    let tls = if plan.has_one_port || scheme == Scheme::Https {
        format!("tls = {}", certify(id, directory)?)
    } else {
        String::new()
    };
    let https = match scheme {
        Scheme::Http => String::new(),
        Scheme::Https => format!("https = true\naccess.write_token = '{WRITE_TOKEN}'"),
    };

    let election = plan.election_timeout.as_millis();
    let stall = 10 * election;
    let text = format!(
        "cluster = '{CLUSTER}'
         id = {id}
         http = '{client}'
         {https}
         {peers}
         [raft]
         store = 'wal'
         {transport}
         {tls}
         directory = '{id}'
         tuning = {{ election_timeout = '{election}ms', disk_stall_timeout = '{stall}ms' }}"
    );

    let file = directory.join(format!("{id}.toml"));
    std::fs::write(&file, text).or_fail(|| format!("cannot write {}", file.display()))?;
    Ok(file)
}

/// Makes the certificate of a member, and returns the table that names its files.
fn certify(id: u16, directory: &Path) -> Result<String, Failure> {
    let files = certified(CLUSTER, id.into(), TransportKind::Tls, directory)?.ok_or_else(|| {
        Failure::new(
            "one port and HTTPS need certificates: build this program with `--features grpc`",
        )
    })?;

    // In a build without TLS the section has no fields. TOML reads the strings of JSON.
    let files =
        serde_json::to_value(files).or_fail(|| "cannot name the certificates".to_owned())?;
    let path = |key: &str| files.get(key).unwrap_or(&serde_json::Value::Null);

    Ok(format!(
        "{{ certificate = {}, key = {}, authorities = {} }}",
        path("certificate"),
        path("key"),
        path("authorities")
    ))
}
