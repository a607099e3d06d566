//! Guesses the best host for a group's request without any network round trip, from the cluster
//! directory and from earlier responses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::id::GroupId;
use tokio::time::Instant;

use crate::cluster::{GroupRecord, HostRecord, RecordState, target};

/// What earlier requests have shown about groups and hosts.
#[derive(Debug, Default)]
pub(super) struct RoutingHints {
    hints: BTreeMap<GroupId, (Hint, Instant)>,
    /// The last time at which each host failed to respond.
    failures: BTreeMap<u64, Instant>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Hint {
    /// This host leads the group, or at least has a replica.
    Prefer(u64),
    /// The chosen host could not serve, so the next request searches for one that can.
    Search,
}

const HINTS_MAX: usize = 100_000;
/// The time for which a host is avoided, and for which a hint outweighs the cluster directory.
const RECENT: Duration = Duration::from_secs(10);

impl RoutingHints {
    /// The hosts that probably run a replica, the best one first.
    pub(super) fn candidates(
        &self,
        group: GroupId,
        record: Option<GroupRecord>,
        roster: &[HostRecord],
        excluded: &BTreeSet<u64>,
    ) -> Vec<u64> {
        let mut hosts = Vec::new();
        if let Some(record) = record {
            if record.state != RecordState::Live {
                return Vec::new();
            }

            // A new group is led by the first host of its placement.
            let first = target(roster, &record).first().copied();
            hosts = record.voters;
            hosts.sort_by_key(|host| Some(*host) != first);
            hosts.retain(|host| !record.missing.contains(host));
        }

        let preferred = match self.hints.get(&group) {
            Some((Hint::Search, at)) if is_recent(at) => return Vec::new(),
            Some((Hint::Search, _)) | None => None,
            Some((Hint::Prefer(host), at)) => {
                if is_recent(at) && !hosts.contains(host) && !self.has_failed(*host) {
                    hosts.push(*host);
                }
                Some(*host)
            }
        };

        hosts.retain(|host| !excluded.contains(host));
        hosts.sort_by_key(|host| (self.has_failed(*host), Some(*host) != preferred));
        hosts
    }

    pub(super) fn note(&mut self, group: GroupId, hint: Hint) {
        if self.hints.len() >= HINTS_MAX {
            self.hints.clear();
        }
        self.hints.insert(group, (hint, Instant::now()));
    }

    /// Makes a host the last choice for all groups, for a while.
    pub(super) fn note_failure(&mut self, host: u64) {
        self.failures.retain(|_, at| is_recent(at));
        self.failures.insert(host, Instant::now());
    }

    pub(super) fn has_failed(&self, host: u64) -> bool {
        self.failures.get(&host).is_some_and(is_recent)
    }
}

fn is_recent(at: &Instant) -> bool {
    at.elapsed() < RECENT
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::place;

    const GROUP: GroupId = GroupId::new(7);

    fn roster() -> [HostRecord; 2] {
        [3, 4].map(|id| HostRecord::active(id, "", 100))
    }

    fn candidates(experience: &RoutingHints, state: RecordState) -> Vec<u64> {
        let mut record = GroupRecord::default();
        record.id = GROUP.get();
        record.replicas = Some(3);
        record.state = state;
        record.voters = [vec![1, 2], place(&roster(), GROUP, 2)].concat();
        record.voters.reverse();
        record.missing = vec![2];
        experience.candidates(GROUP, Some(record), &roster(), &[1].into())
    }

    #[tokio::test(start_paused = true)]
    async fn the_leader_comes_first_unless_it_has_just_failed() {
        let [first, second] = place(&roster(), GROUP, 2).try_into().unwrap();

        let mut experience = RoutingHints::default();
        assert_eq!(candidates(&experience, RecordState::Live), [first, second]);

        experience.note(GROUP, Hint::Prefer(second));
        assert_eq!(candidates(&experience, RecordState::Live), [second, first]);

        experience.note_failure(second);
        assert_eq!(candidates(&experience, RecordState::Live), [first, second]);

        tokio::time::advance(RECENT).await;
        assert_eq!(candidates(&experience, RecordState::Live), [second, first]);
        assert!(candidates(&experience, RecordState::Destroyed).is_empty());
    }
}
