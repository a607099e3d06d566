//! Restores the backup of a cluster. The directory places the groups that do not exist, so the hosts may be any.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use axum::body::Body;
use axum::extract::Request;
use serde_json::{Value, json};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

use super::journal::Journal;
use crate::api::{About, Changed, NodeReport};
use crate::backup::file::Header;
use crate::backup::folder::{BackupFolder, Verified};
use crate::backup::manifest::{Manifest, SavedGroup};
use crate::backup::stream::BackupStream;
use crate::cli::bulk::{Outcome, Selection, Tally};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::group_ref::Candidate;
use crate::cli::online::client::{Miss, Session};
use crate::cli::online::hosts::directory::DirectoryClient;
use crate::cli::online::hosts::each::{Attempt, for_each};
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::{Group, Inventory};
use crate::cli::terminal::{complain, say_text};
use crate::cluster::{GroupRecord, NewPlacedGroup, NewPlacement, RecordState};

struct Restore<'a> {
    inventory: &'a Inventory<'a>,
    /// The groups of the cluster that have a name.
    named: BTreeMap<&'a str, &'a Group>,
    folder: BackupFolder,
    journal: Journal,
    is_confirmed: bool,
}

/// A group of the backup, with the steps that a retry need not repeat.
struct Job<'a> {
    saved: &'a SavedGroup,
    verified: OnceCell<Verified>,
    created: OnceCell<Group>,
}

pub(crate) async fn restore(
    session: &Session<'_>,
    path: &Path,
    is_confirmed: bool,
) -> Result<(), Failure> {
    let flags = session.overrides();
    let (folder, mut manifest) =
        BackupFolder::open(path).or_fail(|| format!("cannot restore {}", path.display()))?;
    select(&mut manifest, &flags.selection)?;
    let inventory = inventory_for(session, &manifest).await?;

    let journal_path = flags
        .journal
        .clone()
        .unwrap_or_else(|| folder.path.join("restore.journal"));
    let cannot = || {
        format!(
            "cannot use the journal {} (--journal names a different file)",
            journal_path.display()
        )
    };
    let mut journal = Journal::read(&journal_path).or_fail(cannot)?;
    if journal.has_earlier_lines() {
        complain(format_args!(
            "continuing an unfinished restore. To restore every group again, delete {}",
            journal_path.display()
        ));
    }
    if is_confirmed {
        journal.begin().or_fail(cannot)?;
    }

    let named = inventory
        .groups
        .values()
        .filter_map(|it| Some((it.candidate().name()?, it)));
    let restore = Restore {
        inventory: &inventory,
        named: named.collect(),
        folder,
        journal,
        is_confirmed,
    };
    if is_confirmed && !session.is_for_program() {
        restore.announce(&manifest);
    }

    let tally = Tally::of("groups restored", manifest.groups.iter().map(candidate));
    restore.run(&manifest, &tally).await;
    let concluded = tally.finish().conclude(session.is_for_program());
    if !is_confirmed && !session.is_for_program() {
        say_text(&format_args!(
            "to restore the backup of {}, repeat with --yes",
            manifest.created_at
        ));
    }
    concluded?;

    if !manifest.is_complete && flags.selection.is_all() {
        return Err(Failure::new(
            "the backup was not completed, so the cluster may have had further groups",
        ));
    }
    // A selection may be only a part of the restore that the journal belongs to.
    if flags.selection.is_all() || !restore.journal.has_earlier_lines() {
        restore.journal.end().or_fail(cannot)?;
    }
    Ok(())
}

/// A schedule keeps the files of a group that was destroyed or forgotten. Such a group comes back only if it is asked for by its
/// id or its whole name.
fn select(manifest: &mut Manifest, selection: &Selection) -> Result<(), Failure> {
    if selection.is_all() {
        return Ok(());
    }
    let mut destroyed = std::mem::take(&mut manifest.destroyed);
    destroyed.retain(|group| selection.singles_out(candidate(group)));
    // Of several groups that have had one name, the latest counts.
    manifest.groups.extend(destroyed.into_iter().rev());
    let chosen = selection.choose(manifest.groups.iter().map(candidate))?;
    manifest.groups.retain(|group| chosen.contains(&group.id));
    let mut names = BTreeSet::new();
    manifest
        .groups
        .retain(|group| group.name.clone().is_none_or(|name| names.insert(name)));
    Ok(())
}

