//! Filters out *strangers*: nodes and hosts of a different cluster that are not members, and answer
//! only because their URL is still known. For example, the machine of a removed member may run a
//! test under its old id.
//!
//! Without this, a stranger would be reported as a split brain. It causes only a warning instead.
//! The node that is asked never considers itself a stranger, so if the operator names such a node
//! directly, its own view still shows the second cluster.

use std::collections::BTreeSet;

use raft_base::printable;
use raft_core::id::GroupId;

use super::conflicts::held_directory;
use super::foreign::cluster_of;
use super::placement::expected_hosts;
use crate::api::directory::DirectoryReport;
use crate::api::{HostReport, HostView, NodeReport, NodeView, Stranger};
use crate::directory_id::are_related;

/// Removes the strangers from `others`, and lists them in `own`, the view of the node that has
/// polled them. `configured` has the URLs in that node's configuration.
pub fn set_strangers_apart(own: &mut NodeView, others: &mut Vec<NodeView>, configured: &[String]) {
    let clusters = own_clusters(own, others, configured);
    if clusters.is_empty() {
        return;
    }

    let newest_of = |cluster: &String| {
        let views = others.iter().chain([&*own]);
        views
            .filter(|view| cluster_of(view) == Some(cluster.as_str()))
            .filter_map(|view| view.report.as_ref())
            .max_by_key(|report| report.authority())
    };
    let members: BTreeSet<u64> = clusters
        .iter()
        .filter_map(newest_of)
        .flat_map(|report| &report.members)
        .map(|member| member.id)
        .collect();

    // A node of a cluster that has a leader and lists this node as a member shows a real split
    // brain, and is not a stranger. This node may have bootstrapped again on a new disk, and so
    // know none of its former members.
    let own_id = own.id;
    let is_rival = |report: &NodeReport| report.leader.is_some() && has_member(report, own_id);
    let is_stranger = |view: &mut NodeView| {
        cluster_of(view).is_some_and(|cluster| !clusters.contains(cluster))
            && !members.contains(&view.id)
            && !view.report.as_ref().is_some_and(is_rival)
    };

    own.strangers = others
        .extract_if(.., is_stranger)
        .map(|view| Stranger {
            id: view.id,
            url: view.url.unwrap_or_default(),
        })
        .collect();
}

/// The bootstrap ids that count as the node's own. A node without data has none, so it belongs to
/// the clusters that list it as a member, or else to those that it is configured to ask.
fn own_clusters(own: &NodeView, others: &[NodeView], configured: &[String]) -> BTreeSet<String> {
    if let Some(cluster) = cluster_of(own) {
        return BTreeSet::from([cluster.to_owned()]);
    }

    let clusters_where = |is_wanted: &dyn Fn(&NodeView) -> bool| -> BTreeSet<String> {
        let wanted = others.iter().filter(|view| is_wanted(view));
        wanted.filter_map(cluster_of).map(str::to_owned).collect()
    };
    let expecting = clusters_where(&|view| {
        let report = view.report.as_ref();
        report.is_some_and(|report| has_member(report, own.id))
    });

    match expecting.is_empty() {
        true => clusters_where(&|view| {
            view.url
                .as_ref()
                .is_some_and(|url| configured.contains(url))
        }),
        false => expecting,
    }
}

fn has_member(report: &NodeReport, id: u64) -> bool {
    report.members.iter().any(|member| member.id == id)
}

/// As [`set_strangers_apart`], for the `views` that the host `own` has collected, including its own. The members are the hosts
/// that share a group with it, and those that its cluster directory has not retired.
pub fn set_strange_hosts_apart(
    own: &HostReport,
    directory: Option<&DirectoryReport>,
    views: &mut Vec<HostView>,
) {
    // For a moment after a restart, a host has no records of the members, and so cannot tell who is
    // a stranger.
    let Some(records) = directory.filter(|records| !records.hosts.is_empty()) else {
        return;
    };

    let has_peer = |host: &HostReport, id| host.peers.iter().any(|peer| peer.id == id);
    let is_stranger = |host: &HostReport| {
        is_of_different_cluster(own, host)
            && expected_hosts(records).all(|record| record.id != host.id)
            && !has_peer(own, host.id)
            && !has_peer(host, own.id)
    };
    let strangers = views
        .extract_if(.., |view| view.report.as_ref().is_some_and(is_stranger))
        .map(|view| Stranger {
            id: view.id,
            url: view.url.unwrap_or_default(),
        })
        .collect();

    if let Some(view) = views.iter_mut().find(|view| view.id == own.id) {
        view.strangers = strangers;
    }
}

