//! Derives a CA and its certificates from a cluster's secret, so that a cluster gets mTLS without
//! any certificate files. Every key comes from the secret by HKDF, so all nodes compute the same
//! CA.
//!
//! Nodes of different releases must derive the same CA, so this is a format: see
//! `docs/internals/compatibility.md`.

use ring::hkdf::{HKDF_SHA256, Prk, Salt};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use webpki::EndEntityCert;

use super::x509::{self, Subject};

/// The CA of one secret.
#[derive(Clone)]
pub(super) struct Issuer(Prk);

/// The name in the certificate of a secret holder that is not a node, such as `raftctl`.
pub(super) const HOLDER: &str = "secret-holder.raft.internal";

const SALT: &[u8] = b"raft cluster secret 1";
/// It has a space, so no DNS name gives the same key.
const AUTHORITY: &str = "certificate authority";

impl Issuer {
    pub(super) fn new(secret: &str) -> Self {
        Self(Salt::new(HKDF_SHA256, SALT).extract(secret.as_bytes()))
    }

    /// The CA's own certificate.
    pub(super) fn authority(&self) -> CertificateDer<'static> {
        x509::certificate(Subject::Authority, &self.key_pair(AUTHORITY))
    }

    /// A certificate for `name` and its `aliases`, with its key. Both are the same each time.
    pub(super) fn issue(
        &self,
        name: &str,
        aliases: &[&str],
    ) -> (CertificateDer<'static>, PrivateKeyDer<'static>) {
        let key = self.key_pair(name);
        let subject = Subject::Leaf {
            names: &[&[name], aliases].concat(),
            public_key: key.public_key().as_ref(),
        };

        let certificate = x509::certificate(subject, &self.key_pair(AUTHORITY));
        let key = PrivatePkcs8KeyDer::from(x509::private_key(&self.seed(name)));
        (certificate, key.into())
    }

    /// Whether a certificate has the key of [`HOLDER`]. Any CA could issue that name, but none has
    /// that key.
    pub(super) fn is_of_holder(&self, certificate: &CertificateDer<'_>) -> bool {
        let expected = x509::public_key_info(self.key_pair(HOLDER).public_key().as_ref());
        EndEntityCert::try_from(certificate)
            .is_ok_and(|parsed| parsed.subject_public_key_info().as_ref() == expected)
    }

    fn key_pair(&self, name: &str) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.seed(name)).expect("any 32 bytes are a seed")
    }

    fn seed(&self, name: &str) -> [u8; 32] {
        let mut seed = [0; 32];
        self.0
            .expand(&[name.as_bytes()], HKDF_SHA256)
            .and_then(|output| output.fill(&mut seed))
            .expect("the seed has the length of the hash");
        seed
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use raft_core::id::{ClusterId, NodeId};
    use rustls::pki_types::UnixTime;
    use webpki::{ALL_VERIFICATION_ALGS, KeyUsage, anchor_from_trusted_cert};

    use super::*;
    use crate::tls::NamePattern;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    /// The certificates that follow from [`SECRET`].
    struct Derived {
        authority: CertificateDer<'static>,
        node: CertificateDer<'static>,
        holder: CertificateDer<'static>,
    }

    impl Derived {
        fn now() -> Self {
            let issuer = Issuer::new(SECRET);
            Self {
                authority: issuer.authority(),
                node: issuer.issue(&name_of_node(), &[]).0,
                holder: issuer.issue(HOLDER, &[]).0,
            }
        }

        fn released() -> Self {
            let folder =
                Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/7afa7a5-secret");
            let read = |name| fs::read(folder.join(name)).unwrap().into();
            Self {
                authority: read("authority.der"),
                node: read("node.der"),
                holder: read("holder.der"),
            }
        }

        fn assert_trusts(&self, other: &Self) {
            let anchors = [anchor_from_trusted_cert(&self.authority).unwrap()];
            let time = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_800_000_000));

            for (certificate, usage) in [
                (&other.node, KeyUsage::server_auth()),
                (&other.node, KeyUsage::client_auth()),
                (&other.holder, KeyUsage::client_auth()),
            ] {
                EndEntityCert::try_from(certificate)
                    .unwrap()
                    .verify_for_usage(
                        ALL_VERIFICATION_ALGS,
                        &anchors,
                        &[],
                        time,
                        usage,
                        None,
                        None,
                    )
                    .unwrap();
            }
        }
    }

    fn name_of_node() -> String {
        NamePattern::default().name(NodeId::new(1), ClusterId::from_name("fixture"))
    }

    /// A rolling upgrade needs both directions.
    #[test]
    fn this_build_and_the_first_release_with_secrets_trust_each_others_certificates() {
        let (now, released) = (Derived::now(), Derived::released());
        now.assert_trusts(&released);
        released.assert_trusts(&now);

        assert!(Issuer::new(SECRET).is_of_holder(&released.holder));
        EndEntityCert::try_from(&released.node)
            .unwrap()
            .verify_is_valid_for_subject_name(&name_of_node().try_into().unwrap())
            .unwrap();
    }

    #[test]
    #[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
    fn fixtures_are_written() {
        let out = std::env::var("FIXTURES").expect("FIXTURES names the directory to write");
        let folder = Path::new(&out).join("secret");
        fs::create_dir(&folder).unwrap();

        let derived = Derived::now();
        fs::write(folder.join("authority.der"), derived.authority).unwrap();
        fs::write(folder.join("node.der"), derived.node).unwrap();
        fs::write(folder.join("holder.der"), derived.holder).unwrap();
    }

    /// The values were computed with OpenSSL. If this fails, nodes of different releases reject
    /// each other.
    #[test]
    fn the_derivation_is_that_of_the_first_release_with_secrets() {
        let issuer = Issuer::new(SECRET);
        let public_key = |name| x509::hex(issuer.key_pair(name).public_key().as_ref());
        assert_eq!(
            public_key(AUTHORITY),
            "6eae59002a25c312d72696f1c7c032fc55cef17ba63f0ecdd37f0392c37e4985"
        );
        assert_eq!(
            public_key(HOLDER),
            "f7a31cd0e92e6529185b1ccf7c16dd8b0fe08c41e784fa6c392e886976b1cc0d"
        );

        let (certificate, _) = issuer.issue(HOLDER, &[]);
        let parsed = EndEntityCert::try_from(&certificate).unwrap();
        assert_eq!(
            parsed.issuer(),
            b"\x31\x25\x30\x23\x06\x03\x55\x04\x03\x0c\x1craft secret 6eae59002a25c312"
        );
    }

    #[test]
    fn only_the_key_tells_a_holder() {
        let issuer = Issuer::new("one");
        assert!(issuer.is_of_holder(&issuer.issue(HOLDER, &[]).0));
        assert!(!issuer.is_of_holder(&issuer.issue("node-1.example", &[HOLDER]).0));
        assert!(!issuer.is_of_holder(&Issuer::new("two").issue(HOLDER, &[]).0));
    }
}
