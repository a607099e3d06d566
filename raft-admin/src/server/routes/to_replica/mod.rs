//! Proxies a request for a service's own routes to a host that runs a replica of its group,
//! following RFC 9110.
//!
//! A client may send any group's request to any host. `choice` guesses the host, `envelope` passes
//! on who the client is, `attempt` sends the request, and `reply` returns the response. If the
//! guess is wrong, the hosts are searched.

mod attempt;
mod choice;
mod envelope;
mod hop_by_hop;
mod lent_body;
mod reply;

use std::collections::BTreeSet;

use axum::extract::Request;
use axum::http::header::MAX_FORWARDS;
use axum::http::{HeaderName, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raft_core::id::GroupId;

use self::attempt::{AttemptError, Base, Outgoing};
use self::choice::{Hint, RoutingHints};
use self::envelope::Arrival;
pub(crate) use self::envelope::open as open_envelope;
use self::reply::Reply;
use super::forward::Hops;
use crate::api::Problem;
use crate::http::HOPS;
use crate::http::watchdog::SUSPECT_ANSWERS_WITHIN;
use crate::server::host_state::HostAdminState;
use crate::server::locate::{Whereabouts, search};

/// Sends requests to the replicas on other hosts.
#[derive(Debug, Default)]
pub(crate) struct ReplicaFinder(Mutex<RoutingHints>);

/// The host for the next attempt.
#[derive(Clone, Copy)]
struct NextHost {
    host: u64,
    /// Whether a further host is known that could serve the request.
    has_alternative: bool,
}

/// The response header that tells the forwarding host where to send the group's next request.
const LEADER: HeaderName = HeaderName::from_static("raft-leader");

impl ReplicaFinder {
    /// Serves the request here or forwards it. Its envelope must have been opened.
    pub(crate) async fn forward(
        &self,
        api: &HostAdminState,
        group: GroupId,
        request: Request,
        next: Next,
    ) -> Response {
        let arrival: Arrival = request.extensions().get().copied().unwrap_or_default();
        let is_served_here = api.host.node(group).is_some_and(|it| it.is_fit_to_serve());
        if !is_served_here && arrival.hops.may_pass() && max_forwards(&request) != Some(0) {
            return self
                .forward_elsewhere(api, group, arrival.hops, request, next)
                .await;
        }

        let mut response = next.run(request).await;
        if arrival.had_envelope {
            name_leader(api, group, &mut response);
        }
        response
    }

    /// Boxed, so that a request to a local replica has a small future.
    fn forward_elsewhere<'a>(
        &'a self,
        api: &'a HostAdminState,
        group: GroupId,
        hops: Hops,
        mut request: Request,
        next: Next,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let Some(target) = self.find(api, group, hops, &BTreeSet::new()).await else {
                // No replica was found. Run the route here, because it may create the group.
                return next.run(request).await;
            };

            let reply = Reply::to(&request);
            if let Some(left) = max_forwards(&request) {
                let left = left.saturating_sub(1);
                request.headers_mut().insert(MAX_FORWARDS, left.into());
            }
            envelope::seal(&mut request, hops);

            let request = Outgoing::new(request, Base::Server);
            let delivered = self
                .deliver(api, group, hops, target, &request, &mut BTreeSet::new())
                .await;
            let response = delivered.and_then(|(host, response)| {
                let url = api.url_of_host(host).unwrap_or_default();
                reply.relay(
                    response,
                    api.silence_of_host(host, &url, SUSPECT_ANSWERS_WITHIN),
                )
            });

            // Tell the forwarding host that it chose wrongly, so that it searches next time.
            let detour = (!hops.is_direct()).then(|| [(HOPS, hops.next())]);
            (detour, response).into_response()
        })
    }

    /// Sends this host's own request to a path below another host's admin API, and adds that host
    /// to `tried`. `None` if no further host runs a replica.
    pub(crate) fn send<'a>(
        &'a self,
        api: &'a HostAdminState,
        group: GroupId,
        mut request: Request,
        tried: &'a mut BTreeSet<u64>,
    ) -> BoxFuture<'a, Result<Option<Response>, Problem>> {
        Box::pin(async move {
            let hops = Hops::of(request.headers());
            let Some(target) = self.find(api, group, hops, tried).await else {
                return Ok(None);
            };

            request.headers_mut().insert(HOPS, hops.next());
            let request = Outgoing::new(api.in_own_name(request), Base::AdminApi);
            let (host, response) = self
                .deliver(api, group, hops, target, &request, tried)
                .await?;
            tried.insert(host);
            Ok(Some(response))
        })
    }

    /// Tries `target` and then each other replica, for as long as that is safe. Returns the host that has responded.
    async fn deliver(
        &self,
        api: &HostAdminState,
        group: GroupId,
        hops: Hops,
        mut target: NextHost,
        request: &Outgoing,
        failed: &mut BTreeSet<u64>,
    ) -> Result<(u64, Response), Problem> {
        loop {
            let host = target.host;
            let reason = match request.send_to(api, host, target.has_alternative).await {
                Ok(mut response) => {
                    self.learn(api, group, host, &mut response);
                    return Ok((host, response));
                }
                Err(AttemptError::Body(problem)) => return Err(problem),
                Err(AttemptError::Unknown(problem)) => {
                    self.0.lock().note_failure(host);
                    return Err(problem);
                }
                Err(AttemptError::TryNext(reason)) => reason,
            };

            self.0.lock().note_failure(host);
            failed.insert(host);
            target = self.find(api, group, hops, failed).await.ok_or_else(|| {
                Problem::unavailable(&format!(
                    "the host of group {group} cannot be reached ({reason}): try again"
                ))
            })?;
        }
    }

    /// Removes the routing headers from a response, and remembers where to send the group's next
    /// request.
    fn learn(&self, api: &HostAdminState, group: GroupId, host: u64, response: &mut Response) {
        let was_detour = response.headers_mut().remove(HOPS).is_some();
        let leader = response.headers_mut().remove(LEADER);
        // A lone node may lead the group, and it does not have the service's routes.
        let leader = leader
            .and_then(|leader| leader.to_str().ok()?.parse::<u64>().ok())
            .filter(|leader| api.urls.known().get(leader).is_none_or(|it| it.is_host));

        let is_unavailable = response.status() == StatusCode::SERVICE_UNAVAILABLE;
        #[cfg(feature = "http2")]
        let is_unavailable = is_unavailable
            || crate::http::grpc::has_failed_with(response, tonic::Code::Unavailable);

        let mut experience = self.0.lock();
        let hint = if was_detour || is_unavailable {
            Hint::Search
        } else {
            let reachable = leader.filter(|leader| !experience.has_failed(*leader));
            Hint::Prefer(reachable.unwrap_or(host))
        };
        experience.note(group, hint);
    }

    async fn find(
        &self,
        api: &HostAdminState,
        group: GroupId,
        hops: Hops,
        failed: &BTreeSet<u64>,
    ) -> Option<NextHost> {
        // Guess only on the first hop. A forwarded request has already followed one wrong guess.
        if hops.is_direct()
            && let Some(target) = self.guess(api, group, failed)
        {
            return Some(target);
        }

        let Whereabouts::Found(host) = search(api, group, failed).await else {
            return None;
        };
        self.0.lock().note(group, Hint::Prefer(host));
        Some(NextHost {
            host,
            has_alternative: false,
        })
    }

    fn guess(
        &self,
        api: &HostAdminState,
        group: GroupId,
        failed: &BTreeSet<u64>,
    ) -> Option<NextHost> {
        let mut excluded = api.links_down.borrow().clone();
        excluded.extend(failed);
        excluded.insert(api.id.get());

        let record = api.directory.as_ref().and_then(|it| it.cached(group));
        let roster = api.roster();
        let candidates = self.0.lock().candidates(group, record, &roster, &excluded);
        Some(NextHost {
            host: *candidates.first()?,
            has_alternative: candidates.len() > 1,
        })
    }
}

/// Adds the group's leader to a response for a different host, if it is known.
pub(crate) fn name_leader(api: &HostAdminState, group: GroupId, response: &mut Response) {
    let node = api.host.node(group);
    if let Some(leader) = node.and_then(|node| node.watch().borrow().leader) {
        response.headers_mut().insert(LEADER, leader.get().into());
    }
}

/// The number of proxies that may still forward a request, if it has a limit (RFC 9110, section 7.6.2).
fn max_forwards(request: &Request) -> Option<u64> {
    if !matches!(*request.method(), Method::OPTIONS | Method::TRACE) {
        return None;
    }
    request
        .headers()
        .get(MAX_FORWARDS)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}
