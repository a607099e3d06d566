//! `backup` for hosts: downloads many groups into a folder, with a manifest.
//!
//! The manifest shows whether the backup is complete, so an interrupted command can be repeated,
//! and keeps the files that it already has.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use indicatif::ProgressBar;
use raft_core::store::create_directory;

use super::receive_file;
use crate::api::now;
use crate::backup::document::Document as _;
use crate::backup::file::Verifier;
use crate::backup::manifest::{Layout, Manifest, SavedGroup, file_of, replicas_for};
use crate::cli::backup_input::is_standard_stream;
use crate::cli::bulk::{Outcome, Summary};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::online::client::Session;
use crate::cli::online::hosts::each::at_leaders;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::{Group, Inventory, Leader};
use crate::cli::online::options::BulkOptions;
use crate::cli::terminal::complain;
use crate::cluster::RecordState;

const MANIFEST: &str = "manifest.json";

/// The manifest is written first, and marked as complete last. A repeated run keeps the intact files of an incomplete backup.
pub(crate) async fn backup(
    session: &Session<'_>,
    options: &BulkOptions,
    path: &Path,
) -> Result<(), Failure> {
    if is_standard_stream(path) {
        return Err(Failure::new(
            "the backup of a cluster is a folder: name one, or choose one group with --group",
        ));
    }

    let mut inventory = Inventory::selected(session, &options.selection()).await?;
    session.require_one_cluster_of_hosts()?;
    check_no_restore(&inventory)?;
    let mut manifest = manifest_of(&inventory)?;
    if let Some(began) = earlier_run(path, &manifest)? {
        complain(format_args!("continuing the backup that began at {began}"));
        manifest.created_at = began;
    }

    let save = |manifest: &Manifest| {
        if options.dry_run.is_set {
            return Ok(());
        }
        let cannot = || format!("cannot write the manifest in {}", path.display());
        create_directory(path).or_fail(cannot)?;
        manifest.save(&path.join(MANIFEST)).or_fail(cannot)
    };
    save(&manifest)?;

    let tally = inventory.tally("groups backed up");
    let mut checksums = BTreeMap::new();
    for group in &manifest.groups {
        if let Some(checksum) = intact_checksum(path, &manifest, group.id) {
            checksums.insert(group.id, checksum);
            inventory.groups.remove(&group.id);
            tally.record(group.id, Ok(Outcome::Already));
        }
    }

    let checksums = RefCell::new(checksums);
    let download = async |_: &Fleet, group: &Group, leader: Leader| {
        let file = path.join(file_of(group.id));
        let to_file = async |answer| receive_file(answer, &file, &ProgressBar::hidden()).await;
        let header = session
            .download_from(&leader.url, "/backup", to_file)
            .await?;
        checksums
            .borrow_mut()
            .insert(group.id, header.backup.snapshot.checksum);
        Ok(Outcome::Done)
    };
    let summary = at_leaders(
        &inventory,
        options.dry_run,
        tally,
        "would be backed up",
        download,
    )
    .await;

    record_results(&mut manifest, &checksums.into_inner(), &summary);
    manifest.is_complete = summary.failed.is_empty() && inventory.check_complete().is_ok();
    save(&manifest)?;

    summary.conclude(session.is_for_program())?;
    inventory.check_complete()
}

/// Fails during an unfinished restore. A reserved name may have no group yet, so the backup would
/// silently lack it.
fn check_no_restore(inventory: &Inventory<'_>) -> Result<(), Failure> {
    let mut restores = inventory
        .directory
        .iter()
        .flat_map(|it| &it.report.restores);
    if inventory.is_whole && restores.any(|it| it.reserved > 0) {
        return Err(Failure::new(
            "nothing was done: a restore is unfinished, so the backup would lack groups. See `status`, or select others with --groups",
        ));
    }
    Ok(())
}

/// The checksum of the state in the file that an earlier run has written for a group. `None` unless that file is intact.
fn intact_checksum(folder: &Path, manifest: &Manifest, group: u64) -> Option<u32> {
    let mut file = File::open(folder.join(file_of(group))).ok()?;
    let mut verifier = Verifier::default();
    io::copy(&mut file, &mut verifier).ok()?;

    let is_of_group = verifier.hosted().is_none_or(|it| it.group == group);
    let backup = verifier.finish().ok()?.backup;
    (is_of_group && backup.cluster?.to_string() == manifest.cluster)
        .then_some(backup.snapshot.checksum)
}

fn manifest_of(inventory: &Inventory<'_>) -> Result<Manifest, Failure> {
    let (host, _) = inventory
        .fleet
        .answering()
        .next()
        .ok_or_else(|| Failure::new("no host answers"))?;
    let mut manifest = Manifest::new(
        host.cluster.clone(),
        host.cluster_name.clone(),
        Layout::Files,
        now() / 1000,
    );

    let records = &inventory.records.groups;
    for group in inventory.groups.values() {
        let members = inventory
            .listed
            .get(&group.id)
            .into_iter()
            .flat_map(|it| &it.report.members);
        let unrecorded = || SavedGroup {
            id: group.id,
            name: group.candidate().name().map(str::to_owned),
            label: group.label.clone(),
            replicas: replicas_for(members.filter(|it| it.voter).count()),
            is_pinned: true,
            ..SavedGroup::default()
        };
        let live = records
            .get(&group.id)
            .filter(|it| it.state != RecordState::Destroyed);
        manifest.groups.push(SavedGroup {
            // The checksum identifies the file instead, even if the directory is out of date.
            bootstrap_id: None,
            ..live.map_or_else(unrecorded, SavedGroup::of)
        });
    }

    if inventory.is_whole {
        for record in records
            .values()
            .filter(|it| !inventory.groups.contains_key(&it.id))
        {
            manifest.add(record);
        }
    }
    Ok(manifest)
}

/// The time at which an incomplete backup in the folder began. Fails if the folder has anything else.
fn earlier_run(path: &Path, new: &Manifest) -> Result<Option<String>, Failure> {
    let cannot = || format!("cannot use {}", path.display());
    let problem = match Manifest::load(&path.join(MANIFEST)) {
        Ok(old) if old.is_complete => "already has a complete backup",
        Ok(old) if old.cluster != new.cluster => "has a backup of a different cluster",
        Ok(old) => return Ok(Some(old.created_at)),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let mut names = path
                .read_dir()
                .into_iter()
                .flatten()
                .flatten()
                .map(|it| it.file_name());
            if names.all(|name| name == "lost+found" || name == "manifest.json.part") {
                return Ok(None);
            }
            "is not empty"
        }
        Err(error) if error.kind() == ErrorKind::NotADirectory => "is not a folder",
        Err(error) => return Err(error).or_fail(cannot),
    };
    Err(Failure::new(format!(
        "nothing was done: {} {problem}. Name a new folder",
        path.display()
    )))
}

/// A group with neither a file nor a failure was destroyed during the backup.
fn record_results(manifest: &mut Manifest, checksums: &BTreeMap<u64, u32>, summary: &Summary) {
    for mut group in std::mem::take(&mut manifest.groups) {
        group.state_checksum = checksums.get(&group.id).copied();
        if group.state_checksum.is_some() || summary.failed.contains_key(&group.id) {
            manifest.groups.push(group);
        } else {
            manifest.destroyed.push(group);
        }
    }
}
