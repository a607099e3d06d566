//! Judges a group by the reports of its nodes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::api::{MemberReport, NodeReport, NodeView, now};

/// The health of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether the group works.
    pub state: HealthState,
    /// How many more voters may fail, whichever they are.
    pub tolerance: u64,
    /// The health in a few words: `healthy, can lose 1 more node`.
    pub summary: String,
    /// The problems, each with its remedy.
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
    /// The group cannot commit anything.
    Unavailable,
}

/// A voter that has not been heard for this many milliseconds counts as failed.
pub(crate) const SILENT_MILLIS: u64 = 3_000;
/// A voter that lacks more entries than this cannot take the place of another one that fails. Under load, the others
/// lack a few, too. The alert `RaftMemberLags` has the same limit.
const LAG_MAX: u64 = 100_000;
/// A disk is reported if it has completed no write for this many milliseconds.
const SLOW_DISK_MILLIS: u64 = 500;

/// A certificate is reported in its last 30 days, or in the last third of its time if that is shorter.
const CERTIFICATE_DAYS_MIN: u64 = 30;
const DAY_SECONDS: u64 = 24 * 60 * 60;

/// A state machine is reported if it is this many milliseconds behind.
const SLOW_MACHINE_MILLIS: u64 = 3_000;

/// How many more voters may fail, whichever they are, before the group of this leader can commit nothing.
///
/// A leader does not know whose disk is full. [`Health::of`] has the reports of all nodes, and counts those as failed,
/// too.
pub fn tolerance(leader: &NodeReport) -> u64 {
    spare_voters(leader, |voter| trouble_of(voter, leader.last).is_none()).unwrap_or(0)
}

/// How many more voters work than a majority needs. `None` if they are no majority.
fn spare_voters(leader: &NodeReport, works: impl Fn(&MemberReport) -> bool) -> Option<u64> {
    let each = leader.voter_sets.iter().map(|voters| {
        let members = leader.members.iter();
        let working = members.filter(|member| voters.contains(&member.id) && works(member));
        working.count().checked_sub(voters.len() / 2 + 1)
    });
    each.min().flatten().map(|spare| spare as u64)
}

/// Why a voter does not help its group at present, and the remedy. `None` if it does. `last` is the last entry of the
/// leader.
fn trouble_of(voter: &MemberReport, last: u64) -> Option<String> {
    let (id, address) = (voter.id, &voter.address);
    let progress = voter.progress.as_ref()?;
    if progress.last_contact >= SILENT_MILLIS {
        let seconds = progress.last_contact / 1000;
        return Some(format!(
            "node {id} ({address}) was not heard for {seconds} s: start it, or replace it (raftctl replace {id} NEW \
             ADDRESS)"
        ));
    }
    if progress.state == "probe" {
        return Some(format!(
            "node {id} ({address}) has acknowledged nothing since it was last reached: it is starting, or has just failed"
        ));
    }
    if !progress.vote_counts {
        let text = "has no vote yet: it gets one when it has caught up";
        return Some(format!("node {id} ({address}) {text}"));
    }
    let lacks = last.saturating_sub(progress.matched);
    let is_far_behind = lacks > LAG_MAX || progress.state == "snapshot";
    is_far_behind.then(|| {
        format!(
            "node {id} ({address}) is {lacks} entries behind: wait until it has caught up before you stop another node"
        )
    })
}

/// A voter that has started with an empty disk, and that the leader has not heard since.
fn new_incarnation(voter: &MemberReport, report: &NodeReport) -> Option<String> {
    let known = voter.progress.as_ref()?.incarnation?;
    (known != report.incarnation).then(|| {
        format!(
            "node {} ({}) has no vote yet: its disk is new",
            voter.id, voter.address
        )
    })
}

/// A learner that does not answer. The group needs it only as a spare.
fn silent_learner(member: &MemberReport) -> Option<String> {
    let silence = member.progress.as_ref()?.last_contact;
    let (id, seconds) = (member.id, silence / 1000);
    (!member.voter && silence >= SILENT_MILLIS).then(|| {
        format!(
            "learner {id} ({}) was not heard for {seconds} s: start it, or remove it (raftctl remove {id})",
            member.address
        )
    })
}

