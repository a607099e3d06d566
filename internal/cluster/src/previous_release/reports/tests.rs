use raft_core::id::NodeId;
use raft_core::membership::{Goal, Membership};
use serde_json::{Value, from_str, from_value, json};

use super::{add_condition_events, mark_clusters};
use crate::api::samples::{follower, leader, leader_with, views};
use crate::api::{ConditionKind, EventReport, HostReport, NodeCondition, NodeReport, NodeView};
use crate::health::{ClusterReport, HealthState};

/// The response of 0.1.8 to `GET /node`, without the latencies. Node 1 leads, and node 4 is a learner that applies its log.
fn old_view(id: u64) -> Value {
    let member = |member: u64, state: &str| {
        let progress = json!({
            "matched": 9, "state": state, "last_contact": 0, "incarnation": 5, "vote_counts": member != 4,
        });
        json!({
            "id": member, "address": format!("node-{member}:7000"), "voter": member != 4, "priority": 100,
            "progress": (id == 1).then_some(progress),
        })
    };
    let report = json!({
        "id": id, "cluster": "c1", "group": 0, "incarnation": 5, "recovery_epoch": 0,
        "role": if id == 1 { "leader" } else { "follower" }, "term": 2, "leader": 1, "leadership_reason": "",
        "time": 0, "last": 9, "durable": 9, "committed": 9, "heard_commit": 9, "applied": 9, "snapshot": null, "purged": 0,
        "disk_waits": 0, "disk_is_full": false, "disk_free": null, "certificate": null, "apply_lag": 0,
        "rebuilding": null, "superseded_by": null, "obstacle": null, "changing_to": null,
        "voter_sets": [[1, 2, 3]], "membership_at": { "index": 1, "term": 1 },
        "members": [member(1, "leader"), member(2, "replicate"), member(3, "replicate"), member(4, "applying")],
    });

    json!({
        "id": id, "address": format!("node-{id}:7000"), "url": format!("http://node-{id}/raft"),
        "report": report, "error": null, "events": [],
        "cluster_name": "orders", "version": "0.1.8", "backups": "unscheduled", "bootstrap_id": "a", "now": 1_000,
    })
}

/// The three voters of [`old_view`], after a change of the leader's view.
fn old_cluster(change: impl FnOnce(&mut Value)) -> ClusterReport {
    let mut nodes = [1, 2, 3].map(old_view);
    change(&mut nodes[0]);
    ClusterReport::new(from_value(json!(nodes)).unwrap())
}

/// The nodes as a node of 0.1.8 passes them on: without the fields that it does not know.
fn relayed(nodes: &[NodeView]) -> Vec<NodeView> {
    let keep_known = |object: &mut Value, known: &Value| {
        object
            .as_object_mut()
            .unwrap()
            .retain(|name, _| known.get(name).is_some());
    };
    let known = old_view(1);

    let mut nodes = json!(nodes);
    for node in nodes.as_array_mut().unwrap() {
        keep_known(node, &known);
        keep_known(&mut node["report"], &known["report"]);
    }
    from_value(nodes).unwrap()
}

/// The nodes after a trip through JSON, with all their messages replaced by `text`.
fn reworded(nodes: &[NodeView], text: &str) -> Vec<NodeView> {
    let mut nodes = nodes.to_vec();
    for node in &mut nodes {
        let report = node.report.as_mut().unwrap();
        let of_conditions = node
            .conditions
            .iter_mut()
            .map(|condition| &mut condition.text);
        for message in of_conditions
            .chain(&mut report.obstacle)
            .chain(&mut report.changing_to)
        {
            text.clone_into(message);
        }
    }
    from_str(&json!(nodes).to_string()).unwrap()
}

/// The state, the tolerance, the number of problems, and which nodes may stop.
fn verdicts(nodes: Vec<NodeView>) -> (HealthState, u64, usize, [bool; 4]) {
    let cluster = ClusterReport::new(nodes);
    let may_stop = [1, 2, 3, 4].map(|id| cluster.can_stop(id).safe);
    let health = cluster.health;
    (
        health.state,
        health.tolerance,
        health.troubles.len(),
        may_stop,
    )
}

