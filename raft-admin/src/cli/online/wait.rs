//! `can-stop` and `wait`, the two steps of a scripted rolling restart: check that a node is safe to
//! stop, and wait until the group or the node has recovered.

use std::time::Duration;

use clap::{Args, ValueEnum};
use tokio::time::{Instant, sleep};

use super::client::{LEADER_WITHIN, PAUSE, Session, block_on};
use super::hosts;
use super::options::GroupClient;
use crate::cli::failure::Failure;
use crate::cli::terminal::{escaped, progress, show_text};
use crate::health::HostsReport;
use crate::health::{ClusterReport, Fault, HealthState, StopVerdict, Verdict, readiness};

/// Tell whether a node or host can stop without an outage.
///
/// Fails if it cannot, or if that is not known. With --within, waits that long for it to become safe. The answer holds for
/// one node at a time.
#[derive(Clone, Debug, Args)]
pub(crate) struct CanStop {
    /// The node.
    id: u64,
    #[command(flatten)]
    client: GroupClient,
}

/// Wait until the group or the cluster is healthy or available.
///
/// Fails with the condition that is not met after 30s, or after the time of --within. The nodes need not be running yet.
#[derive(Clone, Debug, Args)]
pub(crate) struct Wait {
    #[command(flatten)]
    goal: Goal,
    #[command(flatten)]
    client: GroupClient,
}

#[derive(Clone, Debug, Args)]
struct Goal {
    /// The state to wait for. The default is `healthy`, or `available` with --node.
    state: Option<WantedHealth>,
    /// Also wait until this node is a member that is ready and has caught up.
    #[arg(long, value_name = "ID")]
    node: Option<u64>,
    /// Also wait until the group can lose this many voters. Hosts without groups never get there: use --node for them.
    #[arg(long, value_name = "VOTERS", default_value_t = 0)]
    tolerance: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum WantedHealth {
    /// No problem is known.
    Healthy,
    /// A leader answers, and the group can commit.
    Available,
}

impl CanStop {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(async || {
            let session = self.client.open().await?;
            let within = session.within().unwrap_or_default();
            if session.is_for_hosts().await {
                return hosts::can_stop(&session, self.id, within).await;
            }
            let verdict = stop_verdict(&session, self.id, within).await?;
            if verdict.safe || session.is_for_program() {
                session.tell(&verdict, &verdict)?;
            }
            if verdict.safe {
                Ok(())
            } else {
                Err(Failure::new(verdict.to_string()))
            }
        })?
    }
}

/// Asks until the node is safe to stop, or the time is over.
pub(super) async fn stop_verdict(
    session: &Session<'_>,
    id: u64,
    within: Duration,
) -> Result<StopVerdict, Failure> {
    let began = Instant::now();
    loop {
        let verdict = session.cluster().await?.0.can_stop(id);
        if verdict.safe || began.elapsed() >= within {
            return Ok(verdict);
        }
        sleep(PAUSE).await;
    }
}

impl Wait {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(|| self.wait())?
    }

    async fn wait(&self) -> Result<(), Failure> {
        let session = self.client.open().await?;
        let began = Instant::now();
        let within = session.within().unwrap_or(LEADER_WITHIN);
        let mut commit = None;
        let bar = progress("waiting", 0);
        loop {
            // A proxy in front of a node that is starting answers with an error, so no failure is final.
            let missing = match session.cluster().await {
                Ok((cluster, _)) => match self.goal.missing_since(&cluster, &mut commit) {
                    None => {
                        bar.finish_and_clear();
                        return session.tell(&cluster.health, &cluster.health);
                    }
                    Some(missing) => missing,
                },
                Err(_) if session.is_for_hosts().await => match hosts::health(&session).await {
                    Ok(hosts) => match self.goal.missing_on_hosts(&hosts) {
                        None => {
                            bar.finish_and_clear();
                            return session.tell(&hosts.health, &hosts.health);
                        }
                        Some(missing) => missing,
                    },
                    Err(failure) => failure.to_string(),
                },
                Err(failure) => failure.to_string(),
            };
            if began.elapsed() >= within {
                bar.finish_and_clear();
                return Err(Failure::new(format!("waited for {within:?}: {missing}")));
            }

            let condition = missing.lines().next().unwrap_or_default();
            show_text(&bar, format!("waiting: {}", escaped(condition)));
            sleep(PAUSE).await;
        }
    }
}

