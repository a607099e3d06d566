//! A built-in backend needs nothing but its feature.

use raft_backends::TransportKind;
use raft_conformance::RegisteredTransport;
use raft_conformance::transport::{Verdict, messages};

#[test]
fn a_transport_that_needs_certificates_is_tested_without_any() {
    for kind in [TransportKind::Quic, TransportKind::Tls] {
        let mut backend = RegisteredTransport::new(kind).on_streams();

        let verdict = messages::messages_pass_both_ways_at_once(&mut backend);

        assert_eq!(verdict, Verdict::Held, "{kind}");
    }
}

#[test]
fn a_store_without_its_feature_is_answered_with_the_line_to_add() {
    let kind = raft_backends::StoreKind::Rocksdb;
    // A build with all features lacks no store.
    let Err(missing) = kind.compiled() else {
        return;
    };

    let panic = std::panic::catch_unwind(|| drop(raft_conformance::RegisteredStore::new(kind)));

    let message = panic.unwrap_err().downcast::<String>().unwrap();
    assert_eq!(*message, missing.to_string());
}