/// A voter that its leader hears, and whose admin API does not answer. So it may have ended a moment ago, or have begun
/// and not be ready.
fn silent_api(node: &NodeView) -> Option<String> {
    let (id, url) = (node.id, node.url.as_ref()?);
    let error = node.error.as_deref().unwrap_or("no answer");
    node.report.is_none().then(|| {
        format!("the admin API of node {id} does not answer at {url}: the node is starting, or cannot be reached ({error})")
    })
}

/// Which voters to start, as far as the nodes that answer know them.
fn missing(reports: &[&NodeReport]) -> String {
    let Some(newest) = reports.iter().max_by_key(|report| report.last) else {
        return "no node answers: check that the nodes are running, and that these are their URLs"
            .into();
    };
    let answers = |member: &MemberReport| reports.iter().any(|report| report.id == member.id);
    let voters = newest.members.iter().filter(|member| member.voter);
    let silent = voters.filter(|voter| !answers(voter));
    let silent: Vec<String> = silent
        .map(|voter| format!("{} ({})", voter.id, voter.address))
        .collect();
    match silent.is_empty() {
        true => "no node leads: an election takes a moment".into(),
        false => format!(
            "no node that answers leads. Start the other voters, or ask them, too: {}",
            silent.join(", ")
        ),
    }
}

/// The remedy for a node that runs and is no member any more.
fn removed(report: &NodeReport, leader: &NodeReport) -> Option<String> {
    let is_member = leader.members.iter().any(|member| member.id == report.id);
    let waits_to_be_added = report.members.is_empty();
    // Otherwise the leader's report is older, or the node has another remedy.
    let leader_knows = report.recovery_epoch == leader.recovery_epoch
        && report.membership_at <= leader.membership_at;
    (!is_member && !waits_to_be_added && leader_knows).then(|| {
        format!(
            "node {} was removed from the group: stop it, and keep its data until the group is healthy",
            report.id
        )
    })
}

/// The remedy for a node with a lower recovery epoch than its leader.
fn given_up(report: &NodeReport, leader: &NodeReport) -> Option<String> {
    let (id, epoch) = (report.id, report.recovery_epoch);
    (epoch < leader.recovery_epoch).then(|| {
        format!(
            "node {id} was given up by a recovery of the group (it is of epoch {epoch}), and what it acknowledges is \
             not in the group: stop it, move its directory aside, and let it follow (raftctl recover DIRECTORY \
             --follow PLAN)"
        )
    })
}

impl Health {
    /// Judges the health by what is known about the nodes.
    pub fn of(nodes: &[NodeView]) -> Self {
        let reports = nodes.iter().filter_map(|node| node.report.as_ref());
        let reports: Vec<&NodeReport> = reports.collect();
        let newest = reports.iter().max_by_key(|report| report.authority());
        let Some(leader) = newest.filter(|report| report.role == "leader") else {
            return Self::without_report_of_leader(&reports);
        };
        let mut troubles = Vec::new();
        for member in &leader.members {
            let node = nodes.iter().find(|node| node.id == member.id);
            let report = node.and_then(|node| node.report.as_ref());
            let is_superseded = report.is_some_and(|report| report.superseded_by.is_some());
            let trouble = match member.voter {
                true if is_superseded => None, // It reports this itself.
                true => trouble_of(member, leader.last)
                    .or_else(|| node.and_then(silent_api))
                    .or_else(|| report.and_then(|report| new_incarnation(member, report))),
                false => silent_learner(member),
            };
            troubles.extend(trouble);
        }
        troubles.extend(reports.iter().copied().flat_map(troubles_within));
        let removed = reports.iter().filter_map(|report| removed(report, leader));
        troubles.extend(removed);
        let given_up = reports.iter().filter_map(|report| given_up(report, leader));
        troubles.extend(given_up);
        // A voter with a full disk answers its leader, but stores no commands.
        let has_room = |voter: &MemberReport| {
            !reports
                .iter()
                .any(|report| report.id == voter.id && report.disk_is_full)
        };
        let is_heard = |voter: &MemberReport| {
            voter
                .progress
                .as_ref()
                .is_none_or(|it| it.last_contact < SILENT_MILLIS)
        };
        let storing = spare_voters(leader, |voter| has_room(voter) && is_heard(voter));
        let spare = spare_voters(leader, |voter| {
            has_room(voter) && trouble_of(voter, leader.last).is_none()
        });
        let state = match troubles.is_empty() {
            true => HealthState::Healthy,
            false if storing.is_none() => HealthState::Unavailable,
            false => HealthState::Degraded,
        };
        Self::new(state, spare.unwrap_or(0), troubles)
    }

