//! `restore` for lone nodes, from the destination of their backup schedule. The backup is chosen by
//! the same rules as for each group of a cluster.

use std::path::Path;

use super::dropped_fields::Loader;
use super::progress::{body_of, follow};
use super::{RestoreOptions, readiness, upload};
use crate::api::now;
use crate::backup::catalog::{
    Backup, Catalog, Choice, ClusterChoice, Depth, History, RestoreWish, RunningGroup, choose,
};
use crate::backup::file::Header;
use crate::backup::manifest;
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::online::client::{Session, require_one_cluster};
use crate::cli::terminal::{complain, progress_of_bytes, say_text};
use crate::cli::time::{PointInTime, in_both_zones};
use crate::erased::IntoTree as _;

/// The group that gets the backup.
struct TargetGroup {
    cluster: String,
    group: u64,
    /// `None` until it has had a leader.
    running: Option<RunningGroup>,
    /// The interval of its backup schedule, in seconds. `None` if it reports none.
    interval: Option<u64>,
}

pub(super) async fn restore(
    session: &Session<'_>,
    options: &RestoreOptions,
    source: &Path,
) -> Result<(), Failure> {
    let cannot = || {
        let source = source.display();
        format!("cannot restore {source}, so the group is unchanged")
    };
    let target = TargetGroup::of(session).await?;
    let catalog = open(session, options, source, &target).await?;
    let interval = target.interval;
    let (history, backup) = choose_backup(session, options, &catalog, target).await?;

    let at = options.at.map_or(u64::MAX, PointInTime::seconds);
    if interval.is_some_and(|it| has_gap(backup.time, at.min(now() / 1000), it)) {
        complain(format_args!(
            "warning: the schedule should have written a later backup than that of {}. If each node has its own folder, copy them all into one",
            in_both_zones(backup.time)
        ));
    }

    let verified = catalog.verify(&history.group, &backup).await;
    let mut header = verified.or_fail(cannot)?;
    header.backup = options.apply(header.backup);
    if !options.yes {
        return describe(session, &catalog, &backup, &header).await;
    }

    if !session.is_for_program() {
        let time = in_both_zones(backup.time);
        complain(format_args!("restoring the state of {time}"));
    }

    let bar = progress_of_bytes("sending the backup", header.backup.snapshot.size);
    let read = async || {
        let file = catalog.read_as(&backup, &header).await.or_fail(cannot)?;
        Ok(body_of(file, &bar))
    };
    let upload = Box::pin(upload::to_leader(session, read));
    follow(session, &bar, upload).await
}

impl TargetGroup {
    async fn of(session: &Session<'_>) -> Result<Self, Failure> {
        let survey = session.survey().await?;
        require_one_cluster(&survey.report)?;

        let Some(report) = survey.report.newest() else {
            session.require_answer().await?;
            return Err(Failure::new("nothing was done: no node is running"));
        };

        let view = survey.report.nodes.iter().find(|node| node.id == report.id);
        Ok(Self {
            cluster: report.cluster.clone(),
            group: report.group,
            interval: view.and_then(|view| view.backup_interval),
            running: report
                .bootstrap_id
                .clone()
                .map(|bootstrap_id| RunningGroup {
                    bootstrap_id,
                    term: survey.report.leader().map(|it| it.term),
                    restored_first: None,
                }),
        })
    }
}

async fn open(
    session: &Session<'_>,
    options: &RestoreOptions,
    source: &Path,
    target: &TargetGroup,
) -> Result<Catalog, Failure> {
    let needs_hosts = || {
        Failure::new(format!(
            "nothing was done: {} has the backups of a cluster. It needs hosts, and --groups in place of --group. Or name one file in it",
            source.display()
        ))
    };
    if session.group.is_some() {
        return Err(needs_hosts());
    }

    // A drill's own schedule may write there too. Its backups must not hide those that the operator wants to copy.
    let cluster = (!options.any_cluster).then_some(target.cluster.as_str());
    match Catalog::of_lone_nodes(source, cluster).await {
        Err(_) if manifest::is_at(source) => Err(needs_hosts()),
        opened => opened.or_fail(|| format!("cannot restore {}", source.display())),
    }
}

async fn choose_backup(
    session: &Session<'_>,
    options: &RestoreOptions,
    catalog: &Catalog,
    target: TargetGroup,
) -> Result<(History, Backup), Failure> {
    let at = options.at.map(PointInTime::seconds);

    let wanted = [(target.group, Depth::All)].into_map();
    let histories = catalog.histories(wanted).await;
    let mut histories = histories.or_fail(|| "nothing was done".into())?;

    let question = ClusterChoice {
        running: &target.running.map(|it| (target.group, it)).into_map(),
        from: options.from.as_deref(),
        wish: &|_, _| RestoreWish {
            at,
            is_asked_for: true,
        },
    };
    let source = question.narrow(&mut histories).map_err(Failure::new)?;
    if !session.is_for_program() {
        let at = options.at.and_then(PointInTime::note);
        for note in source.note.iter().chain(&at) {
            complain(format_args!("{note}"));
        }
    }

    let histories = Vec::from_iter(histories.into_values().flatten());
    match choose(&histories, at, true) {
        Choice::Backup(history, backup) => Ok((history.clone(), backup.clone())),
        // A lone group is never deleted, and its successor is a different cluster.
        Choice::Nothing | Choice::Deleted(_) | Choice::Ambiguous(..) => Err(Failure::new(
            "nothing was done: the group has no backup that is early enough. `backups` lists them",
        )),
    }
}

/// Whether a whole interval lies between a backup and the `wanted` time. That means a missing
/// backup, because a lone leader writes one in every interval, even if nothing has changed.
fn has_gap(backup: u64, wanted: u64, interval: u64) -> bool {
    let interval = interval.max(1);
    (wanted / interval).saturating_sub(backup / interval) > 1
}

/// Prints the plan. Fails if the leader would reject the backup.
async fn describe(
    session: &Session<'_>,
    catalog: &Catalog,
    backup: &Backup,
    header: &Header,
) -> Result<(), Failure> {
    readiness::check_group(session, header).await?;

    let mut lines = vec![format!(
        "{} is an intact {}",
        backup.location, header.backup
    )];
    if let Some(loader) = Loader::find(session).await {
        let file = catalog.read_as(backup, header).await;
        let file = file.or_fail(|| format!("cannot read {}", backup.location))?;
        let warning = loader.warning(file).await;
        lines.extend(warning.map(|it| format!("warning: {it}")));
    }
    lines.push(format!(
        "nothing was changed: with --yes, the group is restored to {}, and what was written since is lost",
        in_both_zones(backup.time)
    ));

    say_text(&lines.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_interval_that_is_over_can_lack_its_backup() {
        let gaps = [50, 199, 299, 300].map(|wanted| has_gap(110, wanted, 100));
        assert_eq!(gaps, [false, false, false, true]);
    }
}
