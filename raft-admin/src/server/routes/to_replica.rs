//! Passes a request to a service's own routes on to a host that runs a replica of its group.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::{OriginalUri, Request};
use axum::http::header::{ORIGIN, REFERER};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use raft_core::id::GroupId;
use tokio::time::Instant;

use super::forward::{HEADER, Hops};
use crate::api::{NodeReport, Problem};
use crate::server::access::is_of_another_site;
use crate::server::host_state::HostShared;
use crate::server::survey::ANSWER_WITHIN;
use crate::server::urls::Location;

/// The URL of the admin API at which each group was last found, and the time.
#[derive(Debug, Default)]
pub(crate) struct ReplicaFinder(Mutex<BTreeMap<GroupId, (String, Instant)>>);

const FOUND_MAX: usize = 4096;
/// If the replica moves meanwhile, its former host passes the requests on.
const FOUND_LASTS: Duration = Duration::from_secs(10);

impl ReplicaFinder {
    pub(crate) async fn forward(
        &self,
        api: &HostShared,
        group: GroupId,
        mut request: Request,
        next: Next,
    ) -> Response {
        let hops = Hops::of(request.headers());
        if api.host.node(group).is_some() || !hops.may_pass() {
            return next.run(request).await;
        }
        let Some(url) = self.find(api, group, hops).await else {
            return next.run(request).await;
        };
        let answer = match redirect(&mut request, &url, hops) {
            Some(()) => api.relay(&url, request).await,
            None => Err(Problem::unavailable(&format!(
                "{url} is not the URL of an admin API"
            ))),
        };
        // The next request may find a host that works.
        if !(answer.as_ref()).is_ok_and(|it| it.status() != StatusCode::SERVICE_UNAVAILABLE) {
            self.found().remove(&group);
        }
        let answer = answer.map_err(|problem| match problem.code.as_str() {
            "not_leader" => Problem::unavailable(&format!(
                "the host of group {group} cannot be reached ({}): try again",
                problem.message
            )),
            _ => problem,
        });
        answer.into_response()
    }

    async fn find(&self, api: &HostShared, group: GroupId, hops: Hops) -> Option<String> {
        // A request that was passed on has followed outdated knowledge once already.
        let known = self.found().get(&group).cloned();
        if let Some((url, _)) =
            known.filter(|(_, at)| hops.is_direct() && at.elapsed() < FOUND_LASTS)
        {
            return Some(url);
        }
        let url = search(api, group).await?;
        let mut found = self.found();
        if found.len() >= FOUND_MAX {
            found.clear();
        }
        found.insert(group, (url.clone(), Instant::now()));
        Some(url)
    }

    fn found(&self) -> MutexGuard<'_, BTreeMap<GroupId, (String, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks all other hosts at the same time. The first one whose replica knows a leader wins.
async fn search(api: &HostShared, group: GroupId) -> Option<String> {
    let (path, cluster) = (&format!("/groups/{group}/status"), &api.cluster.to_string());
    let mut others = api.urls.hosts();
    others.retain(|id| *id != api.id.get());
    let asked = others.into_iter().map(|id| async move {
        let host = Location::from(api.urls.url(id)?);
        let report = api.ask::<NodeReport>(&host, (Method::GET, path), &(), ANSWER_WITHIN);
        let report = report.await.ok()?;
        // A different program may have taken over the URL.
        ((report.id, &report.cluster) == (id, cluster)).then_some((host.url, report.leader))
    });
    let (mut answers, mut leaderless) = (FuturesUnordered::from_iter(asked), None);
    while let Some(answer) = answers.next().await {
        match answer {
            Some((url, Some(_))) => return Some(url),
            Some((url, None)) => leaderless = Some(url),
            None => {}
        }
    }
    leaderless
}

/// Addresses the request to the server of the admin API at `url`. It keeps the client's token, and never gets that of this
/// host, because a handler could show it.
fn redirect(request: &mut Request, url: &str, hops: Hops) -> Option<()> {
    let original = request.extensions().get::<OriginalUri>();
    let path = original
        .map_or(request.uri(), |uri| &uri.0)
        .path_and_query();
    let mut parts = url.parse::<Uri>().ok()?.into_parts();
    parts.path_and_query = path.cloned();
    *request.uri_mut() = Uri::from_parts(parts).ok()?;
    // The other host would take this one for a different site.
    if !is_of_another_site(request) {
        request.headers_mut().remove(ORIGIN);
        request.headers_mut().remove(REFERER);
    }
    request.headers_mut().insert(HEADER, hops.next());
    Some(())
}
