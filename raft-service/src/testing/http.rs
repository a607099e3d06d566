//! Requests to the nodes of a test cluster.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::Response;
use raft_admin::failure::{Failure, OrFail};
use raft_cluster::health::{ClusterReport, HealthState};
use raft_cluster::internal::health::HostsReport;
use raft_http::{AsLocalOperator, HttpClient};
use serde::de::DeserializeOwned;

const BODY_BYTES_MAX: usize = 64 << 20;

/// Sends `request` to its path below `url`, and reads the whole response.
pub(super) async fn send(url: &str, mut request: Request) -> Result<Response<String>, Failure> {
    let path = request
        .uri()
        .path_and_query()
        .map_or("/", |path| path.as_str());
    let target = format!("{url}{path}");
    let failed = || format!("the request to {target} has failed");
    *request.uri_mut() = target.parse().or_fail(failed)?;
    request.extensions_mut().insert(AsLocalOperator::default());

    let response = HttpClient::new().send(request).await.or_fail(failed)?;
    let (head, body) = response.into_parts();
    let body = to_bytes(body, BODY_BYTES_MAX).await.or_fail(failed)?;
    let text = String::from_utf8(body.into()).or_fail(failed)?;
    Ok(Response::from_parts(head, text))
}

/// Gets the JSON at `path`.
pub(super) async fn get<T: DeserializeOwned>(url: &str, path: &str) -> Result<T, Failure> {
    let request = Request::get(path)
        .body(Body::empty())
        .or_fail(|| format!("{path:?} is not a path"))?;
    json_of(path, &send(url, request).await?)
}

/// The body of a successful response. An empty one counts as `null`.
pub(super) fn json_of<T: DeserializeOwned>(
    path: &str,
    response: &Response<String>,
) -> Result<T, Failure> {
    let status = response.status();
    let body = response.body();
    if !status.is_success() {
        return Err(Failure::new(format!(
            "{path} responds with {status}: {body}"
        )));
    }

    let json = if body.is_empty() { "null" } else { body };
    serde_json::from_str(json)
        .or_fail(|| format!("{path} responds with an unexpected body, {body:?}"))
}

/// Fails with the verdict of a lone node, unless its group is healthy.
pub(super) async fn check_group(url: &str) -> Result<(), Failure> {
    let report: ClusterReport = get(url, "/raft/cluster").await?;
    if report.health.state != HealthState::Healthy {
        return Err(Failure::new(report.health.to_string()));
    }
    Ok(())
}

/// Fails with the verdict of a host, unless its cluster is healthy and its own replicas are ready.
pub(super) async fn check_hosts(url: &str, host: u64) -> Result<(), Failure> {
    let report: HostsReport = get(url, "/raft/hosts").await?;
    if report.health.state != HealthState::Healthy {
        return Err(Failure::new(report.health.to_string()));
    }
    report.fault(host).map(Failure::new).map_or(Ok(()), Err)
}
