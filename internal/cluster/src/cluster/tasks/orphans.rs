//! Helps leaderless replicas find out whether they were removed from their group.
//!
//! A replica that missed its own removal may know no current member, and would wait for a leader
//! permanently. This task gives it hosts to ask. The answer comes from the group's own log, not
//! from the directory.

use std::sync::Arc;
use std::time::Duration;

use raft_core::host::{GroupQuery, GroupState};
use raft_core::id::GroupId;
use raft_core::membership::Peer;

use super::task::{Round, SECOND, Task};
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::LocalContext;
use crate::cluster::placement::host;

#[derive(Default)]
pub(super) struct Orphans {
    /// Where the next round continues in the list of leaderless groups. `None` to start a new pass.
    after: Option<GroupId>,
    /// The number of passes over all groups.
    passes: usize,
}

impl Task for Orphans {
    const PAUSE: Duration = SECOND;

    fn inbox(all: &Inboxes) -> &Inbox {
        &all.orphans
    }

    async fn round(&mut self, local: &Arc<LocalContext>) -> Round {
        let view = local.view();
        let is_led = view.leader().is_some();
        let mut groups = Vec::from_iter(view.directory_id().filter(|_| !is_led));
        if local.host.status().await?.groups.leaderless > 0 {
            let mut query = GroupQuery::default();
            query.after = self.after;
            query.state = Some(GroupState::Leaderless);
            let page = local.host.groups(query).await?;
            self.after = page.next;
            groups.extend(page.groups.iter().map(|it| it.info.id));
        } else if groups.is_empty() {
            return Ok(None);
        }
        self.passes += usize::from(self.after.is_none());
        let hosts = local.roster();
        for group in groups {
            let record = local.copy().and_then(|it| it.read().record(group.get()));
            let peers = match record.filter(|_| is_led) {
                Some(record) => {
                    let voters = record.voters.iter().filter_map(|id| host(&hosts, *id));
                    voters.map(|it| peer(it.id, &it.address)).collect()
                }
                None => self.any_hosts(local),
            };
            local.layer.inquire(group, peers).await?;
        }
        Ok(Some(SECOND))
    }
}

impl Orphans {
    /// The hosts to ask when there is no current record, as on a retired host. A replica asks only
    /// the first few, so the list is rotated with each pass.
    fn any_hosts(&self, local: &LocalContext) -> Vec<Peer> {
        let contacts = local.contacts.lock();
        let members = contacts.hellos.values().filter(|it| it.directory.is_some());
        let mut peers = Vec::from_iter(members.map(|it| peer(it.id, &it.profile.address)));
        let first = self.passes.checked_rem(peers.len()).unwrap_or(0);
        peers.rotate_left(first);
        peers
    }
}

pub(super) fn peer(id: u64, address: &str) -> Peer {
    Peer {
        id: id.into(),
        address: address.to_owned(),
    }
}
