//! Assesses a group's health for operators: a state, a one-line summary, and each problem with its
//! fix.
//!
//! `verdict` decides which members are reliable. `member_advice` and `node_advice` word the
//! problems.

use std::fmt;

use raft_base::printable;
use serde::{Deserialize, Serialize};

use super::conflicts::two_clusters;
use super::healings::{self, HEALED, group_flag};
use super::member_advice::{given_up, missing, pending_change, removed, trouble_of};
use super::node_advice::{snapshot_trouble, tls_trouble, troubles_within};
use super::verdict::{Verdict, can_lose};
use crate::api::{NodeReport, NodeView};

/// The health of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether the group works.
    pub state: HealthState,
    /// The number of further voter failures that the group is sure to survive.
    pub tolerance: u64,
    /// Whether the leader reports that a member's diverged state was
    /// [replaced](NodeReport::healed). That does not affect `state`.
    #[serde(default)]
    pub was_healed: bool,
    /// The health in a few words: `healthy, can lose 1 more node`.
    pub summary: String,
    /// The problems, each with its fix. A line that begins with `warning:` does not affect `state`.
    pub troubles: Vec<String>,
}

/// Whether a group works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HealthState {
    /// Everything works.
    Healthy,
    /// The group works, and an operator has to fix something.
    Degraded,
    /// The group cannot commit anything, or no voter can answer clients. This includes any state that this program does not know.
    #[serde(other)]
    Unavailable,
}

/// The number of further voter failures that this leader's group is sure to survive.
///
/// A leader does not know whose disk is full. [`Health::of`] has the reports of all nodes, and
/// counts those nodes as failed too.
pub fn tolerance(leader: &NodeReport) -> u64 {
    Verdict::new(leader, &[]).tolerance(&[]).unwrap_or(0)
}

impl Health {
    /// Assesses a group's health from the views of its nodes.
    pub fn of(nodes: &[NodeView]) -> Self {
        // Any other advice would judge the nodes of one cluster by the leader of the other.
        if let Some(trouble) = two_clusters(nodes) {
            return Self::new(HealthState::Unavailable, 0, vec![trouble]);
        }

        let reports = nodes.iter().filter_map(|node| node.report.as_ref());
        let reports: Vec<&NodeReport> = reports.collect();
        let Some(verdict) = Verdict::of(nodes) else {
            let mut health = Self::without_report_of_leader(&reports);
            health.troubles.extend(nodes.iter().filter_map(tls_trouble));
            return health;
        };

        let leader = verdict.leader;
        // The leader itself reports why the group cannot work. Report only that: the usual advice,
        // to wait for a member or to replace it, would not help or would lose data.
        if let (Some(obstacle), None) = (&leader.obstacle, leader.stall()) {
            return Self::new(HealthState::Unavailable, 0, vec![printable::line(obstacle)]);
        }

        let group = nodes.iter().find_map(|node| node.group);
        let group_flag = group_flag(group);
        // Use the leader's view of whether placement chooses the members, because the leader would
        // reject a manual change.
        let is_placed = nodes
            .iter()
            .any(|node| node.id == leader.id && node.is_placed);
        let of_members = leader.members.iter().filter_map(|member| {
            let view = nodes.iter().find(|node| node.id == member.id);
            trouble_of(member, view, &verdict, &group_flag, is_placed)
        });
        let stall = leader.stall().map(printable::line).into_iter();
        let mut troubles: Vec<String> = stall
            .chain(of_members)
            .chain(pending_change(leader, &group_flag))
            .collect();
        troubles.extend(reports.iter().copied().flat_map(troubles_within));
        troubles.extend(nodes.iter().filter_map(tls_trouble));
        troubles.extend(nodes.iter().filter_map(snapshot_trouble));
        let removed = nodes.iter().filter_map(|node| removed(node, leader));
        troubles.extend(removed);
        let given_up = nodes.iter().filter_map(|node| given_up(node, leader));
        troubles.extend(given_up);

        let state = if troubles.is_empty() {
            HealthState::Healthy
        } else if verdict.commits(&[]) && verdict.serves() {
            HealthState::Degraded
        } else {
            HealthState::Unavailable
        };

        troubles.extend(healings::of_group(&verdict, nodes, group));
        let tolerance = verdict.tolerance(&[]).unwrap_or(0);
        let mut health = Self::new(state, tolerance, troubles);
        health.was_healed = !leader.healed.is_empty();
        health.summarize();
        health
    }

