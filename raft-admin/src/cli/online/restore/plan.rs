//! Plans a restore of many groups: which groups it changes, and which backup each one gets. It
//! changes nothing, so a dry run prints the same plan.

use std::collections::BTreeMap;

use super::RestoreOptions;
use crate::api::NodeReport;
use crate::backup::catalog::{
    Backup, Catalog, Choice, ChosenCluster, ClusterChoice, Depth, Histories, History, RestoreWish,
    RunningGroup, choose,
};
use crate::backup::manifest::SavedGroup;
use crate::backup::name::rfc3339;
use crate::cli::bulk::some_of;
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::online::hosts::inventory::{Group, Inventory};
use crate::cli::time::PointInTime;
use crate::cluster::{GroupRecord, LastRestore, PendingGroup, Subject};
use crate::erased::{IntoTree as _, sort_by_key};
use crate::group_ref::Candidate;

const ID_IS_SPENT: &str = "it was destroyed, and its id cannot be used again: use `create-group` with a new id, and restore \
                           its file with --group";

#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) source: ChosenCluster,
    pub(super) jobs: Vec<Job<'a>>,
    /// The groups that are left out or need the operator's attention, by the reason.
    pub(super) warnings: BTreeMap<&'static str, Vec<String>>,
}

pub(super) struct Job<'a> {
    pub(super) saved: SavedGroup,
    /// `None` if the files are missing. The group is still reserved, so that no client creates it
    /// empty.
    pub(super) backup: Option<Backup>,
    /// The group that has the name or the id now.
    pub(super) existing: Option<&'a Group>,
    /// Whether the group has no name and was destroyed, so that neither the restore nor a client
    /// can create it again.
    is_id_spent: bool,
}

impl<'a> Plan<'a> {
    /// Builds the plan. A resumed restore covers only its `pending` groups, with the backups that
    /// it chose at first.
    pub(super) async fn new(
        options: &RestoreOptions,
        catalog: &Catalog,
        inventory: &'a Inventory<'a>,
        pending: Option<Vec<PendingGroup>>,
    ) -> Result<Self, Failure> {
        let selection = options.selection();
        let pending: Option<BTreeMap<_, _>> = pending.map(|all| {
            all.into_iter()
                .map(|it| (it.subject, it.backup_time))
                .into_map()
        });
        let is_wanted =
            |subject: &Subject| pending.as_ref().is_none_or(|it| it.contains_key(subject));
        let time_of = |subject: &Subject| {
            let chosen = pending.as_ref().and_then(|it| it.get(subject).copied());
            chosen
                .filter(|time| *time > 0)
                .or(options.at.map(PointInTime::seconds))
        };

        let all = catalog
            .groups
            .iter()
            .map(|(id, label)| Candidate::new(*id, label));
        // The operator may mean a group that has no backup.
        let known = inventory.known();
        let selected = selection.choose_among(&Vec::from_iter(all), &known)?;
        let wanted = catalog
            .groups
            .iter()
            .map(|(id, label)| (*id, Subject::of(*id, label)))
            .filter(|(id, subject)| selected.contains(id) && is_wanted(subject))
            .map(|(id, subject)| (id, Depth::Latest(time_of(&subject))))
            .into_map();
        let mut histories = catalog
            .histories(wanted)
            .await
            .or_fail(|| "nothing was done".into())?;

        // The directory records a restore before the manifest does.
        for history in histories.values_mut().flatten() {
            let last = own_record(inventory, &history.group).and_then(|it| it.last_restore);
            history.group.restored_at = history.group.restored_at.or(last.map(|it| it.index));
        }

        histories.retain(|subject, _| is_wanted(subject));
        let is_named = |of_name: &[History]| {
            of_name
                .iter()
                .any(|it| selection.singles_out(candidate(&it.group)))
        };
        let running = running(inventory, &histories, selection.is_all()).await;
        let question = ClusterChoice {
            running: &running,
            from: options.from.as_deref(),
            wish: &|subject, of_name| RestoreWish {
                at: time_of(subject),
                is_asked_for: is_named(of_name),
            },
        };
        let source = question.narrow(&mut histories).map_err(Failure::new)?;

        // Match existing groups by name before id, because a name that was created again has a new
        // id.
        let existing = inventory
            .groups
            .values()
            .map(|it| (Subject::of(it.id, &it.label), it))
            .into_map();

        let mut plan = Self::default();
        for group in &source.left_out {
            plan.warn("are of a different cluster, and are left out", group);
        }
        plan.source = source;

        let mut ambiguous = Vec::new();
        for (subject, of_name) in &histories {
            let is_asked_for = pending.is_some() || is_named(of_name);
            let existing = existing.get(subject).copied();

            match choose(of_name, time_of(subject), is_asked_for) {
                Choice::Backup(history, backup) => {
                    plan.add(inventory, &history.group, Some(backup), existing);
                }
                Choice::Ambiguous(earlier, last) => ambiguous.push((earlier, last)),
                Choice::Deleted(history) => {
                    if options.at.is_some() && history.group.destroyed_at.is_none() {
                        plan.warn("were deleted at an unknown time, and are restored only if --groups names them", &history.group);
                    }
                }
                Choice::Nothing if pending.is_some() => {
                    if let Some(history) = of_name.last() {
                        plan.add(inventory, &history.group, None, existing);
                    }
                }
                Choice::Nothing if is_asked_for => return Err(no_backup(subject, of_name)),
                Choice::Nothing => plan.add_without_backup(inventory, of_name, existing),
            }
        }

        check_unambiguous(&ambiguous)?;
        if pending.is_none() && selection.is_all() {
            plan.keep_groups_restored_first(inventory);
        }

        // Conflicting groups go first. They are reserved only so that a repeated command returns to
        // them, and serve again as soon as they have failed.
        sort_by_key(&mut plan.jobs, |job| job.conflict().is_none());
        Ok(plan)
    }

