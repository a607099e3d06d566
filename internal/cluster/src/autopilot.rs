//! Replaces or removes voters that have been dead for a long time, without an operator.
//!
//! A dead voter still counts towards the size of the quorum, so the group tolerates one failure
//! less until it is replaced. The group's leader decides what to do:
//!
//! 1. If a voter has been silent for [`dead_after`](Autopilot::dead_after) and a learner has caught
//!    up, the learner takes its place. Learners therefore act as spares.
//! 2. Without a spare, the dead voter is removed if the remaining group could still lose
//!    [`tolerance`](Autopilot::tolerance) voters. Otherwise the autopilot only reports that it
//!    needs a spare.
//! 3. If [`learner_dead_after`](Autopilot::learner_dead_after) is set, a learner that has been
//!    silent for that long is removed.
//!
//! # Safeguards
//!
//! - It makes one change at a time, and only if the other voters form a quorum.
//! - It never removes a node that is listed in [`keep`](Autopilot::keep).
//! - Silence counts only while the leader's autopilot is running, so a leader that was paused
//!   removes nobody when it resumes.
//! - It aborts its own change if that is not complete after 30 s.
//! - To make a change of its own, it aborts any change that waits for a dead node. Removing a dead
//!   voter also takes precedence over moving a working one.
//!
//! # On hosts
//!
//! A [host](raft_core::host) has one autopilot for all groups that it leads. It makes the same
//! decisions, but only about members whose whole host is dead, and only if a second host confirms
//! that. The count of silence restarts if any host hears the silent one, if the deciding host's
//! disk is full or stalled, or if it cannot reach a majority of the hosts. A host counts as a
//! spare, or towards the tolerance, only if its admin API answers. A lone node in a group of hosts
//! is never removed.
//!
//! For placed groups, the autopilot instead removes the dead host from the cluster, and placement
//! replaces its replicas. It leaves that to an operator while the host's whole zone, or a third of
//! all hosts, is silent.

pub(crate) mod dead_hosts;
pub(crate) mod hosted;
pub(crate) mod pilot;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use raft_core::units::HumanDuration;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use crate::api::{ChangeRequest, NodeReport};
use crate::health::{Fault, Verdict};

pub(crate) use pilot::LOOK_EVERY;

/// The settings of the autopilot. They can be a section of the service's configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Autopilot {
    /// Whether the autopilot acts or only advises. Default: [`Mode::Advise`].
    pub mode: Mode,
    /// How long a voter must be silent to count as dead. Default 10 minutes, because most machines
    /// come back. Less than 3 s counts as 3 s. Zero means never, and is rejected in a configuration
    /// file.
    #[serde(deserialize_with = "positive")]
    pub dead_after: HumanDuration,
    /// The number of voter failures that the group must still tolerate after a removal. Default 1.
    pub tolerance: usize,
    /// How long a learner must be silent before it is removed. By default it is never removed,
    /// because the group does not depend on it. The limits of `dead_after` apply.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "positive")]
    pub learner_dead_after: Option<HumanDuration>,
    /// The nodes that are never removed, however long they are silent.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub keep: BTreeSet<u64>,
}

/// Whether the autopilot acts on its decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// It decides nothing.
    Off,
    /// It reports each decision as an event, with the command that carries it out.
    #[default]
    Advise,
    /// It carries its decisions out.
    On,
}

/// What the autopilot has decided to do about one dead member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Decision {
    /// The learner `spare` takes the place of the voter `dead`.
    Replace {
        /// The voter.
        dead: u64,
        /// The learner.
        spare: u64,
        /// How long the voter has been silent.
        silent: Duration,
    },
    /// The member is removed.
    Remove {
        /// The voter or learner.
        dead: u64,
        /// How long the member has been silent.
        silent: Duration,
    },
    /// There is no spare, and removing the voter would leave the group tolerating too few failures.
    NeedsSpare {
        /// The voter.
        dead: u64,
        /// How long the voter has been silent.
        silent: Duration,
    },
}

/// A learner has caught up if it lacks at most this many entries.
const LAG_MAX: u64 = 1_000;

/// Deserializes a duration. Rejects zero, because an operator who writes that may mean "never".
fn positive<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Copy + Into<Option<HumanDuration>>,
{
    let time = T::deserialize(from)?;
    match time.into().is_some_and(|time| time.0.is_zero()) {
        true => Err(D::Error::custom(
            "the autopilot's times must be more than zero: write for example \"10m\", or turn it off with mode = \"off\"",
        )),
        false => Ok(time),
    }
}

impl Default for Autopilot {
    fn default() -> Self {
        Self {
            mode: Mode::Advise,
            dead_after: HumanDuration(Duration::from_secs(600)),
            tolerance: 1,
            learner_dead_after: None,
            keep: BTreeSet::new(),
        }
    }
}