    fn without_report_of_leader(reports: &[&NodeReport]) -> Self {
        let newest = reports
            .iter()
            .max_by_key(|report| (report.recovery_epoch, report.term));
        if let Some((report, leader)) = newest.and_then(|report| Some((report, report.leader?))) {
            let trouble = format!(
                "node {} says that node {leader} leads, but node {leader} was not asked or does not answer: without \
                 it, the state of the others is not known",
                report.id
            );
            return Self::new(HealthState::Degraded, 0, vec![trouble]);
        }
        let obstacles = reports.iter().filter_map(|report| {
            let obstacle = report.obstacle.as_ref()?;
            Some(format!("node {}: {obstacle}", report.id))
        });
        // A node's `obstacle` names only one reason why there is no leader, and there may be more:
        // a missing voter, or a disk that keeps a node from voting.
        let mut troubles: Vec<String> = obstacles.chain([missing(reports)]).collect();
        troubles.extend(reports.iter().copied().flat_map(troubles_within));
        Self::new(HealthState::Unavailable, 0, troubles)
    }

    pub(super) fn new(state: HealthState, tolerance: u64, troubles: Vec<String>) -> Self {
        let mut health = Self {
            state,
            tolerance,
            was_healed: false,
            summary: String::new(),
            troubles,
        };
        health.summarize();
        health
    }

    fn summarize(&mut self) {
        let can_lose = can_lose(self.tolerance);
        self.summary = match self.state {
            HealthState::Healthy if self.was_healed => format!("{HEALED}, {can_lose}"),
            HealthState::Healthy => format!("healthy, {can_lose}"),
            HealthState::Degraded => format!("works, {can_lose}"),
            HealthState::Unavailable => "UNAVAILABLE".to_owned(),
        };
    }

    /// Adds a problem that degrades the group, but does not change the number of failures that it tolerates.
    pub(super) fn degrade(&mut self, trouble: String) {
        self.troubles.push(trouble);
        if self.state == HealthState::Healthy {
            self.state = HealthState::Degraded;
            self.summarize();
        }
    }

    /// Whether the group can commit anything.
    pub fn is_available(&self) -> bool {
        self.state != HealthState::Unavailable
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)?;
        let mut troubles = self.troubles.iter();
        troubles.try_for_each(|trouble| write!(f, "\n  {trouble}"))
    }
}

#[cfg(test)]
mod tests {
    use raft_core::internal::cluster::{LAG_MAX, SLOW_MACHINE_MILLIS};

    use super::*;
    use crate::api::samples::{follower, leader, leader_with, views, views_without_third};
    use crate::api::{EventReport, ProgressReport, now};
    use crate::health::ClusterReport;
    use crate::health::node_advice::{DAY_SECONDS, SLOW_DISK_MILLIS, days_of_old_certificate};
    use crate::health::verdict::readiness;

    /// A follower in a group of three that knows no leader.
    fn leaderless(id: u64) -> NodeReport {
        let mut report = follower(id);
        report.leader = None;
        report
    }

    /// The health of a group in which only these nodes have answered.
    fn health(reports: &[NodeReport]) -> Health {
        Health::of(&views(reports))
    }