impl WantedHealth {
    fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Available => "available",
        }
    }

    fn includes(self, state: HealthState) -> bool {
        match self {
            Self::Healthy => state == HealthState::Healthy,
            Self::Available => state != HealthState::Unavailable,
        }
    }
}

impl Goal {
    /// The state to wait for. With `--node` the default is only `available`, because that is a step
    /// of a rollout, and the fault that the rollout fixes must not halt it.
    fn state(&self) -> WantedHealth {
        match (self.state, self.node) {
            (Some(state), _) => state,
            (None, Some(_)) => WantedHealth::Available,
            (None, None) => WantedHealth::Healthy,
        }
    }

    /// As [`Self::missing`], for all groups of the hosts.
    fn missing_on_hosts(&self, hosts: &HostsReport) -> Option<String> {
        let health = &hosts.health;
        if let Some(unmet) = self.unmet("the cluster", health.state, health.tolerance) {
            return Some(format!("{unmet}. The status is: {health}"));
        }
        hosts.fault(self.node?)
    }

    /// The first condition of this goal that a state and a tolerance do not meet. Only hosts can lack a tolerance.
    fn unmet(&self, subject: &str, state: HealthState, tolerance: Option<u64>) -> Option<String> {
        if !self.state().includes(state) {
            return Some(format!("{subject} is not {}", self.state().name()));
        }
        if tolerance.unwrap_or(0) >= self.tolerance {
            return None;
        }

        let reason = match tolerance {
            Some(tolerance) => &format!("{subject} has a tolerance of {tolerance}"),
            None => {
                "the hosts lead no group that reports a tolerance, so wait for each host with --node instead"
            }
        };
        Some(format!(
            "--tolerance {} is not met: {reason}",
            self.tolerance
        ))
    }

    /// As [`Self::missing`], and the node must also have applied the index `commit`. That is set to
    /// the leader's commit index when the other conditions first hold. The check is needed because
    /// the verdict shows no backlog while the node's disk is full.
    fn missing_since(&self, cluster: &ClusterReport, commit: &mut Option<u64>) -> Option<String> {
        if let Some(missing) = self.missing(cluster) {
            return Some(missing);
        }

        let id = self.node?;
        let commit = *commit.get_or_insert(Verdict::of(&cluster.nodes)?.leader.committed);
        let own = cluster.nodes.iter().find(|node| node.id == id)?;
        let applied = own.report.as_ref()?.applied;
        (applied < commit).then(|| format!("node {id} {}", Fault::Applying))
    }

