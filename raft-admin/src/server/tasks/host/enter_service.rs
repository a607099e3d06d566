//! Polls the other hosts for the replicas that they expect here, until this host has entered
//! service.
//!
//! The links report that too. But an empty host dials nobody, so it cannot distinguish a peer that
//! expects nothing from one that has not reached it yet.

use std::sync::Weak;

use axum::http::Method;
use tokio::time::sleep;

use crate::api::HostReport;
use crate::erased::join_all;
use crate::health::ASK_EVERY;
use crate::server::host_state::{HostAdminState, other_urls};
use crate::server::survey::ANSWER_WITHIN;
use crate::server::urls::Location;

/// Runs until the host is in service or has stopped, or the API is dropped.
pub(crate) async fn enter_service(api: Weak<HostAdminState>) {
    while let Some(api) = api.upgrade() {
        let Some(answers) = api.while_running(Box::pin(ask_all(&api))).await else {
            return;
        };
        api.readiness().hear(api.id, &answers);
        // Building the report runs the readiness check, whose result must not depend on how often a
        // client probes.
        if api.report().await.is_err() || api.readiness().is_in_service() {
            return;
        }
        drop(api);
        sleep(ASK_EVERY).await;
    }
}

async fn ask_all(api: &HostAdminState) -> Vec<Vec<HostReport>> {
    let urls = other_urls(api);
    join_all(urls.iter().map(|url| ask_all_at(api, url))).await
}

/// The reports of this cluster's hosts behind a URL, as far as they answer.
async fn ask_all_at(api: &HostAdminState, url: &str) -> Vec<HostReport> {
    let hosts = Location::all_of(url).await.unwrap_or_default();
    let ask = |host| api.ask::<HostReport>(host, (Method::GET, "/host"), &(), ANSWER_WITHIN);
    let reports = join_all(hosts.iter().map(ask)).await.into_iter().flatten();
    let cluster = api.cluster.to_string();
    reports.filter(|it| it.cluster == cluster).collect()
}
