//! The part of a cluster's health that only the directory knows: groups of which no replica
//! answers, zones, and moves.

use raft_base::printable;

use super::conflicts::remedy_for_groups;
use super::host_advice::{RECOVER, counted, faults_of};
use super::zones::ambiguities;
use crate::api::HostReport;
use crate::api::directory::{
    DirectoryReport, DirectoryState, GroupSample, HostRecord, HostState, ZoneReport,
};

/// The directory's report, together with the reports of the hosts that answer.
pub(super) struct Placement<'a> {
    pub(super) directory: &'a DirectoryReport,
    pub(super) reports: &'a [&'a HostReport],
    /// The number of groups that those hosts lead.
    pub(super) led: usize,
}

/// The hosts that must answer.
pub(super) fn expected_hosts(directory: &DirectoryReport) -> impl Iterator<Item = &HostRecord> {
    directory
        .hosts
        .iter()
        .filter(|host| host.state != HostState::Retired)
}

impl Placement<'_> {
    /// The number of groups whose working voters do not form a quorum.
    pub(super) fn unreachable(&self) -> usize {
        // The directory's report has the view of one host, which may be cut off from groups that work.
        let all_answer = expected_hosts(self.directory).all(|host| self.answers(host.id));
        match all_answer && self.led >= self.directory.groups {
            true => 0,
            false => self.directory.unreachable.count,
        }
    }

    /// Whether there is no directory yet because some host's program does not keep one. The cluster
    /// has worked without it so far.
    pub(super) fn awaits_upgrade(&self) -> bool {
        let keeps_directory = |host: &&HostReport| host.verdict.keeps_directory;
        self.directory.state == DirectoryState::Absent && !self.reports.iter().all(keeps_directory)
    }

    /// Whether no request can succeed, because no group has a leader and none can be created.
    pub(super) fn serves_nothing(&self) -> bool {
        self.led == 0 && self.directory.problem.is_some() && !self.awaits_upgrade()
    }

    /// The zones without which some group is not known to keep its quorum. Every group can lose `tolerance` hosts.
    pub(super) fn needed_zones(&self, tolerance: u64) -> Vec<String> {
        // The directory knows which hosts are unreachable, but not which have a full disk or lack
        // their votes. So doubt each host that it counts as working, but that does not answer or
        // has a fault.
        let is_doubtful = |host: &HostRecord| {
            !host.is_silent
                && (!self.answers(host.id) || !faults_of(host.id, self.reports).is_empty())
        };
        let doubtful =
            Vec::from_iter(expected_hosts(self.directory).filter(|host| is_doubtful(host)));
        let ambiguities = ambiguities(&self.directory.hosts);
        let is_needed = |zone: &&ZoneReport| {
            let has_doubt_outside = doubtful.iter().any(|host| host.zone != zone.name);
            let is_unclear = ambiguities.iter().any(|it| it.zones.contains(&zone.name));
            is_unclear
                || zone.at_risk.count > 0
                || (has_doubt_outside && tolerance < zone.hosts.len() as u64)
        };
        self.directory
            .zones
            .iter()
            .filter(is_needed)
            .map(|zone| zone.name.clone())
            .collect()
    }

    /// The advice for a host that does not answer, while its groups still have their quorums.
    pub(super) fn remedy_for_silence(&self, id: u64) -> String {
        match expected_hosts(self.directory).find(|host| host.id == id) {
            None => format!("start it, or use `replace {id} NEW`"),
            Some(host) if host.state == HostState::Leaving => {
                "it is being removed, see `hosts plan`".to_owned()
            }
            Some(_) => format!("start it, or use `replace {id} NEW` or `hosts remove {id}`"),
        }
    }

    /// The problems that put data at risk, each with its remedy. They come before all others.
    pub(super) fn urgent_troubles(&self) -> Vec<String> {
        let directory = self.directory;
        let mut troubles = Vec::new();
        if directory.conflicts.count > 0 {
            troubles.push(format!(
                "a different group has the same id or name as {}: {}",
                sample(&directory.conflicts),
                remedy_for_groups(directory)
            ));
        }
        troubles
    }

    /// Describes the groups without a quorum. Their missing hosts are reported separately.
    pub(super) fn outage(&self) -> Option<String> {
        (self.unreachable() > 0).then(|| {
            format!(
                "too few voters can be reached in {}: if their data is permanently lost, {RECOVER}. Without a survivor, use \
                 `forget-group --unreachable`, and `restore`",
                sample(&self.directory.unreachable)
            )
        })
    }

    /// The signs that requests are failing. Most problems have these effects, so they are reported
    /// only if no cause is known.
    pub(super) fn symptoms(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        for host in self.reports {
            let id = host.id;
            let verdict = &host.verdict;

            if let Some(problem) = &verdict.directory_problem
                && !self.awaits_upgrade()
            {
                let problem = printable::line(problem);
                troubles.push(format!(
                    "host {id} has no working replica of the cluster directory: {problem}"
                ));
            } else if let Some(reason) = &verdict.unready {
                troubles.push(format!("host {id} is not ready: {reason}"));
            }
        }

        if self.led < self.directory.groups {
            let groups = counted(self.directory.groups - self.led, "group");
            troubles.push(format!("no host leads {groups} of the cluster directory: wait until the hosts have reported why"));
        }
        troubles
    }

    /// The other problems, each with its remedy.
    pub(super) fn troubles(&self) -> Vec<String> {
        let directory = self.directory;
        let mut troubles = Vec::new();
        if !self.awaits_upgrade() {
            troubles.extend(directory.problem.as_deref().map(printable::line));
        }
        troubles.extend(expected_hosts(directory).filter_map(|host| self.trouble_of(host)));
        troubles.extend(
            ambiguities(&directory.hosts)
                .into_iter()
                .map(|it| it.trouble),
        );

        let mut under_way = directory.moves;
        for wait in &directory.waits {
            under_way = under_way.saturating_sub(wait.groups);
            let groups = counted(wait.groups, "group");
            let reason = printable::line(&wait.reason);
            troubles.push(format!(
                "a move waits in {groups}, such as {}: {reason}",
                wait.example
            ));
        }
        if under_way > 0 {
            let groups = counted(under_way, "group");
            troubles.push(match directory.state {
                DirectoryState::Ready => format!(
                    "replicas are being moved in {groups}: wait for it, and see `hosts plan`"
                ),
                _ => format!("a move waits in {groups}: the directory is not ready"),
            });
        }
        troubles
    }

    /// The problem in a host's record, if any. Omits a host that does not answer and a broken link
    /// between hosts that share a group, which `connectivity` reports.
    fn trouble_of(&self, host: &HostRecord) -> Option<String> {
        let id = host.id;
        let mut peers = self.reports.iter().flat_map(|it| &it.peers);
        if !self.answers(id) || peers.any(|peer| peer.id == id && peer.link == "down") {
            return None;
        }
        if host.is_silent {
            let address = printable::line(&host.address);
            return Some(format!(
                "host {id} answers, but not every host has a link with it: check the network, and the address {address}"
            ));
        }
        (host.state == HostState::Joining)
            .then(|| format!("host {id} is joining the cluster: if that lasts, read its log"))
    }

    fn answers(&self, host: u64) -> bool {
        self.reports.iter().any(|it| it.id == host)
    }
}

/// For example "12 groups (1, 2, 3, ...)".
fn sample(groups: &GroupSample) -> String {
    const SHOWN: usize = 3;
    let mut ids = Vec::from_iter(groups.examples.iter().take(SHOWN).map(u64::to_string));
    if groups.count > ids.len() {
        ids.push("...".into());
    }
    format!("{} ({})", counted(groups.count, "group"), ids.join(", "))
}