    /// Ways in which node 3 fails, as changes of the leader's report and of its own view.
    const FAULTS: [fn(&mut ProgressReport, &mut NodeView); 9] = [
        |progress, _| progress.last_contact = 9_000,
        |progress, _| progress.state = "probe".into(),
        |progress, _| progress.state = "snapshot".into(),
        |progress, _| progress.vote_counts = false,
        |_, view| view.report.as_mut().unwrap().disk_is_full = true,
        |_, view| view.report.as_mut().unwrap().disk_waits = 9_000,
        |_, view| view.report.as_mut().unwrap().rebuilding = Some("a flipped bit".into()),
        |_, view| view.report.as_mut().unwrap().incarnation = 8,
        |_, view| (view.report, view.url) = (None, Some("http://node-3/raft".into())),
    ];

    #[test]
    fn a_voter_may_be_stopped_exactly_if_the_tolerance_allows_it() {
        let healthy = ClusterReport::new(views(&[leader([0, 0]), follower(2), follower(3)]));
        assert!((1..=3).all(|id| healthy.can_stop(id).safe));
        assert!(!healthy.can_stop(7).safe, "a mistyped id");
        for fail in FAULTS {
            let mut nodes = healthy.nodes.clone();
            let [first, _, third] = &mut nodes[..] else {
                panic!("three nodes");
            };
            let member = &mut first.report.as_mut().unwrap().members[2];
            fail(member.progress.as_mut().unwrap(), third);
            let group = ClusterReport::new(nodes);
            let health = &group.health;
            assert_eq!(
                (health.state, health.tolerance),
                (HealthState::Degraded, 0),
                "{health}"
            );
            let safe = [1, 2, 3].map(|id| group.can_stop(id).safe);
            assert_eq!(safe, [false, false, true], "{health}");
            assert!(group.can_stop(1).reason.contains("node 3"), "{health}");
        }
        let unknown = ClusterReport::new(views(&[follower(2), follower(3)]));
        assert!(!unknown.can_stop(2).safe, "the leader does not answer");
    }

    /// A group in which node 1 leads, and the members have these states.
    fn with_states(states: [&str; 3]) -> ClusterReport {
        let mut leads = leader([0, 0]);
        for (member, state) in leads.members.iter_mut().zip(states) {
            member.progress.as_mut().unwrap().state = state.into();
        }
        ClusterReport::new(views(&[leads, follower(2), follower(3)]))
    }

    #[test]
    fn a_group_works_only_if_a_member_serves_and_no_rollout_waits_for_one_that_only_votes() {
        use HealthState::{Degraded, Healthy, Unavailable};

        for (states, expected, may_stop) in [
            (["disputed"; 3], Healthy, [true; 3]),
            (["leader", "replicate", "diverged"], Degraded, [true; 3]),
            (
                ["leader", "outdated", "outdated"],
                Degraded,
                [false, true, true],
            ),
            (
                ["leader", "outdated", "probe"],
                Degraded,
                [false, false, true],
            ),
            (["outdated"; 3], Unavailable, [true; 3]),
            (["corrupt"; 3], Degraded, [false; 3]),
            (["stateless", "corrupt", "corrupt"], Unavailable, [false; 3]),
            (
                ["diverged", "snapshot", "snapshot"],
                Unavailable,
                [false; 3],
            ),
        ] {
            let group = with_states(states);
            assert_eq!(group.health.state, expected, "{states:?}");
            assert!(!group.health.troubles.is_empty(), "{states:?}");

            let is_safe = [1, 2, 3].map(|id| group.can_stop(id).safe);
            assert_eq!(is_safe, may_stop, "{states:?}");
        }
    }

    #[test]
    fn a_member_that_applies_its_log_holds_up_only_the_stop_of_those_that_serve() {
        for (states, applied, may_stop) in [
            (["leader", "replicate", "applying"], 0, [false, false, true]),
            (["leader", "applying", "applying"], 0, [false, true, true]),
            (["leader", "applying", "applying"], 9, [true; 3]),
        ] {
            let mut nodes = with_states(states).nodes;
            for report in nodes.iter_mut().flat_map(|node| &mut node.report) {
                report.committed = 9;
                report.applied = applied;
            }

            let group = ClusterReport::new(nodes);
            let is_safe = [1, 2, 3].map(|id| group.can_stop(id).safe);
            assert_eq!(is_safe, may_stop, "{states:?}, {applied}");
        }
    }

