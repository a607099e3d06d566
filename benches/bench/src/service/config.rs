//! The configuration file of a `Service`.

use std::path::{Path, PathBuf};

use raft_admin::failure::{Failure, OrFail};
use raft_backends::TransportKind;
use raft_kv::local::certified;

use super::servers::{Member, Plan};

const CLUSTER: &str = "bench";

/// Writes the file of one member, and returns its path.
pub(crate) fn write(
    plan: &Plan,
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
        format!("transport = 'grpc'\ntls = {}", certify(id, directory)?)
    } else {
        format!("transport = 'tcp'\nlisten = '{peer}'")
    };

    let election = plan.election_timeout.as_millis();
    let stall = 10 * election;
    let text = format!(
        "cluster = '{CLUSTER}'
         id = {id}
         http = '{client}'
         {peers}
         [raft]
         store = 'wal'
         {transport}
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
        Failure::new("one port needs certificates: build this program with `--features grpc`")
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