impl Autopilot {
    /// Decides what to do about the voter that has been dead the longest or, failing that, about
    /// such a learner. `None` if no member is dead, if a change is in progress, or if the report is
    /// not a leader's.
    #[doc(hidden)]
    pub fn decide(&self, leader: &NodeReport) -> Option<Decision> {
        self.decide_by(&Verdict::new(leader, &[]))
    }

    /// As [`Self::decide`]. The verdict may include what only the other nodes know, such as a full disk.
    pub(crate) fn decide_by(&self, verdict: &Verdict<'_>) -> Option<Decision> {
        let leader = verdict.leader;
        if self.mode == Mode::Off || leader.role != "leader" || leader.changing_to.is_some() {
            return None;
        }
        let Some((silent, dead)) = self.longest_dead(verdict, true) else {
            let (silent, dead) = self.longest_dead(verdict, false)?;
            return Some(Decision::Remove { dead, silent });
        };
        // Unless the other voters form a quorum, no change could be committed.
        if !verdict.commits(&[dead]) {
            return None;
        }
        let tolerance = verdict.tolerance(&[dead]);
        let is_enough = tolerance.is_some_and(|left| left >= self.tolerance as u64);
        Some(match spare(verdict) {
            Some(spare) => Decision::Replace {
                dead,
                spare,
                silent,
            },
            None if is_enough => Decision::Remove { dead, silent },
            None => Decision::NeedsSpare { dead, silent },
        })
    }

    /// The dead voter, or the dead learner if `voter` is false, that has been silent the longest.
    fn longest_dead(&self, verdict: &Verdict<'_>, voter: bool) -> Option<(Duration, u64)> {
        let after = match voter {
            true => Some(self.dead_after),
            false => self.learner_dead_after,
        };
        let HumanDuration(after) = after.filter(|after| !after.0.is_zero())?;
        let members = verdict.leader.members.iter();
        let members = members.filter(|it| it.voter == voter && !self.keep.contains(&it.id));
        let silent = members.filter_map(|member| match verdict.fault(member.id)? {
            Fault::Silent(millis) => Some((Duration::from_millis(millis), member.id)),
            _ => None,
        });
        silent.max().filter(|(silent, _)| *silent >= after)
    }
}

/// The reliable learner with the least lag, if it has caught up.
fn spare(verdict: &Verdict<'_>) -> Option<u64> {
    let members = verdict.leader.members.iter();
    let learners = members.filter(|member| !member.voter && verdict.has_the_log(member.id));
    let caught_up = learners.filter_map(|learner| {
        let lag = verdict
            .leader
            .last
            .saturating_sub(learner.progress.as_ref()?.matched);
        (lag <= LAG_MAX).then_some((lag, learner.id))
    });
    caught_up.min().map(|(_, id)| id)
}

impl Decision {
    /// The membership change that carries out the decision. `None` if an operator is needed.
    pub fn change(&self) -> Option<ChangeRequest> {
        match self {
            Self::Replace { dead, spare, .. } => Some(ChangeRequest {
                remove: vec![*dead],
                promote: vec![*spare],
                ..ChangeRequest::default()
            }),
            Self::Remove { dead, .. } => Some(ChangeRequest {
                remove: vec![*dead],
                ..ChangeRequest::default()
            }),
            Self::NeedsSpare { .. } => None,
        }
    }

    /// The dead member.
    pub fn dead(&self) -> u64 {
        match self {
            Self::Replace { dead, .. }
            | Self::Remove { dead, .. }
            | Self::NeedsSpare { dead, .. } => *dead,
        }
    }