    /// Why the group has not reached this goal. `None` if it has.
    fn missing(&self, cluster: &ClusterReport) -> Option<String> {
        let health = &cluster.health;
        if let Some(unmet) = self.unmet("the group", health.state, Some(health.tolerance)) {
            return Some(format!("{unmet}. The status is: {health}"));
        }
        let Some(verdict) = Verdict::of(&cluster.nodes) else {
            return Some(format!("no leader answers. The status is: {health}"));
        };

        let id = self.node?;
        if verdict.leader.members.iter().all(|member| member.id != id) {
            return Some(format!("node {id} is not a member"));
        }
        let evidence = verdict.evidence(id);
        if let Some(fault) = evidence.fault_in_service() {
            return Some(format!("node {id} {fault}"));
        }
        if !evidence.can_serve() {
            return Some(format!(
                "node {id} serves no client. The status is: {health}"
            ));
        }

        // Check the node's own report too, because the leader may not have noticed its restart yet.
        let own = cluster.nodes.iter().find(|node| node.id == id)?;
        let own = own.report.as_ref()?;
        let reason = readiness(own, true, verdict.leader.recovery_epoch).err()?;
        Some(format!("node {id} is not ready: {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views, views_without_third};

    #[test]
    fn a_wait_for_a_node_overlooks_other_members_and_a_full_disk_but_no_lag() {
        let goal = Goal {
            state: None,
            node: Some(2),
            tolerance: 0,
        };
        let missing = |reports: &[_]| goal.missing(&ClusterReport::new(views(reports)));
        assert_eq!(
            missing(&[leader([0, 9_000]), follower(2), follower(3)]),
            None
        );

        let mut reports = [leader([0, 0]), follower(2), follower(3)];
        reports[1].disk_is_full = true;
        assert_eq!(missing(&reports), None);

        reports[1].leader = None;
        assert!(missing(&reports).unwrap().contains("node 2 is"));

        reports[1].leader = Some(1);
        reports[0].members[1].progress.as_mut().unwrap().state = "snapshot".into();
        assert!(missing(&reports).unwrap().contains("behind"));
    }

    #[test]
    fn a_node_must_apply_the_commits_from_before_the_wait_although_its_leader_sees_no_backlog() {
        let goal = Goal {
            state: None,
            node: Some(2),
            tolerance: 0,
        };
        let mut commit = None;
        let mut is_reached = |committed, applied| {
            let mut reports = [leader([0, 0]), follower(2), follower(3)];
            reports[0].committed = committed;
            reports[1].applied = applied;
            let cluster = ClusterReport::new(views(&reports));
            goal.missing_since(&cluster, &mut commit).is_none()
        };

        assert!(!is_reached(500, 10));
        assert!(!is_reached(600, 499));
        assert!(is_reached(700, 500));
    }

    #[test]
    fn a_wait_names_the_condition_that_is_not_met() {
        let goal = |state, tolerance| Goal {
            state: Some(state),
            node: None,
            tolerance,
        };

        let degraded = ClusterReport::new(views_without_third(&[leader([0, 9_000]), follower(2)]));
        for (goal, condition) in [
            (goal(WantedHealth::Healthy, 1), "the group is not healthy."),
            (
                goal(WantedHealth::Available, 1),
                "--tolerance 1 is not met: the group has a tolerance of 0.",
            ),
        ] {
            let missing = goal.missing(&degraded).unwrap();
            assert!(missing.starts_with(condition), "{missing}");
        }

        let mut without_groups = HostsReport::new(Vec::new(), None);
        without_groups.health.state = HealthState::Healthy;
        without_groups.health.tolerance = None;
        let missing =
            |tolerance| goal(WantedHealth::Healthy, tolerance).missing_on_hosts(&without_groups);
        assert_eq!(missing(0), None);

        let missing = missing(1).unwrap();
        let condition = "--tolerance 1 is not met: the hosts lead no group";
        assert!(missing.starts_with(condition), "{missing}");
    }

    #[test]
    fn a_goal_is_reached_only_with_all_of_its_parts() {
        let goal = |state, node, tolerance| Goal {
            state: Some(state),
            node,
            tolerance,
        };
        let degraded = ClusterReport::new(views_without_third(&[leader([0, 9_000]), follower(2)]));
        assert_eq!(
            goal(WantedHealth::Available, Some(2), 0).missing(&degraded),
            None
        );
        for (goal, reason) in [
            (goal(WantedHealth::Healthy, None, 0), "was not heard"),
            (
                goal(WantedHealth::Available, None, 1),
                "cannot lose another",
            ),
            (
                goal(WantedHealth::Available, Some(3), 0),
                "node 3 was not heard",
            ),
            (goal(WantedHealth::Available, Some(4), 0), "not a member"),
        ] {
            let missing = goal.missing(&degraded).unwrap();
            assert!(missing.contains(reason), "{goal:?}: {missing}");
        }
        let hearsay = ClusterReport::new(views_without_third(&[follower(1), follower(2)]));
        assert!(
            goal(WantedHealth::Available, None, 0)
                .missing(&hearsay)
                .is_some()
        );
    }
}
