//! Routes a host's input (messages from the transport, reports from the workers, and callers'
//! requests) to the replica or the link that it concerns.

use super::driver::Driver;
use super::slots::{Hosted, Stage};
use super::state::Groups;
use crate::consensus::Reader;
use crate::host::work::Report;
use crate::id::{GroupId, RecoveryEpoch};
use crate::message::{Body, Message};
use crate::node::StopReason;
use crate::replica::Replica;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::workers::completion::Completion;
use crate::transport::Inbound;

impl<D: Driver> Groups<D> {
    /// Handles input from the transport.
    pub fn receive(&mut self, inbound: Inbound) {
        if let Some(key) = self.lone {
            self.visit(key, |_, hosted| hosted.replica.receive(inbound));
            return;
        }

        match inbound {
            Inbound::Envelope { epoch, message, .. } => {
                self.received += 1;
                self.on_envelope(epoch, message);
            }
            Inbound::Message(message, _) => {
                self.on_lone_node(message.from);
                let key = self.slots.key_of(message.group);
                key.and_then(|key| {
                    self.visit(key, |groups, hosted| groups.deliver(hosted, message))
                });
            }
            Inbound::HostMessage { from, data } => self.on_host_message(from, &data),
            Inbound::LoneNode(node) => self.on_lone_node(node),
            Inbound::Unreachable(peer) => self.on_unreachable(peer),
            Inbound::TimedOut(peer) => self.on_timed_out(peer),
            Inbound::AddressStated { node, address } => self.on_address_stated(node, address),
            Inbound::DuplicateNode {
                node,
                address,
                duplicate,
            } => tracing::warn!(
                peer = %node,
                address,
                duplicate,
                "two processes claim to be the same host. This one keeps the one at `address`, and rejects the one at \
                 `duplicate`: stop that copy, or stop the other one if the host is to move"
            ),
            Inbound::OfGroup {
                group,
                serial,
                notice,
            } => self.on_notice_of_transport(group, serial, *notice),
            // These arrive only wrapped in `Inbound::OfGroup`.
            Inbound::LaterEpoch(_)
            | Inbound::SnapshotReceived { .. }
            | Inbound::SnapshotRejected { .. }
            | Inbound::SnapshotProgressed { .. }
            | Inbound::SnapshotSent { .. } => {}
        }
    }

    pub(super) fn on_envelope(&mut self, epoch: RecoveryEpoch, message: Message) {
        let (from, group, term) = (message.from, message.group, message.term);
        let is_heartbeat = matches!(message.body, Body::Heartbeat { .. });
        let key = self.slots.key_of(group);
        let deliver = |groups: &mut Self, hosted: &mut Hosted<D::Workers>| {
            let Some(message) = groups.screen(hosted, epoch, message) else {
                return;
            };
            if epoch > hosted.epoch {
                groups.join_later_epoch(hosted, epoch);
            } else if epoch == hosted.epoch {
                groups.deliver(hosted, message);
                groups.advance(hosted);
                if is_heartbeat {
                    groups.offer_to_follow(hosted, from, term);
                }
            }
        };
        if key.and_then(|key| self.visit(key, deliver)).is_none() {
            self.say_unknown(from, group);
        }
    }

    #[inline]
    fn deliver(&mut self, hosted: &mut Hosted<D::Workers>, message: Message) {
        // `MemberMoved` reports a member's new address. If the member has advertised that address
        // to this host, tell the replica first. A replica that was new or behind at that time, or
        // has restarted, does not know the address, and would suspect a duplicate process.
        if let Body::MemberMoved { node, address } = &message.body
            && (self.has_stated(*node, address)
                || self.stated_by_lone.get(&(hosted.group, *node)) == Some(address))
        {
            hosted.replica.state_address(*node, address);
        }
        let is_unidentified = hosted.replica.raft().founding().is_none();
        if is_unidentified && message.founding.is_some() {
            self.driver
                .admit_snapshots(&mut hosted.workers, message.founding);
        }
        hosted.replica.receive(Inbound::Message(message, None));
    }

