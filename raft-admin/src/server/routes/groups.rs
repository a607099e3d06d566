//! The admin routes that manage the replicas of a *host*: a process that runs many Raft groups.
//!
//! | route | effect |
//! |---|---|
//! | `GET /groups` | Lists this host's replicas, one page at a time. |
//! | `POST /groups` | Creates a group with explicit members. |
//! | `POST /groups/{group}/restart` | Restarts this host's replica. |
//! | `POST /groups/{group}/destroy` | Deletes the whole group, on all its members. |
//! | `POST /groups/{group}/discard` | Deletes only this host's replica. |
//!
//! The handlers call the `Host`, and add the checks that need knowledge of other hosts. Some of it
//! comes from the [*directory*](Directory), the cluster's replicated list of hosts and groups, if
//! the cluster has one. The query parameter `accept_loss` skips the checks of a deletion.
//!
//! A *rival* is a replica that has the ID of a group in the directory, but was bootstrapped
//! separately. Its log is unrelated, so the recorded group does not depend on it.
//!
//! [`find_replica`] is the middleware that resolves `{group}` for the routes that work on one
//! replica.

use axum::Json;
use axum::extract::{FromRequestParts, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::Response;
use raft_cluster::internal::group_name::is_name_of;
use raft_core::host::{GroupError, GroupQuery, GroupState};
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::cluster::HostLayer;
use raft_core::membership::Membership;

use super::filter::{BEHIND_ON, Filter, TEXT};
use super::loss::{check_discard, is_confirmed_rival};
use super::order::Order;
use super::parameters::{ACCEPT_LOSS, ERASE, IF_ABSENT, invalid, is_set, pairs, parse};
use crate::api::{Deleted, GroupList, GroupReport, NewGroup, NewMember, Problem};
use crate::cluster::{Directory, RecordState};
use crate::server::host_state::{HostAdminState, HostApi};
use crate::server::replica::Addressed;
use crate::server::survey::ANSWER_WITHIN;

/// Extracts the group ID from the `{group}` segment of the request's path.
pub(super) struct GroupInPath(pub(super) GroupId);

/// Looks up this host's replica of the group in the path, and stores the result in the request as
/// an [`Addressed`]. A failure is stored too, for the handler to return after the permission check.
pub(super) async fn find_replica(
    (State(api), named): (State<HostApi>, Result<GroupInPath, Problem>),
    mut request: Request,
    next: Next,
) -> Response {
    let replica: Addressed = match named {
        Ok(GroupInPath(group)) => api.replica(group).await,
        Err(problem) => Err(problem),
    };
    request.extensions_mut().insert(replica);
    next.run(request).await
}

pub(super) async fn list(State(api): State<HostApi>, uri: Uri) -> Result<Json<GroupList>, Problem> {
    Ok(Json(page(&api, &uri).await?))
}

/// One page of the replicas of `host`, which is this host or a different one. `path` is the path
/// and query of the list request.
pub(super) async fn page_at(
    api: &HostAdminState,
    host: u64,
    path: &str,
) -> Result<GroupList, Problem> {
    if host == api.id.get() {
        let uri = path.parse().map_err(|_| invalid("the query is too long"))?;
        return page(api, &uri).await;
    }

    let host = api.location_of_host(host)?;
    api.request(&host, (Method::GET, path), &(), ANSWER_WITHIN)
        .await
}

/// The page of this host's replicas that the query of `uri` selects.
async fn page(api: &HostAdminState, uri: &Uri) -> Result<GroupList, Problem> {
    const LIMIT_MAX: usize = 10_000;

    let mut query = query(uri)?;
    let order = Order::of(uri)?;
    let filter = Filter::of(uri)?;
    if !order.is_by_label && filter.admits_all() {
        return api.list(query).await;
    }

    let limit = query.limit.clamp(1, LIMIT_MAX);
    query.limit = GroupQuery::default().limit;
    // The host lists by id, so any of its pages may have the first labels.
    query.after = query.after.filter(|_| !order.is_by_label);

    let mut page = GroupList::default();
    loop {
        let mut part = api.list(query.clone()).await?;
        part.groups.retain(|group| filter.admits(group));
        order.extend(&mut page, part.groups, limit);

        query.after = part.next.map(GroupId::new);
        if query.after.is_none() || (page.next.is_some() && !order.is_by_label) {
            return Ok(page);
        }
    }
}

/// Creates a group with the members in the request. With a directory, it first checks that no other
/// host uses the ID.
pub(super) async fn create(
    State(api): State<HostApi>,
    uri: Uri,
    Json(new): Json<NewGroup>,
) -> Result<Json<GroupReport>, Problem> {
    let pairs = |members: Vec<NewMember>| members.into_iter().map(|it| (it.id, it.address));
    let membership = Membership::new(pairs(new.voters), pairs(new.learners));
    let membership = membership.map_err(|it| GroupError::InvalidMembership(it.to_string()))?;
    let group = GroupId::new(new.id);
    if let Some(directory) = &api.directory {
        directory.check_unused(group).await?;
    }
    let mut create = api.host.create(group, membership).label(new.label);
    if is_set(&uri, IF_ABSENT)? {
        create = create.if_absent();
    }
    let created = create.await;
    if matches!(created, Err(GroupError::Deleted(_)))
        && let Some(destroyed) = api.host.destroyed(group).await?
    {
        return Err(Problem::new(StatusCode::CONFLICT, "refused", &destroyed));
    }
    created?;
    report(&api, group).await
}

pub(super) async fn restart(
    State(api): State<HostApi>,
    GroupInPath(group): GroupInPath,
) -> Result<Json<GroupReport>, Problem> {
    api.host.restart(group).await?;
    report(&api, group).await
}

/// Deletes a group on all its members. The response says whether the group committed its
/// destruction, or this host acted alone.
pub(super) async fn destroy(
    State(api): State<HostApi>,
    GroupInPath(group): GroupInPath,
    uri: Uri,
) -> Result<Json<Deleted>, Problem> {
    let accepts_loss = is_set(&uri, ACCEPT_LOSS)?;
    if let Some(directory) = &api.directory
        && !accepts_loss
        && must_commit_destruction(&api, directory, group).await?
    {
        directory.destroy_as_member(group).await?;
        return Ok(Json(Deleted {
            node: api.id.get(),
            group: group.get(),
            copy: None,
            committed: Some(true),
        }));
    }

    let earlier = newest_copy(&api, group, None).await?;
    match api.host.destroy(group).await {
        Err(GroupError::StateNotSaved { .. }) if accepts_loss => {
            let layer = HostLayer::new(api.host.clone());
            layer.destroy_unsaved(group).await?;
        }
        done => done?,
    }

    let destroyed = api.host.destroyed(group).await?;
    Ok(Json(Deleted {
        node: api.id.get(),
        group: group.get(),
        copy: newest_copy(&api, group, earlier).await?,
        committed: Some(destroyed.is_some_and(|it| it.is_committed)),
    }))
}

/// Whether the destruction must be committed in the group's log. `Host::destroy` can act without a
/// quorum, but a member that misses that could bring the group back. That must not happen to a
/// group that was created by name, once its destruction was acknowledged.
async fn must_commit_destruction(
    api: &HostAdminState,
    directory: &Directory,
    group: GroupId,
) -> Result<bool, Problem> {
    let Some(summary) = api.host.group(group).await? else {
        return Ok(false);
    };
    let Some(record) = directory.cached(group) else {
        // After a restart, this host's copy of the directory may lack the record.
        return Ok(directory.ready_id().is_none() && is_name_of(group, &summary.info.label));
    };

    // A group whose state machines have stopped cannot commit. Acting alone is safe then if all its
    // voters are reachable, because none misses the destruction.
    let has_silent_voter = api
        .roster()
        .iter()
        .any(|it| it.is_silent && record.voters.contains(&it.id));
    let may_act_alone = summary.state == GroupState::Stopped && !has_silent_voter;

    let has_name = record.name.is_some() && record.state == RecordState::Live;
    Ok(has_name && !may_act_alone && !is_confirmed_rival(api, group).await?)
}

/// Deletes this host's replica, after checking that the group can do without it. The host keeps a
/// copy of the replica's data, unless the query has `erase` or no copy can be made.
pub(super) async fn discard(
    State(api): State<HostApi>,
    GroupInPath(group): GroupInPath,
    uri: Uri,
) -> Result<Json<Deleted>, Problem> {
    let erases = is_set(&uri, ERASE)?;
    let mut reservation = api.reservations.prepare(group, api.id.get());
    // Discarding a rival costs the group nothing. Erasing one still needs the check, because only
    // the rival has its own writes.
    let is_unchecked =
        is_set(&uri, ACCEPT_LOSS)? || (!erases && is_confirmed_rival(&api, group).await?);
    if !is_unchecked {
        check_discard(&api, group, &mut reservation).await?;
    }

    let earlier = newest_copy(&api, group, None).await?;
    let done = match erases {
        true => api.host.erase(group).await,
        false => api.host.discard(group).await,
    };
    match done {
        // If no copy can be made, erase the replica rather than block the repair of a group that
        // has its data elsewhere. The replica has stopped by now, so no other host's check counts
        // on it.
        Err(GroupError::NotSetAside { .. })
            if check_discard(&api, group, &mut reservation).await.is_ok() =>
        {
            api.host.erase(group).await?;
        }
        done => done?,
    }

    Ok(Json(Deleted {
        node: api.id.get(),
        group: group.get(),
        copy: newest_copy(&api, group, earlier).await?,
        committed: None,
    }))
}

/// The number of the newest copy that this host has kept of a deleted replica of `group`. `None` if
/// there is no copy with a number above `after`.
async fn newest_copy(
    api: &HostAdminState,
    group: GroupId,
    after: Option<u64>,
) -> Result<Option<u64>, Problem> {
    let mut after = after.unwrap_or(0);
    let mut newest = None;
    loop {
        let page = api.host.copies(after).await?;
        let Some(last) = page.last() else {
            return Ok(newest);
        };
        after = last.number;
        let found = page.iter().rfind(|copy| copy.group == group);
        newest = found.map(|copy| copy.number).or(newest);
    }
}

pub(super) async fn report(
    api: &HostAdminState,
    group: GroupId,
) -> Result<Json<GroupReport>, Problem> {
    let summary = api.host.group(group).await?;
    let summary = summary.ok_or(GroupError::Unknown(group))?;
    Ok(Json(GroupReport::of(&summary)))
}

/// Parses the query of a list request. Rejects an unknown parameter, because a mistyped filter
/// would select every group.
pub(super) fn query(uri: &Uri) -> Result<GroupQuery, Problem> {
    const ID: &str = "an id";

    let mut query = GroupQuery::default();
    for (name, value) in pairs(uri) {
        match name {
            "after" => query.after = Some(GroupId::new(parse(name, &value, ID)?)),
            "limit" => query.limit = parse(name, &value, "a number from 1 to 10000")?,
            "behind" => query.is_behind = parse(name, &value, "true or false")?,
            "member" => query.member = Some(NodeId::new(parse(name, &value, ID)?)),
            "leader" => query.leader = Some(NodeId::new(parse(name, &value, ID)?)),
            "label" => query.label = Some(value),
            "finding" => {
                let finding = serde_json::from_value(value.into());
                query.finding =
                    Some(finding.map_err(|error| invalid(&format!("finding: {error}")))?);
            }
            "state" => {
                let state = serde_json::from_value(value.into());
                query.state = Some(state.map_err(|error| invalid(&format!("state: {error}")))?);
            }
            "order" | "after_label" => {} // `Order` reads these.
            TEXT | BEHIND_ON => {}        // `Filter` reads these.
            "node" => {}                  // The request has reached that host.
            _ => {
                return Err(invalid(&format!(
                    "unknown parameter {name:?}: use after, limit, state, finding, behind, behind_on, label, text, member, leader, order, after_label or node"
                )));
            }
        }
    }

    Ok(query)
}

impl<S: Send + Sync> FromRequestParts<S> for GroupInPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let all = RawPathParams::from_request_parts(parts, state).await;
        // The path at which the API is mounted may have a parameter of the same name.
        let named = all.iter().flatten().filter(|(name, _)| *name == "group");
        let id = named.last().map_or("", |(_, id)| id);
        parse("the group", id, "a number").map(|id| Self(GroupId::new(id)))
    }
}
