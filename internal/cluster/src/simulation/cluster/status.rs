//! Computes `raftctl status` for a simulated cluster, and checks that requests succeed while it
//! says `healthy`.

use tokio::time::sleep;

use super::checks::best_report;
use super::clients::{use_name, write};
use super::world::{SECOND, World};
use crate::api::{HostReport, HostVerdict, HostView};
use crate::health::HealthState;
use crate::health::hosts::{HostHealth, HostsReport};

/// How often a request may fail while the status is `healthy`. The status may lag by the timeout of
/// a link, and a request may be hit by a lost message.
const ATTEMPTS: usize = 10;

/// The verdict of `raftctl status`, with every host in `--nodes`.
pub(super) async fn status(world: &World) -> HostHealth {
    let mut views = Vec::new();
    let mut directories = Vec::new();
    let mut known = world.ids();

    for id in world.ids() {
        let Some(host) = world.host(id) else {
            continue;
        };
        let status = host.status().await.unwrap();
        let mut verdict = HostVerdict::of(&status);
        if let Some(directory) = world.directory(id) {
            directory.complete_verdict(&status, &mut verdict);
            directories.push(directory.report().await);
            known.extend(directory.hosts().iter().map(|it| it.id));
        }

        let report = HostReport {
            verdict,
            directory: world
                .directory(id)
                .and_then(|it| Some(it.ready_id()?.get())),
            second_cluster: world.directory(id).and_then(|it| it.second_cluster()),
            ..HostReport::of(&status)
        };
        known.extend(report.peers.iter().map(|it| it.id));
        views.push(HostView {
            id,
            report: Some(report),
            ..HostView::default()
        });
    }

    views.extend(known.into_iter().map(|id| HostView {
        id,
        ..HostView::default()
    }));
    HostsReport::new(views, directories).health
}

/// Checks that, while the status is `healthy`, a group accepts a write, and a host that has not
/// been removed can look up a name and create a group.
pub(super) async fn healthy_means_service(world: &World) {
    if world.any_directory().is_none() {
        return;
    }
    let records = best_report(world).await.1.hosts;
    let directories = world
        .ids()
        .into_iter()
        .filter(|id| {
            !records
                .iter()
                .any(|it| it.id == *id && it.state.is_removed())
        })
        .filter_map(|id| world.directory(id));
    let Some(directory) = world.chance.pick(directories) else {
        return;
    };

    let mut names = world.state().names.clone();
    names.retain(|_, group| !world.state().doomed.contains(group));
    if let Some((name, group)) = world.chance.pick(names) {
        let find = async || matches!(directory.find(&name).await, Ok(Some(_)));
        succeeds_if_healthy(world, "look-up", find).await;
        succeeds_if_healthy(world, "write", async || write(world, group).await).await;
    }

    let name = format!("probe-{}", world.chance.number());
    let create = async || use_name(world, &directory, &name).await.is_ok();
    succeeds_if_healthy(world, "creation", create).await;
}

async fn succeeds_if_healthy(world: &World, kind: &str, request: impl AsyncFn() -> bool) {
    for _ in 0..ATTEMPTS {
        if status(world).await.state != HealthState::Healthy {
            return;
        }
        if Box::pin(request()).await {
            return world.count("requests while healthy");
        }
        sleep(SECOND).await;
    }
    panic!("status: every {kind} fails under `{}`", status(world).await);
}

/// Checks that a cluster that has recovered from all faults is reported as healthy, and serves.
pub(super) async fn calm_is_healthy(world: &World) {
    let health = status(world).await;
    assert_eq!(health.state, HealthState::Healthy, "status: {health}");
    healthy_means_service(world).await;
}
