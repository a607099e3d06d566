//! `inspect` for a cluster's backups: describes and verifies the newest one of each group.

use std::path::Path;

use crate::backup::catalog::{
    Backup, Catalog, Choice, Depth, History, NO_BACKUP, choose, has_scheduled_backups,
};
use crate::backup::manifest;
use crate::backup::manifest::SavedGroup;
use crate::backup::name::time_span;
use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::runtime::block_on;
use crate::cli::terminal::{Table, complain, say_text};
use crate::erased::IntoTree as _;
use crate::group_ref::Candidate;

/// Whether the backups of a cluster or a schedule are at `path`.
pub(super) fn is_at(path: &Path) -> bool {
    manifest::is_at(path) || has_scheduled_backups(path)
}

pub(super) fn inspect(path: &Path, as_json: bool) -> Result<(), Failure> {
    block_on(|| verify_newest(path, as_json))?
}

/// Verifies the newest backup of each group that was not deleted, in each cluster that has written here.
async fn verify_newest(path: &Path, as_json: bool) -> Result<(), Failure> {
    let cannot = || path.display().to_string();
    let catalog = Catalog::open(path, None).await.or_fail(cannot)?;
    let all = catalog
        .groups
        .iter()
        .map(|(id, _)| (*id, Depth::Latest(None)));
    let histories = catalog.histories(all.into_map()).await.or_fail(cannot)?;

    let chosen: Vec<_> = histories.values().flat_map(|it| newest(it)).collect();
    for part in &catalog.parts {
        complain(format_args!("warning: {}", part.warning()));
    }

    let manifests = &catalog.manifests;
    if !as_json {
        let cluster = manifests
            .cluster_name
            .as_ref()
            .or(manifests.cluster.as_ref());
        let times = chosen
            .iter()
            .filter_map(|(_, backup)| backup.as_ref().map(|it| it.time));
        let destroyed = manifests.all().filter(|it| it.is_destroyed).count();

        let mut table = Table::plain();
        table.row(["cluster", cluster.map_or("-", |it| it)]);
        table.row(["taken at", time_span(times).as_deref().unwrap_or("-")]);
        table.row(["destroyed groups", &destroyed.to_string()]);
        say_text(&table);
    }

    let groups = chosen
        .iter()
        .map(|(it, _)| Candidate::new(it.id, &it.label));
    let tally = Tally::of("groups intact", groups);
    for (group, backup) in chosen {
        let verified = match backup {
            Some(backup) => catalog
                .verify(&group, &backup)
                .await
                .map_err(|error| Failure::of(&error)),
            None => Err(Failure::new(NO_BACKUP)),
        };
        tally.record(group.id, verified.map(|_| Outcome::Done));
    }
    tally.finish().conclude(as_json)?;

    if let Some(reason) = manifests.unreadable.first() {
        return Err(Failure::new(reason));
    }
    if manifests.is_incomplete {
        return Err(Failure::new(
            "the backup was not completed, and may lack groups: repeat `backup`",
        ));
    }
    Ok(())
}

/// The newest backup of a name in each cluster. A group without any backup is listed only if no
/// cluster has one for that name.
fn newest(of_name: &[History]) -> Vec<(SavedGroup, Option<Backup>)> {
    // Without a manifest, each group may belong to a different cluster.
    let identity = |it: &History| it.cluster.ok_or_else(|| it.group.bootstrap_id.clone());

    let mut found = Vec::new();
    for cluster in of_name.iter().map(identity).into_set() {
        let own = of_name.iter().filter(|it| identity(it) == cluster);
        let own = Vec::from_iter(own.cloned());
        if let Choice::Backup(history, backup) = choose(&own, Some(u64::MAX), false) {
            found.push((history.group.clone(), Some(backup.clone())));
        }
    }

    if of_name.iter().all(|it| it.backups.is_empty()) {
        let live = of_name.iter().find(|it| !it.is_destroyed);
        found.extend(live.map(|it| (it.group.clone(), None)));
    }
    found
}
