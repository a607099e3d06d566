//! Tells a member that has moved from a duplicate of a member that still runs, such as a cloned VM.
//!
//! A duplicate has the member's identity and certificate, and an old copy of its disk. If the group
//! counted it, an acknowledged write could exist only on the duplicate, and be lost with it. So a
//! process that announces a new address is accepted only if no different process answers at the
//! member's known address.

use raft_core::transport::AddressProbe;
use raft_core::wire::{Hello, Lane, RefusalReason};
use tokio::time::{Instant, timeout};

use crate::connection::handshake;
use crate::connection::{Connection, LinkError};
use crate::context::Context;
use crate::context::contacts::Dispute;

impl Context {
    /// Checks the address that a dialer states.
    ///
    /// # Errors
    /// A refusal if the member answers at its known address. The dialer stays rejected until the
    /// member has been silent for `idle_timeout`, so that a duplicate does not replace a member
    /// that is only restarting.
    pub(crate) async fn check_claim(
        &self,
        link: &mut Connection<'_>,
        hello: &Hello,
    ) -> Result<(), LinkError> {
        let (node, claimed) = (hello.from.node, hello.address.as_str());
        let (local, group) = (link.local, link.lone_group());
        let contact = self
            .contacts
            .find((node, group))
            .filter(|_| hello.is_stated);
        // The member's own connections never wait for the lock.
        let Some(contact) = contact.filter(|contact| !contact.rivals_of(claimed).is_empty()) else {
            return Ok(());
        };

        let mut dispute = contact.dispute.lock().await;
        let (rivals, lasts) = (contact.rivals_of(claimed), self.config.idle_timeout.0);
        for address in &rivals {
            let hello = self.hello(local, node, Lane::Snapshot);
            match self.answer_at(&hello, address).await {
                None => continue,
                // One process can have both addresses, for example behind a NAT.
                Some(answer) if answer.is_stated && answer.address == claimed => return Ok(()),
                // A process that announces no address may be the same one too.
                Some(answer) if answer.address.is_empty() => return Ok(()),
                Some(_) => {}
            }

            let reported = dispute.as_ref().map(|dispute| dispute.reported);
            let reported = reported.filter(|reported| reported.elapsed() < lasts);
            if reported.is_none() {
                self.inbox
                    .duplicate_node(node, address.clone(), claimed.to_owned());
            }
            *dispute = Some(Dispute {
                address: address.clone(),
                answered: Instant::now(),
                reported: reported.unwrap_or_else(Instant::now),
            });
            break;
        }

        match &*dispute {
            Some(Dispute {
                address, answered, ..
            }) if answered.elapsed() < lasts && rivals.contains(address) => {
                let text = format!(
                    "node {node} runs at {address}, so the process at {claimed} is a copy: stop one of them"
                );
                Err(LinkError::refused(RefusalReason::DuplicateNode, &text))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Confirms `probe` if the member answers at its new address, and no different process at its
    /// old one.
    pub(crate) async fn probe_address(&self, probe: AddressProbe) {
        // A host tells the incarnation of its replica only to a lone node of that group.
        let hello = Hello::new(probe.local, probe.node, Lane::Snapshot);
        let (at_new, at_old) = tokio::join!(
            self.answer_at(&hello, &probe.new_address),
            self.answer_at(&hello, &probe.old_address),
        );

        let is_member = |answer: &Hello| answer.from.incarnation == probe.incarnation;
        let Some(at_new) = at_new.filter(is_member) else {
            return;
        };
        // A copy of the member's disk has its incarnation, but tells a different address as its
        // own.
        let is_copy = at_old.is_some_and(|old| is_member(&old) && old.address != at_new.address);
        if !is_copy {
            probe.confirm();
        }
    }

    /// The answer to a probe, if the node that `hello` names answers at `address`.
    async fn answer_at(&self, hello: &Hello, address: &str) -> Option<Hello> {
        let probe = async {
            let established = self.streams.dial(hello.to, address, hello.lane).await?;
            handshake::probe(&mut Connection::new(self, established), hello).await
        };
        timeout(self.config.connect_timeout.0, probe)
            .await
            .ok()?
            .ok()
    }
}