/// One current group for each fact that 0.1.8 has as a text. The texts are those that the code writes.
fn current_groups() -> Vec<Vec<NodeView>> {
    let members =
        Membership::of_voters([1, 2, 3, 4].map(|id| (NodeId::new(id), format!("node-{id}:7000"))))
            .unwrap();
    let goal = Goal {
        voters: [2, 3, 4].map(NodeId::new).into(),
        members: members.members().clone(),
    };
    let mut changing = leader_with(&[(2, true, 0, 0), (3, true, 0, 0), (4, false, 0, 0)]);
    changing.changing_to = Some(goal.to_string());
    changing.goal_voters = Some(vec![2, 3, 4]);

    let mut stalled = leader([0, 0]);
    stalled.note_stall("node 2 for 5 s, node 3 for 5 s");

    let mut obstructed = leader([0, 0]);
    obstructed.obstacle = Some("the databases differ".into());

    let healthy = || views(&[leader([0, 0]), follower(2), follower(3)]);
    let mut split = healthy();
    for (node, bootstrap_id) in split.iter_mut().zip(["a", "a", "b"]) {
        node.bootstrap_id = Some(bootstrap_id.into());
        node.report.as_mut().unwrap().bootstrap_id = Some(bootstrap_id.into());
    }
    mark_clusters(&mut split);

    let mut groups = vec![
        views(&[changing]),
        views(&[stalled]),
        views(&[obstructed]),
        split,
    ];
    for (kind, _) in super::CONDITION_EVENTS {
        let mut nodes = healthy();
        nodes[1].conditions.push(NodeCondition {
            kind,
            text: "a reason".into(),
            since: (kind == ConditionKind::TlsRejected).then_some(7),
        });
        add_condition_events(&mut nodes[1]);
        groups.push(nodes);
    }
    groups
}

#[test]
fn rewording_the_texts_of_a_current_report_changes_no_verdict() {
    let foreign = format!("{}z", super::MARK);

    for nodes in current_groups() {
        for text in ["other words", "voters 4", "no write commits", &foreign] {
            assert_eq!(
                verdicts(reworded(&nodes, text)),
                verdicts(nodes.clone()),
                "{text}: {nodes:?}"
            );
        }
    }
}

#[test]
fn the_events_and_the_url_of_a_current_view_are_no_facts() {
    let mut nodes = views(&[leader([0, 0])]);
    nodes[0].url = Some("http://proxy/groups/7".into());
    nodes[0].events.push(EventReport {
        kind: "migration_failed".into(),
        text: "group 7".into(),
        ..EventReport::default()
    });

    assert_eq!(from_value::<Vec<NodeView>>(json!(nodes)).unwrap(), nodes);
}

/// If this fails after a message was reworded, a node of 0.1.8 no longer understands it either.
#[test]
fn a_current_report_keeps_its_verdicts_when_an_old_node_relays_it() {
    for nodes in current_groups() {
        let relayed = relayed(&nodes);

        for (before, after) in nodes.iter().zip(&relayed) {
            assert_eq!(after.report, before.report);
            assert_eq!(after.conditions, before.conditions);
        }
        assert_eq!(verdicts(relayed), verdicts(nodes));
    }
}

#[test]
fn only_the_nodes_of_several_clusters_are_marked_for_old_readers() {
    let obstacles = |bootstrap_id: &str| {
        let mut nodes = old_cluster(|view| view["bootstrap_id"] = json!(bootstrap_id)).nodes;
        mark_clusters(&mut nodes);
        nodes.remove(0).report.unwrap().obstacle
    };

    assert_eq!(obstacles("a"), None);
    assert_eq!(obstacles("b"), Some(format!("{}b", super::MARK)));
}

#[test]
fn an_old_leader_lets_a_learner_stop_if_both_ends_of_its_change_keep_their_quorum() {
    for (goal, may_stop) in [("voters 2,3,4", true), ("voters 4 learners 1,2,3", false)] {
        let cluster = old_cluster(|view| view["report"]["changing_to"] = json!(goal));

        let is_safe = [1, 2, 3, 4].map(|id| cluster.can_stop(id).safe);
        assert_eq!(is_safe, [false, false, false, may_stop], "{goal}");
    }
}

