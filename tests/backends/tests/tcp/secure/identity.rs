//! Each kind of stranger is refused for a reason of its own, on both ends, before any of its data
//! is read.

use std::sync::Arc;

use raft_core::id::NodeId;
use raft_core::membership::Peer;
use raft_core::memory::MemoryStores;
use raft_core::transport::{Inbox, Transport};
use raft_core::units::HumanDuration;
use raft_core::wire::{Lane, RefusalReason};
use raft_transport_stream::AuthFailure;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, date_time_ymd};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::authority::{Authority, Files, name, name_in, serial};
use super::kind::{self, Carrier, Listener, TlsConfig, TransportConfig};
use super::strangers::{Raw, encoded, hello};
use super::{End, Setup, TIMEOUT, identity};

/// A node of the cluster `test`.
pub(crate) fn node(id: u64, files: &Files) -> End {
    node_of("test", id, files)
}

fn node_of(cluster: &'static str, id: u64, files: &Files) -> End {
    let mut setup = Setup::with(|it| it.cluster = cluster);
    // Only a failing test waits for this.
    setup.config.connect_timeout = HumanDuration(TIMEOUT);
    secured(id, setup, files.config())
}

/// A node with these TLS settings.
pub(crate) fn secured(id: u64, setup: Setup, tls: TlsConfig) -> End {
    End::over(id, setup, |listen, config, _| {
        Carrier::bind(listen, config, tls)
    })
}

/// A transport with these files, which is not started.
pub(crate) fn bind(files: &Files) -> std::io::Result<Carrier> {
    Carrier::bind("127.0.0.1:0", TransportConfig::default(), files.config())
}

/// The files of a node without a fault.
pub(crate) fn proper(authority: &Authority, id: u64) -> Files {
    Files::new(&authority.issue(&[&name(id)]), &authority.pem)
}

/// Node 1 dials node 2, which does not trust it.
async fn is_distrusted(one: &End, two: &End, reason: AuthFailure) {
    one.beat(&two.peer(), 1);
    two.distrusts(reason).await;
    one.is_distrusted(reason).await;
    let stats = two.transport.stats();
    assert_eq!((stats.accepted, stats.bytes_received), (0, 0));
}

/// Node 1 dials node 2, and does not trust the node that answers.
async fn finds_a_stranger(one: &End, two: &End, reason: AuthFailure) {
    one.beat(&two.peer(), 1);
    one.distrusts(reason).await;
    two.is_distrusted(reason).await;
    let stats = two.transport.stats();
    assert_eq!((stats.accepted, stats.bytes_received), (0, 0));
}

/// The certificate of node 1 has a fault, so the node does not start. A program with that
/// certificate is refused when it dials, and is not trusted when it is dialed. A different node is
/// still heard.
async fn no_certificate_like_this_passes(
    reason: AuthFailure,
    remedy: &str,
    change: impl FnOnce(&mut CertificateParams),
) {
    let authority = Authority::new("ours");
    let files = Files::new(&authority.issue_with(&[&name(1)], change), &authority.pem);
    let text = bind(&files).unwrap_err().to_string();
    assert!(text.contains("node.pem") && text.contains(remedy), "{text}");

    let mut two = node(2, &proper(&authority, 2));
    let client = files.client();
    // The dialer's handshake may end before the listener has checked its certificate.
    if let Ok(mut stream) = kind::call_with(two.transport.listen_address(), client, name(2)).await {
        assert!(stream.read(&mut [0]).await.is_err());
    }
    let stats = two.distrusts(reason).await;
    assert_eq!((stats.accepted, stats.bytes_received), (0, 0));

    let (other, mut one) = (
        node(3, &proper(&authority, 3)),
        Listener::bind_with(files.config()).await,
    );
    let (id, address) = (NodeId::new(1), one.address().to_string());
    other.beat(&Peer { id, address }, 1);
    timeout(TIMEOUT, one.rejection()).await.unwrap();
    other.distrusts(reason).await;
    other.reaches(&mut two, 7).await;
}