    fn without_report_of_leader(reports: &[&NodeReport]) -> Self {
        let newest = reports.iter().max_by_key(|report| report.term);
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
        let mut troubles: Vec<String> = obstacles.collect();
        if troubles.is_empty() {
            troubles.push(missing(reports));
        }
        Self::new(HealthState::Unavailable, 0, troubles)
    }

    fn new(state: HealthState, tolerance: u64, troubles: Vec<String>) -> Self {
        let can_lose = match tolerance {
            0 => "cannot lose another node".to_owned(),
            1 => "can lose 1 more node".to_owned(),
            more => format!("can lose {more} more nodes"),
        };
        let summary = match state {
            HealthState::Healthy => format!("healthy, {can_lose}"),
            HealthState::Degraded => format!("works, {can_lose}"),
            HealthState::Unavailable => "UNAVAILABLE".to_owned(),
        };
        Self {
            state,
            tolerance,
            summary,
            troubles,
        }
    }

    /// Whether the group can commit anything.
    pub fn is_available(&self) -> bool {
        self.state != HealthState::Unavailable
    }
}

/// For how many more days a node's certificate is valid. `None` if it need not be replaced yet.
pub(crate) fn days_of_old_certificate(report: &NodeReport) -> Option<u64> {
    let (begin, end) = report.certificate?;
    let left = end.saturating_sub(now() / 1000);
    let limit = (CERTIFICATE_DAYS_MIN * DAY_SECONDS).min(end.saturating_sub(begin) / 3);
    (left < limit).then_some(left / DAY_SECONDS)
}

