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

        // An image without the group begins a new incarnation, which has promised nothing. With only the record of a
        // creation, the host bootstraps the group a second time.
        if image.owner_records.identity.is_some() || image.owner_records.record.is_some() {
            let forgotten = self.forgotten.entry(id).or_default();
            for (_, lost) in &node.former_disks {
                forgotten.term = forgotten.term.max(lost.term());
                forgotten.last = forgotten.last.max(lost.bounds().last.id);
            }
        }
        node.disk = image.into();
    }

    /// Suspends the checks of the history if a node's step has broken a promise that its old disk lacks.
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
