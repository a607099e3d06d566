//! Serves the check whether a host is safe to stop. It collects the hosts' replica lists, and
//! `actions::host_stop` decides.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use raft_core::id::GroupId;

use super::forward::named_node;
use super::groups::page_at;
use super::host::survey_hosts;
use crate::actions::WithMessage;
use crate::actions::host_stop::{ASKED_MAX, Dependents, HostStopVerdict};
use crate::api::{GroupReport, Problem};
use crate::erased::join_all;
use crate::health::{HostsReport, Listed, StopVerdict};
use crate::server::host_state::{HostAdminState, HostApi};
use crate::server::survey::{ANSWER_WITHIN, survey};

/// Judges the host that the query names, or else this one.
pub(super) async fn can_stop(
    State(api): State<HostApi>,
    uri: Uri,
) -> Result<Json<WithMessage<HostStopVerdict>>, Problem> {
    let id = named_node(&uri)?.unwrap_or(api.id).get();
    let cluster = survey_hosts(&api).await?;
    if cluster.hosts.iter().all(|host| host.id != id) {
        let text = format!("host {id} is not known: see `status`");
        return Err(Problem::new(StatusCode::NOT_FOUND, "refused", &text));
    }

    let groups = list(&api, &cluster, &format!("member={id}")).await?;
    let stopped = list(&api, &cluster, "state=stopped").await?;
    let Dependents {
        mut at_risk,
        doubtful,
    } = Dependents::of(id, groups, &stopped);

    let mut answers = Vec::new();
    for some in doubtful.chunks(ASKED_MAX) {
        answers.extend(join_all(some.iter().map(|group| ask_group(&api, group, id))).await);
    }
    for (group, verdict) in doubtful.into_iter().zip(answers) {
        if !verdict.is_some_and(|verdict| verdict.safe) {
            at_risk.push(group);
        }
    }

    let result = HostStopVerdict::new(&cluster, id, at_risk);
    let message = result.to_string();
    Ok(Json(WithMessage { result, message }))
}

/// The groups that `query` selects on the hosts that have answered.
async fn list(
    api: &HostAdminState,
    cluster: &HostsReport,
    query: &str,
) -> Result<BTreeMap<u64, Listed>, Problem> {
    let mut asked = Vec::new();
    for host in cluster.hosts.iter().filter(|host| host.report.is_some()) {
        asked.push(all_pages(api, host.id, query));
    }

    let lists: Result<_, _> = join_all(asked).await.into_iter().collect();
    Ok(Listed::merge(lists?))
}

async fn all_pages(
    api: &HostAdminState,
    host: u64,
    query: &str,
) -> Result<(u64, Vec<GroupReport>), Problem> {
    let mut groups = Vec::new();
    let mut path = format!("/groups?{query}");
    loop {
        let page = page_at(api, host, &path).await?;
        groups.extend(page.groups);
        match page.next {
            Some(last) => path = format!("/groups?{query}&after={last}"),
            None => return Ok((host, groups)),
        }
    }
}

/// The group's own verdict on its member `id`. `None` if its leader does not give one.
async fn ask_group(api: &HostAdminState, group: &Listed, id: u64) -> Option<StopVerdict> {
    let leader = *group.hosts.first()?;
    let group = group.report.id;
    if leader == api.id.get() {
        let replica = api.replica(GroupId::new(group)).await.ok()?;
        return Some(survey(&replica).await.can_stop(id));
    }

    let host = api.location_of_host(leader).ok()?;
    let path = format!("/groups/{group}/can-stop?node={id}");
    // Allow extra time, because the leader itself waits for its members.
    let within = 2 * ANSWER_WITHIN;
    api.ask(&host, (Method::GET, &path), &(), within).await.ok()
}
