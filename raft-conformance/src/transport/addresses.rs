//! Checks how a transport announces, learns and dials addresses. A node that joins or has moved
//! must be found although the membership lacks its address, and a second process with a member's
//! identity must not pass for a move.

use raft_core::membership::Peer;
use raft_core::transport::{AddressProbe, Inbound};

use super::backend::{TransportBackend, Verdict};
use super::make::{append, heartbeat};
use super::running::{run, run_if_applicable};
use super::test_node::{Setup, TestNode};

/// A node that joins has no membership yet, so it answers at the address that its caller has announced.
pub fn a_node_without_addresses_answers_its_caller(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut leader = net.node(1);
        let mut joiner = net.node(2);
        leader.outbox.deliver(&mut joiner, heartbeat()).await;

        let caller = without_address(&leader);
        for body in [heartbeat(), append(10)] {
            joiner.outbox.deliver_at(&caller, &mut leader, body).await;
        }

        if leader.transport().stated_address().is_none() {
            joiner.drain();
            assert!(
                !joiner.was_told_an_address(),
                "a guessed address was reported as stated"
            );
        }
        Verdict::Held
    })
}

/// A follower that has moved has nothing to send, and must be found all the same.
pub fn connecting_announces_the_node(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let mut two = net.node(2);
        let connect = connector(&one, &two);

        if let Some(stated) = one.transport().stated_address() {
            let is_stated = |notice: &Inbound| matches!(notice, Inbound::AddressStated { address, .. } if *address == stated);
            two.told("the stated address is reported", &connect, is_stated)
                .await;
        }

        let caller = without_address(&one);
        let mut retries = tokio::time::interval(net.time_limit().0 / 20);
        let mut answer = std::pin::pin!(two.outbox.deliver_at(&caller, &mut one, heartbeat()));
        loop {
            tokio::select! {
                () = &mut answer => return Verdict::Held,
                _ = retries.tick() => connect(),
            }
        }
    })
}

/// A second process with a member's identity states a new address, while the member still answers at its own.
pub fn a_copy_of_a_member_is_not_taken_for_a_move(backend: &mut dyn TransportBackend) -> Verdict {
    run_if_applicable(backend, async |net| {
        let member = net.node(1);
        let mut two = net.node(2);
        if member.transport().stated_address().is_none() {
            return Verdict::Skipped("stated address");
        }
        two.transport().set_members(&[member.peer(), two.peer()]);

        let copy = net.start(Setup::as_before(&member));
        let connect = connector(&copy, &two);
        let is_duplicate = |notice: &Inbound| matches!(notice, Inbound::DuplicateNode { .. });
        two.told("the copy is reported", connect, is_duplicate)
            .await;
        Verdict::Held
    })
}

/// A membership change would move a running member to the address of its copy, or to that of a different node.
pub fn a_probe_confirms_no_different_process(backend: &mut dyn TransportBackend) -> Verdict {
    run_if_applicable(backend, async |net| {
        let member = net.node(1);
        let two = net.node(2);
        if member.transport().stated_address().is_none() {
            return Verdict::Skipped("stated address");
        }

        let others = [net.start(Setup::as_before(&member)), net.node(3)];
        for other in &others {
            let incarnation = member.outbox.local.incarnation;
            let (probe, confirmed) = AddressProbe::new(
                two.outbox.local,
                member.peer(),
                incarnation,
                other.address(),
            );
            two.transport().probe_address(probe);
            assert!(
                confirmed.await.is_err(),
                "a different process was confirmed as node 1"
            );
        }
        Verdict::Held
    })
}

/// The membership's address now belongs to a different node, and only the configuration has the right one.
pub fn a_fallback_address_is_dialed(backend: &mut dyn TransportBackend) -> Verdict {
    run_if_applicable(backend, async |net| {
        if !net.backend.dials_fallback_addresses() {
            return Verdict::Skipped("use of fallback addresses");
        }
        let one = net.node(1);
        let mut two = net.node(2);
        let three = net.node(3);
        let outdated = Peer {
            address: three.address(),
            ..two.peer()
        };

        one.transport().set_members(&[one.peer(), outdated.clone()]);
        one.transport().set_fallback_addresses(&[two.peer()]);
        one.outbox
            .deliver_at(&outdated, &mut two, heartbeat())
            .await;
        Verdict::Held
    })
}

/// Otherwise no node with this transport could be added to a group.
pub fn the_own_address_has_the_declared_form(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let transport = one.transport();
        let form = transport.address_form();
        for address in [transport.local_address(), transport.stated_address()]
            .into_iter()
            .flatten()
        {
            assert_eq!(
                form.check(&address),
                Ok(()),
                "{address} is not of the form {form:?}"
            );
        }
        Verdict::Held
    })
}

fn without_address(node: &TestNode) -> Peer {
    Peer {
        address: String::new(),
        ..node.peer()
    }
}

/// A function that connects the two nodes, and borrows neither.
fn connector(from: &TestNode, to: &TestNode) -> impl Fn() + use<> {
    let endpoint = from.outbox.endpoint.clone();
    let peer = to.peer();
    move || endpoint.transport().connect(&peer)
}
