//! `recover --lost`: recovers all groups of a stopped host that have lost their quorum.
//!
//! Each surviving host runs this with the surveys of all survivors, and `decide` gives all of them
//! the same plan for each group. The store is opened once to read and once to write, however many
//! groups there are.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use raft_backends::StoreConfig;
use raft_core::host::StoredGroup;
use raft_core::id::{GroupId, NodeId};
use raft_core::recover::{self, RecoverError, RecoveryPlan};
use raft_core::store::{HostStore, StoreError};
use serde_json::json;

use super::decide::{decide, has_entry_of_its_epoch};
use super::survey::Survey;
use crate::backup::document::Document as _;
use crate::cli::bulk::{Outcome, SELECTION_HELP, Selection, Selector, Tally, some_of};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::offline::staged::{GROUPS_PER_COMMIT, staged};
use crate::cli::terminal::{program, say_json, say_text};
use crate::erased::IntoTree as _;
use crate::group_ref::Candidate;

/// The options of `recover` that are for a single group.
const OF_ONE_GROUP: [&str; 9] = [
    "group",
    "membership",
    "new_disks",
    "from",
    "accept_loss",
    "write_plan",
    "follow",
    "resume",
    "undo_restore",
];

#[derive(Clone, Debug, Args)]
pub(super) struct ManyOptions {
    /// In the directory of a host: recover every group that has lost its quorum with these hosts, whose disks are gone: 2,3.
    #[arg(long, value_delimiter = ',', value_name = "HOSTS", conflicts_with_all = OF_ONE_GROUP)]
    lost: Vec<u64>,
    #[arg(long, value_name = "SELECTION", help = SELECTION_HELP)]
    #[arg(requires = "lost", conflicts_with_all = OF_ONE_GROUP)]
    groups: Vec<Selector>,
    /// If several hosts have survived: only write the state of this host's replicas to a new file, for --surveys.
    #[arg(long, value_name = "FILE", conflicts_with_all = OF_ONE_GROUP)]
    #[arg(conflicts_with_all = ["lost", "groups", "surveys", "yes"])]
    write_survey: Option<PathBuf>,
    /// With --lost: the surveys of all surviving hosts, including this one. Give each host the same files.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    #[arg(requires = "lost", conflicts_with_all = OF_ONE_GROUP)]
    surveys: Vec<PathBuf>,
}

/// A run of the command.
pub(super) struct Recovery<'a> {
    pub(super) options: &'a ManyOptions,
    pub(super) store: &'a StoreConfig,
    pub(super) is_confirmed: bool,
    pub(super) as_json: bool,
}

/// This host's part in the recovery of one group.
struct Job {
    plan: RecoveryPlan,
    part: RecoveryRole,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RecoveryRole {
    /// The group continues with this replica's data.
    Force,
    Follow,
    /// The replica is already in the new epoch, but a crash may have kept that from reaching the
    /// host's catalog.
    Record,
}

impl ManyOptions {
    pub(super) fn is_given(&self) -> bool {
        !self.lost.is_empty() || self.write_survey.is_some()
    }
}

impl Recovery<'_> {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let own = Survey::take(self.store)?;
        if let Some(file) = &self.options.write_survey {
            return self.write_survey(&own, file);
        }

        let surveys = self.surveys(&own);
        let surveys = surveys.map_err(|it| Failure::new(format!("nothing was changed: {it}")))?;
        let groups = self.select(&own, &surveys)?;

        let tally = Tally::of("groups recovered", groups.iter().copied());
        let mut jobs = Vec::new();
        for group in groups.iter().map(|it| it.id) {
            match job_for(group, &own, &surveys) {
                Ok(Some(job)) if self.is_confirmed => jobs.push(job),
                Ok(Some(job)) => tally.record(group, Ok(job.preview())),
                Ok(None) => tally.record(group, Ok(Outcome::Already)),
                Err(reason) => tally.record(group, Err(Failure::new(reason))),
            }
        }