#[tokio::test]
async fn certificates_of_the_same_authority_let_nodes_speak() {
    let authority = Authority::new("ours");
    let mut one = node(1, &proper(&authority, 1));
    let mut two = node(2, &proper(&authority, 2));
    one.reaches(&mut two, 1).await;
    two.reaches(&mut one, 2).await;
}

#[tokio::test]
async fn a_certificate_of_another_authority_is_refused_on_both_ends() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let both = format!("{}{}", ours.pem, theirs.pem);
    let one = node(1, &Files::new(&theirs.issue(&[&name(1)]), &both));
    let mut two = node(2, &proper(&ours, 2));
    is_distrusted(&one, &two, AuthFailure::UnknownAuthority).await;
    let three = node(3, &proper(&ours, 3));
    finds_a_stranger(&three, &one, AuthFailure::UnknownAuthority).await;
    three.reaches(&mut two, 7).await;
}

#[tokio::test]
async fn an_authority_of_the_same_name_is_not_the_same_authority() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("ours"));
    let both = format!("{}{}", ours.pem, theirs.pem);
    let one = node(1, &Files::new(&theirs.issue(&[&name(1)]), &both));
    let two = node(2, &proper(&ours, 2));
    one.beat(&two.peer(), 1);
    two.counts(|stats| !stats.distrusted.is_empty()).await;
    assert_eq!(two.transport.stats().bytes_received, 0);
}

#[tokio::test]
async fn a_certificate_that_is_over_is_refused_on_both_ends() {
    no_certificate_like_this_passes(AuthFailure::OutOfDate, "issue a new one", |params| {
        params.not_before = date_time_ymd(2001, 1, 1);
        params.not_after = date_time_ymd(2002, 1, 1);
    })
    .await;
}

#[tokio::test]
async fn a_certificate_of_the_future_is_refused_on_both_ends() {
    no_certificate_like_this_passes(AuthFailure::OutOfDate, "clock", |params| {
        params.not_before = date_time_ymd(2201, 1, 1);
        params.not_after = date_time_ymd(2202, 1, 1);
    })
    .await;
}

#[tokio::test]
async fn a_certificate_for_other_purposes_is_refused_on_both_ends() {
    no_certificate_like_this_passes(
        AuthFailure::Misnamed,
        "serverAuth and clientAuth",
        |params| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
        },
    )
    .await;
}

#[tokio::test]
async fn a_revoked_certificate_is_refused_on_both_ends() {
    let authority = Authority::new("ours");
    let revoked = authority.issue_with(&[&name(1)], serial(77));
    let one = node(1, &Files::new(&revoked, &authority.pem));
    let files = proper(&authority, 2);
    let config = files.config_with_revocations(&authority.revoke(&[76, 77]));
    let mut two = secured(2, Setup::default(), config);
    is_distrusted(&one, &two, AuthFailure::Revoked).await;
    two.beat(&one.peer(), 1);
    two.counts(|stats| stats.distrusted[&AuthFailure::Revoked] >= 2)
        .await;
    let three = node(3, &proper(&authority, 3));
    three.reaches(&mut two, 7).await;
}

#[tokio::test]
async fn a_node_of_another_cluster_of_the_same_authority_is_refused_on_both_ends() {
    let authority = Authority::new("shared");
    let theirs = authority.issue(&[&name_in("other", 1)]);
    let one = node_of("other", 1, &Files::new(&theirs, &authority.pem));
    let two = node(2, &proper(&authority, 2));
    finds_a_stranger(&one, &two, AuthFailure::Misnamed).await;
    two.beat(&one.peer(), 1);
    two.distrusts(AuthFailure::Misnamed).await;
}

/// Checks that a certificate with these names does not work for node 1 of this cluster.
async fn does_not_pass_for_node_1(names: &[&str]) {
    let authority = Authority::new("ours");
    let two = node(2, &proper(&authority, 2));
    let client = Files::new(&authority.issue(names), &authority.pem).client();
    let called = kind::call_with(two.transport.listen_address(), client, name(2));
    let mut raw = Raw::over(called.await.unwrap());
    raw.say(|out| out.put_hello(&hello(Lane::Bulk))).await;
    let refusal = raw.refusal().await;
    assert_eq!(refusal.reason, RefusalReason::WrongNode);
    let expected = format!("the certificate does not name {}", name(1));
    assert!(refusal.text.starts_with(&expected), "{refusal}");
    two.rejects(RefusalReason::WrongNode).await;
    assert_eq!(two.transport.stats().accepted, 0);
}