    #[test]
    fn no_node_is_safe_to_stop_while_the_voters_may_change() {
        let (mut waiting, mut uncommitted) = (leader([0, 0]), leader([0, 0]));
        waiting.changing_to = Some("voters 1, 2, 3, 4".into());
        waiting.goal_voters = Some(vec![1, 2, 3, 4]);
        uncommitted.membership_at.index = raft_core::id::LogIndex::new(5);
        for leads in [waiting, uncommitted] {
            let verdict = ClusterReport::new(views(&[leads])).can_stop(2);
            assert!(!verdict.safe && verdict.reason.contains("membership change"));
        }
    }

    #[test]
    fn a_member_that_serves_nobody_may_stop_if_both_ends_of_a_change_keep_their_quorum() {
        for (goal, states, may_stop) in [
            (
                vec![2, 3, 4],
                ["replicate", "replicate", "applying"],
                [false, false, false, true],
            ),
            (
                vec![2, 3, 4],
                ["replicate", "probe", "applying"],
                [false; 4],
            ),
            (vec![4], ["replicate", "replicate", "applying"], [false; 4]),
            (vec![2, 3, 4], ["outdated"; 3], [false, true, true, true]),
        ] {
            let mut leads = leader_with(&[(2, true, 0, 0), (3, true, 0, 0), (4, false, 0, 0)]);
            leads.changing_to = Some("its goal".into());
            leads.goal_voters = Some(goal.clone());
            for (member, state) in leads.members[1..].iter_mut().zip(states) {
                member.progress.as_mut().unwrap().state = state.into();
            }

            let group = ClusterReport::new(views(&[leads]));
            let is_safe = [1, 2, 3, 4].map(|id| group.can_stop(id).safe);
            assert_eq!(is_safe, may_stop, "{goal:?}, {states:?}");
        }
    }

    #[test]
    fn stalled_disks_and_missing_votes_make_an_outage_with_a_remedy() {
        let mut leads = leader([0, 0]);
        leads.members[1].progress.as_mut().unwrap().vote_counts = false;
        let mut stalled = follower(3);
        stalled.disk_waits = 9_000;
        assert!(!health(&[leads, stalled.clone()]).is_available());
        stalled.leader = None;
        stalled.obstacle = Some("the group exists".into());
        let text = health(&[stalled]).to_string();
        for remedy in ["check that disk", "Start the other voters"] {
            assert!(text.contains(remedy), "{text}");
        }
    }

    #[test]
    fn a_removed_node_that_has_lost_its_data_is_not_left_waiting() {
        let empty = NodeReport {
            id: 8,
            rebuilding: Some("a flipped bit".into()),
            ..NodeReport::default()
        };
        let text = health(&[leader([0, 0]), empty]).to_string();
        assert!(text.contains("node 8 was removed"), "{text}");
    }

    #[test]
    fn a_full_disk_and_a_stalled_one_are_no_outage_together() {
        let (mut full, mut stalled) = (follower(2), follower(3));
        (full.disk_is_full, stalled.disk_waits) = (true, 9_000);
        assert!(health(&[leader([0, 0]), full, stalled]).is_available());
    }

    #[test]
    fn an_empty_node_alone_does_not_suggest_an_election() {
        let text = health(&[NodeReport::default()]).to_string();
        assert!(text.contains("check that the nodes are running"), "{text}");
    }

