//! Carries out the plan of a restore for each group: verifies its backup, has the directory prepare
//! the group, and uploads the backup to its leader.

use std::collections::BTreeMap;
use std::fmt::Display;

use axum::body::Body;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::RestoreOptions;
use super::dropped_fields::Loader;
use super::plan::Job;
use super::readiness;
use super::reservations::Reservations;
use super::upload;
use crate::backup::catalog::{Backup, Catalog, ChosenCluster, History, NO_BACKUP};
use crate::backup::file::Header;
use crate::backup::manifest::SavedGroup;
use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::Failure;
use crate::cli::online::client::Miss;
use crate::cli::online::hosts::directory::DirectoryClient;
use crate::cli::online::hosts::each::{Attempt, for_each};
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::{Group, Inventory};
use crate::cli::time::in_both_zones;
use crate::cluster::{RecordState, RestoreStep};
use crate::erased::IntoTree as _;

const CANNOT_CREATE: &str = "it does not exist, and the hosts have no directory: start all hosts, or use \
                             `create-group` with its id and label";

pub(super) struct Work<'a> {
    pub(super) options: &'a RestoreOptions,
    pub(super) inventory: &'a Inventory<'a>,
    pub(super) catalog: &'a Catalog,
    pub(super) source: &'a ChosenCluster,
    pub(super) mode: Mode<'a>,
    /// Set in a dry run, if the hosts can report which fields a restore would drop.
    pub(super) loader: Option<&'a Loader<'a>>,
}

#[derive(Clone, Copy)]
pub(super) enum Mode<'a> {
    DryRun,
    /// The groups are reserved by the restore with this number.
    Reserved(&'a Reservations<'a>, u64),
    /// The hosts cannot reserve groups, so clients can use them during the restore. No group is created.
    Unreserved,
}