/// The problems that a node reports about itself.
fn troubles_within(report: &NodeReport) -> Vec<String> {
    let id = report.id;
    let mut troubles = Vec::new();
    if report.disk_waits >= SLOW_DISK_MILLIS {
        let waits = report.disk_waits;
        troubles.push(format!(
            "the disk of node {id} has completed no write for {waits} ms"
        ));
    }
    if report.disk_is_full {
        troubles.push(format!(
            "the disk of node {id} is nearly full: free some space there, or give it a larger disk"
        ));
    }
    if let Some(days) = days_of_old_certificate(report) {
        troubles.push(format!(
            "the certificate of node {id} is valid for {days} more days: renew its files (raftctl certs --renew)"
        ));
    }
    if report.apply_lag >= SLOW_MACHINE_MILLIS {
        let lag = report.apply_lag;
        troubles.push(format!(
            "the state machine of node {id} is {lag} ms behind what is committed"
        ));
    }
    if report.superseded_by.is_some() {
        troubles.push(format!(
            "node {id} runs on an old disk, whose data no longer counts: stop it, move its directory aside, and start it"
        ));
    }
    if let Some(damage) = &report.rebuilding {
        troubles.push(format!(
            "node {id} is repairing its data from the other nodes: {damage}"
        ));
    }
    troubles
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
    use super::*;
    use crate::api::ProgressReport;

    /// Node 1 of three, which leads and has heard the others so long ago.
    fn leader(heard: [u64; 2]) -> NodeReport {
        let member = |(id, last_contact)| MemberReport {
            id,
            address: format!("node-{id}:7000"),
            voter: true,
            priority: 100,
            progress: Some(ProgressReport {
                matched: 7,
                state: "replicate".into(),
                last_contact,
                incarnation: Some(0),
                vote_counts: true,
            }),
        };
        NodeReport {
            id: 1,
            role: "leader".into(),
            voter_sets: vec![vec![1, 2, 3]],
            members: [(1, 0), (2, heard[0]), (3, heard[1])].map(member).into(),
            ..NodeReport::default()
        }
    }

    /// The health of a group in which only these nodes have answered.
    fn health(reports: &[NodeReport]) -> Health {
        let views = reports.iter().map(|report| NodeView {
            id: report.id,
            report: Some(report.clone()),
            ..NodeView::default()
        });
        Health::of(&views.collect::<Vec<_>>())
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
        leads.last = 7 + LAG_MAX;
        assert_eq!(health(&[leads.clone()]).tolerance, 1);
        leads.last += 1;
        let text = health(&[leads]).to_string();
        assert!(text.contains("works, cannot lose another node"), "{text}");
        assert!(text.contains("is 100001 entries behind"), "{text}");

        let view = |id, report| NodeView {
            id,
            report,
            url: Some(format!("http://node-{id}:8000/raft")),
            ..NodeView::default()
        };
        let mut nodes = vec![view(1, Some(leader([0, 0]))), view(3, None)];
        let health = Health::of(&nodes);
        assert_eq!(health.state, HealthState::Degraded, "{health}");
        nodes[1].url = None; // It has never told one.
        assert_eq!(Health::of(&nodes).state, HealthState::Healthy);
    }

    #[test]
    fn a_node_that_has_just_started_or_failed_keeps_the_group_from_being_healthy() {
        let mut leads = leader([0, 0]);
        let mut starts = leader([0, 0]);
        (starts.id, starts.role, starts.incarnation) = (3, "follower".into(), 8);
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
        let mut old = leader([0, 0]);
        (old.id, old.role, old.superseded_by) = (3, "follower".into(), Some(9));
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
        let mut removed = leader([0, 0]);
        (removed.id, removed.role) = (8, "follower".into());
        let mut follows = leader([0, 0]);
        follows.role = "follower".into();
        let mut names_leader = follows.clone();
        names_leader.leader = Some(3);
        let mut alone = follows.clone();
        alone.members.truncate(1);
        let answers: [&[NodeReport]; 6] = [
            &[leads, follows.clone()],
            &[lags, removed],
            &[names_leader],
            &[follows],
            &[alone],
            &[],
        ];
        let starting = NodeView {
            id: 3,
            url: Some("http://node-3:8000/raft".into()),
            ..NodeView::default()
        };
        let mut troubles = answers.map(|reports| health(reports).troubles).concat();
        troubles.extend(silent_api(&starting));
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
            days_of_old_certificate(&NodeReport {
                certificate: Some((begin, end)),
                ..NodeReport::default()
            })
        };
        assert_eq!([days(335, 31), days(335, 29)], [None, Some(29)]);
        assert_eq!([days(3, 4), days(5, 2)], [None, Some(2)], "a week in all");
        assert_eq!(days(365, 0), Some(0));
    }

    #[test]
    fn a_leader_that_was_not_asked_is_not_missing() {
        let mut follower = leader([0, 0]);
        follower.role = "follower".into();
        follower.leader = Some(2);
        let health = health(&[follower]);
        assert!(health.is_available());
        assert!(health.troubles[0].contains("node 2 leads"), "{health}");
    }

    #[test]
    fn a_leader_that_a_recovery_has_given_up_does_not_count() {
        let mut recovered = leader([0, 0]);
        recovered.recovery_epoch = 7;
        let mut old = leader([0, 9_000]);
        (old.id, old.term) = (2, 100);
        let text = health(&[old, recovered]).to_string();
        assert!(text.starts_with("works, can lose 1 more node"), "{text}");
        assert!(text.contains("node 2 was given up"), "{text}");
    }

    #[test]
    fn without_a_leader_the_voters_that_do_not_answer_are_named() {
        let mut alone = leader([0, 0]);
        alone.role = "follower".into();
        let health = health(&[alone]);
        assert!(!health.is_available());
        let text = health.to_string();
        assert!(text.contains("2 (node-2:7000), 3 (node-3:7000)"), "{text}");
    }
}
