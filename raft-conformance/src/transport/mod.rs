//! The test suite for transports. It tests what the contract of a [`Transport`] requires.
//!
//! To test a transport, implement [`TransportBackend`], which has one required function, and call
//! [`transport_conformance!`](crate::transport_conformance) in a test file. Each property becomes a test of
//! that name:
//!
//! ```
//! use std::sync::Arc;
//!
//! use raft_core::Identity;
//! use raft_conformance::transport::{Endpoint, TransportBackend};
//! use raft_core::memory::Network;
//!
//! /// Every property begins with a network of its own.
//! #[derive(Default)]
//! struct Memory(Network);
//!
//! impl TransportBackend for Memory {
//!     fn open(&mut self, local: Identity, _listen: Option<&str>) -> Endpoint {
//!         Endpoint::new(Arc::new(self.0.transport(local.node)))
//!     }
//! }
//!
//! mod memory {
//!     raft_conformance::transport_conformance!(super::Memory::default());
//! }
//! # fn main() {
//! # let verdict = raft_conformance::transport::messages::every_kind_of_message_arrives_as_it_was_sent(
//! #     &mut Memory::default());
//! # assert_eq!(verdict, raft_conformance::transport::Verdict::Held);
//! # }
//! ```
//!
//! A transport that also serves hosts is tested by [`host_transport_conformance!`](crate::host_transport_conformance),
//! with the same backend.
//!
//! **The backend.** [`TransportBackend::open`] creates a transport without starting it. The suite starts it
//! with its own inboxes and snapshot stores. All other functions have defaults, such as the time limit, the
//! size of the largest snapshot, and the number of bytes that a transport may hold for a blocked peer.
//! Choose settings of your transport with which it reconnects quickly, and limits that are small enough to
//! be reached. The limit of a message ([`Transport::message_bytes_max`]) should be larger than the
//! transport's queues, to test that one large message passes alone.
//!
//! **Optional capabilities.** Some properties need more than the contract provides: a count of dropped
//! messages ([`Endpoint::dropped`]), a way to wait for the last task ([`Endpoint::ended`]), a network that
//! can be cut ([`TransportBackend::cut`]) or made unreliable ([`TransportBackend::disturb`]), or a
//! guarantee of order ([`TransportBackend::delivery`]). If the backend does not support such a capability,
//! the property prints what is missing to the standard error, and the test passes ([`Verdict::Skipped`]).
//! The test fails instead if the backend claims to [lack nothing](TransportBackend::lacks_nothing).
//!
//! **Time.** The suite runs on a runtime with one thread, like a node. No property sleeps for a fixed time.
//! It waits for an expected event, and fails if the event has not happened within the backend's
//! [timeout](TransportBackend::patience). Messages that may be lost are sent again until they arrive, so a
//! transport may lose and repeat messages as the contract permits. A property that fails panics with the
//! expected and the actual result.

#[doc(hidden)]
pub mod addresses;
mod backend;
#[doc(hidden)]
pub mod connections;
#[doc(hidden)]
pub mod delivery;
#[doc(hidden)]
pub mod disturbed;
mod hanging;
#[doc(hidden)]
pub mod hosts;
#[doc(hidden)]
pub mod lanes;
#[doc(hidden)]
pub mod links;
mod make;
#[doc(hidden)]
pub mod messages;
mod receiving;
#[doc(hidden)]
pub mod reconnecting;
#[doc(hidden)]
pub mod resuming;
mod running;
mod sending;
#[doc(hidden)]
pub mod snapshots;
#[doc(hidden)]
pub mod stopping;
#[doc(hidden)]
pub mod strangers;
mod test_node;
mod test_process;
mod throttle;

pub use backend::{Delivery, Endpoint, Heal, TransportBackend, Verdict};
pub(crate) use make::identity;
pub(crate) use running::{run, run_with_hosts};

#[cfg(doc)]
use raft_core::transport::Transport;

