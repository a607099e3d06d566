//! Decides whether a host is safe to stop, which it is if every one of its groups keeps its quorum
//! without it.
//!
//! Asking thousands of groups would be too slow. So the hosts' replica lists settle most groups,
//! and only the doubtful ones are asked for their own verdict.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::erased::sort_by_key;
use crate::group_ref::{Candidate, GroupRef, some_of};
use crate::health::{HostsReport, Listed};

/// The maximum number of groups that are asked for their verdict concurrently.
pub(crate) const ASKED_MAX: usize = 16;

#[derive(Serialize)]
pub(crate) struct HostStopVerdict {
    node: u64,
    pub(crate) safe: bool,
    /// The groups that are not known to keep their quorum.
    groups: Vec<u64>,
    /// The same groups, by name where they have one.
    #[serde(skip)]
    names: Vec<GroupRef>,
    /// Whether the directory would lose its quorum. That stops no existing group, so it is only a warning.
    stops_directory: bool,
    /// A message about another host that has failed to migrate all its databases, so that a rolling
    /// upgrade should not continue.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_rollout: Option<String>,
}

/// The groups that may need a host.
#[derive(Default)]
pub(crate) struct Dependents {
    /// Those that are not known to keep their quorum without it.
    pub(crate) at_risk: Vec<Listed>,
    /// Those that the lists cannot settle. Ask the first host of each for the group's own verdict.
    pub(crate) doubtful: Vec<Listed>,
}

impl Dependents {
    /// Sorts the `groups` that have host `id` as a member. A stopped replica does not know its
    /// members, so it appears only in `stopped`.
    pub(crate) fn of(
        id: u64,
        groups: BTreeMap<u64, Listed>,
        stopped: &BTreeMap<u64, Listed>,
    ) -> Self {
        let mut dependents = Self::default();
        for (group, listed) in groups {
            let stopped = stopped.get(&group);
            if stopped.is_some_and(|stopped| listed.loses_nothing_without(id, &stopped.hosts)) {
                continue;
            }

            match listed.can_stop(id) {
                Some(true) => {}
                Some(false) => dependents.at_risk.push(listed),
                None => dependents.doubtful.push(listed),
            }
        }
        dependents
    }
}

impl HostStopVerdict {
    pub(crate) fn new(cluster: &HostsReport, node: u64, mut at_risk: Vec<Listed>) -> Self {
        sort_by_key(&mut at_risk, |group| group.report.id);
        let groups = at_risk.iter().map(|group| &group.report);
        let names = groups
            .clone()
            .map(|group| Candidate::new(group.id, &group.label).reference());

        let failed_rollout = cluster.failed_rollout(node);
        Self {
            node,
            safe: at_risk.is_empty() && failed_rollout.is_none(),
            groups: groups.map(|group| group.id).collect(),
            names: names.collect(),
            stops_directory: directory_needs(cluster, node),
            failed_rollout,
        }
    }
}

/// Whether the directory needs the host `id` for its quorum.
fn directory_needs(cluster: &HostsReport, id: u64) -> bool {
    let Some(directory) = &cluster.directory else {
        return false;
    };
    let answers = |id| {
        let mut hosts = cluster.hosts.iter();
        hosts.any(|host| host.id == id && host.report.is_some())
    };

    let voters = &directory.voters;
    let heard = directory
        .hosts
        .iter()
        .filter(|host| !host.is_silent && answers(host.id));
    let others = heard.filter(|host| host.id != id && voters.contains(&host.id));
    voters.contains(&id) && others.count() <= voters.len() / 2
}

impl fmt::Display for HostStopVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.node;
        if let Some(reason) = self
            .failed_rollout
            .as_ref()
            .filter(|_| self.groups.is_empty())
        {
            return write!(f, "do not stop host {id}: {reason}");
        }

        match self.safe {
            true if self.stops_directory => write!(
                f,
                "every group keeps its quorum without host {id}, but the directory does not: creations by name and moves will wait"
            ),
            true => write!(f, "every group keeps its quorum without host {id}"),
            false => write!(
                f,
                "do not stop host {id}: these groups need it for their quorum, have no leader, or are changing their members: {}",
                some_of(&self.names)
            ),
        }
    }
}