#[test]
fn old_nodes_with_different_bootstrap_ids_are_two_clusters() {
    assert_eq!(old_cluster(|_| {}).health.state, HealthState::Healthy);

    // `GET /cluster` marks the report, and `GET /node` does not.
    for obstacle in [None, Some(format!("{}b", super::MARK))] {
        let cluster = old_cluster(|view| {
            view["bootstrap_id"] = json!("b");
            view["report"]["obstacle"] = json!(obstacle);
        });

        assert_eq!(cluster.newest(), None);
        assert_eq!(cluster.health.state, HealthState::Unavailable);
        assert!(cluster.health.troubles[0].contains("bootstrap id b on node 1"));
    }
}

#[test]
fn an_old_leader_is_stalled_only_if_its_obstacle_says_so() {
    let stall =
        "no write commits, because too many voters lack entries (node 2 for 4 s, node 3 for 4 s)";

    for (obstacle, is_stalled) in [(stall, true), ("the databases differ", false)] {
        let cluster = old_cluster(|view| {
            view["report"]["obstacle"] = json!(obstacle);
            view["report"]["disk_is_full"] = json!(true);
        });

        assert_eq!(cluster.leader().unwrap().is_stalled, is_stalled);
        assert_eq!(cluster.health.state, HealthState::Unavailable);
        assert_eq!(
            cluster.health.troubles.len() > 1,
            is_stalled,
            "only a stall keeps the other advice"
        );
    }
}

#[test]
fn each_lasting_event_of_an_old_node_is_a_condition() {
    for (kind, state, trouble) in [
        (
            "tls_reload_failed",
            "leader",
            "rejects its changed TLS files (a reason)",
        ),
        ("snapshot_unloadable", "leader", "node 1: a reason"),
        ("unknown_entry", "outdated", "understands this: a reason"),
        (
            "migration_pending",
            "leader",
            "has not run its migrations yet",
        ),
        ("migration_failed", "leader", "cannot migrate its database"),
    ] {
        let cluster = old_cluster(|view| {
            view["events"] = json!([{ "at": 7, "node": 1, "kind": kind, "text": "a reason" }]);
            view["report"]["members"][0]["progress"]["state"] = json!(state);
        });

        let health = cluster.health;
        assert_eq!(health.state, HealthState::Degraded, "{health}");
        assert!(health.troubles[0].contains(trouble), "{health}");
    }
}

#[test]
fn an_old_view_has_its_group_in_its_url_and_its_migrations_beside_its_report() {
    let cluster = old_cluster(|view| {
        view["url"] = json!("http://host-1/raft/groups/7");
        view["migration_failure"] = json!("no such table");
    });

    assert_eq!(
        [cluster.nodes[0].group, cluster.nodes[1].group],
        [Some(7), None]
    );
    assert!(cluster.health.troubles[0].contains("no such table"));
}

#[test]
fn the_events_of_an_old_host_are_of_the_groups_and_links_that_they_name() {
    let event = |kind, text| json!({ "at": 7, "node": 1, "kind": kind, "text": text });
    let events = [
        event(
            "autopilot",
            "failed: 3, such as group 31: the group has stopped, like group 7",
        ),
        event("link_changed", "the link with host 2 is down"),
    ];

    let host: HostReport = from_value(json!({ "events": events })).unwrap();
    assert_eq!(host.events[0].groups, [31, 7]);
    assert_eq!(host.events[1].link.as_deref(), Some("down"));
}

#[test]
fn a_report_with_unknown_names_and_with_numbers_as_keys_is_readable() {
    let mut report: NodeReport = leader([0, 0]);
    report.latencies.round_trips.entry(2.into()).or_default();
    let mut cluster = json!(ClusterReport::new(views(&[report])));
    cluster["health"]["state"] = json!("new");
    let view = &mut cluster["nodes"][0];
    view["backups"] = json!("new");
    view["conditions"] = json!([{ "kind": "new", "text": "" }]);
    view["report"]["members"][1]["progress"]["state"] = json!("new");

    let cluster: ClusterReport = from_str(&cluster.to_string()).unwrap();
    assert_eq!(cluster.nodes[0].conditions[0].kind, ConditionKind::Other);
    assert_eq!(cluster.leader().unwrap().latencies.round_trips.len(), 1);
}
