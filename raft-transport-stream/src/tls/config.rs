//! The files with a node's certificate and the CAs that it trusts.

use std::path::PathBuf;

use raft_core::units::HumanDuration;
use serde::{Deserialize, Serialize};

use super::names::NamePattern;

/// The files for TLS. All of them are PEM. Unknown names are rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[doc(alias = "mTLS")]
pub struct TlsConfig {
    /// This node's certificate, followed by its intermediate certificates, if any.
    pub certificate: PathBuf,
    /// The private key of the certificate (PKCS#8, PKCS#1 or SEC1).
    pub key: PathBuf,
    /// The certificates of the trusted CAs. To rotate the CA, list the old and the new one
    /// until every node has a certificate of the new. The file may also contain revocation lists.
    #[doc(alias = "ca", alias = "ca_file")]
    pub authorities: PathBuf,
    /// Certificate revocation lists (CRLs), signed by their CAs. Default none. A CA without
    /// a list has revoked nothing. Every list counts, also after its date, and revoking an intermediate CA revokes
    /// everything below it.
    #[serde(default)]
    #[doc(alias = "crl")]
    pub revocations: Option<PathBuf>,
    /// The names of nodes in certificates. Default `node-{node}.{cluster}.raft.internal`.
    #[serde(default)]
    pub names: NamePattern,
    /// The interval at which the files are checked. They are reloaded if they have changed. Default 60 s:
    /// soon enough for certificates that are valid for days. Zero: only when the program asks for it.
    #[serde(default = "poll")]
    pub poll: HumanDuration,
    /// The time within which all connections are replaced after new certificates were read. Default 10 s:
    /// withdrawn trust ends soon, and not all connections are made at once.
    #[serde(default = "renew_within")]
    pub renew_within: HumanDuration,
}

impl TlsConfig {
    /// Uses these files, and the defaults.
    pub fn new(
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        authorities: impl Into<PathBuf>,
    ) -> Self {
        Self {
            certificate: certificate.into(),
            key: key.into(),
            authorities: authorities.into(),
            revocations: None,
            names: NamePattern::default(),
            poll: poll(),
            renew_within: renew_within(),
        }
    }
}

fn poll() -> HumanDuration {
    HumanDuration::from_millis(60_000)
}

fn renew_within() -> HumanDuration {
    HumanDuration::from_millis(10_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_files_are_enough_and_unknown_names_are_refused() {
        let text = r#"{"certificate": "a.pem", "key": "a.key", "authorities": "ca.pem"}"#;
        let config: TlsConfig = serde_json::from_str(text).unwrap();
        assert_eq!(config, TlsConfig::new("a.pem", "a.key", "ca.pem"));
        let wrong = text.replace("authorities", "authority");
        let error = serde_json::from_str::<TlsConfig>(&wrong).unwrap_err();
        assert!(error.to_string().contains("unknown field"), "{error}");
    }
}
