//! Describes and verifies the backup of a cluster.

use std::path::Path;

use crate::backup::catalog::{Catalog, Choice, Depth, NO_BACKUP, choose};
use crate::backup::name::time_span;
use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::group_ref::Candidate;
use crate::cli::runtime::block_on;
use crate::cli::terminal::{Table, say_text};

pub(super) fn inspect(path: &Path, as_json: bool) -> Result<(), Failure> {
    block_on(|| verify_newest(path, as_json))?
}

/// Verifies the newest backup of each group that was not deleted.
async fn verify_newest(path: &Path, as_json: bool) -> Result<(), Failure> {
    let cannot = || path.display().to_string();
    let catalog = Catalog::open(path, None).await.or_fail(cannot)?;
    let all = catalog
        .groups
        .iter()
        .map(|(id, _)| (*id, Depth::Latest(None)));
    let histories = catalog.histories(all.collect()).await.or_fail(cannot)?;

    let chosen: Vec<_> = histories
        .values()
        .filter_map(|of_name| match choose(of_name, Some(u64::MAX), false) {
            Choice::Backup(history, backup) => Some((&history.group, Some(backup))),
            Choice::Nothing => Some((&of_name.iter().find(|it| !it.is_destroyed)?.group, None)),
            Choice::Deleted(_) | Choice::Ambiguous(..) => None,
        })
        .collect();

    let manifests = &catalog.manifests;
    if !as_json {
        let cluster = manifests
            .cluster_name
            .as_ref()
            .or(manifests.cluster.as_ref());
        let times = chosen
            .iter()
            .filter_map(|(_, backup)| backup.map(|it| it.time));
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
                .verify(group, backup)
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
