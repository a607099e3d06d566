//! The autopilot's decisions about the groups that a host leads, once `dead_hosts` has found a dead
//! host. They use no clock and no I/O, so the simulator runs them too.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::host::{GroupSummary, LinkState};
use raft_core::id::{GroupId, NodeId};

use super::Autopilot;
use super::dead_hosts::HostObservation;
use super::pilot::{Action, Pilot};
use crate::api::NodeReport;
use crate::health::{SILENT_MILLIS, Verdict};

/// The `groups` that this host leads and that have a member on a `dead` host.
pub fn affected(groups: &[GroupSummary], dead: &BTreeMap<u64, Duration>) -> Vec<GroupId> {
    let groups = groups.iter();
    let groups = groups.filter(|it| it.behind.iter().any(|id| dead.contains_key(&id.get())));
    groups.map(|group| group.info.id).collect()
}

/// Decides what to do for one group, given its leader's report. `joining` are the nodes that its
/// membership change is waiting for. `None` if there is nothing to do.
pub fn decide(
    mut report: NodeReport,
    mut joining: Vec<NodeId>,
    settings: &Autopilot,
    dead: &BTreeMap<u64, Duration>,
    own: &HostObservation,
    others: &[HostObservation],
) -> Option<Action> {
    let mut settings = settings.clone();
    for member in &mut report.members {
        let progress = member.progress.as_mut()?;
        match dead.get(&member.id) {
            // Use the silence that was measured for the whole host: a recently elected leader has
            // measured much less.
            Some(silence) if progress.last_contact >= SILENT_MILLIS => {
                progress.last_contact = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
            }
            _ => drop(settings.keep.insert(member.id)),
        }
    }
    joining.retain(|id| dead.contains_key(&id.get()));

    let mut pilot = Pilot::new(settings);
    let look = pilot.judge(report, &joining)?;

    // A host that cannot store entries counts neither as a spare nor towards the tolerance. Nor
    // does one that has not answered: it may have died too recently for the group to notice.
    let mut verdict = Verdict::new(&look.report, &[]);
    for id in own.peers(LinkState::Up).chain(own.peers(LinkState::Down)) {
        if let Some(evidence) = verdict.evidence_mut(id) {
            let answer = others.iter().find(|host| host.id == id);
            evidence.api_is_silent = answer.is_none();
            evidence.disk_is_full = answer.is_some_and(|host| host.disk_is_full);
            evidence.disk_is_stalled = answer.is_some_and(|host| host.disk_is_stalled);
        }
    }

    Some(pilot.act(&look, &verdict))
}