/// Checks that the cluster may get the backup. Waits for its directory if groups have to be created.
async fn inventory_for<'a>(
    session: &'a Session<'a>,
    manifest: &Manifest,
) -> Result<Inventory<'a>, Failure> {
    let inventory = Inventory::whole(session).await?;
    let is_foreign = inventory
        .fleet
        .answering()
        .any(|(host, _)| host.cluster != manifest.cluster);
    if is_foreign && !session.overrides().any_cluster {
        return Err(Failure::new(format!(
            "nothing was done: the backup is of a different cluster ({}). To copy its groups into this one, add --any-cluster",
            manifest.cluster_name.as_ref().unwrap_or(&manifest.cluster)
        )));
    }
    let has_all = manifest
        .groups
        .iter()
        .all(|it| inventory.groups.contains_key(&it.id));
    if inventory.directory.is_some() || (has_all && manifest.destroyed.is_empty()) {
        return Ok(inventory);
    }
    match DirectoryClient::require(session, &[]).await {
        Ok(_) => Inventory::whole(session).await,
        // Each group that needs the directory will say so.
        Err(_) => Ok(inventory),
    }
}

impl Restore<'_> {
    /// The hosts cannot tell a group that awaits its state from a new one, so only this command can warn of that.
    fn announce(&self, manifest: &Manifest) {
        // A group whose label conflicts is rejected, and stays as it is.
        let found = manifest.groups.iter().flat_map(|it| self.existing(it));
        let found = Vec::from_iter(found);
        let existing = found.iter().flatten().count();
        let new = found.len() - existing;
        if existing > 0 && !self.journal.has_earlier_lines() {
            complain(format_args!(
                "groups that exist, and lose what was written since the backup: {existing}"
            ));
        }
        if new > 0 {
            complain(format_args!(
                "groups that are created, and are empty until they are restored: {new}. Keep clients away from them until this \
                 command succeeds, and repeat it after an interruption"
            ));
        }
    }

    async fn run(&self, manifest: &Manifest, tally: &Tally) {
        let Inventory { session, fleet, .. } = self.inventory;
        tally.expect_more(manifest.destroyed.len());
        let destroyed = manifest.destroyed.iter().map(|group| (group.id, group));
        for_each(session, fleet, tally, destroyed, async |_, group| {
            self.record_destruction(group).await
        })
        .await;
        let jobs = manifest.groups.iter().map(|saved| {
            let job = Job {
                saved,
                verified: OnceCell::new(),
                created: OnceCell::new(),
            };
            (saved.id, job)
        });
        for_each(session, fleet, tally, jobs, async |fleet, job| {
            self.restore_group(fleet, job).await
        })
        .await;
    }

    /// Keeps the id from being used again. A restore never deletes a group.
    async fn record_destruction(&self, group: &SavedGroup) -> Attempt {
        if self.inventory.groups.contains_key(&group.id) {
            return Err(rejected(
                "it exists, and the backup has it as destroyed: use `destroy-group`, or select others with --groups",
            ));
        }
        if self.was_destroyed(group.id) {
            return Ok(Outcome::Already);
        }
        let directory = self.directory()?;
        if !self.is_confirmed {
            return Ok(Outcome::Planned("would be recorded as destroyed".into()));
        }
        let route = format!("/groups/{}/forget", group.id);
        directory
            .exchange::<Value>(&route, &json!({ "label": group.label }))
            .await?;
        Ok(Outcome::Done)
    }

    async fn restore_group(&self, fleet: &Fleet, job: &Job<'_>) -> Attempt {
        let session = self.inventory.session;
        // No empty group is created for a corrupt file.
        let verified = job
            .verified
            .get_or_try_init(|| self.verify(job.saved))
            .await?;

        let group = match self.existing(job.saved)? {
            Some(group) => group,
            None if self.is_confirmed => {
                job.created
                    .get_or_try_init(|| self.create(job.saved))
                    .await?
            }
            None => {
                return self
                    .directory()
                    .map(|_| Outcome::Planned("would be created and restored".into()));
            }
        };

        let leader = group.leader(session, fleet).await?;
        let about: About = session
            .look(&leader.url, "/status")
            .await
            .map_err(Miss::Elsewhere)?;
        let state = &verified.header.backup.snapshot;
        let line = format!(
            "group {} of bootstrap {} has entry {} with CRC {:08x}",
            group.id,
            about.bootstrap_id.unwrap_or_default(),
            state.id(),
            state.checksum
        );

        let intent = intent_to_pin(job.saved);
        if self.journal.take(&line) {
            self.journal.take(&intent);
            return Ok(Outcome::Already);
        }
        if !self.is_confirmed {
            return Ok(Outcome::Planned(
                "would be restored, and lose what was written since the backup".into(),
            ));
        }

        if job.saved.is_pinned && (job.created.initialized() || self.journal.has(&intent)) {
            self.pin(job.saved, &leader.report).await?;
            self.journal.take(&intent);
        }

        let body = self.body(&verified.file).map_err(rejected)?;
        session
            .change::<Changed>(&leader.url, Request::post("/restore"), body)
            .await?;

        let noted = self
            .journal
            .add(&line)
            .or_fail(|| "it is restored, but the journal cannot be written".into());
        noted.map_err(Miss::Refused)?;
        Ok(Outcome::Done)
    }

    async fn verify(&self, saved: &SavedGroup) -> Result<Verified, Miss> {
        let folder = self.folder.clone();
        let saved = saved.clone();
        let verified = spawn_blocking(move || folder.verify(&saved)).await;
        verified.map_err(rejected)?.map_err(rejected)
    }

    /// A name counts more than an id, because a name that was destroyed and created again has a new one.
    fn existing(&self, saved: &SavedGroup) -> Result<Option<&Group>, Miss> {
        let by_name = saved
            .name
            .as_deref()
            .and_then(|name| self.named.get(name).copied());
        match by_name.or(self.inventory.groups.get(&saved.id)) {
            Some(other) if other.label != saved.label => Err(rejected(format_args!(
                "it has the label {:?} here, and {:?} in the backup. To overwrite it, restore its file with --group",
                other.label, saved.label
            ))),
            found => Ok(found),
        }
    }

    async fn create(&self, saved: &SavedGroup) -> Result<Group, Miss> {
        let directory = self.directory()?;
        let needs_new_id = saved.name.is_some() && self.was_destroyed(saved.id);
        let mut new = NewPlacedGroup::named(&saved.label);
        new.id = (!needs_new_id).then_some(saved.id);
        new.replicas = saved.replicas;
        if saved.is_pinned {
            let noted = self.journal.add(&intent_to_pin(saved));
            noted.map_err(|error| rejected(format_args!("cannot write the journal: {error}")))?;
        }
        let record: GroupRecord = directory.exchange("/groups", &new).await?;
        Ok(Group::of_record(&record))
    }

    /// With too few hosts the group stays placed, and so gets its other replicas when hosts join.
    async fn pin(&self, saved: &SavedGroup, leader: &NodeReport) -> Result<(), Miss> {
        let voters = leader.members.iter().filter(|it| it.voter).count();
        if saved.replicas.is_none_or(|it| voters >= it.into()) {
            let pin = NewPlacement::new(vec![leader.group], None);
            self.directory()?
                .exchange::<Value>("/placement", &pin)
                .await?;
        }
        Ok(())
    }

    fn body(&self, file: &Path) -> io::Result<Body> {
        let mut data = BufReader::new(File::open(file)?);
        let mut header = Header::read(&mut data)?;
        header.backup = self.inventory.session.overrides().apply(header.backup);
        Ok(Body::from_stream(
            BackupStream::new(&header, None, data)?.pieces,
        ))
    }

    fn was_destroyed(&self, id: u64) -> bool {
        let record = self.inventory.records.groups.get(&id);
        record.is_some_and(|it| it.state == RecordState::Destroyed)
    }

    fn directory(&self) -> Result<&DirectoryClient<'_>, Miss> {
        let missing = "it does not exist, and the hosts have no directory: start all hosts, or use `create-group` with its id and label";
        self.inventory
            .directory
            .as_ref()
            .ok_or_else(|| rejected(missing))
    }
}

/// A line of the journal. A group is created as a placed one, and a repeated run must tell it from one that an operator has placed.
fn intent_to_pin(saved: &SavedGroup) -> String {
    format!("group {} is to be pinned", saved.id)
}

fn candidate(group: &SavedGroup) -> Candidate<'_> {
    Candidate::new(group.id, &group.label)
}

fn rejected(reason: impl std::fmt::Display) -> Miss {
    Miss::Refused(Failure::new(reason.to_string()))
}