    #[test]
    fn a_leader_that_commits_nothing_is_unavailable_and_unready_and_keeps_the_other_advice() {
        let mut leads = leader([0, 9_000]);
        leads.obstacle = Some("too many voters are behind".into());
        leads.is_stalled = true;
        let unready = readiness(&leads, true, 0);
        let health = Health::of(&views_without_third(&[leads, follower(2)]));

        assert_eq!(health.state, HealthState::Unavailable);
        assert_eq!(unready.err().as_ref(), health.troubles.first());
        assert!(health.troubles[1].ends_with("start it"), "{health}");
    }

    #[test]
    fn a_silent_member_of_a_placed_group_is_removed_with_its_host() {
        for is_voter in [true, false] {
            let mut leads = leader([0, 9_000]);
            leads.members[2].voter = is_voter;
            leads.voter_sets[0].retain(|id| is_voter || *id != 3);
            let mut nodes = views_without_third(&[leads, follower(2)]);
            nodes[0].is_placed = true;

            let health = Health::of(&nodes);
            let remedy = "start it, or remove its host (raftctl hosts remove 3)";
            assert!(health.troubles[0].ends_with(remedy), "{health}");
        }
    }

    #[test]
    fn a_group_that_cannot_begin_is_unavailable_and_gets_no_other_advice() {
        let mut leads = leader([0, 0]);
        leads.obstacle = Some("the databases differ".into());
        let health = Health::of(&views_without_third(&[leads, follower(2)]));

        assert_eq!(health.state, HealthState::Unavailable);
        assert_eq!(health.troubles, ["the databases differ"]);
    }

    #[test]
    fn a_node_without_a_leader_is_unready_because_of_its_obstacle() {
        let mut report = follower(3);
        report.leader = None;
        report.obstacle = Some("it waits for `found`".into());

        let reason = readiness(&report, true, 0).unwrap_err();

        assert_eq!(reason, "it waits for `found`");
    }

    #[test]
    fn a_ready_node_has_a_vote_and_the_newest_epoch_and_may_have_a_full_disk() {
        let mut report = follower(3);
        assert_eq!(readiness(&report, true, 0), Ok(()));
        let reason =
            |report: &NodeReport, has_vote, epoch| readiness(report, has_vote, epoch).unwrap_err();
        assert_eq!(reason(&report, false, 0), "this node has no vote yet");
        assert!(reason(&report, true, 7).contains("given up"));
        report.members[2].voter = false;
        assert_eq!(readiness(&report, false, 0), Ok(()), "a learner");
        report.disk_is_full = true;
        assert_eq!(readiness(&report, false, 0), Ok(()));
        report.leader = None;
        assert_eq!(reason(&report, false, 0), "no leader is known");
    }

    #[test]
    fn a_new_disk_is_not_called_old_while_it_catches_up() {
        let mut leads = leader([0, 0]);
        leads.members[2].progress.as_mut().unwrap().vote_counts = false;
        let mut new = follower(3);
        new.superseded_by = Some(9);
        let mut announced = views(&[leads.clone(), new.clone()]);
        announced[1].events.push(EventReport {
            node: 3,
            kind: "rebuilding".into(),
            ..EventReport::default()
        });
        leads.membership_at.index = raft_core::id::LogIndex::new(5);
        for health in [Health::of(&announced), health(&[leads, new])] {
            let expected =
                "node 3 (node-3:7000) has no vote yet: it gets one when it has caught up";
            assert_eq!(health.troubles, [expected]);
        }
    }

    #[test]
    fn no_remedy_is_a_command_that_would_be_rejected_or_is_needless() {
        let mut leads = leader([0, 9_000]);
        let running = health(&[leads.clone(), follower(3)]).to_string();
        assert!(running.contains("it is running, so check"), "{running}");
        leads.changing_to = Some("voters 1, 2, 3, 4".into());
        leads.goal_voters = Some(vec![1, 2, 3, 4]);
        let changing = health(&[leads.clone()]).to_string();
        assert!(
            changing.contains("in progress, to voters 1, 2, 3, 4"),
            "{changing}"
        );
        assert!(
            changing.contains("raftctl abort") && !changing.contains("raftctl replace"),
            "{changing}"
        );
        leads.voter_sets.push(vec![1, 2]);
        let joint = health(&[leads]).to_string();
        assert!(!joint.contains("raftctl"), "{joint}");
    }

