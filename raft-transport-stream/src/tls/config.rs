//! The sources of a node's certificate and of the CAs that it trusts: files, or a secret.

use std::path::{Path, PathBuf};

use raft_core::units::HumanDuration;
use serde::{Deserialize, Serialize};

use super::names::NamePattern;
use super::readers::Readers;
use super::secret::SecretText;

/// The settings of TLS: three PEM files, or [one secret](Self::from_secret_file) for the whole
/// cluster. Unknown names are rejected.
///
/// To move from a secret to certificates, add `authorities` on every node, then `certificate` and
/// `key`, and then remove the secret. A node trusts all that it is given, and presents the
/// certificate if it has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Keys")]
#[non_exhaustive]
#[doc(alias = "mTLS")]
pub struct TlsConfig {
    /// This node's certificate, followed by its intermediate certificates, if any. Empty if it is
    /// derived from the secret.
    #[serde(skip_serializing_if = "is_unset")]
    pub certificate: PathBuf,
    /// The private key of the certificate (PKCS#8, PKCS#1 or SEC1). Empty if it is derived from the
    /// secret.
    #[serde(skip_serializing_if = "is_unset")]
    pub key: PathBuf,
    /// The certificates of the trusted CAs. To rotate the CA, list the old and the new one until
    /// every node has a certificate of the new. The file may also contain revocation lists. Empty
    /// if only the secret is trusted.
    #[serde(skip_serializing_if = "is_unset")]
    #[doc(alias = "ca", alias = "ca_file")]
    pub authorities: PathBuf,
    /// The file with the cluster's secret. Default none. See [`Self::from_secret_file`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) secret: Option<SecretText>,
    /// Certificate revocation lists (CRLs), signed by their CAs. Default none. A CA without a list
    /// has revoked nothing. A list applies even after it has expired, and revoking an intermediate
    /// CA revokes everything below it.
    #[doc(alias = "crl")]
    pub revocations: Option<PathBuf>,
    /// The names of nodes in certificates. Default `node-{node}.{cluster}.raft.internal`.
    pub names: NamePattern,
    /// The interval at which the files are checked. They are reloaded if they have changed. Default
    /// 60 s: soon enough for certificates that are valid for days. Zero: only when the program asks
    /// for it.
    pub poll: HumanDuration,
    /// The time within which all connections are replaced after new certificates were read. Default
    /// 10 s: withdrawn trust ends soon, and not all connections are made at once.
    pub renew_within: HumanDuration,
    #[serde(skip)]
    pub(super) readers: Readers,
}

/// A [`TlsConfig`] as it is written. Which keys it needs depends on the others.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "struct TlsConfig")]
struct Keys {
    #[serde(default)]
    certificate: PathBuf,
    #[serde(default)]
    key: PathBuf,
    #[serde(default)]
    authorities: PathBuf,
    secret_file: Option<PathBuf>,
    secret: Option<SecretText>,
    revocations: Option<PathBuf>,
    #[serde(default)]
    names: NamePattern,
    #[serde(default = "poll")]
    poll: HumanDuration,
    #[serde(default = "renew_within")]
    renew_within: HumanDuration,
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
            secret_file: None,
            secret: None,
            revocations: None,
            names: NamePattern::default(),
            poll: poll(),
            renew_within: renew_within(),
            readers: Readers::default(),
        }
    }

    /// Uses the cluster's secret in this file in place of certificates. Any holder of the secret
    /// can act as any node.
    ///
    /// A secret has at least 32 ASCII characters, and must be random:
    /// `head -c 32 /dev/urandom | base64` makes one. White space around it is ignored. The file is
    /// checked when it is [loaded](super::Credentials::load), and reloaded as certificates are. A
    /// line that begins with `#` is a comment, unless it is the only line. The path of an existing
    /// file and an unexpanded placeholder, such as `${NAME}`, are rejected unless a real secret
    /// stands beside them.
    ///
    /// During a rotation the file has a secret on each line. A node trusts all of them, and
    /// authenticates with the first. So take three steps, each on all nodes: append the new secret,
    /// move it to the front, and remove the old one.
    #[doc(alias = "psk", alias = "pre-shared key")]
    pub fn from_secret_file(path: impl Into<PathBuf>) -> Self {
        Self {
            secret_file: Some(path.into()),
            ..Self::new("", "", "")
        }
    }

    /// As [`Self::from_secret_file`], with the text itself, such as the value of an environment
    /// variable. In a configuration, this is the key `secret`, which may be a list. `Debug` hides
    /// the secret, but `Serialize` writes it.
    pub fn from_secret(secret: impl Into<String>) -> Self {
        Self {
            secret: Some(SecretText(secret.into())),
            ..Self::new("", "", "")
        }
    }

    /// Whether there is a secret, in a file or as a text.
    #[doc(hidden)]
    pub fn has_secret(&self) -> bool {
        self.secret.is_some() || self.secret_file.is_some()
    }

    /// If the secret is in a file that has changed, reloads all credentials that were loaded from
    /// this value or from a clone. May block. Each logs its result, and keeps the current secret
    /// after a failure.
    #[doc(hidden)]
    pub fn reload_secret_file(&self) {
        if self.secret_file.is_some() {
            self.readers.read_again();
        }
    }

    /// The paths that are set.
    #[doc(hidden)]
    pub fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.certificate, &mut self.key, &mut self.authorities]
            .into_iter()
            .filter(|path| !is_unset(path))
            .chain(&mut self.secret_file)
            .chain(&mut self.revocations)
    }

    /// Whether the node's certificate comes from the secret.
    pub(super) fn issues_certificate(&self) -> bool {
        self.has_secret() && is_unset(&self.certificate)
    }

    /// Whether no CA is trusted but that of the secret.
    pub(super) fn trusts_only_secret(&self) -> bool {
        self.has_secret() && is_unset(&self.authorities)
    }

    /// Checks that the keys fit together.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.secret.is_some() && self.secret_file.is_some() {
            return Err("`secret` and `secret_file` are both set: remove one".into());
        }

        let needs_all = !self.issues_certificate() || !is_unset(&self.key);
        let files = [
            ("certificate", &self.certificate, needs_all),
            ("key", &self.key, needs_all),
            (
                "authorities",
                &self.authorities,
                needs_all || self.revocations.is_some(),
            ),
        ];
        let missing = files
            .into_iter()
            .find(|(_, path, is_needed)| *is_needed && is_unset(path));
        match missing {
            Some((name, ..)) => Err(format!(
                "missing field `{name}`: TLS needs `certificate`, `key` and `authorities`, or only `secret_file` or `secret`"
            )),
            None => Ok(()),
        }
    }
}

