//! Passes a request to a service's own routes on to a host that runs a replica of its group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::{OriginalUri, Request};
use axum::http::header::{ORIGIN, REFERER};
use axum::http::{StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::BoxFuture;
use raft_core::id::GroupId;
use tokio::time::Instant;

use super::forward::{HEADER, Hops};
use super::lent_body::Loan;
use crate::api::Problem;
use crate::cluster::{GroupRecord, HostRecord, RecordState};
use crate::server::access::is_of_another_site;
use crate::server::host_state::HostShared;
use crate::server::locate::{Whereabouts, absence, search};

/// The last experience with each group, and its time.
#[derive(Debug, Default)]
pub(crate) struct ReplicaFinder(Mutex<BTreeMap<GroupId, (Hint, Instant)>>);

#[derive(Clone, Copy, Debug)]
enum Hint {
    /// A search has found a replica on this host.
    Found(u64),
    /// A request has failed or was passed on again, so the next one searches for a host that works.
    Failed,
}

/// The place on the other host to which a request's path is relative.
#[derive(Clone, Copy)]
enum Base {
    Server,
    AdminApi,
}

const HINTS_MAX: usize = 4096;
/// If the replica moves meanwhile, its former host passes the requests on.
const HINT_LASTS: Duration = Duration::from_secs(10);

impl ReplicaFinder {
    pub(crate) async fn forward(
        &self,
        api: &HostShared,
        group: GroupId,
        request: Request,
        next: Next,
    ) -> Response {
        let is_served_here = api.host.node(group).is_some_and(|it| it.is_fit_to_serve());
        if is_served_here || !Hops::of(request.headers()).may_pass() {
            return next.run(request).await;
        }
        self.forward_elsewhere(api, group, request, next).await
    }

    /// Boxed, so that a request to a local replica has a small future.
    fn forward_elsewhere<'a>(
        &'a self,
        api: &'a HostShared,
        group: GroupId,
        request: Request,
        next: Next,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let hops = Hops::of(request.headers());
            match self.find(api, group, hops, &BTreeSet::new()).await {
                Some(host) => {
                    let answer = self
                        .deliver(api, group, host, as_of_client(request), Base::Server)
                        .await;
                    // Tells the host that has chosen this one to search for a better one.
                    let detour = (!hops.is_direct()).then(|| [(HEADER, hops.next())]);
                    (detour, answer).into_response()
                }
                // The route may create the group.
                None => next.run(request).await,
            }
        })
    }

    /// Sends a request of this host to a path below the admin API of a different one.
    pub(crate) fn send<'a>(
        &'a self,
        api: &'a HostShared,
        group: GroupId,
        request: Request,
    ) -> BoxFuture<'a, Result<Response, Problem>> {
        Box::pin(async move {
            let hops = Hops::of(request.headers());
            match self.find(api, group, hops, &BTreeSet::new()).await {
                Some(host) => {
                    self.deliver(api, group, host, api.in_own_name(request), Base::AdminApi)
                        .await
                }
                None => Err(absence(api, group).await),
            }
        })
    }

    /// Tries `host` and then the other replicas, for as long as the request has certainly reached none.
    async fn deliver(
        &self,
        api: &HostShared,
        group: GroupId,
        mut host: u64,
        request: Request,
        base: Base,
    ) -> Result<Response, Problem> {
        let hops = Hops::of(request.headers());
        let (mut head, mut body) = request.into_parts();
        head.headers.insert(HEADER, hops.next());

        let mut failed = BTreeSet::new();
        loop {
            let loan = Loan::of(&mut body);
            let mut answer =
                attempt(api, host, Request::from_parts(head.clone(), body), base).await;
            let was_served_there = answer.as_mut().is_ok_and(|it| {
                it.headers_mut().remove(HEADER).is_none()
                    && it.status() != StatusCode::SERVICE_UNAVAILABLE
            });
            if !was_served_there {
                self.note(group, Hint::Failed);
            }

            let reason = match answer {
                Err(problem) if problem.code == UNSENT => problem.message,
                answer => return answer,
            };
            let unreachable = || {
                Problem::unavailable(&format!(
                    "the host of group {group} cannot be reached ({reason}): try again"
                ))
            };

            failed.insert(host);
            body = loan.take().ok_or_else(unreachable)?;
            host = self
                .find(api, group, hops, &failed)
                .await
                .ok_or_else(unreachable)?;
        }
    }

    async fn find(
        &self,
        api: &HostShared,
        group: GroupId,
        hops: Hops,
        failed: &BTreeSet<u64>,
    ) -> Option<u64> {
        // Otherwise the request has followed outdated knowledge once already.
        if hops.is_direct()
            && failed.is_empty()
            && let Some(host) = self.guess(api, group)
        {
            return Some(host);
        }
        let Whereabouts::Found(host) = search(api, group, failed).await else {
            return None;
        };
        self.note(group, Hint::Found(host));
        Some(host)
    }

    /// A host that probably runs a replica. It asks nobody.
    fn guess(&self, api: &HostShared, group: GroupId) -> Option<u64> {
        let hint = self.hints().get(&group).copied();
        let roster = api.roster();
        match hint.filter(|(_, at)| at.elapsed() < HINT_LASTS) {
            Some((Hint::Found(host), _)) if !is_silent(&roster, host) => Some(host),
            Some((Hint::Failed, _)) => None,
            Some((Hint::Found(_), _)) | None => {
                let record = api.directory.as_ref()?.cached(group)?;
                choose_voter(record, &roster, api.id.get())
            }
        }
    }

    fn note(&self, group: GroupId, hint: Hint) {
        let mut hints = self.hints();
        if hints.len() >= HINTS_MAX {
            hints.clear();
        }
        hints.insert(group, (hint, Instant::now()));
    }

    fn hints(&self) -> MutexGuard<'_, BTreeMap<GroupId, (Hint, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A voter that the host `own` hears, and that has its replica. Different hosts choose different ones, to spread the load.
