//! Counts the election timeouts of a wait, without those in which a replica catches up.
//!
//! Some plans replicate one entry in each round trip, so a backlog alone can outlast any fixed limit.

use std::collections::BTreeMap;

use raft_core::id::{GroupId, LogIndex, NodeId};

use super::world::World;

pub(super) struct Patience {
    /// The end of the longest log of each group when the wait began. Later entries are no progress: elections add them too.
    backlog: BTreeMap<GroupId, LogIndex>,
    /// How far each replica has come in it. This only grows, so the wait is bounded.
    reached: BTreeMap<(GroupId, NodeId), LogIndex>,
    waited: u32,
}

impl Patience {
    pub(super) fn new(world: &World) -> Self {
        let mut backlog = BTreeMap::new();
        for ((group, _), last) in last_indexes(world) {
            let end = backlog.entry(group).or_insert(last);
            *end = last.max(*end);
        }
        Self {
            backlog,
            reached: last_indexes(world).collect(),
            waited: 0,
        }
    }

    /// To be called once in each election timeout. False after `timeouts` of them without progress.
    pub(super) fn lasts(&mut self, world: &World, timeouts: u32) -> bool {
        let mut has_progressed = false;
        for (replica, last) in last_indexes(world) {
            let end = self.backlog.get(&replica.0).copied().unwrap_or_default();
            let reached = self.reached.entry(replica).or_default();
            if last.min(end) > *reached {
                (*reached, has_progressed) = (last.min(end), true);
            }
        }
        self.waited += u32::from(!has_progressed);
        self.waited <= timeouts
    }
}

fn last_indexes(world: &World) -> impl Iterator<Item = ((GroupId, NodeId), LogIndex)> {
    world.group_ids().into_iter().flat_map(move |group| {
        world.ids().into_iter().filter_map(move |id| {
            let status = world.replica(id, group)?.raft().status();
            Some(((group, id), status.last.index))
        })
    })
}
