//! `certs`: creates a certificate authority (CA) for one cluster, and a certificate for each node.
//!
//! ```text
//! authority.pem   the CA that every node trusts: [tls] authorities
//! authority.key   signs certificates of further nodes: keep it off the servers
//! node-1.pem      [tls] certificate of node 1
//! node-1.key      [tls] key of node 1
//! alice.pem       certificate of an operator, for `raftctl --cert`
//! alice.key       its key
//! ```
//!
//! A certificate names its node and its cluster, in the form that the transports expect by default. So it
//! works for no other node and in no other cluster.

mod files;
mod issue;

use std::path::{Path, PathBuf};

use clap::Args;
use raft_core::id::{ClusterId, NodeId};
use raft_transport_stream::tls::{NamePattern, TlsConfig};

use self::files::{New, replace, write_new};
use self::issue::{Authority, Holder, Validity, names_in};
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::say;

/// The nodes and operators, and the directory for the files.
#[derive(Clone, Debug, Args)]
pub struct CertsOptions {
    /// The cluster's name, as in the configuration of its nodes.
    #[arg(long)]
    cluster: String,
    /// The node ids: 1,2,3.
    #[arg(
        long = "node",
        required_unless_present = "operators",
        value_delimiter = ','
    )]
    nodes: Vec<u64>,
    /// The names of operators, who use the nodes' HTTP API: alice,bob.
    #[arg(long = "operator", value_delimiter = ',')]
    operators: Vec<String>,
    /// Host names and IP addresses of the nodes, for browsers and other programs that compare them:
    /// db1.example.com,10.0.0.1. This machine's own, localhost, is always among them.
    #[arg(long = "host", value_delimiter = ',')]
    hosts: Vec<String>,
    /// The directory for the files. If it has a CA already, that one signs; otherwise one is
    /// created.
    #[arg(long)]
    directory: PathBuf,
    /// Replace the files of these nodes and operators with new ones, which also have the host names of the old ones.
    /// Running nodes notice it and use them.
    #[arg(long)]
    renew: bool,
    /// How many days the certificates are valid. The CA certificate is valid for ten years.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=3650))]
    days: u16,
}

/// Creates the files. None of them may exist, unless they are to be renewed.
///
/// # Errors
/// [`Failure`] if one exists already, or cannot be written.
pub fn run(options: &CertsOptions) -> Result<(), Failure> {
    let CertsOptions {
        cluster,
        nodes,
        operators,
        hosts,
        directory,
        renew,
        days,
    } = options;
    let nodes = nodes.iter().map(|node| Holder::node(cluster, *node, hosts));
    let operators = operators.iter().map(|name| Holder::operator(name));
    let holders: Result<Vec<Holder>, Failure> = nodes.map(Ok).chain(operators).collect();
    let written = certify(&holders?, directory, *days, *renew)?;
    for path in written {
        say(format_args!("wrote {}", path.display()));
    }
    say(format_args!(
        "give each node its own two files and {}; keep {} off the servers",
        directory.join(AUTHORITY_PEM).display(),
        directory.join(AUTHORITY_KEY).display()
    ));
    Ok(())
}

/// Creates certificates for `nodes` of a cluster, and a CA if there is none. Returns the paths of
/// the new files.
///
/// # Errors
/// As [`run`].
pub fn make(
    cluster: &str,
    nodes: &[u64],
    directory: &Path,
    days: u16,
) -> Result<Vec<PathBuf>, Failure> {
    let holders = nodes.iter().map(|node| Holder::node(cluster, *node, &[]));
    certify(&holders.collect::<Vec<_>>(), directory, days, false)
}

fn certify(
    holders: &[Holder],
    directory: &Path,
    days: u16,
    renew: bool,
) -> Result<Vec<PathBuf>, Failure> {
    let cannot = || format!("cannot make the directory {}", directory.display());
    std::fs::create_dir_all(directory).or_fail(cannot)?;
    let paths = (directory.join(AUTHORITY_PEM), directory.join(AUTHORITY_KEY));
    let mut news = Vec::new();
    let authority = match (paths.0.exists(), paths.1.exists()) {
        (true, true) => {
            let read = |path: &Path| {
                std::fs::read_to_string(path).or_fail(|| format!("cannot read {}", path.display()))
            };
            Authority::of(&read(&paths.0)?, &read(&paths.1)?)
                .or_fail(|| format!("cannot use the CA in {}", directory.display()))?
        }
        (false, false) if renew => {
            let directory = directory.display();
            return Err(Failure::new(format!(
                "there is no CA in {directory}: renew the files where they were made"
            )));
        }
        (false, false) => {
            let (authority, pem, key) =
                Authority::found().or_fail(|| "cannot create the CA".into())?;
            news.push(New::public(paths.0, pem));
            news.push(New::secret(paths.1, key));
            authority
        }
        (has_certificate, _) => {
            let (there, missing) = match has_certificate {
                true => (paths.0, paths.1),
                false => (paths.1, paths.0),
            };
            return Err(Failure::new(format!(
                "{} exists and {} does not: provide both, or choose a different directory",
                there.display(),
                missing.display()
            )));
        }
    };
    for holder in holders {
        let path = |kind| directory.join(format!("{}.{kind}", holder.file));
        let holder = match renew {
            true => &holder.with_names_of(&path("pem")),
            false => holder,
        };
        let (pem, key) = authority
            .certify(holder, Validity::days(days.into()))
            .or_fail(|| format!("cannot issue a certificate for {}", holder.file))?;
        news.push(New::public(path("pem"), pem));
        news.push(New::secret(path("key"), key));
    }
    match renew {
        true => replace(&news)?,
        false => write_new(&news)?,
    }
    Ok(news.into_iter().map(|new| new.path).collect())
}

