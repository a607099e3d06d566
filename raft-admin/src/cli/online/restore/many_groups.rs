//! `restore` for hosts: restores many groups from a folder or a bucket.
//!
//! It plans which backup each group gets (`plan`), reserves the groups so that clients cannot use
//! them (`reservations`), and uploads the backups (`work`). The directory places the groups that do
//! not exist, so the cluster may have different hosts than the backup's.

use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::RestoreOptions;
use super::cancel::give_up;
use super::dropped_fields::Loader;
use super::identity;
use super::plan::{Job, Plan, candidate};
use super::readiness::check_voters;
use super::reservations::Reservations;
use super::work::{Mode, Work};
use crate::backup::catalog::Catalog;
use crate::cli::bulk::{Outcome, Tally, some_of};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::online::client::{PAUSE, Session};
use crate::cli::online::hosts::directory::DirectoryClient;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::Inventory;
use crate::cli::terminal::{complain, say_text};
use crate::cli::time::{self, PointInTime};
use crate::cluster::{NewRestore, RestoreStep, UPGRADE_NEEDED};

/// How long to wait until every host has reported its version. The cluster directory reserves
/// nothing before that.
const VERSIONS_KNOWN_WITHIN: Duration = Duration::from_secs(3);
/// The warning for [`Mode::Unreserved`].
const UNRESERVED: &str = "these hosts cannot reserve groups, which needs a cluster directory that has heard from every host. Keep \
     clients away until the restore succeeds: writes in that time are lost. No progress is kept, so a repeated command restores \
     every group again";

pub(super) async fn restore(
    session: &Session<'_>,
    options: &RestoreOptions,
    source: &Path,
) -> Result<(), Failure> {
    let is_confirmed = options.yes;
    let is_whole = options.selection().is_all();
    let fleet = Fleet::survey(session).await?;
    let catalog = open(options, &fleet, source).await?;
    let reservations = connect(session, &fleet, &catalog).await?;
    let new = identity::of_folder(source, &catalog.manifests, options);

    let mut done_before = 0;
    let mut pending = None;
    if let Some(reservations) = &reservations
        && let Some(earlier) = reservations
            .list()
            .await?
            .iter()
            .find(|it| it.key == new.key && it.is_sealed)
    {
        complain(format_args!(
            "continuing an unfinished restore. To restore every group again, first use `restore --cancel`"
        ));
        done_before = earlier.done;
        pending = Some(reservations.pending(earlier.id).await?);
    }

    let is_continued = pending.is_some();
    let inventory = Inventory::whole(session).await?;
    let plan = Plan::new(options, &catalog, &inventory, pending).await?;
    if plan.jobs.is_empty() && !is_continued && (options.at.is_some() || !is_whole) {
        return Err(Failure::new(
            "nothing was done: the selected groups were deleted, or have no backup that is early enough. `backups` lists them",
        ));
    }

    // Skip the check when resuming: groups have been changed already, and each further one that is
    // restored can serve again.
    if !is_continued {
        Box::pin(check_voters(options, &inventory, &catalog, &plan.jobs)).await?;
    }
    if !session.is_for_program() {
        let at = options.at.and_then(PointInTime::note);
        for note in plan.source.note.iter().chain(&at) {
            complain(format_args!("{note}"));
        }
    }

    let mode = if is_confirmed {
        reserve(reservations.as_ref(), &new, &plan).await?
    } else {
        Mode::DryRun
    };
    if reservations.is_none() || matches!(mode, Mode::Unreserved) {
        complain(format_args!("warning: {UNRESERVED}"));
    }

    let times = time::span(
        plan.jobs
            .iter()
            .filter_map(|job| Some(job.backup.as_ref()?.time)),
    );
    let times = times.filter(|_| !session.is_for_program());
    if let Some(times) = times.as_ref().filter(|_| is_confirmed) {
        announce(&plan, times);
    }

    let loader = if is_confirmed {
        None
    } else {
        Box::pin(Loader::find(session)).await
    };

    let tally = tally_of(&plan, &catalog, done_before);
    let work = Work {
        options,
        inventory: &inventory,
        catalog: &catalog,
        source: &plan.source,
        mode,
        loader: loader.as_ref(),
    };
    work.run(&plan.jobs, &tally).await;

    let mut outcome = tally.finish().conclude(session.is_for_program());
    if let Some(times) = times.filter(|_| !is_confirmed) {
        say_text(&format_args!(
            "to restore the state of {times}, repeat with --yes"
        ));
    }
    if outcome.is_ok() && catalog.manifests.is_incomplete && is_whole {
        outcome = Err(Failure::new(
            "the backup was not completed, so the cluster may have had further groups",
        ));
    }

    match (mode, outcome) {
        (Mode::Reserved(reservations, id), Ok(())) => reservations.step(id, RestoreStep::End).await,
        (Mode::Reserved(reservations, id), Err(failure)) => {
            Err(leave_unfinished(reservations, id, &plan, failure).await)
        }
        (Mode::DryRun | Mode::Unreserved, outcome) => outcome,
    }
}