#[tokio::test]
async fn a_node_that_claims_to_be_another_is_refused_by_name() {
    does_not_pass_for_node_1(&[&name(9)]).await;
}

#[tokio::test]
async fn a_node_of_another_cluster_that_claims_to_be_of_this_one_is_refused_by_name() {
    does_not_pass_for_node_1(&[&name_in("other", 1)]).await;
}

#[tokio::test]
async fn a_certificate_of_another_service_is_refused_by_name() {
    does_not_pass_for_node_1(&["www.example.com"]).await;
}

#[tokio::test]
async fn a_caller_without_a_certificate_is_refused_on_both_ends() {
    let authority = Authority::new("ours");
    let files = proper(&authority, 2);
    let mut two = node(2, &files);
    let with = files.client();
    let anonymous = anonymous(&authority, with);
    let address = two.transport.listen_address();
    let called = kind::call_with(address, anonymous, name(2)).await;
    // The dialer's handshake may end before the listener has noticed the missing certificate.
    if let Ok(mut stream) = called {
        let bytes = encoded(|out| out.put_hello(&hello(Lane::Control)));
        let said = stream.write_all(&bytes).await;
        assert!(said.is_err() || stream.read(&mut [0]).await.is_err());
    }
    two.distrusts(AuthFailure::NoCertificate).await;
    assert_eq!(two.transport.stats().bytes_received, 0);
    let three = node(3, &proper(&authority, 3));
    three.reaches(&mut two, 7).await;
}

/// Trusts the right authority, and shows no certificate.
fn anonymous(authority: &Authority, like: ClientConfig) -> ClientConfig {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(authority.pem.as_bytes()).unwrap();
    roots.add(root).unwrap();
    let provider = Arc::clone(like.crypto_provider());
    let mut anonymous = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    anonymous.alpn_protocols = like.alpn_protocols;
    anonymous
}

#[tokio::test]
async fn a_caller_that_speaks_another_protocol_over_tls_is_refused_on_both_ends() {
    let authority = Authority::new("ours");
    let two = node(2, &proper(&authority, 2));
    let files = proper(&authority, 1);
    let mut client = files.client();
    client.alpn_protocols = vec![b"raft/2".to_vec()];
    let called = kind::call_with(two.transport.listen_address(), client, name(2)).await;
    assert!(called.is_err());
    two.distrusts(AuthFailure::NoCommonProtocol).await;
}

#[tokio::test]
async fn a_node_does_not_start_with_the_certificate_of_another() {
    let authority = Authority::new("ours");
    let files = proper(&authority, 1);
    let transport = bind(&files).unwrap();
    let (inbox, _receiver) = Inbox::new(1, MemoryStores::new().open().snapshots);
    let error = transport.start(identity(2, "test", 0), inbox).unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains("node.pem") && text.contains(&name(2)),
        "{text}"
    );
    assert!(text.contains(&name(1)), "{text}");
}

#[test]
fn a_file_that_cannot_be_used_is_named_when_it_is_bound() {
    let authority = Authority::new("ours");
    let spoil: [(&str, &str, &str); 5] = [
        ("node.pem", "", "contains no certificate"),
        ("node.key", "nothing", "contains no private key"),
        ("authorities.pem", "", "contains no CA certificate"),
        (
            "node.pem",
            &authority.issue(&[&name(1)]).certificate,
            "cannot be used",
        ),
        (
            "node.pem",
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
            "cannot be used",
        ),
    ];
    for (file, content, expected) in spoil {
        let files = proper(&authority, 1);
        files.write(file, content);
        let text = bind(&files).unwrap_err().to_string();
        assert!(text.contains(file) && text.contains(expected), "{text}");
    }
}