        if !jobs.is_empty() {
            let mut host = self
                .store
                .open_host()
                .map_err(|error| Failure::of(&error))?;
            let done = carry_out(host.as_mut(), &jobs, &tally);
            done.or_fail(|| "the recovery is not complete: repeat the command".into())?;
        }

        let summary = tally.finish();
        let concluded = summary.conclude(self.as_json);
        if !self.as_json && !summary.planned.is_empty() {
            say_text(
                &"writes that only the lost hosts have received will be lost. To recover, repeat with --yes",
            );
        }
        if !self.as_json && self.is_confirmed && concluded.is_ok() {
            say_text(&self.next_steps());
        }
        concluded
    }

    fn write_survey(&self, own: &Survey, file: &Path) -> Result<(), Failure> {
        let name = file.display();
        if file.exists() {
            return Err(Failure::new(format!(
                "{name} already exists, and a different host may have used it: keep it, or name a new file"
            )));
        }
        own.save(file).or_fail(|| format!("cannot write {name}"))?;
        if self.as_json {
            return say_json(&json!({ "file": name.to_string(), "host": own.host }));
        }
        say_text(&format_args!(
            "wrote {name}. Next: copy it to every surviving host, and keep this one stopped"
        ));
        Ok(())
    }

    /// The surveys by host. Fails unless each member of any group is either lost or surveyed.
    fn surveys(&self, own: &Survey) -> Result<BTreeMap<NodeId, Survey>, Failure> {
        let mut surveys = BTreeMap::new();
        for file in &self.options.surveys {
            let survey = Survey::load(file).or_fail(|| format!("cannot use {}", file.display()))?;
            if let Some(earlier) = surveys.insert(survey.host, survey) {
                return Err(Failure::new(format!(
                    "host {} has two surveys: name only the newer one",
                    earlier.host
                )));
            }
        }
        if surveys.is_empty() {
            surveys.insert(own.host, own.clone());
        }

        if !surveys.contains_key(&own.host) {
            return Err(Failure::new(format!(
                "add the survey of this host, {}, to --surveys",
                own.host
            )));
        }

        let lost = &self.options.lost;
        if let Some(host) = surveys.keys().find(|host| lost.contains(&host.get())) {
            return Err(Failure::new(format!(
                "host {host} has survived: remove it from --lost"
            )));
        }

        let replicas = || surveys.values().chain([own]).flat_map(Survey::replicas);
        if replicas().map(|it| it.identity.cluster).into_set().len() > 1 {
            return Err(Failure::new(
                "a survey is of a different cluster: leave it out",
            ));
        }

        let members = replicas().flat_map(|it| it.membership.members().keys());
        let unknown =
            members.filter(|host| !surveys.contains_key(host) && !lost.contains(&host.get()));
        let unknown: BTreeSet<u64> = unknown.map(|host| host.get()).collect();
        if !unknown.is_empty() {
            return Err(Failure::new(format!(
                "these hosts may have more recent replicas: {}. Add those whose disks are gone to --lost. Stop the others, run \
                 `recover DIRECTORY --write-survey FILE` on each survivor, and name all those files in --surveys",
                some_of(&Vec::from_iter(unknown))
            )));
        }
        Ok(surveys)
    }

    /// The selected groups that have a replica here. `--groups` is matched against the groups of
    /// all surveys.
    fn select<'a>(
        &self,
        own: &'a Survey,
        surveys: &BTreeMap<NodeId, Survey>,
    ) -> Result<Vec<Candidate<'a>>, Failure> {
        let all = surveys.values().chain([own]).flat_map(Survey::candidates);
        let chosen = Selection::of(&self.options.groups).choose(all)?;
        Ok(own
            .candidates()
            .filter(|group| chosen.contains(&group.id))
            .collect())
    }

    fn next_steps(&self) -> String {
        let lost: Vec<String> = self.options.lost.iter().map(u64::to_string).collect();
        let mut steps = vec!["Next:".to_owned()];
        if self.options.surveys.len() > 1 {
            steps.push("run the same command on every other surviving host".into());
        }
        steps.push(format!(
            "keep these hosts off, or give them empty disks and new ids: {}",
            lost.join(", ")
        ));
        steps.push("start the surviving hosts".into());
        steps.push(format!(
            "{} hosts remove {} --lost",
            program(),
            lost.join(" ")
        ));
        steps.join("\n  ")
    }
}

