//! Passes each request of a handle to the method that serves it.

use tokio::sync::oneshot;

use crate::change::MembershipChange;
use crate::config::{Config, SettingChange};
use crate::consensus::Event;
use crate::membership::Membership;
use crate::replica::Replica;
use crate::replica::api::error::FoundError;
use crate::replica::peer_request::PeerRequest;
use crate::replica::requests::check_config::SetConfigError;
use crate::replica::requests::pending_changes::ChangeResult;
use crate::replica::requests::request::Request;
use crate::replica::workers::replay_start::ReplayStart;

/// A [`Request`] that needs a worker, or the limits and settings of the whole process.
pub(crate) enum ForDriver {
    StartReplay(ReplayStart),
    Bootstrap(Box<Membership>, oneshot::Sender<Result<(), FoundError>>),
    Change(MembershipChange, oneshot::Sender<ChangeResult>),
    SetConfig(
        Box<Config>,
        oneshot::Sender<Result<Vec<SettingChange>, SetConfigError>>,
    ),
}

impl Replica {
    /// Serves a request, or returns it if the driver must serve it.
    #[inline(always)] // A call would copy every proposal.
    pub(crate) fn take_request(&mut self, request: Request) -> Option<ForDriver> {
        match request {
            Request::Propose(proposal, responder, conditions) => {
                self.propose(proposal, responder, conditions);
            }
            Request::ProposeMany(many, conditions) => self.propose_many(many, conditions),
            Request::Restore(order) => self.restore(*order),
            Request::Read(mode, reply) => self.read(mode, reply),
            Request::StatusAfter(steps, within, reply) => self.status_after(steps, within, reply),
            Request::Announce(to, content) => {
                self.tell_peer(to, PeerRequest::Announcement(content));
            }
            Request::Hold(hold) => self.hold(hold),
            Request::ReadLog(read) => self.read_log(read),
            Request::Snapshot(within, reply) => self.snapshot_within(within, reply),
            Request::LastSnapshot(within, reply) => {
                self.snapshot_within(within, reply);
                self.snapshotting.open_reserve();
            }
            Request::Verify(within, reply) => self.verify(within, reply),
            Request::DismissHealings(reply) => self.dismiss_healings(reply),
            Request::RequireVerification => self.require_verification(),
            Request::ReportCorruption(error) => self.report_corruption(error),
            Request::Transfer(to, reply) => self.transfer_leadership(to, reply),
            Request::Turn => {} // The rest of the turn does the work.
            // The core would take a request to campaign as the permission to bootstrap a group of
            // one.
            Request::Campaign if self.raft.waits_to_be_founded() => {}
            // Ignore the request to bootstrap. The core would keep that permission even after it
            // has forgotten that it heard a member of an existing group.
            Request::Found if self.raft.has_heard_group() => {}
            Request::Campaign | Request::Found => self.push_event(Event::CampaignRequested),
            Request::Shutdown => self.shut_down(),
            Request::StartReplay(start) => return Some(ForDriver::StartReplay(start)),
            Request::Bootstrap(members, reply) => {
                return Some(ForDriver::Bootstrap(members, reply));
            }
            Request::Change(change, reply) => return Some(ForDriver::Change(change, reply)),
            Request::SetConfig(config, reply) => return Some(ForDriver::SetConfig(config, reply)),
        }
        None
    }
}
