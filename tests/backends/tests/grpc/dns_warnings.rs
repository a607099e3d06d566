//! The warning about a peer that DNS hides. All transports share it.

use std::io;

use raft_transport_stream::dns::Resolver;

use crate::End;
use crate::names::Record;
use crate::warnings::Warnings;

#[tokio::test]
async fn a_name_without_any_answer_is_reported_as_a_failure_of_dns() {
    let warnings = Warnings::collect();
    let (mut one, two) = (End::start(1), End::start(2));
    Resolver::shared().set_source("unknown.test", |lookup| {
        lookup.finish(Err(io::Error::other("SERVFAIL")));
    });

    one.beat(&two.peer_at("unknown.test:1"), 1);
    one.told_unreachable(2).await;
    warnings.only("the DNS lookup of unknown.test failed (SERVFAIL)");
}

#[tokio::test]
async fn a_failure_at_the_last_known_address_names_dns() {
    let warnings = Warnings::collect();
    let (mut one, two, three) = (End::start(1), End::start(2), End::start(3));
    let record = Record::of(&three);
    let peer = record.peer(&two, &three);
    Resolver::shared().resolve(&peer.address).await.unwrap();

    record.point_to(None);
    one.beat(&peer, 1);
    one.told_unreachable(2).await;
    warnings.any("failed (SERVFAIL), so its last known address was used");
}
