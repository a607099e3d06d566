//! `certs`: creates a certificate authority (CA) for one cluster, issues and revokes certificates, and rotates the CA.
//!
//! ```text
//! authority.pem               the CA that every node trusts, and its revocation list: [tls] authorities
//! authority.key               signs certificates of further nodes: keep it off the servers
//! node-1.pem                  [tls] certificate of node 1
//! node-1.key                  [tls] key of node 1
//! alice.pem                   certificate of an operator, for `raftctl --cert`
//! alice.key                   its key
//! replaced_certificates.pem   certificates that were renewed and are still valid, for a later revocation
//! authority.old.key           during a rotation, the key of the CA that is being replaced
//! ```
//!
//! A certificate names its node and its cluster, in the form that the transports expect by default. So it
//! works for no other node and in no other cluster. Each is verified as a node verifies it, before anything is written.

mod directory;
mod files;
mod issue;
mod pem;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use raft_core::id::{ClusterId, NodeId};
use raft_transport_stream::tls::{NamePattern, TlsConfig};

use self::directory::{AUTHORITY_KEY, AUTHORITY_PEM, Directory, OLD_KEY};
use self::files::{NewFile, replace, write_new};
use self::issue::Holder;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::say;

/// The nodes and operators, and the directory for the files.
#[derive(Clone, Debug, Args)]
#[doc(hidden)]
pub struct CertsOptions {
    /// The cluster's name, as in the configuration of its nodes.
    #[arg(long, required_unless_present = "ca_step")]
    cluster: Option<String>,
    /// The node ids: 1,2,3.
    #[arg(
        long = "node",
        required_unless_present_any = ["operators", "ca_step"],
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
    /// Revoke all certificates of these nodes and operators, by a revocation list (CRL) in authority.pem. With
    /// --renew, they also get new ones.
    #[arg(long)]
    revoke: bool,
    /// Begin a rotation of the CA: create a new CA, which signs from now on. authority.pem then has both CAs.
    #[arg(long, group = "ca_step", conflicts_with_all = OF_HOLDERS)]
    rotate_ca: bool,
    /// Finish a rotation after all certificates were renewed: remove the old CA from authority.pem, and delete its key.
    #[arg(long, group = "ca_step", conflicts_with_all = OF_HOLDERS)]
    retire_ca: bool,
    /// How many days the certificates are valid. The CA certificate is valid for ten years.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=3650))]
    days: u16,
}

/// The options that concern nodes and operators.
const OF_HOLDERS: [&str; 6] = ["nodes", "operators", "hosts", "renew", "revoke", "days"];

/// Runs the `certs` command. No file is overwritten unless an option asks for it.
///
/// # Errors
/// [`Failure`] if a file already exists or cannot be written, or if a node would reject it.
#[doc(hidden)]
pub fn run(options: &CertsOptions) -> Result<(), Failure> {
    for path in options.write()? {
        say(format_args!("wrote {}", path.display()));
    }
    let file = |name| options.directory.join(name).display().to_string();
    let trusted = file(AUTHORITY_PEM);
    let key = file(AUTHORITY_KEY);
    let everywhere = format!("copy {trusted} to every node and client");
    let next = if options.rotate_ca {
        format!("{everywhere}. When all have loaded it, renew all certificates with --renew")
    } else if options.revoke && options.renew {
        format!("give each holder its own two files, and then {everywhere}")
    } else if options.revoke || options.retire_ca {
        everywhere
    } else {
        format!("give each node its own two files and {trusted}; keep {key} off the servers")
    };
    say(format_args!("{next}"));
    Ok(())
}

impl CertsOptions {
    /// Returns the paths of the files that were written.
    fn write(&self) -> Result<Vec<PathBuf>, Failure> {
        let path = &self.directory;
        let holders = self.holders()?;
        if !(self.renew || self.revoke || self.rotate_ca || self.retire_ca) {
            return certify(&holders, path, self.days);
        }

        let mut directory = Directory::open(path)?.ok_or_else(|| {
            let path = path.display();
            Failure::new(format!(
                "there is no CA in {path}: name the directory in which the files were made"
            ))
        })?;

        let mut files = Vec::new();
        if self.rotate_ca {
            files = directory.rotate()?;
        } else if self.retire_ca {
            files.push(directory.retire()?);
        } else {
            if self.revoke {
                files.push(directory.revoke(&holders)?);
            }
            if self.renew {
                files.extend(directory.renew(&holders, self.days)?);
            }
        }

        replace(&files)?;
        if self.retire_ca {
            let key = path.join(OLD_KEY);
            std::fs::remove_file(&key).or_fail(|| format!("cannot delete {}", key.display()))?;
        }
        Ok(paths(files))
    }

