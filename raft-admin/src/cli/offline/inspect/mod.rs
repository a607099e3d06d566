//! `inspect`: reads the directory of a stopped node or a backup file, and changes nothing there.

mod backup;
#[cfg(feature = "client")]
mod cluster_backup;
pub(super) mod entries;
mod groups;
mod report;
mod scan;

use std::path::PathBuf;

use clap::Args;
use raft_core::host::ReplicaCopy;
use raft_core::id::{GroupId, NodeId};
use raft_core::recover::Remains;
use raft_core::store::{
    MigrationMarker, ReadOnlyHostStore, ReadOnlyStores, StoreError, WatermarkRecord,
};
use raft_core::{HardState, Identity};

use self::entries::{DescribeCommand, Range, say_entries};
use self::groups::{HostReport, WithGroups, check_snapshot_reaches};
use self::report::{Corruption, Owner, Report};
use self::scan::{look_at_snapshots, note_corruption, scan};
use super::{find_group, hosted};
use crate::cli::backup_input::is_standard_stream;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::{progress, say_json, say_text};
use crate::group_ref::{Candidate, GroupRef};
use raft_backends::{OpenError, StoreConfig, StoreKind, StoreSettings};

/// The directory, and what to show.
#[derive(Clone, Debug, Args)]
pub struct InspectOptions {
    /// The directory of a node or a host, or a store that was set aside in it (`damaged-1`). The node must be stopped; it cannot start
    /// while this runs. Or a backup file or folder, which is verified; - reads a file from standard input. Or the copy of a
    /// deleted replica (`set-aside/7-1`), also while its host runs.
    pub(super) directory: PathBuf,
    /// A built-in store backend. Default: the store that the directory records, which may also be a registered one.
    #[arg(long)]
    store: Option<StoreKind>,
    /// The id or the name of a group, in the directory of a host or of nodes that share a log. For a host, the default lists
    /// all groups, and describes group 0 if there is one.
    #[arg(long)]
    group: Option<GroupRef>,
    /// Read the snapshots too, and verify every checksum. The log is always read and verified.
    #[arg(long)]
    verify: bool,
    /// Print these entries: FROM..TO, the last one not included, or a single index.
    #[arg(long)]
    entries: Option<Range>,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

/// Reads the directory or the backup file, and prints its contents. `describe` describes single commands.
///
/// # Errors
/// [`Failure`] if a node has the directory open, there is no store, or data is corrupt. The report about the
/// intact data is printed all the same.
pub(super) fn run(
    options: &InspectOptions,
    settings: &StoreSettings,
    describe: DescribeCommand,
) -> Result<(), Failure> {
    let directory = &options.directory;
    #[cfg(feature = "client")]
    if StoreConfig::detect(directory).is_none() && cluster_backup::is_at(directory) {
        return cluster_backup::inspect(directory, options.json);
    }
    if is_standard_stream(directory) || directory.metadata().is_ok_and(|it| !it.is_dir()) {
        return if options.entries.is_some() || options.store.is_some() || options.group.is_some() {
            Err(Failure::new(
                "--entries, --store and --group need a node's directory, not a backup file",
            ))
        } else {
            backup::inspect(directory, options.json)
        };
    }
    if ReplicaCopy::is_in(directory) {
        return inspect_copy(options, describe);
    }

    hosted::reject_unknown_store(directory)?;
    let named = options
        .store
        .map(|kind| settings.named(kind.into(), directory));
    let Some(store) = named.or_else(|| settings.detect(directory)) else {
        return Err(Failure::new(format!(
            "{} holds no store: name the directory that a node's configuration names, or a backup file",
            directory.display()
        )));
    };
    if hosted::is_of_host(&store) {
        return inspect_host(options, &store, describe);
    }

    let group = lone_group(options)?;
    let mut corruption = Vec::new();
    let mut stores = match store.open_group_read_only(GroupId::new(group)) {
        Err(OpenError::Store { source, .. }) if source.is_damage() && group == 0 => {
            corruption.push(Corruption::of(&source));
            let remains = store.salvage().or_fail(|| source.to_string())?;
            remains.into_stores().or_fail(|| source.to_string())?
        }
        opened => opened.map_err(|error| Failure::of(&error))?,
    };
    if let Some(range) = &options.entries {
        return say_entries(&mut stores, range, describe, options.json);
    }

    let report = look(options, Some(&store), &mut stores, corruption)?;
    if options.json {
        say_json(&report)?;
    } else {
        say_text(&report);
    }

    match report.corruption.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!(
            "corrupt places: {count}; keep the directory, and do not start the node on it. If no member has an \
             intact log, `recover --from` joins the intact parts of several directories"
        ))),
    }
}

/// The id of the group that `--group` selects in the directory of lone nodes. It is 0 without that option.
fn lone_group(options: &InspectOptions) -> Result<u64, Failure> {
    let Some(group) = &options.group else {
        return Ok(0);
    };
    group.id().ok_or_else(|| {
        Failure::new("only the groups of a host have names: give --group an id, or leave it out")
    })
}