    #[test]
    fn of_two_processes_with_one_id_that_of_the_newest_epoch_counts() {
        let mut recovered = leader([0, 0]);
        recovered.recovery_epoch = 7;
        let group = ClusterReport::new(views(&[leader([0, 0]), recovered]));
        assert_eq!(group.leader().unwrap().recovery_epoch, 7);
    }

    #[test]
    fn a_silent_voter_is_named_and_counts_against_the_tolerance() {
        let text = |report: NodeReport| health(&[report]).to_string();
        assert_eq!(text(leader([0, 40])), "healthy, can lose 1 more node");
        let worse = text(leader([0, 9_000]));
        assert!(
            worse.starts_with("works, cannot lose another node"),
            "{worse}"
        );
        assert!(
            worse.contains("node 3 (node-3:7000) was not heard for 9 s"),
            "{worse}"
        );
    }

    #[test]
    fn a_voter_that_is_far_behind_or_starting_keeps_the_group_from_being_healthy() {
        let mut leads = leader([0, 0]);
        leads.last += LAG_MAX;
        assert_eq!(health(&[leads.clone()]).tolerance, 1);
        leads.last += 1;
        let text = health(&[leads]).to_string();
        assert!(text.contains("works, cannot lose another node"), "{text}");
        assert!(text.contains("is 100001 entries behind"), "{text}");

        let mut nodes = views_without_third(&[leader([0, 0])]);
        let health = Health::of(&nodes);
        assert_eq!(health.state, HealthState::Degraded, "{health}");
        nodes[1].url = None; // It has never told one.
        assert_eq!(Health::of(&nodes).state, HealthState::Healthy);
    }

    #[test]
    fn a_node_that_has_just_started_or_failed_keeps_the_group_from_being_healthy() {
        let mut leads = leader([0, 0]);
        let mut starts = follower(3);
        starts.incarnation = 8;
        let text = health(&[leads.clone(), starts]).to_string();
        assert!(text.contains("its disk is new"), "{text}");
        leads.members[2].progress.as_mut().unwrap().state = "probe".into();
        let text = health(&[leads]).to_string();
        assert!(
            text.starts_with("works, cannot lose another node"),
            "{text}"
        );
    }

    #[test]
    fn an_old_disk_gets_no_vote_by_waiting() {
        let mut leads = leader([0, 0]);
        leads.members[2].progress.as_mut().unwrap().vote_counts = false;
        let mut old = follower(3);
        old.superseded_by = Some(9);
        let health = health(&[leads, old]);
        assert_eq!(health.troubles.len(), 1, "{health}");
        assert!(
            health.troubles[0].contains("move its directory aside"),
            "{health}"
        );
        assert_eq!(health.tolerance, 0);
    }

    /// One of each that can occur.
    fn all_troubles() -> Vec<String> {
        let mut leads = leader([0, 9_000]);
        leads.disk_waits = SLOW_DISK_MILLIS;
        leads.disk_is_full = true;
        leads.apply_lag = SLOW_MACHINE_MILLIS;
        leads.rebuilding = Some("a flipped bit".into());
        leads.certificate = Some((0, now() / 1000 + 12 * DAY_SECONDS));
        let progress = leads.members[1].progress.as_mut();
        progress.unwrap().vote_counts = false;
        leads.recovery_epoch = 7;
        leads.superseded_by = Some(9);

        let mut learner = leads.members[2].clone();
        (learner.id, learner.voter) = (4, false);
        leads.members.push(learner);

        let mut lags = leader([0, 0]);
        lags.last = 500_000;
        lags.members[1].progress.as_mut().unwrap().state = "probe".into();

        let mut alone = leaderless(1);
        alone.members.truncate(1);

        let answers: [&[NodeReport]; 6] = [
            &[leads, leaderless(1)],
            &[lags, follower(8)],
            &[follower(2)],
            &[leaderless(1)],
            &[alone],
            &[],
        ];
        let mut troubles = answers.map(|reports| health(reports).troubles).concat();

        let mut old = follower(2);
        old.superseded_by = Some(9);
        let nodes = views_without_third(&[leader([0, 0]), old]);
        troubles.extend(Health::of(&nodes).troubles);
        troubles
    }