/// Generates the tests of a [`raft_core::transport::Transport`]. `$backend` creates a new
/// [`TransportBackend`] for each test. The tests check that:
///
/// - messages of every kind and size arrive unchanged, and only at their addressee;
/// - a node of a different cluster, group or recovery epoch is not heard;
/// - entries, snapshots and blocked peers delay no heartbeat;
/// - `send` never blocks, and a blocked peer costs bounded memory;
/// - a peer that restarts or moves is reached again, and reconnecting leaks nothing;
/// - a snapshot arrives whole or its sender learns of the failure, and an interrupted one resumes;
/// - a stop returns at once, and nothing is delivered after it.
///
/// The optional `$rough` is the backend for the tests that cut or disturb the network, and for
/// those of stated addresses. With it, the other tests need no proxy between the nodes.
#[macro_export]
macro_rules! transport_conformance {
    ($backend:expr $(,)?) => {
        $crate::transport_conformance!($backend, $backend);
    };
    ($backend:expr, $rough:expr $(,)?) => {
        $crate::transport_conformance_tests! { messages, $backend, [
            every_kind_of_message_arrives_as_it_was_sent,
            nothing_arrives_that_was_not_sent,
            messages_pass_both_ways_at_once,
            the_local_address_can_be_dialed,
            many_peers_are_reached_and_answer,
            a_message_at_the_limit_arrives,
            a_message_over_the_limit_is_dropped_and_breaks_nothing,
            a_message_larger_than_the_inbox_passes_alone,
            ids_and_terms_of_every_width_arrive,
        ] }
        $crate::transport_conformance_tests! { addresses, $backend, [
            a_node_without_addresses_answers_its_caller,
            a_probe_confirms_no_different_process,
            a_fallback_address_is_dialed,
            the_own_address_has_the_declared_form,
        ] }
        $crate::transport_conformance_tests! { addresses, $rough, [
            connecting_announces_the_node,
            a_copy_of_a_member_is_not_taken_for_a_move,
        ] }
        $crate::transport_conformance_tests! { connections, $backend, [
            a_silent_or_foreign_client_holds_up_no_node,
            a_message_does_not_wait_for_the_next_one,
            connections_are_counted_and_closed,
            no_call_waits_for_the_network,
            a_failed_second_start_leaves_the_first_running,
        ] }
        $crate::transport_conformance_tests! { lanes, $backend, [
            heartbeats_pass_while_a_huge_snapshot_is_under_way,
            heartbeats_pass_a_receiver_that_takes_no_entries,
            entries_pass_while_a_snapshot_is_held_up,
            a_snapshot_passes_a_receiver_that_takes_no_entries,
            a_peer_that_takes_nothing_holds_up_no_other,
            sending_never_waits,
            a_peer_that_takes_nothing_costs_bounded_memory,
            what_is_dropped_is_counted,
        ] }
        $crate::transport_conformance_tests! { reconnecting, $backend, [
            a_receiver_that_restarts_is_reached_again,
            a_receiver_that_restarts_elsewhere_is_reached_there,
            a_sender_that_restarts_is_heard_again,
            a_lost_connection_is_told,
            a_changed_address_is_used_and_the_old_one_is_left,
            an_absent_peer_holds_up_no_other_and_is_reached_when_it_comes,
            thousands_of_reconnects_leave_nothing_behind,
        ] }
        $crate::transport_conformance_tests! { links, $rough, [
            a_cut_link_carries_nothing_and_a_healed_one_carries_again,
            a_snapshot_over_a_cut_link_fails_and_goes_on_after_healing,
        ] }
        $crate::transport_conformance_tests! { delivery, $backend, [
            a_message_arrives_once_at_most,
            messages_of_a_lane_arrive_in_the_order_in_which_they_were_sent,
        ] }
        $crate::transport_conformance_tests! { disturbed, $rough, [
            a_disturbed_network_alters_nothing,
            a_disturbed_network_repeats_and_reorders_nothing,
            a_snapshot_passes_a_disturbed_network_whole,
        ] }
        $crate::transport_conformance_tests! { strangers, $backend, [
            another_cluster_is_not_heard,
            another_group_is_not_heard,
            the_time_before_a_recovery_is_not_heard,
            a_message_for_another_node_is_not_delivered,
            a_snapshot_of_a_stranger_is_refused,
        ] }
        $crate::transport_conformance_tests! { stopping, $backend, [
            stopping_while_sending_returns_at_once,
            a_stopped_transport_delivers_nothing,
            sending_after_a_stop_does_nothing,
            stopping_twice_or_unstarted_is_harmless,
            a_stopped_transport_gives_back_the_inbox,
            the_reader_of_a_snapshot_is_given_back_on_a_stop,
            a_receiver_that_stops_half_way_is_told_to_the_sender,
        ] }
        $crate::transport_conformance_tests! { snapshots, $backend, [
            a_snapshot_arrives_whole_and_both_nodes_are_told,
            an_empty_snapshot_arrives,
            several_snapshots_arrive_at_once,
            a_snapshot_that_is_held_up_holds_up_no_other,
            a_failing_reader_is_told_as_not_sent,
            bytes_that_are_not_the_announced_ones_are_told_as_not_sent,
            a_receiver_that_cannot_write_is_told_as_not_sent,
            a_snapshot_to_an_absent_node_is_told_as_not_sent,
            the_snapshot_rate_is_shared_and_can_be_lifted,
        ] }
        $crate::transport_conformance_tests! { resuming, $backend, [
            a_snapshot_that_was_cut_off_is_gone_on_with,
            a_reader_that_cannot_go_on_in_the_middle_starts_over,
            the_sender_is_told_that_the_receiver_moves_on,
            a_snapshot_of_an_earlier_term_is_refused,
            a_snapshot_that_is_not_needed_is_not_sent,
            a_snapshot_that_becomes_stale_on_its_way_ends,
        ] }
    };
}

/// Generates the tests of a transport that serves a [`raft_core::host::Host`]. `$backend` creates a
/// new [`TransportBackend`] for each test. Run
/// [`transport_conformance!`](crate::transport_conformance) too.
///
/// The tests check that the messages of all groups and the hosts' own messages arrive, that each
/// snapshot reaches its own group, and that a host and a lone node can serve one group. So the
/// suite starts some of the backend's transports for hosts, and some for lone nodes.
#[macro_export]
macro_rules! host_transport_conformance {
    ($backend:expr $(,)?) => {
        $crate::transport_conformance_tests! { hosts, $backend, [
            messages_of_any_group_and_epoch_arrive,
            a_burst_of_small_messages_arrives_whole,
            each_host_message_arrives,
            host_messages_pass_a_receiver_that_takes_no_entries,
            each_snapshot_reaches_its_own_group,
            a_snapshot_without_a_matching_replica_fails,
            a_host_that_restarts_is_reported_and_reached_again,
            a_host_of_a_different_cluster_is_not_heard,
            a_host_and_a_lone_node_serve_one_group,
            a_lone_node_hears_only_its_group_and_epoch,
            a_host_message_finds_a_lone_node,
            lone_nodes_of_one_id_are_reached_at_their_addresses,
        ] }
    };
}

/// Makes one `#[test]` for each property.
#[doc(hidden)]
#[macro_export]
macro_rules! transport_conformance_tests {
    ($suite:ident, $backend:expr, [$($property:ident,)*]) => {
        $(
            #[test]
            fn $property() -> $crate::transport::Verdict {
                $crate::explained(stringify!($property), &mut || $crate::transport::$suite::$property(&mut $backend))
            }
        )*
    };
}
