//! Gives a running node with empty stores its initial membership.
//!
//! A core that has stored nothing has promised nothing, so it can be replaced by the core that a
//! restart with this membership would create. The new core treats its first entry as durable a
//! moment early. That is safe, because every vote and acknowledgement must wait until a new term is
//! durable, and that write comes later in the same ordered stream.

use tokio::sync::oneshot;

use crate::address::AddressForm;
use crate::consensus::{Effect, Event, Raft, Recovery, Write};
use crate::entry::{Entry, Payload, Proposal};
use crate::hard_state::HardState;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::id::{ChainLink, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::membership::Membership;
use crate::replica::Replica;
use crate::replica::api::error::{FoundError, ReadError};
use crate::time::ClusterTime;

impl Replica {
    pub(crate) fn bootstrap(
        &mut self,
        membership: Membership,
        reply: oneshot::Sender<Result<(), FoundError>>,
    ) {
        match self.replace_core(membership) {
            Ok(()) => self.bootstrapping = Some(reply),
            // Fails if the caller has gone.
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    fn replace_core(&mut self, membership: Membership) -> Result<(), FoundError> {
        let before = self.raft.status();
        let is_empty = before.last == LogId::ORIGIN
            && before.hard_state.term == Term::ZERO
            && before.rebuilding.is_none();
        // Nodes join a group that was recovered, and never bootstrap it again.
        let is_recovered = self.identity.epoch != RecoveryEpoch::default();
        if !is_empty || is_recovered {
            return Err(FoundError::Exists);
        }

        let first = self.first_entry(membership);
        let first = first.map_err(FoundError::InvalidMembership)?;
        let core = self.core_with(first.clone());
        let former = std::mem::replace(&mut self.raft, core);
        self.raft.keep_hosting(former);
        self.pending
            .proposals
            .fail_reads(&ReadError::NotLeader { leader: None });

        let (at, membership) = (first.id(), self.raft.membership());
        self.execute(Effect::Persist(Write {
            append: [first].into(),
            ..Write::default()
        }));
        self.execute(Effect::MembershipChanged { at, membership });

        // The entry has replaced the address that the node stated at its start.
        self.state_own_address();
        self.execute(Effect::StatusChanged(self.raft.leadership()));
        let is_full = before.disk_is_full;
        self.push_event(Event::DiskSpaceChanged { is_full });
        Ok(())
    }

    fn first_entry(&self, membership: Membership) -> Result<Entry, String> {
        check_initial_membership(&membership, self.identity.node, self.stated_addresses.form)?;
        let payload = Payload::membership(membership).map_err(|error| error.to_string())?;
        let (term, proposal) = (Term::ZERO.next(), Proposal::new(payload));
        Ok(Entry::new(
            ChainLink::ORIGIN,
            term,
            ClusterTime::ZERO,
            proposal,
        ))
    }

    fn core_with(&self, first: Entry) -> Raft {
        let config = self.raft.config();
        let empty = Recovery::new(config, HardState::default(), None, ChainLink::ORIGIN);
        let empty = empty.expect("nothing is purged");
        let mut recovery = empty.after(Some(FormerIncarnations::of_empty_stores()));
        recovery.integrity = self.raft.integrity();
        let replayed = recovery.replay(first);
        replayed.expect("the first entry follows the origin");
        Raft::new(
            self.raft.setup(self.seed),
            recovery,
            LogIndex::ZERO,
            self.now,
        )
    }
}

/// Checks that `node` can bootstrap a group with this membership. The error says why not.
pub(crate) fn check_initial_membership(
    membership: &Membership,
    node: NodeId,
    form: AddressForm,
) -> Result<(), String> {
    if !membership.contains(node) {
        return Err(format!("node {node} is not in it ({membership}): add it"));
    }
    if !membership.is_founding() || membership.founding().is_some() {
        return Err("it is that of an existing group: use Membership::of_voters".into());
    }
    // No node dials a sole member, so it may have a dummy address such as port 0.
    match membership.members().len() {
        1 => Ok(()),
        _ => (form.check_members(membership, None)).map_err(|error| error.to_string()),
    }
}