    /// The jobs whose groups the restore reserves. Omits ids that can never be used again, whose
    /// reservation would last until the operator cancels it.
    pub(super) fn jobs_to_reserve(&self) -> impl Iterator<Item = &Job<'a>> {
        self.jobs.iter().filter(|job| !job.is_id_spent)
    }

    fn add(
        &mut self,
        inventory: &Inventory<'_>,
        saved: &SavedGroup,
        backup: Option<&Backup>,
        existing: Option<&'a Group>,
    ) {
        let needs_id = matches!(saved.subject(), Subject::Id(_));
        let record = inventory.records.groups.get(&saved.id);

        self.jobs.push(Job {
            saved: saved.clone(),
            backup: backup.cloned(),
            existing,
            is_id_spent: needs_id && record.is_some_and(|it| it.is_id_spent),
        });
    }

    fn add_without_backup(
        &mut self,
        inventory: &Inventory<'_>,
        histories: &[History],
        existing: Option<&'a Group>,
    ) {
        let Some(History { group, .. }) = histories.iter().rfind(|it| !it.is_destroyed) else {
            return;
        };

        if histories.iter().any(|it| !it.backups.is_empty()) {
            self.warn(
                "have no backup at or before that time, and are left out",
                group,
            );
        } else if own_record(inventory, group).is_some() {
            self.warn("have no backup yet, and are left out", group);
        } else {
            self.add(inventory, group, None, existing);
        }
    }

    fn warn(&mut self, reason: &'static str, group: &SavedGroup) {
        self.warnings.entry(reason).or_default().push(title(group));
    }

    /// Drops the jobs of groups that were already restored from the same backup. After losing a
    /// cluster, an operator may restore the most urgent groups first. Restoring the rest must not
    /// discard their new writes.
    fn keep_groups_restored_first(&mut self, inventory: &Inventory<'_>) {
        let last_restore = |job: &Job<'_>| {
            inventory
                .records
                .groups
                .get(&job.existing?.id)?
                .last_restore
        };
        let is_lost = |job: &Job<'_>| {
            job.saved.bootstrap_id.is_some()
                && own_record(inventory, &job.saved).is_none()
                && last_restore(job).is_none()
        };
        if !self.jobs.iter().any(is_lost) {
            return;
        }

        for job in std::mem::take(&mut self.jobs) {
            let is_done = last_restore(&job)
                .zip(job.backup.as_ref())
                .is_some_and(|(last, it)| !last.is_whole && last.backup_time == it.time);

            if is_done {
                self.warn(
                    "were restored already, and keep their state unless --groups names them",
                    &job.saved,
                );
            } else {
                self.jobs.push(job);
            }
        }
    }
}