    fn holders(&self) -> Result<Vec<Holder>, Failure> {
        let cluster = self.cluster.as_deref().unwrap_or_default();
        let nodes = BTreeSet::from_iter(&self.nodes).into_iter();
        let nodes = nodes.map(|node| Ok(Holder::node(cluster, *node, &self.hosts)));
        let operators = BTreeSet::from_iter(&self.operators).into_iter();
        nodes
            .chain(operators.map(|name| Holder::operator(name)))
            .collect()
    }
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
    certify(&holders.collect::<Vec<_>>(), directory, days)
}

fn certify(holders: &[Holder], path: &Path, days: u16) -> Result<Vec<PathBuf>, Failure> {
    let cannot = || format!("cannot make the directory {}", path.display());
    std::fs::create_dir_all(path).or_fail(cannot)?;
    let (directory, mut files) = match Directory::open(path)? {
        Some(directory) => (directory, Vec::new()),
        None => Directory::create(path)?,
    };
    files.extend(directory.certify(holders, days)?);
    write_new(&files)?;
    Ok(paths(files))
}

fn paths(files: Vec<NewFile>) -> Vec<PathBuf> {
    files.into_iter().map(|file| file.path).collect()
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

/// The `[tls]` settings that refer to a node's files in `directory`.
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

/// The loopback names and addresses.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use clap::Parser;
    use raft_transport_stream::tls::{Credentials, verify_chain};
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, GeneralSubtree, IsCa, KeyPair,
        NameConstraints, date_time_ymd,
    };

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: CertsOptions,
    }

    /// Returns the number of files written, or the error.
    fn certs(directory: &Path, line: &str) -> Result<usize, String> {
        let start = "certs --cluster orders --directory".split(' ');
        let words = start.chain(directory.to_str()).chain(line.split(' '));
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        let written = line.options.write().map_err(|error| error.to_string())?;
        Ok(written.len())
    }

    fn read(directory: &Path, file: &str) -> String {
        std::fs::read_to_string(directory.join(file)).unwrap()
    }

    /// Why a node would reject this certificate. Empty if it would not.
    fn rejection(directory: &Path, certificate: &str) -> String {
        let trusted = read(directory, AUTHORITY_PEM);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap();
        match verify_chain((directory, certificate), (directory, &trusted), false, now) {
            Ok(()) => String::new(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn a_revocation_covers_every_certificate_of_its_holder_and_keeps_earlier_revocations() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        certs(at, "--node 1,2,2 --operator ann").unwrap();
        let mut revoked = vec![read(at, "ann.pem"), read(at, "node-2.pem")];
        let kept = read(at, "node-1.pem");
        certs(at, "--node 1 --operator ann --renew").unwrap();
        revoked.push(read(at, "ann.pem"));
        assert_eq!(certs(at, "--operator ann --revoke"), Ok(1));
        certs(at, "--node 2 --revoke --renew").unwrap();
        certs(at, "--operator ann --revoke").unwrap();
        for certificate in revoked {
            assert!(rejection(at, &certificate).contains("it is revoked"));
        }
        assert_eq!(rejection(at, &kept), "");
        for node in [1, 2] {
            Credentials::load(section(at, node))
                .unwrap()
                .verify()
                .unwrap();
        }
        // Programs that read only the first list must see all revocations.
        assert_eq!(read(at, AUTHORITY_PEM).matches("BEGIN X509 CRL").count(), 1);
        let error = certs(at, "--operator anne --revoke").unwrap_err();
        assert!(error.contains("anne.pem"), "{error}");
    }

    #[test]
    fn a_revocation_keeps_a_list_that_was_appended_without_a_line_break() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        certs(at, "--operator ann,bob").unwrap();
        certs(at, "--operator ann --revoke").unwrap();
        let joined = read(at, AUTHORITY_PEM).replace("\n-----BEGIN X509", "-----BEGIN X509");
        std::fs::write(at.join(AUTHORITY_PEM), joined).unwrap();
        assert!(rejection(at, &read(at, "ann.pem")).contains("it is revoked"));

        certs(at, "--operator bob --revoke").unwrap();

        for file in ["ann.pem", "bob.pem"] {
            assert!(rejection(at, &read(at, file)).contains("it is revoked"));
        }
    }

    #[test]
    fn the_old_ca_is_retired_only_when_no_certificate_needs_it() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        let fails = |line, text| {
            let error = certs(at, line).unwrap_err();
            assert!(error.contains(text), "{error}");
        };
        fails("--rotate-ca", "there is no CA");
        certs(at, "--node 1,2 --operator ann").unwrap();
        let old = read(at, "node-1.pem");
        fails("--retire-ca", "no rotation is in progress");
        fails("--rotate-ca --node 1", "cannot be used with");
        // An interrupted attempt leaves this copy.
        std::fs::copy(at.join(AUTHORITY_KEY), at.join(OLD_KEY)).unwrap();
        certs(at, "--rotate-ca").unwrap();
        fails("--rotate-ca", "a rotation is in progress");
        certs(at, "--node 1,2 --renew").unwrap();
        fails("--retire-ca", "ann.pem");
        certs(at, "--node 2 --operator ann --revoke").unwrap();
        for file in ["ann.pem", "node-2.pem"] {
            assert!(rejection(at, &read(at, file)).contains("it is revoked"));
        }
        assert_eq!(rejection(at, &old), "");
        certs(at, "--retire-ca").unwrap();
        assert!(rejection(at, &old).contains("no CA in"));
        assert!(rejection(at, &read(at, "node-2.pem")).contains("it is revoked"));
        assert_eq!(rejection(at, &read(at, "node-1.pem")), "");
        assert!(!at.join(OLD_KEY).exists());
    }

    #[test]
    fn nothing_is_written_with_a_ca_whose_certificates_would_be_rejected() {
        let outcome = |change: fn(&mut CertificateParams), has_own_key: bool| {
            let directory = tempfile::tempdir().unwrap();
            let at = directory.path();
            let key = KeyPair::generate().unwrap();
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            change(&mut params);

            let certificate = params.self_signed(&key).unwrap();
            std::fs::write(at.join(AUTHORITY_PEM), certificate.pem()).unwrap();
            let other = KeyPair::generate().unwrap();
            let key = if has_own_key { key } else { other };
            std::fs::write(at.join(AUTHORITY_KEY), key.serialize_pem()).unwrap();

            let outcome = certs(at, "--node 1");
            assert_eq!(at.join("node-1.pem").exists(), outcome.is_ok());
            if outcome.is_ok() {
                certs(at, "--node 1 --revoke").unwrap();
                assert!(rejection(at, &read(at, "node-1.pem")).contains("it is revoked"));
            }
            format!("{outcome:?}")
        };

        // The object identifier of a common name, so that the name has that attribute twice.
        let twice = |params: &mut CertificateParams| {
            params
                .distinguished_name
                .push(DnType::CustomDnType(vec![2, 5, 4, 3]), "again");
        };
        let restricted = |params: &mut CertificateParams| {
            params.name_constraints = Some(NameConstraints {
                permitted_subtrees: vec![GeneralSubtree::DnsName("example.com".into())],
                excluded_subtrees: Vec::new(),
            });
        };
        let expired = |params: &mut CertificateParams| params.not_after = date_time_ymd(2002, 1, 1);

        for (outcome, expected) in [
            (outcome(|_| {}, true), "Ok(2)"),
            (outcome(|_| {}, false), "is not the key of"),
            (outcome(twice, true), "Ok(2)"),
            (outcome(restricted, true), "nodes would reject"),
            (outcome(expired, true), "has expired"),
            (
                outcome(|params| params.is_ca = IsCa::ExplicitNoCa, true),
                "does not allow it to sign",
            ),
        ] {
            assert!(outcome.contains(expected), "{outcome}");
        }
    }

    #[test]
    fn keys_are_for_their_owner_alone_and_nothing_is_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;

        let written = make("orders", &[1, 2], at, 30).unwrap();
        assert_eq!(written.len(), 6);
        for path in &written {
            if path.extension().is_some_and(|kind| kind == "key") {
                assert_eq!(mode(path), 0o600, "{}", path.display());
            }
        }

        let before = read(at, "node-2.key");
        let error = make("orders", &[3, 2], at, 30).unwrap_err();
        assert!(error.to_string().contains("node-2.pem"), "{error}");
        assert_eq!(read(at, "node-2.key"), before);
        assert!(!at.join("node-3.key").exists(), "all or nothing");

        // The same authority certifies a further node.
        let authority = read(at, AUTHORITY_PEM);
        assert_eq!(make("orders", &[3], at, 30).unwrap().len(), 2);
        assert_eq!(read(at, AUTHORITY_PEM), authority);

        // Renewed, a node has other files of the same authority, for the same hosts.
        let hosts = ["db2.example.com", "10.0.0.2", "fd00::2"].map(str::to_owned);
        certs(at, &format!("--node 2 --renew --host {}", hosts.join(","))).unwrap();
        assert_eq!(certs(at, "--node 2 --renew"), Ok(3));
        let names = pem::read(&at.join("node-2.pem")).unwrap().unwrap()[0].names();
        assert_eq!(names, Some(Holder::node("orders", 2, &hosts).names));
        assert_ne!(read(at, "node-2.key"), before);
        assert_eq!(mode(&at.join("node-2.key")), 0o600);
        assert_eq!(std::fs::read_dir(at).unwrap().count(), 9);

        std::fs::remove_file(at.join(AUTHORITY_KEY)).unwrap();
        let error = make("orders", &[4], at, 30).unwrap_err();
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