    #[test]
    fn no_remedy_destroys_data() {
        for trouble in all_troubles() {
            let destroys = ["delete", "empty its", "remove the directory", "wipe"];
            let is_safe = !destroys.iter().any(|words| trouble.contains(words));
            assert!(is_safe, "{trouble}");
        }
    }

    #[test]
    fn each_set_of_voters_needs_its_majority() {
        let mut joint = leader([0, 9_000]);
        joint.voter_sets = vec![vec![1, 2], vec![1, 2, 3]];
        assert_eq!(tolerance(&joint), 0);
        joint.members[2] = leader([0, 0]).members.remove(2);
        assert_eq!(tolerance(&joint), 0, "both of the smaller set are needed");
        joint.voter_sets.remove(0);
        assert_eq!(tolerance(&joint), 1);
    }

    #[test]
    fn a_certificate_is_reported_in_time_and_not_too_early() {
        let today = now() / 1000 + 60;
        let days = |before: u64, left: u64| {
            let (begin, end) = (today - before * DAY_SECONDS, today + left * DAY_SECONDS);
            days_of_old_certificate(Some((begin, end)))
        };
        assert_eq!([days(335, 31), days(335, 29)], [None, Some(29)]);
        assert_eq!([days(3, 4), days(5, 2)], [None, Some(2)], "a week in all");
        assert_eq!(days(365, 0), Some(0));
    }

    #[test]
    fn a_leader_that_was_not_asked_is_not_missing() {
        let health = health(&[follower(2)]);
        assert!(health.is_available());
        assert!(health.troubles[0].contains("node 1 leads"), "{health}");
    }

    #[test]
    fn a_leader_that_a_recovery_has_given_up_does_not_count() {
        let mut recovered = leader([0, 0]);
        recovered.recovery_epoch = 7;
        let mut old = leader([0, 9_000]);
        (old.id, old.term) = (2, 100);
        let text = health(&[old, recovered]).to_string();
        assert!(text.starts_with("works, cannot lose"), "{text}");
        assert!(!text.contains("node 3"), "the old leader's view: {text}");
        assert!(text.contains("node 2 was given up"), "{text}");
    }

    #[test]
    fn without_a_leader_the_voters_that_do_not_answer_are_named() {
        let health = health(&[leaderless(1)]);
        assert!(!health.is_available());
        let text = health.to_string();
        assert!(text.contains("2 (node-2:7000), 3 (node-3:7000)"), "{text}");
    }

    #[test]
    fn a_remedy_for_a_hosted_replica_touches_no_other_group() {
        let mut recovered = leader([0, 0]);
        recovered.recovery_epoch = 5;
        let mut old_disk = follower(2);
        old_disk.superseded_by = Some(9);
        for (reports, remedy) in [
            ([recovered, follower(2)], "discard-group 7 --host 2"),
            ([leader([0, 0]), old_disk], "discard-group 7 --host 2"),
            ([leader([0, 0]), follower(8)], "discard-group 7 --host 8"),
            ([leader([0, 9_000]), follower(2)], "ADDRESS --group 7"),
        ] {
            let mut nodes = views(&reports);
            for node in &mut nodes {
                node.group = Some(7);
            }
            let text = Health::of(&nodes).to_string();
            assert!(text.contains(remedy), "{text}");
            assert!(
                !text.contains("directory") && !text.contains("stop it"),
                "{text}"
            );
        }
    }
}