fn is_of_different_cluster(own: &HostReport, other: &HostReport) -> bool {
    let Some((own_id, other_id)) = held_directory(own).zip(held_directory(other)) else {
        return false;
    };
    if own.directory.is_some() && other.directory.is_some() {
        return own_id != other_id;
    }

    // A directory that is not ready may be about to merge into one with a greater id, or may be the
    // one that a rebuild has replaced.
    let may_give_way = own.directory.is_none() && own_id < other_id;
    !may_give_way && !are_related(GroupId::new(own_id), GroupId::new(other_id))
}

/// One warning for each stranger, however many nodes have found it. `noun` is "node" or "host".
///
/// From the stranger's side the members are the strangers, so the warning must not say which
/// cluster is right.
pub(super) fn warnings<'a>(noun: &str, found: impl Iterator<Item = &'a Stranger>) -> Vec<String> {
    let warning = |stranger: &Stranger| {
        format!(
            "warning: {noun} {} ({}) is not a member, and belongs to a different cluster of the same name: check which \
             cluster has your data before you stop either. Then keep clients away from the wrong one, and stop or rename it",
            stranger.id,
            printable::line(&stranger.url)
        )
    };
    BTreeSet::from_iter(found)
        .into_iter()
        .map(warning)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::PeerReport;
    use crate::api::directory::{HostRecord, HostState};
    use crate::api::samples::{follower, leader, leader_with};
    use crate::directory_id::{first, successor};
    use crate::health::conflicts::second_cluster;
    use crate::health::{ClusterReport, HealthState};

    fn view(report: NodeReport, bootstrap_id: Option<&str>) -> NodeView {
        NodeView {
            id: report.id,
            url: Some(format!("http://node-{}", report.id)),
            report: Some(NodeReport {
                bootstrap_id: bootstrap_id.map(str::to_owned),
                ..report
            }),
            ..NodeView::default()
        }
    }

    /// The three members of the cluster `a`.
    fn members() -> Vec<NodeView> {
        let reports = [leader([0, 0]), follower(2), follower(3)];
        reports.map(|report| view(report, Some("a"))).into()
    }

    /// The only member of the cluster `b`.
    fn alone(id: u64) -> NodeView {
        let mut report = leader_with(&[]);
        report.id = id;
        report.members[0].id = id;
        report.voter_sets = vec![vec![id]];
        view(report, Some("b"))
    }

    fn empty(id: u64) -> NodeView {
        let report = NodeReport {
            id,
            ..NodeReport::default()
        };
        view(report, None)
    }

    /// The answer of the node `own`, which knows the members and `known`, and was given the URL of node 1.
    fn survey(mut own: NodeView, known: &[NodeView]) -> ClusterReport {
        let mut others = members();
        others.retain(|member| known.iter().all(|view| view.id != member.id));
        others.extend_from_slice(known);
        others.retain(|view| view.id != own.id);

        set_strangers_apart(&mut own, &mut others, &["http://node-1".to_owned()]);
        others.push(own);
        ClusterReport::new(others)
    }

    #[test]
    fn a_stranger_is_one_warning_unless_it_is_asked_itself() {
        let mut views = Vec::new();
        for own in members() {
            views.extend(survey(own, &[alone(4)]).nodes);
        }

        let health = ClusterReport::new(views.clone()).health;
        assert_eq!(health.state, HealthState::Healthy, "{health}");
        assert_eq!(health.troubles.len(), 1, "{health}");
        assert!(health.troubles[0].starts_with("warning: node 4 (http://node-4) is not a member"));
        assert!(health.troubles[0].contains("check which cluster has your data before you stop"));

        views.extend(survey(alone(4), &[]).nodes);
        let health = ClusterReport::new(views).health;
        assert_eq!(health.state, HealthState::Unavailable, "{health}");
        assert_eq!(health.troubles.len(), 1, "{health}");
    }

    #[test]
    fn a_member_that_has_bootstrapped_again_is_found_from_both_sides() {
        for own in [members().remove(0), alone(3)] {
            let health = survey(own, &[alone(3)]).health;
            assert_eq!(health.state, HealthState::Unavailable, "{health}");
        }
    }

    #[test]
    fn a_removed_node_on_the_disk_of_an_earlier_cluster_is_a_stranger() {
        let mut old = follower(4);
        old.leader = None;

        let health = survey(members().remove(0), &[view(old, Some("b"))]).health;
        assert_eq!(health.state, HealthState::Healthy, "{health}");
    }

    #[test]
    fn a_node_without_data_knows_strangers_too() {
        for id in [3, 5] {
            let health = survey(empty(id), &[alone(4)]).health;
            assert!(health.to_string().contains("warning: node 4"), "{health}");
        }
    }

    #[test]
    fn a_host_is_a_stranger_only_if_neither_side_counts_on_the_other() {
        let host = |id, directory, peers: &[u64]| {
            let peers = peers.iter().map(|id| PeerReport {
                id: *id,
                ..PeerReport::default()
            });
            HostView {
                id,
                report: Some(HostReport {
                    id,
                    directory: Some(directory),
                    peers: peers.collect(),
                    ..HostReport::default()
                }),
                ..HostView::default()
            }
        };
        let mut records = DirectoryReport {
            hosts: [1, 2, 3].map(|id| HostRecord::active(id, "", 100)).into(),
            ..DirectoryReport::default()
        };
        records.hosts[2].state = HostState::Retired;

        let mut views = vec![
            host(1, 9, &[4]),
            host(2, 8, &[]),
            host(3, 8, &[]),
            host(4, 8, &[]),
            host(5, 8, &[1]),
            host(6, 8, &[]),
            host(7, 9, &[]),
        ];
        let own = views[0].report.clone().unwrap();
        set_strange_hosts_apart(&own, Some(&records), &mut views);

        let strangers = views[0].strangers.iter().map(|stranger| stranger.id);
        assert_eq!(Vec::from_iter(strangers), [3, 6]);
        assert_eq!(views.len(), 5);
    }

    fn ready(id: u64, directory: GroupId) -> HostReport {
        HostReport {
            id,
            directory: Some(directory.get()),
            ..HostReport::default()
        }
    }

    fn unready(id: u64, directory: GroupId) -> HostReport {
        HostReport {
            id,
            unready_directory: Some(directory.get()),
            ..HostReport::default()
        }
    }

    /// The answer of the host `own`, which is the only member of its cluster.
    fn survey_hosts(own: &HostReport, other: &HostReport) -> Vec<HostView> {
        let records = DirectoryReport {
            hosts: vec![HostRecord::active(own.id, "", 100)],
            ..DirectoryReport::default()
        };
        let mut views = Vec::from([own, other].map(|report| HostView {
            id: report.id,
            report: Some(report.clone()),
            ..HostView::default()
        }));

        set_strange_hosts_apart(own, Some(&records), &mut views);
        views
    }

    #[test]
    fn a_host_stays_a_stranger_while_a_directory_is_not_ready() {
        let (older, younger) = (first(1_800_000_000, 1), first(1_900_000_000, 4));
        let stranger = unready(4, younger);

        for member in [ready(1, older), unready(1, older)] {
            let mut views = survey_hosts(&member, &stranger);
            assert_eq!((views.len(), views[0].strangers.len()), (1, 1));
            assert_eq!(second_cluster(&views), None);

            views.extend(survey_hosts(&stranger, &member));
            assert!(second_cluster(&views).is_some());
        }
    }

    #[test]
    fn a_directory_that_gives_way_or_was_rebuilt_makes_no_stranger() {
        let (older, younger) = (first(1_800_000_000, 1), first(1_900_000_000, 4));
        let rebuilt = successor(older, 1_900_000_000, 1);

        for (own, other) in [
            (unready(4, younger), ready(1, older)),
            (ready(1, rebuilt), unready(4, older)),
        ] {
            let views = survey_hosts(&own, &other);
            assert_eq!((views.len(), second_cluster(&views)), (2, None));
        }
    }
}