impl Job<'_> {
    /// The reason why the backup cannot become the group with this name or id.
    pub(super) fn conflict(&self) -> Option<String> {
        if self.is_id_spent {
            return Some(ID_IS_SPENT.to_owned());
        }

        let other = self.existing.filter(|it| it.label != self.saved.label)?;
        Some(format!(
            "it has the label {:?} here, and {:?} in the backup. To overwrite it, restore its file with --group",
            other.label, self.saved.label
        ))
    }

    pub(super) fn as_pending(&self) -> PendingGroup {
        // The time of an unreadable file is only a guess.
        let backup = self.backup.as_ref().filter(|it| it.bytes.is_some());
        PendingGroup::new(self.saved.subject(), backup.map_or(0, |it| it.time))
    }
}

/// The identities of the cluster's own groups. `is_whole` tells whether the restore is of all groups.
async fn running(
    inventory: &Inventory<'_>,
    histories: &Histories,
    is_whole: bool,
) -> BTreeMap<u64, RunningGroup> {
    let Inventory { session, fleet, .. } = inventory;

    let mut running = BTreeMap::new();
    let mut add = |id: u64, bootstrap_id: Option<String>, last: Option<LastRestore>| {
        let term = inventory.listed.get(&id).map(|it| it.report.term);
        let first = last.filter(|it| is_whole && !it.is_whole);
        let group = bootstrap_id.map(|bootstrap_id| RunningGroup {
            bootstrap_id,
            term: term.filter(|it| *it > 0),
            restored_first: first.map(|it| it.backup_time),
        });
        running.extend(group.map(|it| (id, it)));
    };

    for record in inventory.records.groups.values() {
        add(record.id, record.bootstrap_id.clone(), record.last_restore);
    }

    // Without a cluster directory, only each group knows its bootstrap id. Asking costs requests,
    // so do it only if there are several histories to choose from.
    if inventory.directory.is_none() && histories.values().any(|it| it.len() > 1) {
        for group in inventory.groups.values() {
            if let Ok(leader) = group.leader(session, fleet).await
                && let Ok(status) = session.look::<NodeReport>(&leader.url, "/status").await
            {
                add(group.id, status.bootstrap_id, None);
            }
        }
    }
    running
}

/// Fails if any name has an ambiguous history. The error gives the two `--at` values between which
/// the operator must choose.
fn check_unambiguous(ambiguous: &[(&History, &Backup)]) -> Result<(), Failure> {
    let Some(last) = ambiguous.iter().map(|(_, it)| it.time).max() else {
        return Ok(());
    };
    let names = Vec::from_iter(ambiguous.iter().map(|(it, _)| title(&it.group)));

    Err(Failure::new(format!(
        "nothing was done: these groups were deleted or lost, and their newest backups are of successors that began empty: {}. \
         For the earlier data, add `--at {}`. For the successors, add `--at latest`. `backups` lists the backups of both",
        some_of(&names),
        rfc3339(last)
    )))
}

fn no_backup(subject: &Subject, histories: &[History]) -> Failure {
    let oldest = histories
        .iter()
        .flat_map(|it| &it.backups)
        .map(|it| it.time)
        .min();
    let reason = match oldest {
        Some(time) => format!("before {}: choose a later time", rfc3339(time)),
        None => "here: use a different backup".to_owned(),
    };
    Failure::new(format!(
        "nothing was done: {subject} has no backup {reason}"
    ))
}

pub(super) fn candidate(group: &SavedGroup) -> Candidate<'_> {
    Candidate::new(group.id, &group.label)
}

fn title(group: &SavedGroup) -> String {
    candidate(group)
        .title()
        .unwrap_or_else(|| group.id.to_string())
}

/// The cluster's record of the exact group that was backed up. `None` if the backup is of a lost or
/// a different cluster.
fn own_record<'a>(inventory: &'a Inventory<'_>, saved: &SavedGroup) -> Option<&'a GroupRecord> {
    let record = inventory.records.groups.get(&saved.id)?;
    (record.bootstrap_id == saved.bootstrap_id).then_some(record)
}
