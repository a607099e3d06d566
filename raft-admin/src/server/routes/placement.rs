//! Reports whether placement or an operator chooses a hosted group's members, and rejects a manual
//! change that placement would undo.

use axum::http::StatusCode;
use serde::Serialize;

use crate::actions::offers::GroupKind;
use crate::api::{ChangeRequest, NodeReport, Problem};
use crate::cluster::{GroupRecord, HostRecord, target};
use crate::group_ref::{Candidate, GroupRef};
use crate::server::replica::ReplicaApi;

/// The group of a host, in the response to `GET /cluster`.
#[derive(Serialize)]
pub(super) struct HostedGroup {
    pub(super) label: String,
    #[serde(skip)]
    pub(super) reference: GroupRef,
    is_placed: bool,
    /// A message that says who chooses the members.
    message: String,
}

impl HostedGroup {
    /// `None` on a lone node.
    pub(super) async fn of(api: &ReplicaApi) -> Option<Self> {
        let id = api.node.identity().group;
        let summary = api.replicas.host()?.group(id).await.ok().flatten();
        let label = summary.map(|summary| summary.info.label.to_string());
        let label = label.unwrap_or_default();
        let reference = Candidate::new(id.get(), &label).reference();

        let directory = api.directory.as_ref();
        let is_placed = directory.is_some_and(|directory| directory.places(id));
        let message = match is_placed {
            true => format!(
                "the group is placed: the cluster chooses its members. {}",
                advice(&reference)
            ),
            false => "the group is pinned: its members stay until you change them".to_owned(),
        };
        Some(Self {
            label,
            reference,
            is_placed,
            message,
        })
    }

    pub(super) fn kind(&self) -> GroupKind {
        match self.is_placed {
            true => GroupKind::Placed,
            false => GroupKind::Pinned,
        }
    }
}

/// Fails if placement would undo a part of the change. `leader` is this node's report.
pub(super) async fn check_lasts(
    api: &ReplicaApi,
    leader: &NodeReport,
    change: &ChangeRequest,
) -> Result<(), Problem> {
    let Some(directory) = &api.directory else {
        return Ok(());
    };
    let id = api.node.identity().group;
    let undone_group = || {
        let record = directory.cached(id).filter(|_| directory.places(id))?;
        is_undone(&directory.hosts(), &record, leader, change).then_some(record)
    };
    if undone_group().is_none() {
        return Ok(());
    }

    // Refresh first, because this host's copy may lack a recent `pin`. Allow the change if the
    // directory is not ready: it then neither moves nor pins, so only a manual change can repair
    // the group.
    if directory.refresh().await.is_err() || directory.ready_id().is_none() {
        return Ok(());
    }
    let Some(record) = undone_group() else {
        return Ok(());
    };

    let group = Candidate::new(record.id, &record.label).reference();
    let text = format!(
        "nothing was done: the cluster chooses the members of group {group}, and would undo this change. {}. To move all replicas off a host, use \
         `raftctl hosts remove`",
        advice(&group)
    );
    Err(Problem::new(StatusCode::CONFLICT, "refused", &text))
}

/// Whether a member would get a different role than placement gives it. A placed group keeps no learner.
fn is_undone(
    hosts: &[HostRecord],
    record: &GroupRecord,
    leader: &NodeReport,
    change: &ChangeRequest,
) -> bool {
    let mut joining = Vec::from_iter(change.add.iter().map(|new| new.id));
    joining.extend(&change.promote);
    let mut leaving = [change.remove.as_slice(), &change.demote].concat();
    leaving.retain(|id| !joining.contains(id));

    // With too few hosts, the target depends on the voters.
    let voters = leader.members.iter().filter(|member| member.voter);
    let mut changed = record.clone();
    changed.voters = voters.map(|member| member.id).collect();
    changed
        .voters
        .retain(|id| !leaving.contains(id) && !joining.contains(id));
    changed.voters.extend(&joining);
    let target = target(hosts, &changed);

    !change.add_learners.is_empty()
        || leaving.iter().any(|id| target.contains(id))
        || joining.iter().any(|id| !target.contains(id))
}

fn advice(group: &GroupRef) -> String {
    format!(
        "To choose them yourself, first run `raftctl pin --groups {group}`, which `raftctl place` undoes"
    )
}
