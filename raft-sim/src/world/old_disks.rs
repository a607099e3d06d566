//! Decides when an old disk that was put back has forked its group's history. Until then all checks
//! of that history still apply.
//!
//! Such a replica has forgotten votes and entries. That does no harm until it acts against one of those promises.

use raft_core::consensus::Raft;
use raft_core::id::NodeId;
use raft_core::internal::cluster::is_as_recent;
use raft_core::internal::sim::Brief;

use super::group::{Group, Rigor};
use crate::check::BeforeStep;
use crate::node::disk::Image;

impl Group {
    /// Replaces the disk of a node that is down by an earlier image of it.
    pub(crate) fn put_back(&mut self, id: NodeId, image: Image) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        node.forget_everything(false);

        // An image without the group begins a new incarnation, which has made no promises to
        // forget. But an image with just the catalog record of the group's creation counts, because
        // the host then bootstraps the group a second time.
        if image.owner_records.identity.is_some() || image.owner_records.record.is_some() {
            let forgotten = self.forgotten.entry(id).or_default();
            for (_, lost) in &node.former_disks {
                forgotten.term = forgotten.term.max(lost.term());
                forgotten.last = forgotten.last.max(lost.bounds().last.id);
            }
        }
        node.disk = image.into();
    }

    /// Stops comparing the nodes' histories (`Rigor::Forked`) if this step contradicts what the
    /// node has forgotten: it votes in a forgotten term or with a log behind its forgotten one, or
    /// follows a leader of an earlier term.
    pub(super) fn watch_for_fork(
        &mut self,
        id: NodeId,
        before: &BeforeStep,
        now: &Brief,
        raft: &Raft,
    ) {
        let Some(forgotten) = self.forgotten.get(&id) else {
            return;
        };

        let has_voted =
            raft.vote().is_some() && (raft.vote() != before.vote || now.term > before.before.term);
        let may_vote =
            now.term > forgotten.term && is_as_recent(before.before.last, forgotten.last);
        let follows_deposed = raft.leadership().leader.is_some() && now.term < forgotten.term;
        if (has_voted && !may_vote) || follows_deposed {
            self.rigor = Rigor::Forked;
        }
    }
}