fn choose_voter(record: GroupRecord, roster: &[HostRecord], own: u64) -> Option<u64> {
    if record.state != RecordState::Live {
        return None;
    }
    let mut voters = record.voters;
    voters.retain(|id| *id != own && !is_silent(roster, *id) && !record.missing.contains(id));
    let turn = own.checked_rem(voters.len() as u64)?;
    voters.get(usize::try_from(turn).ok()?).copied()
}

fn is_silent(roster: &[HostRecord], id: u64) -> bool {
    roster.iter().any(|host| host.id == id && host.is_silent)
}

async fn attempt(
    api: &HostShared,
    host: u64,
    mut request: Request,
    base: Base,
) -> Result<Response, Problem> {
    let url = api.url_of_host(host).unwrap_or_default();
    let Some(target) = base.resolve(&url, request.uri()) else {
        let text = format!("{url:?} is not the URL of an admin API");
        return Err(Problem::new(StatusCode::BAD_GATEWAY, UNSENT, &text));
    };
    *request.uri_mut() = target;
    api.relay(&url, request).await
}

impl Base {
    /// The URL of `path` on the host whose admin API is at `url`.
    fn resolve(self, url: &str, path: &Uri) -> Option<Uri> {
        let path = path.path_and_query()?;
        match self {
            Self::AdminApi => format!("{url}{path}").parse().ok(),
            Self::Server => {
                let mut parts = url.parse::<Uri>().ok()?.into_parts();
                parts.path_and_query = Some(path.clone());
                Uri::from_parts(parts).ok()
            }
        }
    }
}

/// The request as its client has sent it. It keeps the client's token, and never gets that of this host, because a handler
/// could show it.
fn as_of_client(mut request: Request) -> Request {
    if let Some(OriginalUri(original)) = request.extensions_mut().remove() {
        *request.uri_mut() = original;
    }
    // The other host would take this one for a different site.
    if !is_of_another_site(&request) {
        request.headers_mut().remove(ORIGIN);
        request.headers_mut().remove(REFERER);
    }
    request
}

/// The code with which a relay fails if it has sent nothing.
const UNSENT: &str = "not_leader";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_spread_over_the_other_voters_that_work() {
        let mut roster = Vec::from_iter((1..=6).map(|id| HostRecord::active(id, "", 100)));
        roster[0].is_silent = true;
        let mut record = GroupRecord::default();
        record.state = RecordState::Live;
        record.voters = vec![1, 2, 3, 4];
        record.missing = vec![2];
        let chosen = [3, 4, 5, 6].map(|own| choose_voter(record.clone(), &roster, own));
        assert_eq!(chosen, [4, 3, 4, 3].map(Some));
        record.state = RecordState::Destroyed;
        assert_eq!(choose_voter(record, &roster, 5), None);
    }
}
