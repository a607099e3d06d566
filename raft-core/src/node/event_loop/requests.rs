//! Passes the requests of the handles to the replica.

use super::EventLoop;
use super::spin::Spin;
use crate::config::{Config, SettingChange};
use crate::consensus::Event;
use crate::node::check_config::{SetConfigError, check_change, inbox_bytes_max};
use crate::node::events::NodeEvent;
use crate::node::replica::Replica;
use crate::node::requests::request::Request;
use crate::node::workers::snapshot_worker::SnapshotJob;

impl EventLoop {
    pub(super) fn on_requests(&mut self, requests: &mut Vec<Request>) {
        if requests.is_empty() {
            return;
        }
        // Once for all, because the callers' threads write to the same counters.
        self.shared.gate.leave_with(requests);
        for request in requests.drain(..) {
            self.on_request(request);
            self.advance();
        }
        self.input(Replica::flush);
    }

    fn on_request(&mut self, request: Request) {
        let replica = &mut self.replica;
        match request {
            Request::Propose(proposal, responder, conditions) => {
                replica.propose(proposal, responder, conditions);
            }
            Request::ProposeMany(many, conditions) => {
                for (proposal, responder) in many {
                    replica.propose(proposal, responder, conditions);
                }
            }
            Request::Restoration(part) => replica.restore_part(part),
            Request::Read(mode, reply) => replica.read(mode, reply),
            Request::StatusAfter(steps, reply) => replica.status_after(steps, reply),
            Request::Hold(hold) => replica.hold(hold),
            Request::ReadLog(read) => replica.read_log(read),
            Request::StartReplay(start) => self.give_snapshot_job(SnapshotJob::StartReplay(start)),
            Request::Bootstrap(membership, reply) => replica.bootstrap(*membership, reply),
            Request::Snapshot(reply) => replica.snapshot(reply),
            Request::Change(change, reply) => replica.change_membership(change, reply),
            Request::Transfer(to, reply) => replica.transfer_leadership(to, reply),
            // Fails if the caller has gone.
            Request::SetConfig(config, reply) => drop(reply.send(self.set_config(*config))),
            // The core takes a request for an election as the permission to found a group of one.
            Request::Campaign if replica.raft().waits_to_be_founded() => {}
            Request::Campaign | Request::Found => replica.push_event(Event::CampaignRequested),
            Request::Shutdown => replica.shut_down(),
        }
    }

    /// Changes the settings of every part of the node that keeps some of them. If one is refused, none changes.
    fn set_config(&mut self, config: Config) -> Result<Vec<SettingChange>, SetConfigError> {
        let changes = {
            let present = self.shared.config.borrow();
            check_change(&present, &config, self.transport.as_ref())?
        };
        if changes.is_empty() {
            return Ok(changes);
        }
        for change in &changes {
            tracing::info!(%change, "setting changed");
        }
        let event = NodeEvent::SettingsChanged(changes.clone());
        // Fails if there is no listener.
        let _ = self.shared.events.send(event);
        self.shared.gate.set_limits(&config);
        self.spin = Spin::new(config.spin_timeout);
        let inbox = &self.sources.own_inbox;
        inbox.make_room_for(inbox_bytes_max(&config));
        if let Some(disk) = &self.workers.disk {
            disk.set_reserve(config.disk_reserve);
        }
        self.shared.config.send_replace(config.clone());
        self.input(|replica| replica.configure(config));
        Ok(changes)
    }
}
