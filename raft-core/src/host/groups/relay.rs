//! After a write, an idle group's followers still need the new commit index. This sends the commit
//! indexes of many groups in one host heartbeat, instead of a round of heartbeats for each.

use super::driver::Driver;
use super::slots::Hosted;
use super::state::Groups;
use crate::host::link::notice::{Notice, RelayedHeartbeat};
use crate::id::{GroupId, NodeId};
use crate::message::{Body, Message, Round};
use crate::transport::Inbound;

impl<D: Driver> Groups<D> {
    /// Runs before a leader sends its regular heartbeats. Each that would only carry the commit
    /// index becomes a *notice*, a small message within the next heartbeat between the two hosts.
    pub(super) fn relay_commit(&mut self, hosted: &mut Hosted<D::Workers>) {
        for peer in hosted.peer_states.iter().map(|peer_state| peer_state.peer) {
            let Some(neighbor) = self.neighbors.get_mut(&peer) else {
                continue;
            };

            // Use only half of the link's window of unacknowledged notices. The rest stays free for
            // the notices that cannot be replaced by an ordinary message.
            let has_room = neighbor.link.backlog() < self.settings.notices_max / 2;
            if has_room
                && neighbor.link.is_up()
                && let Some(message) = hosted.replica.raft_mut().take_relayed_heartbeat(peer)
                && let Body::Heartbeat {
                    commit,
                    acknowledged,
                    ..
                } = message.body
            {
                let notice = Notice::Committed(Box::new(RelayedHeartbeat {
                    epoch: hosted.epoch,
                    founding: message.founding,
                    incarnation: message.incarnation,
                    term: message.term,
                    commit,
                    acknowledged,
                }));
                neighbor.link.notify_later(self.now, hosted.group, notice);

                self.links_busy_at = self.now;
                // An idle link has longer pauses between heartbeats, so bring the next one forward.
                let soon = self.now + self.settings.config.heartbeat_interval;
                self.next_heartbeat = self.next_heartbeat.min(soon);
            }
        }
    }

    /// Gives a relayed heartbeat to the follower. Dropping it is safe if the follower does not want
    /// it: either it has had a later heartbeat, or it no longer relies on the link, and its leader
    /// is told so.
    pub(super) fn on_relayed(&mut self, from: NodeId, group: GroupId, relayed: &RelayedHeartbeat) {
        let Some(key) = self.slots.key_of(group) else {
            return;
        };

        let message = Message {
            group,
            from,
            incarnation: relayed.incarnation,
            founding: relayed.founding,
            to: self.id(),
            term: relayed.term,
            body: Body::Heartbeat {
                round: Round::RELAYED,
                commit: relayed.commit,
                acknowledged: relayed.acknowledged,
            },
        };

        self.visit(key, |groups, hosted| {
            let raft = hosted.replica.raft();
            if relayed.epoch == hosted.epoch
                && raft.takes_relayed_heartbeat(from, relayed.term, relayed.commit.id)
                && let Some(message) = groups.screen(hosted, relayed.epoch, message)
            {
                hosted.replica.receive(Inbound::Message(message, None));
            }
        });
    }
}
