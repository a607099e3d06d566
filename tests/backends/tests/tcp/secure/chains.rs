//! Revocation and expiry apply to the whole chain and to open connections, and a node verifies its
//! own chain.

use std::time::{Duration, UNIX_EPOCH};

use raft_core::units::HumanDuration;
use raft_transport_stream::AuthFailure;
use raft_transport_stream::tls::Credentials;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::date_time_ymd;

use super::authority::{Authority, Files, Issued, name, serial, valid_for};
use super::identity::{bind, node, proper, secured};
use super::kind::TlsConfig;
use super::{End, Setup};

const HOUR: Duration = Duration::from_secs(3_600);

/// A node that has no timeout within a day.
fn patient(id: u64, tls: TlsConfig) -> End {
    let (mut setup, day) = (Setup::default(), HumanDuration(24 * HOUR));
    let config = &mut setup.config;
    (config.connect_timeout, config.handshake_timeout) = (day, day);
    (config.write_timeout, config.answer_timeout) = (day, day);
    (config.keepalive, config.idle_timeout) = (day, HumanDuration(48 * HOUR));
    secured(id, setup, tls)
}

/// Nodes 1 and 2 have connections in both directions until node 2 reloads what `change` has
/// written. Then both end, and neither can be made again.
async fn is_cut_off(mut one: End, mut two: End, reason: AuthFailure, change: impl FnOnce(&End)) {
    one.beat(&two.peer(), 1);
    two.beat(&one.peer(), 1);
    assert_eq!((one.round().await, two.round().await), (1, 1));
    change(&two);
    for end in [&one, &two] {
        end.counts(|stats| (stats.inbound_open, stats.outbound_open) == (0, 0))
            .await;
    }
    one.beat(&two.peer(), 2);
    one.counts(|stats| stats.dials_failed == 1 && stats.distrusted_by_peers.contains_key(&reason))
        .await;
    two.beat(&one.peer(), 2);
    let stats = two.counts(|stats| stats.dials_failed == 1).await;
    assert_eq!((stats.accepted, stats.dialed), (1, 1));
    assert!(stats.distrusted.contains_key(&reason), "{stats:?}");
}