impl TryFrom<Keys> for TlsConfig {
    type Error = String;

    fn try_from(keys: Keys) -> Result<Self, String> {
        let config = Self {
            certificate: keys.certificate,
            key: keys.key,
            authorities: keys.authorities,
            secret_file: keys.secret_file,
            secret: keys.secret,
            revocations: keys.revocations,
            names: keys.names,
            poll: keys.poll,
            renew_within: keys.renew_within,
            readers: Readers::default(),
        };
        config.check()?;
        Ok(config)
    }
}

fn is_unset(path: &Path) -> bool {
    path.as_os_str().is_empty()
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
    fn three_files_are_enough_and_unknown_names_are_rejected() {
        let text = r#"{"certificate": "a.pem", "key": "a.key", "authorities": "ca.pem"}"#;
        let config: TlsConfig = serde_json::from_str(text).unwrap();
        assert_eq!(config, TlsConfig::new("a.pem", "a.key", "ca.pem"));
        let wrong = text.replace("authorities", "authority");
        let error = serde_json::from_str::<TlsConfig>(&wrong).unwrap_err();
        assert!(error.to_string().contains("unknown field"), "{error}");
    }

    #[test]
    fn a_secret_needs_no_file_but_a_certificate_needs_all() {
        let read = |keys: &str| serde_json::from_str::<TlsConfig>(&format!("{{{keys}}}"));
        assert_eq!(
            read(r#""secret_file": "s""#).unwrap(),
            TlsConfig::from_secret_file("s")
        );
        assert_eq!(
            read(r#""secret": ["a", "b"]"#).unwrap(),
            TlsConfig::from_secret("a\nb")
        );
        assert!(read(r#""secret": "a", "authorities": "ca.pem""#).is_ok());

        for (keys, expected) in [
            ("", "missing field `certificate`"),
            (
                r#""certificate": "c", "authorities": "a""#,
                "missing field `key`",
            ),
            (
                r#""secret": "s", "key": "k""#,
                "missing field `certificate`",
            ),
            (
                r#""secret": "s", "certificate": "c", "key": "k""#,
                "missing field `authorities`",
            ),
            (
                r#""secret": "s", "revocations": "r""#,
                "missing field `authorities`",
            ),
            (r#""secret": "s", "secret_file": "f""#, "remove one"),
        ] {
            let error = read(keys).unwrap_err().to_string();
            assert!(error.contains(expected), "{keys}: {error}");
        }
    }

    #[test]
    fn a_secret_is_written_back_but_never_shown() {
        let config = TlsConfig::from_secret("987654");
        let written = serde_json::to_string(&config).unwrap();
        assert_eq!(serde_json::from_str::<TlsConfig>(&written).unwrap(), config);

        let error = serde_json::from_str::<TlsConfig>(r#"{"secret": 987654}"#).unwrap_err();
        assert!(!format!("{config:?} {error}").contains("987654"));
    }
}
