//! The health of a cluster of hosts, from the counts that each host keeps.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::advice::{HealthState, days_of_old_certificate};
use crate::api::{HostReport, HostView, NodeReport};

/// The response to `GET /hosts`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HostsReport {
    pub(crate) health: HostHealth,
    /// By id.
    pub(crate) hosts: Vec<HostView>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HostHealth {
    /// Unavailable if any replica knows no leader.
    pub(crate) state: HealthState,
    pub(crate) summary: String,
    /// Each problem, with its remedy.
    pub(crate) troubles: Vec<String>,
}

impl HostsReport {
    /// Puts views together. Of several views of one host, the first one with a report counts.
    pub(crate) fn new(mut hosts: Vec<HostView>) -> Self {
        hosts.sort_by_key(|host| (host.id, host.report.is_none()));
        hosts.dedup_by_key(|host| host.id);
        let peers = hosts
            .iter()
            .flat_map(|it| &it.report)
            .flat_map(|it| &it.peers);
        let peers: Vec<u64> = peers.map(|peer| peer.id).collect();
        // A host that was replaced and stopped is no longer of interest.
        hosts.retain(|host| host.report.is_some() || peers.contains(&host.id));
        let health = HostHealth::of(&hosts);
        Self { health, hosts }
    }
}

impl HostHealth {
    fn of(hosts: &[HostView]) -> Self {
        let reports = hosts.iter().flat_map(|host| &host.report);
        let (mut troubles, answering) =
            (Vec::new(), Vec::from_iter(reports.clone().map(|it| it.id)));
        let is_lone = |id| {
            let mut peers = reports.clone().flat_map(|it| &it.peers);
            peers.any(|peer| peer.id == id && peer.link == "lone")
        };
        for HostView {
            id, report, error, ..
        } in hosts
        {
            match report {
                Some(report) => troubles.extend(troubles_of(report, &answering)),
                None if is_lone(*id) => troubles.push(format!(
                    "node {id} is still a lone node: see `status --group ID`, and turn it into a host"
                )),
                None => troubles.push(format!(
                    "host {id} does not answer ({}): start it, or use `replace {id} NEW`",
                    error.as_deref().unwrap_or_default()
                )),
            }
        }
        let (state, word) = match () {
            () if reports.clone().any(|it| it.groups.leaderless > 0) => {
                (HealthState::Unavailable, "PARTLY UNAVAILABLE")
            }
            () if troubles.is_empty() => (HealthState::Healthy, "healthy"),
            () => (HealthState::Degraded, "works"),
        };
        let led = reports.fold(0_usize, |sum, it| sum.saturating_add(it.groups.leader));
        let summary = format!(
            "{word}: {} of {} hosts answer, and lead {}",
            answering.len(),
            hosts.len(),
            counted(led, "group")
        );
        Self {
            state,
            summary,
            troubles,
        }
    }

    #[cfg(feature = "client")]
    pub(crate) fn is_available(&self) -> bool {
        self.state != HealthState::Unavailable
    }
}

fn troubles_of(host: &HostReport, answering: &[u64]) -> Vec<String> {
    let (id, groups) = (host.id, &host.groups);
    let some = |count, noun| (count > 0).then(|| counted(count, noun));
    let certificate = NodeReport {
        certificate: host.certificate,
        ..NodeReport::default()
    };
    let own = [
        some(groups.leaderless, "replica").map(|it| {
            format!("host {id} has {it} without a leader: see `groups --state leaderless`")
        }),
        some(groups.stopped, "stopped replica").map(|it| {
            format!("host {id} has {it}: see `groups --state stopped`, and `restart-group`")
        }),
        some(groups.behind, "group").map(|it| {
            format!("host {id} leads {it} with a member that is behind: see `groups --behind`")
        }),
        (host.disk_is_full).then(|| format!("the disk of host {id} is full: free some space")),
        (host.disk_is_stalled).then(|| {
            format!("the disk of host {id} is stalled: fix the disk, or replace the host")
        }),
        days_of_old_certificate(&certificate)
            .map(|_| format!("the certificate of host {id} is due for renewal")),
    ];
    // A host that does not answer has its own line.
    let cut =
        (host.peers.iter()).filter(|peer| peer.link == "down" && answering.contains(&peer.id));
    let cut = cut.map(|peer| {
        format!(
            "the link from host {id} to host {} is down: check the network, and the address {}",
            peer.id, peer.address
        )
    });
    own.into_iter().flatten().chain(cut).collect()
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl fmt::Display for HostHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)?;
        (self.troubles.iter()).try_for_each(|trouble| write!(f, "\n  {trouble}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::PeerReport;

    #[test]
    fn a_lone_node_is_not_taken_for_a_dead_host() {
        let peers = [(2, "lone"), (3, "down")].map(|(id, link)| PeerReport {
            id,
            link: link.into(),
            ..PeerReport::default()
        });
        let mut hosts = [1, 2, 3].map(|id| HostView {
            id,
            ..HostView::default()
        });
        hosts[0].report = Some(HostReport {
            id: 1,
            peers: peers.into(),
            ..HostReport::default()
        });
        let troubles = HostsReport::new(hosts.into()).health.troubles;
        assert!(
            troubles[0].starts_with("node 2 is still a lone node"),
            "{troubles:?}"
        );
        assert!(
            troubles[1].starts_with("host 3 does not answer"),
            "{troubles:?}"
        );
    }
}