    /// The `raftctl` commands that would carry out the decision.
    pub fn commands(&self) -> String {
        match self {
            Self::Replace { dead, spare, .. } => {
                format!("raftctl promote {spare}; raftctl remove {dead}")
            }
            Self::Remove { dead, .. } => format!("raftctl remove {dead}"),
            Self::NeedsSpare { dead, .. } => {
                format!("raftctl replace {dead} NEW-NODE ITS-ADDRESS")
            }
        }
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Replace { dead, silent, .. }
        | Self::Remove { dead, silent }
        | Self::NeedsSpare { dead, silent }) = self;
        write!(f, "node {dead} was silent for {} s: ", silent.as_secs())?;
        match self {
            Self::Replace { spare, .. } => write!(f, "node {spare}, which has caught up, replaces it"),
            Self::Remove { .. } => f.write_str("it can be removed, because enough voters remain"),
            Self::NeedsSpare { .. } => f.write_str(
                "the group needs another node, because without this voter it would tolerate too few failures",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader_with as leader, views};

    const DEAD: u64 = 700_000;

    fn decide(others: &[(u64, bool, u64, u64)]) -> Option<String> {
        let decision = Autopilot::default().decide(&leader(others))?;
        Some(decision.commands())
    }

    #[test]
    fn a_dead_voter_is_replaced_by_the_spare_that_has_caught_up_best() {
        let group = [
            (2, true, 0, 0),
            (3, true, DEAD, 500),
            (4, false, 0, 5_000),
            (5, false, 0, 20),
            (6, false, 0, 10),
            (7, false, DEAD, 0),
        ];
        let expected = "raftctl promote 6; raftctl remove 3";
        assert_eq!(decide(&group).as_deref(), Some(expected));
    }

    #[test]
    fn without_a_spare_it_is_removed_only_if_the_others_are_enough() {
        let five = [
            (2, true, 0, 0),
            (3, true, 0, 0),
            (4, true, 0, 0),
            (5, true, DEAD, 0),
        ];
        assert_eq!(decide(&five).as_deref(), Some("raftctl remove 5"));
        let mut rebuilding = leader(&five);
        rebuilding.members[1].progress.as_mut().unwrap().vote_counts = false;
        let decision = Autopilot::default().decide(&rebuilding).unwrap();
        assert_eq!(decision.change(), None, "node 2 has no vote yet");
        let three = [(2, true, 0, 0), (3, true, DEAD, 0)];
        let needed = decide(&three).unwrap();
        assert!(needed.starts_with("raftctl replace 3"), "{needed}");
    }

    #[test]
    fn a_time_that_is_too_short_removes_no_living_node() {
        let after = |millis| Autopilot {
            dead_after: HumanDuration::from_millis(millis),
            tolerance: 0,
            ..Autopilot::default()
        };
        let alive = leader(&[(2, true, 40, 0), (3, true, 90, 0)]);
        assert_eq!(after(1).decide(&alive), None);
        let dead = leader(&[(2, true, 40, 0), (3, true, DEAD, 0)]);
        assert_eq!(after(1).decide(&dead).unwrap().dead(), 3);
        assert_eq!(after(0).decide(&dead), None);
        for key in ["dead_after", "learner_dead_after"] {
            let read = |time| serde_json::from_value::<Autopilot>(serde_json::json!({ key: time }));
            let error = read("0s").unwrap_err().to_string();
            assert!(error.contains("more than zero"), "{error}");
            assert_ne!(read("1s").unwrap(), Autopilot::default());
        }
    }

    #[test]
    fn a_node_with_a_full_disk_is_neither_a_spare_nor_part_of_the_tolerance() {
        let group = leader(&[
            (2, true, 0, 0),
            (3, true, 0, 0),
            (4, true, 0, 0),
            (5, true, DEAD, 0),
            (6, false, 0, 0),
        ]);
        let mut full = [2, 6].map(follower);
        full.iter_mut().for_each(|it| it.disk_is_full = true);
        let decision = Autopilot::default().decide_by(&Verdict::new(&group, &views(&full)));
        assert!(
            matches!(decision, Some(Decision::NeedsSpare { dead: 5, .. })),
            "{decision:?}"
        );
    }

    #[test]
    fn learners_are_removed_only_if_asked_for_and_some_nodes_never() {
        let group = leader(&[(2, true, 0, 0), (3, true, 0, 0), (4, false, DEAD, 0)]);
        let mut pilot = Autopilot::default();
        assert_eq!(pilot.decide(&group), None);
        pilot.learner_dead_after = Some(HumanDuration(Duration::from_secs(60)));
        let decision = pilot.decide(&group).unwrap();
        assert_eq!(decision.commands(), "raftctl remove 4");
        pilot.keep.insert(4);
        assert_eq!(pilot.decide(&group), None);
        pilot.keep.insert(3);
        let kept = leader(&[(2, true, 0, 0), (3, true, DEAD, 0), (4, false, 0, 0)]);
        assert_eq!(pilot.decide(&kept), None);
    }

    #[test]
    fn nothing_is_decided_while_nobody_is_dead_or_a_majority_is_missing() {
        assert_eq!(decide(&[(2, true, 0, 0), (3, true, 60_000, 0)]), None);
        let lost = [
            (2, true, DEAD, 0),
            (3, true, DEAD, 0),
            (4, true, 0, 0),
            (5, true, 9_000, 0),
        ];
        assert_eq!(decide(&lost), None);
        let mut changing = leader(&[(2, true, 0, 0), (3, true, DEAD, 0), (4, false, 0, 0)]);
        changing.changing_to = Some("voters 1, 2".into());
        assert_eq!(Autopilot::default().decide(&changing), None);
    }
}