/// Opens the backups, and checks that the cluster may get them.
async fn open(options: &RestoreOptions, fleet: &Fleet, source: &Path) -> Result<Catalog, Failure> {
    let own = fleet
        .answering()
        .next()
        .map(|(host, _)| host.cluster.as_str());
    let opened = match Catalog::open(source, own).await {
        // Without a manifest, only the files name the other cluster.
        Err(_) if options.any_cluster => Catalog::open(source, None).await,
        opened => opened,
    };
    let catalog = opened.or_fail(|| format!("cannot restore {}", source.display()))?;

    if let Some(cluster) = &catalog.manifests.cluster
        && fleet.answering().any(|(host, _)| host.cluster != *cluster)
        && !options.any_cluster
    {
        return Err(Failure::new(format!(
            "nothing was done: the backup is of a different cluster ({}). To copy its groups into this one, add --any-cluster",
            catalog.manifests.cluster_name.as_ref().unwrap_or(cluster)
        )));
    }
    Ok(catalog)
}

/// Waits for the cluster directory if groups may have to be created. `None` if the hosts have no directory.
async fn connect<'a>(
    session: &'a Session<'a>,
    fleet: &Fleet,
    catalog: &Catalog,
) -> Result<Option<Reservations<'a>>, Failure> {
    let mut directory = DirectoryClient::find(session, fleet, &[]).await;
    if directory.is_none() {
        let listed = fleet.list(session, "").await?;
        if catalog
            .groups
            .iter()
            .any(|(id, _)| !listed.contains_key(id))
        {
            // Without a directory, each group that needs one fails with its own error.
            directory = DirectoryClient::require(session, &[]).await.ok();
        }
    }

    Ok(directory.map(|directory| Reservations::new(&directory, fleet)))
}

async fn reserve<'a>(
    reservations: Option<&'a Reservations<'a>>,
    new: &NewRestore,
    plan: &Plan<'_>,
) -> Result<Mode<'a>, Failure> {
    let Some(reservations) = reservations else {
        return Ok(Mode::Unreserved);
    };
    let groups = Vec::from_iter(plan.jobs_to_reserve().map(Job::as_pending));

    let began = Instant::now();
    loop {
        let reserved = reservations.reserve(new, &groups).await;
        let problem = reserved.as_ref().err().and_then(Failure::problem);
        if problem.is_none_or(|it| it.code != UPGRADE_NEEDED) {
            return Ok(Mode::Reserved(reservations, reserved?));
        }
        if began.elapsed() >= VERSIONS_KNOWN_WITHIN {
            // Fail if the restore would create groups, because clients would see them empty. The
            // operator can start or remove the silent host.
            if plan.jobs.iter().any(|job| job.existing.is_none()) {
                reserved?;
            }
            return Ok(Mode::Unreserved);
        }
        sleep(PAUSE).await;
    }
}

fn announce(plan: &Plan<'_>, times: &str) {
    complain(format_args!("restoring the state of {times}"));

    let existing = plan
        .jobs
        .iter()
        .filter(|job| job.existing.is_some() && job.conflict().is_none())
        .count();
    if existing > 0 {
        complain(format_args!(
            "groups that exist, and lose what was written since the backup: {existing}"
        ));
    }
}

/// Creates the tally for the restore, with the warnings and the finished groups that are known in
/// advance.
fn tally_of(plan: &Plan<'_>, catalog: &Catalog, done_before: usize) -> Tally {
    let tally = Tally::of(
        "groups restored",
        plan.jobs.iter().map(|job| candidate(&job.saved)),
    );

    tally.expect_more(done_before);
    for _ in 0..done_before {
        tally.record(0, Ok(Outcome::Already));
    }

    for (reason, groups) in &plan.warnings {
        tally.warn(&format!("these groups {reason}: {}", some_of(groups)));
    }
    for part in &catalog.parts {
        if plan.source.includes(part.cluster) {
            tally.warn(&part.warning());
        }
    }
    for reason in &catalog.manifests.unreadable {
        tally.warn(&format!(
            "a manifest is ignored, so deleted groups may return: {reason}"
        ));
    }
    tally
}

/// Adds to a failure how many groups stay unavailable. Ends the restore instead if it has changed
/// nothing and reserves nothing.
async fn leave_unfinished(
    reservations: &Reservations<'_>,
    id: u64,
    plan: &Plan<'_>,
    failure: Failure,
) -> Failure {
    let restores = reservations.list().await.unwrap_or_default();
    let Some(restore) = restores.iter().find(|it| it.id == id) else {
        return failure;
    };

    if restore.reserved > 0 {
        return Failure::new(format!(
            "{failure}\ngroups that answer 503 until they are restored, or until `restore --cancel`: {}",
            restore.reserved
        ));
    }
    if restore.done == 0 {
        let subjects = Vec::from_iter(plan.jobs_to_reserve().map(|job| job.saved.subject()));
        // If this fails too, the status shows the restore.
        let _ = give_up(reservations, id, &subjects).await;
    }
    failure
}
