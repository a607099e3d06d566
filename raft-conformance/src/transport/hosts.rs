//! Properties of a transport that serves a [`Host`](raft_core::host::Host). They are the tests of
//! [`host_transport_conformance!`](crate::host_transport_conformance).

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_core::Identity;
use raft_core::id::{ClusterId, RecoveryEpoch};
use raft_core::message::Message;
use raft_core::transport::{HOST_MESSAGE_BYTES_MAX, Inbound};
use tokio::time::timeout;

use super::backend::{TransportBackend, Verdict};
use super::make::{append, bodies, heartbeat, identity, payload};
use super::running::run_with_hosts;
use super::sending::TestSnapshot;
use super::test_process::{INBOX_BYTES, TestProcess, of_group};

const GREETING: Bytes = Bytes::from_static(b"greeting");

/// The receiver gets the messages of groups that it lacks, and of different epochs, because it answers them itself.
pub fn messages_of_any_group_and_epoch_arrive(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (one, mut two) = (net.host(1), net.host(2));
        two.add(identity(2));
        for (number, body) in (0..).zip(bodies()) {
            let from = in_epoch(one.outbox.in_group(6 + number % 3), number % 4);
            two.hear((&one.outbox, from), body).await;
        }

        let widest = in_epoch(one.outbox.in_group(u64::MAX), u64::MAX);
        two.hear((&one.outbox, widest), heartbeat()).await;
        Verdict::Held
    })
}

/// A host sends thousands of small messages in one turn. A working connection with an idle receiver loses none.
pub fn a_burst_of_small_messages_arrives_whole(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (one, mut two) = (net.host(1), net.host(2));
        let (peer, within) = (two.peer(), net.time_limit().0 / 3);
        for (body, count) in [(heartbeat(), 10_000), (append(10), 4_000)] {
            let mut is_whole = false;
            // A transport may replace a connection when the machine stalls, so one of three bursts is enough.
            for groups in (1..=3).map(|burst| burst * count..(burst + 1) * count) {
                two.hear((&one.outbox, one.outbox.local), body.clone())
                    .await;
                for group in groups.clone() {
                    one.outbox
                        .send_new(one.outbox.in_group(group), &peer, body.clone());
                }
                let mut missing: BTreeSet<u64> = groups.collect();
                let is_last = |next: &Inbound| {
                    if let Inbound::Envelope { message, .. } = next
                        && message.body == body
                    {
                        missing.remove(&message.group.get());
                    }
                    missing.is_empty()
                };
                is_whole = timeout(within, two.seek(is_last)).await.is_ok();
                if is_whole {
                    break;
                }
            }
            assert!(
                is_whole,
                "the whole burst of {count} messages never arrived"
            );
        }
        Verdict::Held
    })
}

/// Host messages of every size arrive, and a later one does not replace an earlier one that waits.
pub fn each_host_message_arrives(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (one, mut two) = (net.host(1), net.host(2));
        for bytes in [0, HOST_MESSAGE_BYTES_MAX, 1] {
            two.hear_host(&one.outbox, &payload(bytes)).await;
        }
        let mut missing: BTreeSet<Bytes> = (10..26).map(payload).collect();
        for data in &missing {
            one.outbox.send_host_message(&two.peer(), data.clone());
        }
        let is_last = |next: &Inbound| {
            if let Inbound::HostMessage { data, .. } = next {
                missing.remove(data);
            }
            missing.is_empty()
        };
        two.expect("16 host messages in a row arrive", || {}, is_last)
            .await;
        Verdict::Held
    })
}

/// Host messages show that a host is alive, so they pass while entries wait.
pub fn host_messages_pass_a_receiver_that_takes_no_entries(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (one, mut two) = (net.host(1), net.host(2));
        let (from, entries) = (one.outbox.local, append(INBOX_BYTES as usize / 4));
        two.hear((&one.outbox, from), append(1)).await;
        two.takes_entries = false;
        for round in 0..16 {
            one.outbox.send_new(from, &two.peer(), entries.clone());
            two.hear_host(&one.outbox, &payload(round)).await;
        }
        Verdict::Held
    })
}

