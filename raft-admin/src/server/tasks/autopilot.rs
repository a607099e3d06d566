//! Runs the autopilot on the groups that this process leads, and carries out its decisions.
//!
//! The decisions are the same for a lone node and a host. The evidence differs: a lone leader
//! watches its followers, and a host asks the other hosts.

use std::sync::Weak;

use axum::http::Method;
use raft_core::host::Host;
use raft_core::node::StopReason;
use tokio::time::sleep;

use super::host::sweep::Sweep;
use super::membership::carry_out;
use crate::api::{HostReport, NodeReport};
use crate::autopilot::{Autopilot, CHANGE_WITHIN, HostObservation, LOOK_EVERY, Pilot};
use crate::erased::join_all;
use crate::replicas::Replicas;
use crate::server::event_texts::News;
use crate::server::replica::ReplicaApi;
use crate::server::state::Admin;
use crate::server::survey::{ANSWER_WITHIN, survey};
use crate::server::urls::Location;

pub(super) async fn run(admin: Weak<Admin>, settings: Autopilot) {
    let mut pilot = Pilot::new(settings.clone());
    let mut sweep = Sweep::new(settings);
    while let Some(admin) = admin.upgrade() {
        let look = async {
            match &admin.replicas {
                Replicas::Lone(node) => {
                    look_at_members(&ReplicaApi::new(&admin, node.clone()), &mut pilot).await
                }
                Replicas::Hosted(host) => look_at_hosts(&admin, host, &mut sweep).await,
            }
        };
        let Some(Ok(())) = admin.while_running(Box::pin(look)).await else {
            return;
        };
        drop(admin);
        sleep(LOOK_EVERY).await;
    }
}

async fn look_at_members(api: &ReplicaApi, pilot: &mut Pilot) -> Result<(), StopReason> {
    let status = api.node.status().await?;
    let joining = status.raft.membership.joining();
    let Some(look) = pilot.look(NodeReport::of(&status), &joining) else {
        return Ok(());
    };
    let action = pilot.decide(&look, &survey(api).await.nodes);
    tell(api, action.news);
    if let Some(change) = action.change {
        let done = carry_out(&api.node, change.change(), CHANGE_WITHIN).await;
        tell(
            api,
            action.dead.and_then(|dead| pilot.told.outcome(dead, done)),
        );
    }
    Ok(())
}

async fn look_at_hosts(api: &Admin, host: &Host, sweep: &mut Sweep) -> Result<(), StopReason> {
    let report = HostReport::of(&host.status().await?);
    let own = HostObservation::of(&report);
    let ask = async |id: u64| {
        let host = Location::from(api.urls.url(id)?);
        let answer = api.ask::<HostReport>(&host, (Method::GET, "/host"), &(), ANSWER_WITHIN);
        let answer = answer.await.ok()?;
        // A different program may have taken over the URL.
        ((answer.id, &answer.cluster) == (id, &report.cluster))
            .then(|| HostObservation::of(&answer))
    };
    let others = join_all(own.witnesses().into_iter().map(ask)).await;
    let others: Vec<HostObservation> = others.into_iter().flatten().collect();
    tell(
        api,
        sweep
            .look(host, api.directory.as_ref(), &own, &others)
            .await?,
    );
    Ok(())
}

fn tell(admin: &Admin, all: impl IntoIterator<Item = impl Into<News>>) {
    for news in all.into_iter().map(Into::<News>::into) {
        tracing::warn!(node = %admin.id, "autopilot: {}", news.text);
        admin.recent.add_news(admin.id.get(), "autopilot", news);
    }
}