fn inspect_copy(options: &InspectOptions, describe: DescribeCommand) -> Result<(), Failure> {
    let place = options.directory.display().to_string();
    let (copy, mut stores) =
        ReplicaCopy::open(&options.directory).or_fail(|| format!("cannot inspect {place}"))?;

    let copied = Candidate::new(copy.group.get(), &copy.label);
    let is_meant = options
        .group
        .as_ref()
        .is_none_or(|group| !group.select([copied]).is_empty());
    if options.store.is_some() || !is_meant {
        return Err(Failure::new(format!(
            "{place} is a copy of group {}: leave out --store and --group",
            copied.reference()
        )));
    }

    if let Some(range) = &options.entries {
        return say_entries(&mut stores, range, describe, options.json);
    }

    let loss = copy
        .problem
        .map(|it| StoreError::damaged(place, "the replica that was copied", &it));
    let mut report = look(
        options,
        None,
        &mut stores,
        loss.iter().map(Corruption::of).collect(),
    )?;
    report.label = Some(copy.label);

    if options.json {
        say_json(&report)?;
    } else {
        say_text(&report);
    }

    match report.corruption.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!(
            "corrupt places: {count}; prefer the replica or the copy of a different host"
        ))),
    }
}

fn inspect_host(
    options: &InspectOptions,
    store: &StoreConfig,
    describe: DescribeCommand,
) -> Result<(), Failure> {
    let host = hosted::read(store)?;
    let group = hosted_group(options, &host)?;
    if let Some(range) = &options.entries {
        hosted::find_replica(&host, group)?;
        let mut stores = what_is_left(store, &host, group, &mut Vec::new())?;
        return say_entries(&mut stores, range, describe, options.json);
    }

    let one = || {
        let found = hosted::find_replica(&host, group)?;
        let mut corruption = host.damage().map(Corruption::of).into_iter().collect();
        let mut stores = what_is_left(store, &host, group, &mut corruption)?;
        let mut report = look(options, Some(store), &mut stores, corruption)?;
        report.label = Some(found.label);
        let newest = report.snapshots.first().map(|it| &it.last);
        check_snapshot_reaches(
            &store.directory,
            &report.purged,
            newest,
            &mut report.corruption,
        );
        Ok::<_, Failure>(report)
    };

    let count = if options.group.is_some() {
        let report = one()?;
        if options.json {
            say_json(&report)?;
        } else {
            say_text(&report);
        }
        report.corruption.len()
    } else {
        let all = HostReport::of(store, &host, options.verify);
        let all = all.or_fail(|| format!("cannot inspect {}", store.directory.display()))?;
        let count = all.corruption.len();
        let first = all.has_intact_replica(group).then(one).transpose()?;
        match (options.json, first) {
            (true, Some(first)) => say_json(&WithGroups::new(first, all))?,
            (true, None) => say_json(&all)?,
            (false, Some(first)) => say_text(&format_args!("{all}\n\ngroup 0\n{first}")),
            (false, None) => say_text(&all),
        }
        count
    };

    match count {
        0 => Ok(()),
        count => Err(Failure::new(format!(
            "corrupt places: {count}; {}",
            hosted::REPAIR
        ))),
    }
}

/// The id of the group that `--group` selects on a host. It is 0 without that option.
fn hosted_group(options: &InspectOptions, host: &ReadOnlyHostStore) -> Result<GroupId, Failure> {
    let Some(group) = &options.group else {
        return Ok(GroupId::new(0));
    };

    let labels = find_group::labels(host);
    let candidates = labels.iter().map(|(id, label)| Candidate::new(*id, label));
    find_group::only_one(&group.select(candidates), group)
}

/// The stores of a hosted replica, or their intact parts.
fn what_is_left(
    store: &StoreConfig,
    host: &ReadOnlyHostStore,
    group: GroupId,
    corruption: &mut Vec<Corruption>,
) -> Result<ReadOnlyStores, Failure> {
    let stores = match host.open(group) {
        Err(error) if error.is_damage() => {
            corruption.push(Corruption::of(&error));
            Remains::read_group(&store.directory, host, group).and_then(Remains::into_stores)
        }
        opened => opened,
    };
    stores.map_err(|error| hosted::failure(&error))
}

/// Builds the report for one replica. `store` is `None` for the copy of a deleted replica.
fn look(
    options: &InspectOptions,
    store: Option<&StoreConfig>,
    stores: &mut ReadOnlyStores,
    mut corruption: Vec<Corruption>,
) -> Result<Report, Failure> {
    let cannot = || format!("cannot inspect {}", options.directory.display());
    // A corrupt record must not hide the others.
    let identity = note_corruption(stores.record::<Identity>(), &mut corruption).or_fail(cannot)?;
    let vote = note_corruption(stores.record::<HardState>(), &mut corruption).or_fail(cannot)?;
    let moved =
        note_corruption(stores.record::<MigrationMarker>(), &mut corruption).or_fail(cannot)?;
    let snapshots =
        look_at_snapshots(stores, options.verify, progress, &mut corruption).or_fail(cannot)?;

    let watermark = options.directory.join("floor");
    // The watermark of a host says nothing about one group.
    let watermark = if watermark.exists() && store.is_some_and(|it| !it.is_of_host()) {
        note_corruption(WatermarkRecord::read(&watermark).map(Some), &mut corruption)
            .or_fail(cannot)?
    } else {
        None
    };

    let bounds = stores.bounds();
    let scan = scan(stores, progress, &mut corruption).or_fail(cannot)?;
    let newest = snapshots.first().map(|snapshot| snapshot.members.clone());

    Ok(Report {
        directory: options.directory.clone(),
        store: store.map_or("copy", |it| it.name().as_str()),
        label: None,
        whose: identity.map(Owner::of),
        term: vote.map(|vote| vote.term.get()),
        vote: vote.and_then(|vote| vote.vote).map(NodeId::get),
        moved: moved.map(|moved| report::describe_migration(&moved)),
        purged: bounds.purged.into(),
        last: bounds.last.into(),
        watermark: watermark.map(Into::into),
        counts: scan.counts,
        terms: scan.terms,
        membership: scan.membership.or(newest),
        snapshots,
        verified: options.verify,
        corruption,
    })
}
