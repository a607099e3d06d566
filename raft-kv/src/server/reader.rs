//! Waits for a leader to confirm a read, for as long as the request allows.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::HeaderMap;
use axum::http::request::Parts;
use raft_admin::server::Problem;
use raft_core::node::ReadMode;
use raft_service::Replica;

use super::service::Service;

/// The reads of one request. They are retried through an election for as long as writes are, unless the request asks
/// for less by `Prefer: wait=SECONDS` (RFC 7240).
#[derive(Clone, Debug)]
pub(super) struct Reader(Replica);

impl Reader {
    /// Waits until the state may be read in this mode, and returns the index of an entry that it includes.
    pub(super) async fn barrier(&self, mode: ReadMode) -> Result<u64, Problem> {
        let point = match self.0.timeout().is_zero() {
            true => self.0.node().read_point(mode).await,
            false => self.0.read_point(mode).await,
        };
        Ok(point?.index.get())
    }
}

impl FromRequestParts<Arc<Service>> for Reader {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        service: &Arc<Service>,
    ) -> Result<Self, Infallible> {
        let (replica, wait) = (&service.replica, preferred_wait(&parts.headers));
        let wait = wait.unwrap_or(Duration::MAX).min(replica.timeout());
        Ok(Self(replica.with_timeout(wait)))
    }
}

fn preferred_wait(headers: &HeaderMap) -> Option<Duration> {
    let lines = headers.get_all("prefer").iter();
    let mut preferences = lines.flat_map(|line| line.to_str().unwrap_or_default().split(','));
    preferences.find_map(|preference| {
        let (name, seconds) = preference.split_once('=')?;
        let seconds = seconds.trim().parse().ok()?;
        (name.trim().eq_ignore_ascii_case("wait")).then(|| Duration::from_secs(seconds))
    })
}