impl Holder {
    fn node(cluster: &str, node: u64, hosts: &[String]) -> Self {
        let mut holder = Self {
            file: format!("node-{node}"),
            names: vec![name_of(cluster, node)],
            is_server: true,
        };
        holder.add_names(LOCAL_HOSTS.map(str::to_owned));
        holder.add_names(hosts.iter().cloned());
        holder
    }

    fn add_names(&mut self, names: impl IntoIterator<Item = String>) {
        for name in names {
            if !self.names.contains(&name) {
                self.names.push(name);
            }
        }
    }

    /// The holder with the names of its present certificate, too, if there is one.
    fn with_names_of(&self, certificate: &Path) -> Self {
        let mut all = self.clone();
        let present = std::fs::read(certificate).ok();
        all.add_names(present.and_then(|pem| names_in(&pem)).unwrap_or_default());
        all
    }

    fn operator(name: &str) -> Result<Self, Failure> {
        let is_plain =
            |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '-';
        if name.is_empty()
            || name == "authority"
            || name.starts_with("node-")
            || !name.chars().all(is_plain)
        {
            return Err(Failure::new(format!(
                "{name:?} cannot be the name of an operator: use lowercase letters, digits and hyphens, for example alice"
            )));
        }
        Ok(Self {
            file: name.to_owned(),
            names: vec![name.to_owned()],
            is_server: false,
        })
    }
}

/// The section `[tls]` with the files of a node in `directory`.
pub fn section(directory: &Path, node: u64) -> TlsConfig {
    TlsConfig::new(
        directory.join(format!("node-{node}.pem")),
        directory.join(format!("node-{node}.key")),
        directory.join(AUTHORITY_PEM),
    )
}

/// The name that the other nodes expect.
fn name_of(cluster: &str, node: u64) -> String {
    NamePattern::default().name(NodeId::new(node), ClusterId::from_name(cluster))
}

/// The names of this machine for itself.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const AUTHORITY_PEM: &str = "authority.pem";
const AUTHORITY_KEY: &str = "authority.key";

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn keys_are_for_their_owner_alone_and_nothing_is_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let written = make("orders", &[1, 2], directory.path(), 30).unwrap();
        assert_eq!(written.len(), 6);
        for path in &written {
            let mode = path.metadata().unwrap().permissions().mode() & 0o777;
            if path.extension().is_some_and(|kind| kind == "key") {
                assert_eq!(mode, 0o600, "{}", path.display());
            }
        }
        let before = std::fs::read(directory.path().join("node-2.key")).unwrap();
        let error = make("orders", &[3, 2], directory.path(), 30).unwrap_err();
        assert!(error.to_string().contains("node-2.pem"), "{error}");
        let after = std::fs::read(directory.path().join("node-2.key")).unwrap();
        assert_eq!(before, after);
        let third = directory.path().join("node-3.key");
        assert!(!third.exists(), "all or nothing");
        // The same authority certifies a further node.
        let authority = std::fs::read(directory.path().join(AUTHORITY_PEM)).unwrap();
        assert_eq!(make("orders", &[3], directory.path(), 30).unwrap().len(), 2);
        let same = std::fs::read(directory.path().join(AUTHORITY_PEM)).unwrap();
        assert_eq!(authority, same);
        // Renewed, a node has other files of the same authority, for the same hosts.
        let hosts = ["db2.example.com", "10.0.0.2", "fd00::2"].map(str::to_owned);
        let named = [Holder::node("orders", 2, &hosts)];
        certify(&named, directory.path(), 30, true).unwrap();
        let holder = [Holder::node("orders", 2, &[])];
        assert_eq!(
            certify(&holder, directory.path(), 30, true).unwrap().len(),
            2
        );
        let pem = std::fs::read(directory.path().join("node-2.pem")).unwrap();
        assert_eq!(names_in(&pem).as_ref(), Some(&named[0].names));
        let renewed = directory.path().join("node-2.key");
        assert_ne!(std::fs::read(&renewed).unwrap(), before);
        assert_eq!(
            renewed.metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 8);
        std::fs::remove_file(directory.path().join(AUTHORITY_KEY)).unwrap();
        let error = make("orders", &[4], directory.path(), 30).unwrap_err();
        assert!(error.to_string().contains("authority.key"), "{error}");
    }

    #[test]
    fn an_operator_cannot_pass_for_a_node_or_leave_the_directory() {
        assert_eq!(Holder::operator("alice").unwrap().names, ["alice"]);
        for wrong in ["", "node-1", "authority", "../alice", "a.raft.internal"] {
            assert!(Holder::operator(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_certificate_names_its_node_and_its_cluster() {
        let name = name_of("orders", 7);
        assert!(name.starts_with("node-7."), "{name}");
        assert_ne!(name, name_of("other", 7));
    }
}