    fn on_notice_of_transport(&mut self, group: GroupId, serial: u32, notice: Inbound) {
        if let Inbound::AddressStated { node, address } = &notice {
            self.note_lone_address((group, *node), address);
        }
        let Some(key) = self.slots.key_of(group) else {
            return;
        };
        self.visit(key.with_serial(serial), |groups, hosted| {
            if let Inbound::LaterEpoch(epoch) = notice {
                return groups.join_later_epoch(hosted, epoch);
            }
            if let Inbound::SnapshotSent { to, .. } = notice {
                groups.snapshot_ended(hosted, to);
            }
            hosted.replica.receive(notice);
        });
    }

    /// Handles a worker's report on a finished job.
    pub fn report(&mut self, report: Report) {
        match report {
            Report::Completed(key, completion) => {
                self.visit(key, |groups, hosted| groups.complete(hosted, completion));
            }
            Report::Committed(took) => self.on_committed(took),
            Report::NeedsCompaction(oldest) => self.on_space_checked(&oldest),
            Report::DiskSpaceChanged { is_full, free } => self.on_disk_space(is_full, free),
            Report::MachineOpened(key, opened) => self.on_machine_opened(key, opened),
            Report::StoresOpened(key, opened) => {
                self.on_awaited_job();
                self.on_stores_opened(key, opened);
            }
            Report::Recovered(key, recovered) => self.on_recovered(key, recovered),
            Report::Released(key) => self.on_released(key),
            Report::Recorded(key) => {
                self.on_awaited_job();
                self.on_recorded(key);
            }
            Report::MachineDeleted(key, deleted) => self.on_machine_deleted(key, deleted),
            Report::StoresLent(key, stores) => {
                self.on_awaited_job();
                self.on_stores_lent(key, stores);
            }
            Report::Copied(key, done) => self.on_copy_done(key, *done),
            Report::Failed(reason) => self.stop_all(&reason),
        }
    }

    pub(super) fn complete(&mut self, hosted: &mut Hosted<D::Workers>, completion: Completion) {
        match &completion {
            Completion::Fetched(Reader::Peer(to), ..)
            | Completion::FetchPurged(Reader::Peer(to))
            | Completion::FetchMissing(Reader::Peer(to), ..) => self.fetch_ended(hosted, *to),
            Completion::StateWanted(delivery) | Completion::StateNotSent(delivery, _) => {
                self.snapshot_ended(hosted, delivery.to.id);
            }
            Completion::SnapshotUnreadable { to, .. } => self.snapshot_ended(hosted, *to),
            Completion::Applied(_) => {
                self.driver.applied(&mut hosted.workers);
                hosted.replica.note_free_bytes(self.driver.free_bytes());
            }
            _ => {}
        }
        hosted.replica.complete(completion);
    }

    /// Gives a replica the requests of callers, one after the other. If it does not run, the
    /// requests stay in the iterator.
    pub fn input<T>(
        &mut self,
        key: ReplicaKey,
        requests: &mut impl Iterator<Item = T>,
        mut handle: impl FnMut(&mut D, &mut D::Workers, &mut Replica, T),
    ) {
        self.visit(key, |groups, hosted| {
            hosted.pace.has_caller |= hosted.counted.leader.is_none();
            if groups.lone.is_none() {
                groups.share_unapplied(hosted);
            }
            for request in requests {
                let (workers, replica) = (&mut hosted.workers, &mut hosted.replica);
                handle(&mut groups.driver, workers, replica, request);
                groups.advance(hosted);
            }
        });
    }

    /// The reason why the replica with this key does not run, if that is still known.
    pub fn stop_reason_of(&self, key: ReplicaKey) -> Option<&StopReason> {
        match &self.slots.get(key)?.stage {
            Stage::Closing(reason, _) => Some(reason),
            Stage::Stopped(stopped) => stopped.1.as_ref(),
            Stage::Running(hosted) => hosted.as_ref()?.replica.stop_reason(),
            _ => None,
        }
    }
}
