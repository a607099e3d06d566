//! Lists, creates, restarts and deletes the replicas of a host, and finds the one that a request is for.

use std::str::FromStr;

use axum::Json;
use axum::extract::{FromRequestParts, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::middleware::Next;
use axum::response::Response;
use percent_encoding::percent_decode_str;
use raft_core::host::{GroupError, GroupQuery};
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Membership;
use serde_json::{Value, json};

use crate::api::{GroupList, GroupReport, NewGroup, NewMember, Problem};
use crate::server::host_state::{HostApi, HostShared};
use crate::server::state::Addressed;

/// The group that the path names.
pub(super) struct Named(GroupId);

/// Tells the routes of a group which replica the request is for.
pub(super) async fn find_replica(
    State(api): State<HostApi>,
    named: Result<Named, Problem>,
    mut request: Request,
    next: Next,
) -> Response {
    let replica: Addressed = match named {
        Ok(Named(group)) => api.replica(group).await,
        Err(problem) => Err(problem),
    };
    request.extensions_mut().insert(replica);
    next.run(request).await
}

pub(super) async fn list(State(api): State<HostApi>, uri: Uri) -> Result<Json<GroupList>, Problem> {
    let query = query(uri.query().unwrap_or_default())?;
    Ok(Json(GroupList::of(&api.host.groups(query).await?)))
}

pub(super) async fn create(
    State(api): State<HostApi>,
    Json(new): Json<NewGroup>,
) -> Result<Json<GroupReport>, Problem> {
    let pairs = |members: Vec<NewMember>| members.into_iter().map(|it| (it.id, it.address));
    let membership = Membership::new(pairs(new.voters), pairs(new.learners));
    let membership = membership.map_err(|it| GroupError::InvalidMembership(it.to_string()))?;
    let group = GroupId::new(new.id);
    api.host.create(group, membership).label(new.label).await?;
    report(&api, group).await
}

pub(super) async fn restart(
    State(api): State<HostApi>,
    Named(group): Named,
) -> Result<Json<GroupReport>, Problem> {
    api.host.restart(group).await?;
    report(&api, group).await
}

pub(super) async fn destroy(
    State(api): State<HostApi>,
    Named(group): Named,
) -> Result<Json<Value>, Problem> {
    api.host.destroy(group).await?;
    Ok(Json(json!({ "node": api.id.get(), "group": group.get() })))
}

pub(super) async fn discard(
    State(api): State<HostApi>,
    Named(group): Named,
) -> Result<Json<Value>, Problem> {
    let membership = api.host.group(group).await?.and_then(|it| it.membership);
    if membership.is_some_and(|it| it.voters().iter().eq([&api.id])) {
        let text = format!(
            "nothing was done: this host is the only voter of group {group}, so no leader could repair the replica. To \
             delete the group with its data, destroy it"
        );
        return Err(Problem::new(StatusCode::CONFLICT, "refused", &text));
    }
    api.host.discard(group).await?;
    Ok(Json(json!({ "node": api.id.get(), "group": group.get() })))
}

async fn report(api: &HostShared, group: GroupId) -> Result<Json<GroupReport>, Problem> {
    let summary = api.host.group(group).await?;
    let summary = summary.ok_or(GroupError::Unknown(group))?;
    Ok(Json(GroupReport::of(&summary)))
}

/// Rejects an unknown parameter, because a mistyped filter would select every group.
fn query(text: &str) -> Result<GroupQuery, Problem> {
    const ID: &str = "an id";
    let mut query = GroupQuery::default();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
        let value = value.replace('+', " ");
        let value = percent_decode_str(&value).decode_utf8_lossy();
        match name {
            "after" => query.after = Some(GroupId::new(parse(name, &value, ID)?)),
            "limit" => query.limit = parse(name, &value, "a number from 1 to 10000")?,
            "behind" => query.is_behind = parse(name, &value, "true or false")?,
            "member" => query.member = Some(NodeId::new(parse(name, &value, ID)?)),
            "leader" => query.leader = Some(NodeId::new(parse(name, &value, ID)?)),
            "label" => query.label = Some(value.into_owned()),
            "finding" => {
                let finding = serde_json::from_value(value.into());
                query.finding =
                    Some(finding.map_err(|error| invalid(&format!("finding: {error}")))?);
            }
            "state" => {
                let state = serde_json::from_value(value.into());
                query.state = Some(state.map_err(|error| invalid(&format!("state: {error}")))?);
            }
            "node" => {} // The request has reached that host.
            _ => {
                return Err(invalid(&format!(
                    "unknown parameter {name:?}: use after, limit, state, finding, behind, label, member, leader or node"
                )));
            }
        }
    }
    Ok(query)
}

fn parse<T: FromStr>(name: &str, value: &str, expected: &str) -> Result<T, Problem> {
    let parsed = value.parse();
    parsed.map_err(|_| invalid(&format!("{name} is {value:?}, and must be {expected}")))
}

fn invalid(text: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "refused", &text)
}

impl<S: Send + Sync> FromRequestParts<S> for Named {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let all = RawPathParams::from_request_parts(parts, state).await;
        // The path at which the API is mounted may have a parameter of the same name.
        let named = all.iter().flatten().filter(|(name, _)| *name == "group");
        let id = named.last().map_or("", |(_, id)| id);
        parse("the group", id, "a number").map(|id| Self(GroupId::new(id)))
    }
}
