//! The routes that change a group's membership, its leader and its settings.

use axum::Json;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use futures_util::future::join;
use raft_cluster::internal::join::unmark_promoted;
use raft_core::id::NodeId;
use raft_core::membership::Priority;
use raft_core::node::{TransferError, TransferLeadershipError, TransferTarget};

use super::forward::{Hops, route_of};
use super::loss::check_removal;
use super::parameters::{ACCEPT_LOSS, invalid, is_set};
use super::placement::{HostedGroup, check_lasts};
use crate::actions::{WithMessage, results};
use crate::api::{
    ChangeRequest, Changed, NodeReport, Problem, SettingValues, SettingsChanged, TransferRequest,
    Transferred, with_values,
};
use crate::group_ref::GroupRef;
use crate::server::replica::ReplicaApi;

pub(super) async fn members(
    api: ReplicaApi,
    hops: Hops,
    uri: Uri,
    Json(mut request): Json<ChangeRequest>,
) -> Result<Response, Problem> {
    let accepts_loss = is_set(&uri, ACCEPT_LOSS)?;
    check_abort(&request)?;
    let group = HostedGroup::of(&api).await.map(|group| group.reference);

    let node = &api.node;
    let own = node.id();
    let status = node.status().await?;
    let raft = &status.raft;
    let leads = raft.leadership.leader == Some(own);
    // A change based on a stale view will be rejected, so it must not trigger the transfer below.
    let is_current = request
        .unchanged_since
        .is_none_or(|entry| entry == raft.membership_at);

    let report = NodeReport::of(&status);
    if leads && is_current {
        check_lasts(&api, &report, &request).await?;
    }

    let mut reservation = api.reservations.prepare(node.identity().group, own.get());
    if leads && is_current && !accepts_loss {
        check_removal(&api, &request, &mut reservation).await?;
    }

    // A leader that is leaving first transfers the leadership and forwards the request, because its
    // successor can report how the change ends. It does not if other voters leave too: the best
    // successor may be one of them, and would hand back. The core then chooses one that stays.
    let mut leaving = request.remove.iter().chain(&request.demote);
    let leaves = leaving.clone().any(|id| *id == own.get());
    let takes_others = leaving.any(|id| *id != own.get() && raft.membership.is_voter((*id).into()));
    if leads
        && is_current
        && leaves
        && !takes_others
        && let Ok(next) = node.transfer_leadership(TransferTarget::Best).await
    {
        reservation.release();
        let problem = Problem::not_leader(Some(next), &"this node has transferred the leadership");
        return hops
            .pass_on_json(&api, next, &route_of(&uri), &request)
            .await
            .unwrap_or(Err(problem));
    }

    let asked = request.clone();
    unmark_promoted(&mut request, &report);
    let release = async {
        // The node serves requests in order, so from now on its report shows the change.
        drop(node.status().await);
        reservation.release();
    };
    let change = match accepts_loss {
        true => request.change().accept_loss(),
        false => request.change(),
    };
    let (changed, ()) = join(node.change_membership(change), release).await;

    let at = changed?;
    let (index, term) = (at.index.get(), at.term.get());
    let result = Changed { index, term };
    let message = drain_message(&asked, &report, group)
        .unwrap_or_else(|| results::changed(&asked, api.lone().is_none(), &result));
    Ok(Json(WithMessage { result, message }).into_response())
}

/// The success message if the change only drains a member. `before` has the member's former
/// priority.
fn drain_message(
    change: &ChangeRequest,
    before: &NodeReport,
    group: Option<GroupRef>,
) -> Option<String> {
    let (id, _) = *change.set_priority.first()?;
    let member = before.members.iter().find(|member| member.id == id)?;

    let drain = ChangeRequest {
        unchanged_since: change.unchanged_since,
        ..results::drain_of(id)
    };
    (*change == drain).then(|| results::node_drained(id, Priority::new(member.priority), group))
}

/// Rejects an abort that is combined with a change, because the change would be ignored.
fn check_abort(request: &ChangeRequest) -> Result<(), Problem> {
    let alone = ChangeRequest {
        abort: true,
        unchanged_since: request.unchanged_since,
        ..ChangeRequest::default()
    };
    match request.abort && *request != alone {
        true => Err(invalid(
            "nothing was done: abort cannot be combined with a change. Send one after the other",
        )),
        false => Ok(()),
    }
}

pub(super) async fn transfer(
    api: ReplicaApi,
    Json(request): Json<TransferRequest>,
) -> Result<Json<WithMessage<Transferred>>, Problem> {
    let node = &api.node;
    let to = request.to.map(NodeId::new);
    let to = to.map_or(TransferTarget::Best, TransferTarget::Node);
    let leader = match node.transfer_leadership(to).await {
        // The target already leads, as after a repeated request.
        Err(TransferLeadershipError::Failed(TransferError::IsLeader)) => node.id(),
        transferred => transferred?,
    };
    let leader = leader.get();
    let result = Transferred { leader };
    let message = results::transferred(&result);
    Ok(Json(WithMessage { result, message }))
}

/// Bootstraps a group of one node. A larger group bootstraps itself.
pub(super) async fn bootstrap(api: ReplicaApi) -> Result<Json<()>, Problem> {
    let node = &api.node;
    node.found().await?;
    Ok(Json(()))
}

pub(super) async fn settings(
    api: ReplicaApi,
    Json(values): Json<SettingValues>,
) -> Result<Json<WithMessage<SettingsChanged>>, Problem> {
    let node = &api.node;
    let config = with_values(&node.config(), values);
    let config =
        config.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, "refused", &error))?;
    let changed = node.set_config(config).await?;
    let result = SettingsChanged {
        node: node.id().get(),
        changed: changed.iter().map(ToString::to_string).collect(),
    };
    let message = results::settings_changed(std::slice::from_ref(&result));
    Ok(Json(WithMessage { result, message }))
}