/// This host's part in recovering `group`, if any. `own` is the host's current state, which an
/// earlier run may have changed since its survey.
fn job_for(
    group: u64,
    own: &Survey,
    surveys: &BTreeMap<NodeId, Survey>,
) -> Result<Option<Job>, String> {
    let states = surveys
        .iter()
        .filter_map(|(host, it)| Some((*host, &it.groups.get(&group)?.state)));
    let plan = decide(&states.into_map())?;
    let Some(plan) = plan.filter(|plan| plan.membership.contains(own.host)) else {
        return Ok(None);
    };
    let outdated = || {
        "the replica has changed since its survey: write new surveys on all survivors".to_owned()
    };
    let surveyed = surveys.get(&own.host).and_then(|it| it.found(group));
    let now = own.found(group).ok_or_else(outdated)?;
    let leads = plan.found.identity.node == own.host;
    let part = if now.identity.epoch == plan.epoch && (!leads || has_entry_of_its_epoch(now)) {
        RecoveryRole::Record
    } else if surveyed.is_none_or(|it| it.last != now.last) {
        return Err(outdated());
    } else if leads {
        RecoveryRole::Force
    } else {
        RecoveryRole::Follow
    };
    Ok(Some(Job { plan, part }))
}

/// Runs the jobs in batches. A group counts as done only after the commit. Fails only for an error
/// that affects the whole store.
fn carry_out(host: &mut dyn HostStore, jobs: &[Job], tally: &Tally) -> Result<(), StoreError> {
    let catalog = host.catalog()?.into_map();
    for batch in jobs.chunks(GROUPS_PER_COMMIT) {
        let outcomes = Vec::from_iter(batch.iter().map(|job| job.stage(host, &catalog)));
        host.commit()?;
        for (job, outcome) in batch.iter().zip(outcomes) {
            tally.record(
                job.group().get(),
                outcome.map_err(|error| Failure::of(&error)),
            );
        }
    }
    Ok(())
}

impl Job {
    fn group(&self) -> GroupId {
        self.plan.found.identity.group
    }

    fn preview(&self) -> Outcome {
        match self.part {
            RecoveryRole::Record => Outcome::Already,
            RecoveryRole::Force | RecoveryRole::Follow => Outcome::Planned(format!(
                "would continue with the data of host {}, and {}",
                self.plan.found.identity.node, self.plan.membership
            )),
        }
    }

    fn stage(
        &self,
        host: &mut dyn HostStore,
        catalog: &BTreeMap<GroupId, Bytes>,
    ) -> Result<Outcome, RecoverError> {
        let group = self.group();
        let mut stores = staged(host.open(group)?);
        match self.part {
            RecoveryRole::Force => {
                let plan = RecoveryPlan {
                    membership: recover::plan(&stores, self.plan.membership.clone())?.membership,
                    ..self.plan.clone()
                };
                recover::force_membership(&mut stores, &plan)?;
            }
            RecoveryRole::Follow => recover::follow(&mut stores, &self.plan)?,
            RecoveryRole::Record => {}
        }
        stores.log.stage()?;
        if let Some(old) = catalog.get(&group)
            && let Some(record) = StoredGroup::record_in_epoch(group, old, self.plan.epoch)?
        {
            host.put(group, &record)?;
        }
        Ok(match self.part {
            RecoveryRole::Force | RecoveryRole::Follow => Outcome::Done,
            RecoveryRole::Record => Outcome::Already,
        })
    }
}