/// The groups are added after the start, and send at the same time.
pub fn each_snapshot_reaches_its_own_group(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (mut one, mut two) = (net.host(1), net.host(2));
        two.hear_host(&one.outbox, &GREETING).await;
        let groups = [(1, 0), (2, 1_000), (3, 1 << 20)].map(|(group, size)| {
            let [from, to] = [&one, &two].map(|host| host.add(host.outbox.in_group(group)));
            (from, to, TestSnapshot::of(size))
        });
        let snapshots = groups.each_ref().map(|(from, _, state)| (from, *state));
        let outcomes = one.transfer(&two.peer(), &snapshots).await;
        assert_eq!(outcomes, [Ok(()), Ok(()), Ok(())], "a snapshot failed");
        let mut untold = BTreeSet::from(groups.each_ref().map(|(_, to, _)| to.identity.group));
        let is_last = |next: &Inbound| {
            untold.retain(|group| {
                !matches!(
                    of_group(next, *group),
                    Some(Inbound::SnapshotReceived { .. })
                )
            });
            untold.is_empty()
        };
        two.expect("each group is told of its snapshot", || {}, is_last)
            .await;
        for (_, to, state) in groups {
            to.snapshot_store.assert_holds(state);
        }
        Verdict::Held
    })
}

/// The receiver lacks the group, or has a different epoch of it.
pub fn a_snapshot_without_a_matching_replica_fails(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (mut one, two) = (net.host(1), net.host(2));
        let receiver = two.add(in_epoch(identity(2), 1));
        let [usual, unknown] = [7, 8].map(|group| one.add(one.outbox.in_group(group)));
        let snapshots = [
            (&usual, TestSnapshot::of(1_000)),
            (&unknown, TestSnapshot::of(1_000)),
        ];
        let outcomes = one.transfer(&two.peer(), &snapshots).await;
        assert!(
            outcomes.iter().all(Result::is_err),
            "a snapshot without a replica was accepted"
        );
        receiver
            .snapshot_store
            .assert_empty("a snapshot of a different epoch arrived");
        Verdict::Held
    })
}

/// The notice goes to the inbox of the host, not to that of a group.
pub fn a_host_that_restarts_is_reported_and_reached_again(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (mut one, mut two) = (net.host(1), net.host(2));
        let (outbox, peer) = (one.outbox.clone(), two.peer());
        two.hear_host(&outbox, &GREETING).await;
        two.stop().await;
        let is_it = |next: &Inbound| matches!(next, Inbound::Unreachable(id) if *id == peer.id);
        let send = || outbox.send_host_message(&peer, GREETING);
        one.expect("the host is told that its peer is unreachable", send, is_it)
            .await;
        let mut two = net.host_at(identity(2), Some(&peer.address));
        two.hear_host(&outbox, &GREETING).await;
        Verdict::Held
    })
}

/// Hosts of two clusters have each other's addresses. A host of the right cluster sends too: once
/// its messages have arrived, the foreign ones would have.
pub fn a_host_of_a_different_cluster_is_not_heard(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (mut one, friend) = (net.host(1), net.host(3));
        let cluster = ClusterId::from_name("another");
        let stranger = net
            .host_at(
                Identity {
                    cluster,
                    ..identity(2)
                },
                None,
            )
            .outbox;
        for round in 0..ROUNDS {
            stranger.send_host_message(&one.peer(), GREETING);
            stranger.send_new(stranger.local, &one.peer(), heartbeat());
            one.hear_host(&friend.outbox, &payload(round)).await;
        }
        let is_foreign = |seen: &Inbound| matches!(seen, Inbound::HostMessage { from, .. } if *from == stranger.local.node);
        let is_heard = one.seen.iter().any(is_foreign) || one.messages().next().is_some();
        assert!(!is_heard, "a foreign host was heard");
        Verdict::Held
    })
}

