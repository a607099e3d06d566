//! Runs the autopilot for one group: turns periodic reports into membership changes and events.
//!
//! [`Autopilot::decide`] is stateless. This module adds the memory between two checks: how much
//! silence was really observed, and what the operator has already been told. It uses no clock and
//! no I/O, so the simulator runs the same code as the background task.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::id::{LogId, NodeId};

use super::{Autopilot, Decision, Mode};
use crate::api::{ChangeRequest, NodeReport, NodeView};
use crate::health::{Fault, SILENT_MILLIS, Verdict};
use crate::join::unmark_promoted;

/// The interval between two checks of the group. It is short compared with `dead_after`.
pub const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The timeout of a membership change. A spare has already caught up, so a change that takes longer
/// has failed.
pub const CHANGE_WITHIN: Duration = Duration::from_secs(30);

/// The autopilot's state in one process. It decides only while its node is the leader.
#[derive(Debug)]
pub struct Pilot {
    settings: Autopilot,
    watch: SilenceTracker,
    /// What operators have already been told about the current decision.
    pub told: SentEvents,
}

/// The result of a check that has found a dead member.
#[derive(Debug)]
pub struct Look {
    /// The leader's report, with each member's silence limited to what the autopilot has observed.
    pub(super) report: NodeReport,
    /// Whether the autopilot's change would abort a membership change that is in progress.
    supersedes: bool,
}

/// What the caller should do after a check.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Action {
    /// The text of an event for operators.
    pub news: Option<String>,
    /// The change to request from this node.
    pub change: Option<ChangeRequest>,
    /// The member that the change removes.
    pub dead: Option<u64>,
}

impl Pilot {
    /// Starts without any observed silence.
    pub fn new(settings: Autopilot) -> Self {
        Self {
            settings,
            watch: SilenceTracker::default(),
            told: SentEvents::default(),
        }
    }

    /// Checks this node's report for dead members. Call it every [`LOOK_EVERY`]. `joining` are the
    /// nodes that a membership change is waiting for. `None` if there is nothing to decide, so that
    /// the other nodes need not be asked.
    pub fn look(&mut self, report: NodeReport, joining: &[NodeId]) -> Option<Look> {
        let report = self.watch.observe(report);
        self.judge(report, joining)
    }

    /// As [`Self::look`], for a report in which the caller has already corrected each member's
    /// silence.
    pub(crate) fn judge(&mut self, mut report: NodeReport, joining: &[NodeId]) -> Option<Look> {
        let verdict = Verdict::new(&report, &[]);
        let is_dead = |id: &u64| match verdict.fault(*id) {
            Some(Fault::Silent(millis)) => {
                Duration::from_millis(millis) >= self.settings.dead_after.0
            }
            _ => false,
        };
        let waits_for_dead = joining.iter().any(|id| is_dead(&id.get()));
        let has_dead_voter = self.settings.longest_dead(&verdict, true).is_some();
        let is_in_the_way = waits_for_dead || (has_dead_voter && verdict.is_moving());
        let supersedes = is_in_the_way && self.settings.mode == Mode::On;
        if supersedes {
            // Removing the dead member will abort the change in progress, so decide as if there
            // were none.
            report.changing_to = None;
            report.goal_voters = None;
        }

        if self.settings.decide(&report).is_none() {
            self.told.is_new_decision(None);
            return None;
        }
        Some(Look { report, supersedes })
    }

    /// Decides what to do about the dead member, given the views of all nodes.
    pub fn decide(&mut self, look: &Look, nodes: &[NodeView]) -> Action {
        self.act(look, &Verdict::new(&look.report, nodes))
    }

    /// Decides what to do about the dead member, given a verdict on the leader's report.
    pub(super) fn act(&mut self, look: &Look, verdict: &Verdict<'_>) -> Action {
        let decision = self.settings.decide_by(verdict);
        let is_news = self.told.is_new_decision(decision.as_ref());
        let Some(decision) = decision else {
            return Action::default();
        };
        let Some(mut change) = decision.change().filter(|_| self.settings.mode == Mode::On) else {
            let news = is_news.then(|| format!("{decision} ({})", decision.commands()));
            return Action {
                news,
                ..Action::default()
            };
        };
        let consequence = if look.supersedes {
            ". That aborts the membership change in progress"
        } else {
            ""
        };
        let news = is_news.then(|| format!("{decision}{consequence}"));

        unmark_promoted(&mut change, &look.report);
        // Without this guard, the change could undo one that an operator is making at the same
        // time.
        change.unchanged_since = Some(look.report.membership_at);
        let change = Some(change);
        let dead = Some(decision.dead());
        Action { news, change, dead }
    }
}

