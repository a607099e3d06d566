//! One secret in place of certificates, with nothing but a `TlsConfig`.

use std::fs;
use std::path::PathBuf;

use raft_core::units::HumanDuration;
use raft_transport_stream::AuthFailure;
use raft_transport_stream::tls::{Credentials, TlsConfig};
use tempfile::TempDir;

use super::authority::{Authority, Files, name};
use super::kind::{Carrier, TransportConfig};
use super::{End, Setup};

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";

fn node_of(cluster: &'static str, id: u64, tls: TlsConfig) -> End {
    let setup = Setup::with(|it| it.cluster = cluster);
    End::over(id, setup, |listen, config, _| {
        Carrier::bind(listen, config, tls)
    })
}

fn node(id: u64, tls: TlsConfig) -> End {
    node_of("test", id, tls)
}

struct SecretFile(TempDir);

impl SecretFile {
    fn new(secrets: &[&str]) -> Self {
        let file = Self(tempfile::tempdir().unwrap());
        file.write(secrets);
        file
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("secret")
    }

    fn write(&self, secrets: &[&str]) {
        fs::write(self.path(), secrets.join("\n") + "\n").unwrap();
    }

    /// The file is read only when the test asks for it, and connections are replaced at once.
    fn config(&self) -> TlsConfig {
        let mut config = TlsConfig::from_secret_file(self.path());
        config.poll = HumanDuration::from_millis(0);
        config.renew_within = HumanDuration::from_millis(1);
        config
    }
}

#[tokio::test]
async fn nodes_with_the_same_secret_reach_each_other_whether_it_is_in_a_file_or_not() {
    let file = SecretFile::new(&[OLD]);
    let mut one = node(1, file.config());
    let mut two = node(u64::MAX, TlsConfig::from_secret(OLD));

    one.reaches(&mut two, 1).await;
    two.reaches(&mut one, 2).await;
    assert_eq!(Credentials::load(file.config()).unwrap().validity(), None);
}

#[tokio::test]
async fn a_node_with_a_different_secret_or_cluster_name_is_rejected() {
    for (cluster, secret, reason) in [
        ("test", NEW, AuthFailure::UnknownAuthority),
        ("other", OLD, AuthFailure::Misnamed),
    ] {
        let one = node(1, TlsConfig::from_secret(OLD));
        let two = node_of(cluster, 2, TlsConfig::from_secret(secret));

        one.beat(&two.peer(), 1);
        one.distrusts(reason).await;
        assert_eq!(two.transport.stats().messages_received, 0);
    }
}

#[tokio::test]
async fn a_dialer_that_trusts_the_secret_but_proves_a_different_one_is_rejected() {
    let one = node(1, TlsConfig::from_secret(format!("{NEW}\n{OLD}")));
    let two = node(2, TlsConfig::from_secret(OLD));

    one.beat(&two.peer(), 1);
    two.distrusts(AuthFailure::UnknownAuthority).await;
    assert_eq!(two.transport.stats().messages_received, 0);
}

#[tokio::test]
async fn a_short_secret_neither_starts_a_node_nor_replaces_a_good_one() {
    let file = SecretFile::new(&[OLD]);
    let one = node(1, file.config());
    let mut two = node(2, file.config());

    file.write(&["hunter2"]);
    let error = Carrier::bind("127.0.0.1:0", TransportConfig::default(), file.config());
    assert!(error.unwrap_err().to_string().contains("is too short"));

    one.transport.reload().unwrap_err();
    one.reaches(&mut two, 1).await;
}

#[tokio::test]
async fn a_rotation_loses_no_message_and_ends_the_trust_in_the_old_secret() {
    let files = [SecretFile::new(&[OLD]), SecretFile::new(&[OLD])];
    let one = node(1, files[0].config());
    let mut two = node(2, files[1].config());
    one.reaches(&mut two, 0).await;

    let mut round = 0;
    for secrets in [&[OLD, NEW][..], &[NEW, OLD], &[NEW]] {
        for (changed, file) in files.iter().enumerate() {
            file.write(secrets);
            [&one, &two][changed].transport.reload().unwrap();

            round += 1;
            one.counts(|stats| stats.renewed >= round).await;
            one.reaches(&mut two, round).await;
        }
    }
    assert_eq!(one.transport.stats().dials_failed, 0);

    let left_behind = node(3, TlsConfig::from_secret(format!("{OLD}\n{NEW}")));
    left_behind.beat(&two.peer(), 1);
    two.distrusts(AuthFailure::UnknownAuthority).await;
}

#[tokio::test]
async fn each_step_of_a_move_to_certificates_works_beside_the_one_before() {
    let authority = Authority::new("ours");
    let secret = SecretFile::new(&[OLD]);
    let files = [1, 2].map(|id| Files::new(&authority.issue(&[&name(id)]), &authority.pem));
    let steps = |files: &Files| {
        let mut trusts_both = secret.config();
        trusts_both.authorities = files.config().authorities;
        let mut presents_certificate = files.config();
        presents_certificate.secret_file = Some(secret.path());
        [
            secret.config(),
            trusts_both,
            presents_certificate,
            files.config(),
        ]
    };

    let ahead = steps(&files[1]).into_iter().skip(1);
    for (before, after) in steps(&files[0]).into_iter().zip(ahead) {
        let mut one = node(1, before);
        let mut two = node(2, after);
        one.reaches(&mut two, 1).await;
        two.reaches(&mut one, 2).await;
    }
}
