//! Validates an operator's additions and removals of hosts as a whole, before any of them is
//! committed.

use raft_base::erased::join_all;
use serde::{Deserialize, Serialize};

use super::current::CurrentReplica;
use super::errors::{invalid, rejected};
use super::local::{ANSWER_WITHIN, LocalContext};
use super::messages::{Answer, Question};
use super::report::scan;
use super::state::HostChange;
use crate::api::Problem;
use crate::api::directory::{HostState, NewHost};

/// The maximum number of hosts in one removal. No cluster has more hosts.
const REMOVALS_MAX: usize = 1_000;

/// Additions and removals of hosts that take effect together or not at all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HostChanges {
    /// A host to add, to update, or to take back after its removal.
    pub add: Option<NewHost>,
    /// The ids of the hosts to remove.
    pub remove: Vec<u64>,
    /// Whether their replicas of pinned groups move too.
    pub moves_pinned: bool,
    /// Whether their data is gone permanently.
    pub are_lost: bool,
}

impl HostChanges {
    pub(super) fn steps(&self) -> Vec<(u64, HostChange)> {
        let mut steps = Vec::new();
        if let Some(new) = self.add.clone() {
            let change = HostChange::Add {
                address: new.address,
                url: new.url.map(|it| it.trim_end_matches('/').to_owned()),
                zone: new.zone,
                weight: new.weight,
            };
            steps.push((new.id, change));
        }

        let moves_pinned = self.moves_pinned;
        for id in &self.remove {
            steps.push((*id, HostChange::Remove { moves_pinned }));
            if self.are_lost {
                steps.push((*id, HostChange::Lost));
            }
        }
        steps
    }

    /// Fails if any part would be rejected. `current` must have been refreshed.
    pub(super) async fn check(
        &self,
        local: &LocalContext,
        current: &CurrentReplica,
    ) -> Result<(), Problem> {
        if self.remove.len() > REMOVALS_MAX {
            return Err(invalid(&format!(
                "too many hosts: remove at most {REMOVALS_MAX} at a time"
            )));
        }
        if self.are_lost {
            self.check_silence(local).await?;
        }

        let revised = current.copy.read().revised_hosts(&self.steps());
        let hosts = revised.map_err(|reason| nothing_done(&reason))?;

        // Skip the quorum check for dead hosts, because keeping them would protect nothing.
        let removes_working_host = local.roster().iter().any(|host| {
            self.remove.contains(&host.id) && host.state == HostState::Active && !host.is_silent
        });
        if removes_working_host && !self.are_lost {
            let staying = hosts.values().filter(|it| !it.state.is_removed()).count();
            check_quorums(current, staying).await?;
        }
        Ok(())
    }

    /// Fails if a host that is declared lost still answers. The link state cannot tell: a link
    /// stays up for a moment after its host has died, and a new directory has no link to some
    /// hosts.
    async fn check_silence(&self, local: &LocalContext) -> Result<(), Problem> {
        let ask = |id| local.ask(id, Question::Observation, ANSWER_WITHIN);
        let answers = join_all(self.remove.iter().copied().map(ask)).await;

        for (id, answer) in self.remove.iter().zip(answers) {
            if *id == local.id || matches!(answer, Answer::Observation(_)) {
                return Err(nothing_done(&format!(
                    "host {id} is not lost, because it answers. Check the id, or remove the host without --lost"
                )));
            }
        }
        Ok(())
    }
}

/// Fails if `hosts`, the number of hosts that would remain, cannot hold a quorum of some placed
/// group. No further group of that size could be created then.
async fn check_quorums(current: &CurrentReplica, hosts: usize) -> Result<(), Problem> {
    let mut too_large = None;
    scan(&current.copy, None, |id, entry| {
        let voters = entry
            .members
            .voters
            .len()
            .min(entry.replicas.map_or(0, usize::from));
        if entry.exists() && hosts <= voters / 2 {
            too_large = Some((id, voters));
        }
        too_large.is_none()
    })
    .await;

    match too_large {
        None => Ok(()),
        Some((id, voters)) => Err(nothing_done(&format!(
            "too few hosts would be left for the {voters} voters of group {id}. Add hosts first, or lower the replicas with \
             `raftctl place`"
        ))),
    }
}

fn nothing_done(reason: &str) -> Problem {
    rejected(&format!("nothing was done: {reason}"))
}
