//! The part of the hosts' health that only the directory knows: groups without an answering replica, zones, and moves.

use super::host_advice::{counted, faults_of};
use crate::api::HostReport;
use crate::api::directory::{
    DirectoryReport, DirectoryState, GroupSample, HostRecord, HostState, ZoneReport,
};
use crate::printable;

/// The directory's report, beside those of the hosts that answer.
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
    /// The number of groups whose voters that work do not form a quorum.
    pub(super) fn unreachable(&self) -> usize {
        // The directory's report has the view of one host, which may be cut off from groups that work.
        let all_answer = expected_hosts(self.directory).all(|host| self.answers(host.id));
        match all_answer && self.led >= self.directory.groups {
            true => 0,
            false => self.directory.unreachable.count,
        }
    }

    /// The zones without which some group is not known to keep its quorum. Every group can lose `tolerance` hosts.
    pub(super) fn needed_zones(&self, tolerance: u64) -> Vec<String> {
        // The directory knows which hosts are silent, but not which have a full disk or lack their votes.
        let is_doubtful = |host: &HostRecord| {
            !host.is_silent
                && (!self.answers(host.id) || !faults_of(host.id, self.reports).is_empty())
        };
        let doubtful =
            Vec::from_iter(expected_hosts(self.directory).filter(|host| is_doubtful(host)));
        let is_needed = |zone: &&ZoneReport| {
            let has_doubt_outside = doubtful.iter().any(|host| host.zone != zone.name);
            zone.at_risk.count > 0 || (has_doubt_outside && tolerance < zone.hosts.len() as u64)
        };
        self.directory
            .zones
            .iter()
            .filter(is_needed)
            .map(|zone| zone.name.clone())
            .collect()
    }

    /// The remedy for a host that does not answer, while its groups have their quorums.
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
        if self.unreachable() > 0 {
            troubles.push(format!(
                "too few voters can be reached in {}: start their hosts. If the data is lost, recover or restore each group, or \
                 give it up with `forget-group ID`",
                sample(&directory.unreachable)
            ));
        }
        if directory.conflicts.count > 0 {
            troubles.push(format!(
                "a different group has the same id or name as {}: keep clients away, compare `groups --host ID` of the hosts, and \
                 use `discard-group` on the wrong replicas",
                sample(&directory.conflicts)
            ));
        }
        troubles
    }

    /// The other problems, each with its remedy.
    pub(super) fn troubles(&self) -> Vec<String> {
        let directory = self.directory;
        let mut troubles = Vec::new();
        // A cluster has no directory until all of its hosts are upgraded, and needs none.
        if directory.state != DirectoryState::Absent {
            troubles.extend(directory.problem.as_deref().map(printable::line));
        }
        troubles.extend(expected_hosts(directory).filter_map(|host| self.trouble_of(host)));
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

    /// A host that does not answer has its own line, and so has a link between hosts that share a group.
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