/// Messages and snapshots pass in both directions, although the host first sends for a different group.
pub fn a_host_and_a_lone_node_serve_one_group(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (mut host, (mut lone, alone)) = (net.host(1), net.lone(2, None));
        let (other, hosted) = (host.add(host.outbox.in_group(8)), host.add(identity(1)));
        for body in [heartbeat(), append(100_000)] {
            host.outbox
                .send_new(other.identity, &lone.peer(), body.clone());
            lone.hear((&host.outbox, hosted.identity), body.clone())
                .await;
            host.hear((&lone.outbox, alone.identity), body).await;
        }
        let state = TestSnapshot::of(300_000);
        let down = host.transfer(&lone.peer(), &[(&hosted, state)]).await;
        let up = lone.transfer(&host.peer(), &[(&alone, state)]).await;
        assert_eq!([down, up], [[Ok(())], [Ok(())]], "a snapshot failed");
        alone.snapshot_store.assert_holds(state);
        hosted.snapshot_store.assert_holds(state);
        Verdict::Held
    })
}

/// A lone node cannot check the epoch of a message itself.
pub fn a_lone_node_hears_only_its_group_and_epoch(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (host, (mut lone, _)) = (net.host(1), net.lone(2, None));
        let own = host.add(identity(1)).identity;
        for round in 0..ROUNDS {
            for foreign in [host.outbox.in_group(8), in_epoch(own, 1)] {
                host.outbox.send_new(foreign, &lone.peer(), append(round));
            }
            lone.hear((&host.outbox, own), append(round)).await;
        }
        let is_own =
            |message: &Message| (message.group, message.term.get()) == (own.group, own.epoch.get());
        assert!(
            lone.messages().all(is_own),
            "a lone node heard a different group or epoch"
        );
        Verdict::Held
    })
}

/// The host is told each time that the node has started, also while it lacks the node's group. At last the node is a host.
pub fn a_host_message_finds_a_lone_node(backend: &mut dyn TransportBackend) -> Verdict {
    run_with_hosts(backend, async |net| {
        let (mut host, (lone, _)) = (net.host(1), net.lone(2, None));
        let address = lone.peer().address;
        finds(&mut host, &lone).await;
        host.add(identity(1));
        lone.stop().await;
        let (mut lone, _) = net.lone(2, Some(&address));
        lone.hear((&host.outbox, identity(1)), heartbeat()).await;
        // This reads the earlier notices, which are ahead of it in the lane.
        host.hear((&lone.outbox, identity(2)), heartbeat()).await;
        finds(&mut host, &lone).await;
        lone.stop().await;
        let mut upgraded = net.host_at(identity(2), Some(&address));
        upgraded.hear_host(&host.outbox, &GREETING).await;
        Verdict::Held
    })
}

/// A host sends to two lone nodes with one id in turn, and disconnects from neither.
pub fn lone_nodes_of_one_id_are_reached_at_their_addresses(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run_with_hosts(backend, async |net| {
        let host = net.host(1);
        let (first, _) = net.lone(2, None);
        let (second, _) = net.lone_as(first.outbox.in_group(8), None);
        if first.peer() == second.peer() {
            return Verdict::Skipped("second address for one node id");
        }

        let senders = [7, 8].map(|group| host.add(host.outbox.in_group(group)).identity);
        let peers = [first.peer(), second.peer()];
        let send_to_both = || {
            for (sender, peer) in senders.iter().zip(&peers) {
                host.outbox.send_new(*sender, peer, heartbeat());
            }
        };
        let mut nodes = [first, second];
        for node in &mut nodes {
            let is_message = |next: &Inbound| matches!(next, Inbound::Message(..));
            node.expect("both lone nodes hear the host", send_to_both, is_message)
                .await;
        }
        Verdict::Held
    })
}

/// How often a stranger tries to be heard.
const ROUNDS: usize = 30;

async fn finds(host: &mut TestProcess, lone: &TestProcess) {
    let (outbox, peer) = (host.outbox.clone(), lone.peer());
    let is_it = |next: &Inbound| matches!(next, Inbound::LoneNode(id) if *id == peer.id);
    let send = || outbox.send_host_message(&peer, GREETING);
    host.expect("the host is told of the lone node", send, is_it)
        .await;
}

fn in_epoch(identity: Identity, epoch: u64) -> Identity {
    let epoch = RecoveryEpoch::new(epoch);
    Identity { epoch, ..identity }
}