/// Node 1 has a certificate below `root`. Node 2 has a list of `root` that revokes nothing, and
/// then `list` is appended.
async fn an_appended_list_revokes(root: &Authority, issued: &Issued, list: &str) {
    let (files, empty) = (proper(root, 2), root.revoke(&[]));
    let config = files.config_with_revocations(&empty);
    let one = patient(1, Files::new(issued, &root.pem).config());
    is_cut_off(one, patient(2, config), AuthFailure::Revoked, |two| {
        files.write("revoked.pem", &format!("{empty}{list}"));
        two.transport.reload().unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_list_that_is_appended_counts_for_every_certificate_of_a_chain() {
    let root = Authority::new("root");
    let upper = root.intermediate("upper", serial(7));
    let lower = upper.intermediate("lower", serial(8));
    let direct = root.issue_with(&[&name(1)], serial(6));
    let chained = lower.issue_with(&[&name(1)], serial(9));
    an_appended_list_revokes(&root, &direct, &root.revoke(&[6])).await;
    an_appended_list_revokes(&root, &chained, &root.revoke(&[7])).await;
    an_appended_list_revokes(&root, &chained, &upper.revoke(&[8])).await;
    an_appended_list_revokes(&root, &chained, &lower.revoke(&[9])).await;
}

#[tokio::test]
async fn a_revoked_intermediate_among_the_authorities_is_not_trusted_nor_one_below_it() {
    let root = Authority::new("root");
    let upper = root.intermediate("upper", serial(7));
    let lower = upper.intermediate("lower", serial(8));
    let all = format!("{}{}{}", root.pem, upper.pem, lower.pem);
    let mut alone = lower.issue(&[&name(1)]);
    alone
        .certificate
        .truncate(alone.certificate.find(&lower.pem).unwrap());
    let files = Files::new(&root.issue(&[&name(2)]), &all);
    let one = patient(1, Files::new(&alone, &all).config());
    let two = patient(2, files.config());
    is_cut_off(one, two, AuthFailure::UnknownAuthority, |two| {
        files.trust(&format!("{all}{}", root.revoke(&[7])));
        two.transport.reload().unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_serial_number_of_a_different_authority_revokes_nothing() {
    let (root, other) = (Authority::new("root"), Authority::new("other"));
    let trusted = format!("{}{}{}", root.pem, other.pem, other.revoke(&[7]));
    let one = node(
        1,
        &Files::new(&root.issue_with(&[&name(1)], serial(7)), &trusted),
    );
    let mut two = node(2, &Files::new(&root.issue(&[&name(2)]), &trusted));
    one.reaches(&mut two, 1).await;
}

#[tokio::test]
async fn a_failed_renewal_does_not_delay_a_revocation() {
    let root = Authority::new("root");
    let lost = Files::new(&root.issue_with(&[&name(1)], serial(7)), &root.pem);
    let files = proper(&root, 2);
    let (one, two) = (patient(1, lost.config()), patient(2, files.config()));
    is_cut_off(one, two, AuthFailure::Revoked, |two| {
        files.write("node.key", "not a key");
        files.trust(&format!("{}{}", root.pem, root.revoke(&[7])));
        two.transport.reload().unwrap_err();
    })
    .await;
}

#[tokio::test]
async fn connections_in_both_directions_end_when_a_certificate_of_the_chain_expires() {
    let root = Authority::new("root");
    let brief = root.intermediate("brief", valid_for(HOUR));
    for issued in [
        root.issue_with(&[&name(1)], valid_for(HOUR)),
        brief.issue(&[&name(1)]),
    ] {
        let mut one = patient(1, Files::new(&issued, &root.pem).config());
        let mut two = patient(2, proper(&root, 2).config());
        one.beat(&two.peer(), 1);
        two.beat(&one.peer(), 1);
        assert_eq!((one.round().await, two.round().await), (1, 1));
        tokio::time::pause();
        tokio::time::advance(2 * HOUR).await;
        tokio::time::resume();
        // Only node 2 has seen a certificate that expires.
        two.counts(|stats| (stats.inbound_open, stats.outbound_open) == (0, 0))
            .await;
    }
}

#[tokio::test]
async fn a_node_neither_starts_with_nor_reloads_a_chain_that_its_peers_would_reject() {
    let (root, other) = (Authority::new("root"), Authority::new("other"));
    let (good, names) = (root.issue_with(&[&name(1)], serial(7)), [&*name(1)]);
    let expired = root.intermediate("expired", |params| {
        params.not_after = date_time_ymd(2002, 1, 1);
    });
    let only = |usage| root.issue_with(&names, |params| params.extended_key_usages = vec![usage]);
    let with = |list: String| format!("{}{list}", root.pem);
    let namesake = Authority::new("root");
    let faults = [
        (&other.issue(&names), root.pem.clone(), "no CA in"),
        (&namesake.issue(&names), root.pem.clone(), "no CA in"),
        (&good, other.pem.clone(), "no CA in"),
        (&expired.issue(&names), root.pem.clone(), "is not valid now"),
        (&only(ServerAuth), root.pem.clone(), "clientAuth"),
        (&only(ClientAuth), root.pem.clone(), "serverAuth"),
        (&good, with(root.revoke(&[7])), "it is revoked"),
        (&good, with(namesake.revoke(&[])), "cannot be verified"),
    ];

    let files = Files::new(&good, &root.pem);
    // The second is what an HTTPS server has.
    let (one, beside) = (node(1, &files), Credentials::load(files.config()).unwrap());
    let mut two = node(2, &proper(&root, 2));

    for (issued, authorities, reason) in faults {
        files.put(issued);
        files.trust(&authorities);
        for text in [
            bind(&files).unwrap_err().to_string(),
            one.transport.reload().unwrap_err().to_string(),
            beside.reload().unwrap_err().to_string(),
        ] {
            assert!(
                text.contains("node.pem") && text.contains(reason),
                "{reason}: {text}"
            );
        }
    }

    files.trust(&root.pem);
    files.put(&root.issue(&[&name(3)]));
    let text = beside.reload().unwrap_err().to_string();
    assert!(
        text.contains("is not the certificate of this node"),
        "{text}"
    );
    one.reaches(&mut two, 1).await;
}

#[test]
fn an_https_server_may_have_its_certificate_from_a_different_authority_than_its_clients() {
    let (public, clients) = (Authority::new("public"), Authority::new("clients"));
    let files = Files::new(&public.issue(&["www.example.com"]), &clients.pem);
    let credentials = Credentials::load(files.config()).unwrap();
    credentials.verify().unwrap_err();
    files.put(&public.issue(&["www.example.com"]));
    credentials.reload().unwrap();
}

#[test]
fn the_validity_ends_with_the_first_certificate_of_the_chain_and_keeps_its_length() {
    let root = Authority::new("root");
    let unrelated = root.intermediate("unrelated", valid_for(HOUR / 2));
    // The top of the chain is known only from the file of authorities.
    for (top_hours, middle_hours, own_hours) in [(1, 50, 90), (50, 1, 90), (50, 90, 1)] {
        let top = root.intermediate("top", valid_for(top_hours * HOUR));
        let middle = top.intermediate("middle", valid_for(middle_hours * HOUR));
        let mut own = middle.issue_with(&[&name(1)], valid_for(own_hours * HOUR));
        own.certificate
            .truncate(own.certificate.find(&top.pem).unwrap());
        let files = Files::new(&own, &format!("{}{}", unrelated.pem, top.pem));
        let validity = Credentials::load(files.config())
            .unwrap()
            .validity()
            .unwrap();
        let left = Duration::from_secs(validity.end) - UNIX_EPOCH.elapsed().unwrap();
        assert!(HOUR / 2 < left && left <= HOUR, "{left:?}");
        assert_eq!(
            Duration::from_secs(validity.end - validity.start),
            own_hours * HOUR
        );
    }
}

#[test]
fn byte_order_marks_hide_nothing() {
    let (root, other) = (Authority::new("root"), Authority::new("other"));
    let Issued { certificate, key } = root.issue(&[&name(1)]);
    let (certificate, key) = (format!("\u{feff}{certificate}"), format!("\u{feff}{key}"));
    let trusted = format!("\u{feff}{}\u{feff}{}", other.pem, root.pem);
    let files = Files::new(&Issued { certificate, key }, &trusted);
    Credentials::load(files.config()).unwrap().verify().unwrap();
}