/// Measures each member's silence by counting checks. The leader's own figure is not enough,
/// because it includes any time for which the leader's process was paused.
#[derive(Debug, Default)]
struct SilenceTracker {
    term: u64,
    /// The observed silence of each silent member, in milliseconds.
    silence: BTreeMap<u64, u64>,
}

impl SilenceTracker {
    /// Counts one check, and returns the report with each member's silence limited to what was
    /// observed.
    fn observe(&mut self, mut report: NodeReport) -> NodeReport {
        let mut before = std::mem::take(&mut self.silence);
        if std::mem::replace(&mut self.term, report.term) != report.term {
            before.clear();
        }
        for member in &mut report.members {
            let progress = member.progress.as_mut();
            if let Some(progress) = progress.filter(|it| it.last_contact >= SILENT_MILLIS) {
                let longer = before
                    .get(&member.id)
                    .map(|millis| millis + LOOK_EVERY.as_secs() * 1000);
                progress.last_contact = progress.last_contact.min(longer.unwrap_or(SILENT_MILLIS));
                self.silence.insert(member.id, progress.last_contact);
            }
        }
        report
    }
}

/// What has already been reported about the current decision, so that no event is repeated.
#[derive(Debug, Default)]
pub struct SentEvents {
    /// The `raftctl` commands of the last decision, which identify it.
    commands: Option<String>,
    /// Why the last attempt to carry it out failed.
    failure: Option<String>,
}

impl SentEvents {
    /// Records the decision, and returns whether it differs from the previous one.
    fn is_new_decision(&mut self, decision: Option<&Decision>) -> bool {
        let commands = decision.map(Decision::commands);
        if self.commands == commands {
            return false;
        }
        *self = Self {
            commands,
            failure: None,
        };
        true
    }

    /// The event text for the outcome of a change that was to remove the node `dead`. `None` if the
    /// change failed for the same reason as last time.
    pub fn outcome(&mut self, dead: u64, done: Result<LogId, String>) -> Option<String> {
        match done {
            Ok(at) => Some(format!("node {dead} is no longer a member, by entry {at}")),
            Err(reason) if self.failure.as_ref() == Some(&reason) => None,
            Err(reason) => {
                let text = format!("node {dead} is still a member: {reason}");
                self.failure = Some(reason);
                Some(text)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::leader;

    #[test]
    fn silence_during_a_pause_of_the_leader_does_not_count() {
        let mut watch = SilenceTracker::default();
        let mut look = |term, last_contact| {
            let mut report = leader([last_contact, 0]);
            report.term = term;
            let observed = watch.observe(report).members.remove(1);
            observed.progress.unwrap().last_contact
        };
        assert_eq!(
            [look(1, 40), look(1, 700_000), look(1, 702_000)],
            [40, 3_000, 5_000]
        );
        assert_eq!([look(1, 40), look(1, 700_000)], [40, 3_000], "it was heard");
        assert_eq!(look(2, 700_000), 3_000, "a different term");
    }

    #[test]
    fn a_change_that_keeps_failing_is_told_once_for_each_reason() {
        let remove = |dead| Decision::Remove {
            dead,
            silent: Duration::from_secs(700),
        };
        let mut told = SentEvents::default();
        for (dead, reason, is_news, is_told) in [
            (3, "busy", true, true),
            (3, "busy", false, false),
            (3, "lost", false, true),
            (2, "lost", true, true),
        ] {
            assert_eq!(told.is_new_decision(Some(&remove(dead))), is_news);
            let text = is_told.then(|| format!("node {dead} is still a member: {reason}"));
            assert_eq!(told.outcome(dead, Err(reason.to_owned())), text);
        }
        assert!(told.is_new_decision(None), "node 2 is back");
        assert!(told.is_new_decision(Some(&remove(2))), "and dead again");
    }
}
