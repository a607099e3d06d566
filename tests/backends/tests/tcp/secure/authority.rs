//! CAs, certificates and files for tests.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::id::{ClusterId, NodeId};
use raft_core::units::HumanDuration;
use raft_transport_stream::tls::{Credentials, NamePattern, TlsConfig};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::ClientConfig;
use tempfile::TempDir;

/// An authority that issues certificates.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(crate) pem: String,
    /// The certificates that follow one that this authority has issued.
    intermediates: String,
}

/// A certificate with its key, as PEM.
pub(crate) struct Issued {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let (params, key) = (Self::params(name), KeyPair::generate().unwrap());
        Self {
            pem: params.self_signed(&key).unwrap().pem(),
            issuer: Issuer::new(params, key),
            intermediates: String::new(),
        }
    }

    /// An intermediate authority below this one.
    pub(crate) fn intermediate(
        &self,
        name: &str,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Self {
        let (mut params, key) = (Self::params(name), KeyPair::generate().unwrap());
        change(&mut params);
        let pem = params.signed_by(&key, &self.issuer).unwrap().pem();
        Self {
            intermediates: format!("{pem}{}", self.intermediates),
            issuer: Issuer::new(params, key),
            pem,
        }
    }

    fn params(name: &str) -> CertificateParams {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params
    }

    /// A certificate that names these nodes, usable by both ends.
    pub(crate) fn issue(&self, names: &[&str]) -> Issued {
        self.issue_with(names, |_| {})
    }

    pub(crate) fn issue_with(
        &self,
        names: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Issued {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        Issued {
            certificate: certificate + &self.intermediates,
            key: key.serialize_pem(),
        }
    }

    /// A revocation list with these serial numbers.
    pub(crate) fn revoke(&self, serials: &[u64]) -> String {
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2020, 2, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).unwrap().pem().unwrap()
    }
}

/// The files of one node.
pub(crate) struct Files {
    dir: TempDir,
}

impl Files {
    pub(crate) fn new(issued: &Issued, authorities: &str) -> Self {
        let files = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        files.put(issued);
        files.trust(authorities);
        files
    }

    pub(crate) fn put(&self, issued: &Issued) {
        self.write("node.pem", &issued.certificate);
        self.write("node.key", &issued.key);
    }

    pub(crate) fn trust(&self, authorities: &str) {
        self.write("authorities.pem", authorities);
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The TLS settings of a client with these files.
    pub(crate) fn client(&self) -> ClientConfig {
        ClientConfig::clone(&Credentials::load(self.config()).unwrap().current().client)
    }

    /// Writes a revocation list, and returns settings that name it.
    pub(crate) fn config_with_revocations(&self, list: &str) -> TlsConfig {
        self.write("revoked.pem", list);
        let mut config = self.config();
        config.revocations = Some(self.path("revoked.pem"));
        config
    }

    /// Settings with which the files are read only when the test asks for it, and connections are
    /// replaced at once.
    pub(crate) fn config(&self) -> TlsConfig {
        let path = |name| self.path(name);
        let mut config =
            TlsConfig::new(path("node.pem"), path("node.key"), path("authorities.pem"));
        config.poll = HumanDuration::from_millis(0);
        config.renew_within = HumanDuration::from_millis(1);
        config
    }
}

/// Gives a certificate this serial number.
pub(crate) fn serial(number: u64) -> impl FnOnce(&mut CertificateParams) {
    move |params| params.serial_number = Some(SerialNumber::from(number))
}

/// Makes a certificate valid for this time from now on.
pub(crate) fn valid_for(time: Duration) -> impl FnOnce(&mut CertificateParams) {
    move |params| {
        params.not_before = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap();
        params.not_after = params.not_before + time;
    }
}

/// The name of a node of the cluster `test`, by the default pattern.
pub(crate) fn name(node: u64) -> String {
    name_in("test", node)
}

pub(crate) fn name_in(cluster: &str, node: u64) -> String {
    NamePattern::default().name(NodeId::new(node), ClusterId::from_name(cluster))
}

/// The files of a node whose name does not contain its cluster, from one authority for all. For
/// tests that are not about certificates.
pub(crate) fn any_cluster(node: NodeId) -> TlsConfig {
    static AUTHORITY: OnceLock<Authority> = OnceLock::new();
    static WRITTEN: Mutex<()> = Mutex::new(());
    let authority = AUTHORITY.get_or_init(|| Authority::new("all tests"));
    let pattern = "node-{node}.raft.test";
    // The content of a static is never dropped, so it is in the target directory and not in that of
    // the system.
    static DIRECTORY: OnceLock<TempDir> = OnceLock::new();
    let dir = DIRECTORY.get_or_init(|| tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
    let path = |name: &str| dir.path().join(format!("{node}-{name}"));
    let mut config = TlsConfig::new(path("node.pem"), path("node.key"), path("authorities.pem"));
    config.names = pattern.parse().unwrap();
    config.poll = HumanDuration::from_millis(0);
    let _alone = WRITTEN.lock();
    if !config.key.exists() {
        let issued = authority.issue(&[&config.names.name(node, ClusterId::new(0))]);
        std::fs::write(&config.authorities, &authority.pem).unwrap();
        std::fs::write(&config.certificate, issued.certificate).unwrap();
        std::fs::write(&config.key, issued.key).unwrap();
    }
    config
}

/// The TLS settings of a node with the files of [`any_cluster`], and the name that it expects of
/// `called`.
pub(crate) fn dialing(caller: Identity, called: NodeId) -> (ClientConfig, String) {
    let tls = any_cluster(caller.node);
    let name = tls.names.name(called, caller.cluster);
    let credentials = Credentials::load(tls).unwrap();
    (ClientConfig::clone(&credentials.current().client), name)
}