impl Work<'_> {
    pub(super) async fn run(&self, jobs: &[Job<'_>], tally: &Tally) {
        let Inventory { session, fleet, .. } = self.inventory;

        if self.options.selection().is_all() {
            self.record_destructions(jobs, tally).await;
        }

        // Each job caches its header, so that a retry need not verify the file again.
        let jobs = jobs
            .iter()
            .map(|job| (job.saved.id, (job, OnceCell::new())));
        for_each(session, fleet, tally, jobs, async |fleet, (job, header)| {
            self.restore_group(fleet, job, header).await
        })
        .await;
    }

    /// Records the groups that the backup lists as destroyed. A name counts once in the tally, so
    /// its earlier groups appear there only if they fail.
    async fn record_destructions(&self, jobs: &[Job<'_>], tally: &Tally) {
        let Inventory { session, fleet, .. } = self.inventory;

        let live = self
            .listed()
            .filter(|it| !it.is_destroyed)
            .map(|it| &it.group);
        let mut counted = jobs
            .iter()
            .map(|job| &job.saved)
            .chain(live)
            .map(SavedGroup::subject)
            .into_set();
        let (latest, predecessors): (Vec<_>, Vec<_>) = self
            .destroyed(jobs)
            .into_iter()
            .rev()
            .partition(|(_, group)| counted.insert(group.subject()));
        let record = async |_: &Fleet, group: &&SavedGroup| self.record_destruction(group).await;

        let uncounted = Tally::new("deleted groups recorded", predecessors.len());
        for_each(session, fleet, &uncounted, predecessors, &record).await;
        for (id, reason) in uncounted.finish().failed {
            tally.expect_more(1);
            tally.record(id, Err(Failure::new(reason)));
        }

        tally.expect_more(latest.len());
        for_each(session, fleet, tally, latest, &record).await;
    }

    /// The groups in the manifests of the cluster whose backups are restored.
    fn listed(&self) -> impl Iterator<Item = &History> {
        let all = self.catalog.manifests.all();
        all.filter(|it| self.source.includes(it.cluster))
    }

    /// The groups that the backup lists as destroyed, except those that are being restored.
    fn destroyed(&self, jobs: &[Job<'_>]) -> BTreeMap<u64, &SavedGroup> {
        let mut destroyed = self
            .listed()
            .filter(|it| it.is_destroyed)
            .map(|it| (it.group.id, &it.group))
            .into_map();

        for job in jobs {
            destroyed.remove(&job.saved.id);
        }
        destroyed
    }

    /// Records a group as destroyed in the directory. Fails if it exists, because a restore never
    /// deletes a group.
    async fn record_destruction(&self, group: &SavedGroup) -> Attempt {
        let record = self.inventory.records.groups.get(&group.id);
        // A name has the same ids in every cluster, so a named record with this id is the name's
        // current group.
        let is_settled = record.is_some_and(|it| {
            it.state == RecordState::Destroyed || it.name.is_some() || it.last_restore.is_some()
        });
        if is_settled {
            return Ok(Outcome::Already);
        }
        if self.inventory.groups.contains_key(&group.id) {
            return Err(rejected(
                "it exists, and the backup has it as destroyed: use `destroy-group`, or select others with --groups",
            ));
        }

        let directory = self.directory()?;
        if matches!(self.mode, Mode::DryRun) {
            return Ok(Outcome::Planned("would be recorded as destroyed".into()));
        }

        let route = format!("/groups/{}/forget", group.id);
        match directory
            .exchange::<Value>(&route, &json!({ "label": group.label }))
            .await
        {
            // A client has just created the name.
            Err(Miss::Rejected(_)) if group.name.is_some() => Ok(Outcome::Already),
            answer => answer.map(|_| Outcome::Done),
        }
    }

    async fn restore_group(
        &self,
        fleet: &Fleet,
        job: &Job<'_>,
        header: &OnceCell<Box<Header>>,
    ) -> Attempt {
        // Verify first, so that no group is created or replaced for a corrupt file.
        let verified = async {
            if let Some(reason) = job.conflict() {
                return Err(rejected(reason));
            }
            let backup = job.backup.as_ref().ok_or_else(|| rejected(NO_BACKUP))?;
            let header = header.get_or_try_init(|| self.verify(job, backup)).await?;
            Ok((backup, header))
        };
        let (backup, header) = match verified.await {
            Ok(verified) => verified,
            Err(miss) => return Err(self.release(job, miss).await),
        };

        let (group, restore) = match self.mode {
            Mode::DryRun => return self.describe(fleet, job, backup, header).await,
            Mode::Unreserved => {
                let group = job.existing.ok_or_else(|| rejected(CANNOT_CREATE))?;
                (group.clone(), None)
            }
            Mode::Reserved(reservations, id) => {
                let record = match reservations.prepare(id, &job.saved.target()).await {
                    Err(miss) if !miss.is_transient() => return Err(self.release(job, miss).await),
                    answer => answer?,
                };
                if !record.is_restoring {
                    return Ok(Outcome::Done);
                }
                (Group::of_record(&record), Some(id))
            }
        };

        let session = self.inventory.session;
        let leader = group.leader(session, fleet).await?;
        let file = self
            .catalog
            .read_as(backup, header)
            .await
            .map_err(rejected)?;
        match upload::attempt(session, &leader.url, restore, Body::from_stream(file)).await {
            // Release the group only after a definite rejection. After a timeout, the backup may
            // still be loaded.
            Err(Miss::Rejected(failure)) if failure.problem().is_some() => {
                Err(self.release(job, Miss::Rejected(failure)).await)
            }
            answer => answer.map(|_| Outcome::Done),
        }
    }

    /// Verifies the backup, and returns the header to send to the leader.
    async fn verify(&self, job: &Job<'_>, backup: &Backup) -> Result<Box<Header>, Miss> {
        let mut header = self
            .catalog
            .verify(&job.saved, backup)
            .await
            .map_err(rejected)?;
        header.backup = self.options.apply(header.backup);
        Ok(Box::new(header))
    }

    /// Releases the reservation of an existing group whose backup is unusable, so that clients can
    /// use it again. Returns `reason`.
    async fn release(&self, job: &Job<'_>, reason: Miss) -> Miss {
        if let Mode::Reserved(reservations, id) = self.mode
            && job.existing.is_some()
        {
            // If this fails too, the command ends with the number of reserved groups.
            let _ = reservations
                .step(id, RestoreStep::Release(job.saved.subject()))
                .await;
        }
        reason
    }

    fn directory(&self) -> Result<&DirectoryClient<'_>, Miss> {
        self.inventory
            .directory
            .as_ref()
            .ok_or_else(|| rejected(CANNOT_CREATE))
    }

    async fn describe(
        &self,
        fleet: &Fleet,
        job: &Job<'_>,
        backup: &Backup,
        header: &Header,
    ) -> Attempt {
        // A group without a leader may be one that the restore replaces.
        let session = self.inventory.session;
        if let Some(group) = job.existing
            && let Ok(leader) = group.leader(session, fleet).await
        {
            readiness::ask(session, &leader.url, header).await?;
        }

        let time = in_both_zones(backup.time);
        let mut work = match job.existing {
            Some(_) => format!("would be restored to {time}, and lose what was written since"),
            None if self.inventory.directory.is_none() => return Err(rejected(CANNOT_CREATE)),
            None => format!("would be created and restored to {time}"),
        };

        if let Some(loader) = self.loader {
            let file = self.catalog.read_as(backup, header).await;
            if let Some(warning) = loader.warning(file.map_err(rejected)?).await {
                work = format!("{work}; {warning}");
            }
        }
        Ok(Outcome::Planned(work))
    }
}

fn rejected(reason: impl Display) -> Miss {
    Miss::Rejected(Failure::new(reason.to_string()))
}
