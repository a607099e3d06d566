//! Tests the real write-ahead log (WAL) with the writes of a simulated run, on a device with
//! faults.
//!
//! The checkers and the faults need the simulated disks, so the WAL does not replace them: every
//! commit goes to both. If it fails in the WAL, the WAL is reopened and must have each group's part
//! completely or not at all. The simulated disks then follow it.
//!
//! A *commit* here is a batch of writes with one fsync, not a Raft commit.

mod contents;
mod creations;
mod device;
mod opened;

use std::fs;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use raft_core::id::{GroupId, NodeId};
use raft_core::internal::sim::make_scratch;
use raft_core::internal::stores::unnamed_loss;
use raft_core::store::StoreError;
use raft_core::units::ByteSize;
use raft_store_wal::WalConfig;
use raft_store_wal::simulated::on_device;
use tempfile::TempDir;

use self::contents::Contents;
use self::creations::Creations;
use self::device::{Hazards, SimDevice};
use self::opened::{Opened, Replicas};
use crate::check::{Broken, CheckResult, broken};
use crate::node::disk::Disk;
use crate::rng::{Chance, Stream};

pub(crate) struct Wal {
    opened: Option<Opened>,
    is_host: bool,
    /// The data that the WAL must have.
    durable: Replicas,
    creations: Creations,
    config: WalConfig,
    device: Arc<SimDevice>,
    /// The size of the device, in bytes. An operator enlarges it when a commit has found it full.
    size: u64,
    commits: u64,
    chance: Chance,
    /// The names of the rare situations that have occurred, until the cluster takes them for its
    /// report.
    pub(crate) counts: Vec<&'static str>,
    path: PathBuf,
    _scratch: TempDir,
}

/// The effect of one commit on the simulated disks of the groups that have taken part.
pub(crate) struct Commit {
    pub(crate) before: Vec<(GroupId, Disk)>,
    pub(crate) after: Vec<(GroupId, Disk)>,
    pub(crate) is_host: bool,
    /// Whether a fault cuts the power during the commit.
    pub(crate) is_cut: bool,
}

/// A commit that has failed, so that the process must stop.
pub(crate) struct Failure {
    pub(crate) error: StoreError,
    /// The groups for which the commit has had no effect.
    pub(crate) undone: Vec<GroupId>,
}

const KEEPS: &str = "the WAL keeps every commit, and a failed one wholly or not at all";
const REPORTS: &str = "the WAL reports a flipped bit that changes its data";
const WORKS: &str = "the WAL fails only with its device";

/// Each commit takes 4 KiB and several system calls, so a longer run continues without the WAL.
const COMMITS_MAX: u64 = 400;
/// The power fails during one commit in this many, besides the crashes of the plan.
const ONE_CUT_IN: u64 = 50;
/// One commit in this many finds the device full although its file has room.
const ONE_REJECTED_OVERWRITE_IN: u64 = 100;

impl Wal {
    pub(crate) fn new(seed: u64, server: NodeId) -> Result<Self, Broken> {
        let mut chance = Chance::numbered(seed, Stream::Wal, server.get());
        let scratch = make_scratch(TempDir::new_in).map_err(failed)?;
        let path = scratch.path().join("data");
        let device = SimDevice::new(path.join("raft.wal"), chance.split());
        let segment = 16 << 10 << chance.below(3);
        let spares = *chance.pick(&[0, 1, 31]).unwrap_or(&0);
        Ok(Self {
            opened: None,
            is_host: false,
            durable: Replicas::new(),
            creations: Creations::default(),
            config: WalConfig {
                segment: ByteSize(segment),
                spare_segments: NonZeroUsize::MIN.saturating_add(spares),
            },
            device: Arc::new(device),
            size: 2 * segment + 4096 * chance.below(64),
            commits: 0,
            chance,
            counts: Vec::new(),
            path,
            _scratch: scratch,
        })
    }

    pub(crate) fn takes_commits(&self) -> bool {
        self.commits < COMMITS_MAX
    }

    pub(crate) fn commit(&mut self, commit: &Commit) -> Result<Option<Failure>, Broken> {
        self.commits += 1;
        on_device(self.device.clone(), || {
            self.catch_up(contents_of(&commit.before)?, commit.is_host)?;
            self.attempt(contents_of(&commit.after)?, commit.is_cut)
        })
    }

    /// Writes what has happened to the disks since the last commit: snapshots, starts, and faults.
    fn catch_up(&mut self, mut changed: Replicas, is_host: bool) -> CheckResult {
        self.device.set(Hazards::default());
        let follows = |(group, new): (_, &Contents)| {
            self.durable
                .get(group)
                .is_none_or(|old| new.can_follow(old))
        };
        let continues = self.opened.is_some() && changed.iter().all(follows);
        let was_host = std::mem::replace(&mut self.is_host, is_host);
        if !continues || (was_host && !is_host) {
            self.durable
                .retain(|group, _| is_host && !changed.contains_key(group));
            changed.append(&mut self.durable);
            self.opened = None;
            if self.path.exists() {
                fs::remove_dir_all(&self.path).map_err(failed)?;
            }
            return self.copy(&changed).map_err(failed);
        }
        if is_host && !was_host {
            self.counts.push("WALs adopted by hosts");
            let found = self.reopen().map_err(failed)?;
            self.compare(&found, KEEPS)?;
        }
        self.write(&changed).map_err(failed)
    }

    /// Fills a new WAL as `raftctl migrate` does, so that each group of a host appears in two commits.
    fn copy(&mut self, replicas: &Replicas) -> Result<(), StoreError> {
        self.reopen()?;
        self.write(replicas)?;
        self.opened.as_mut().map_or(Ok(()), Opened::repeat_catalog)
    }

    fn attempt(&mut self, changed: Replicas, is_cut: bool) -> Result<Option<Failure>, Broken> {
        let size = Some(self.size);
        let is_cut = is_cut || self.chance.below(ONE_CUT_IN) == 0;
        let writes_left = is_cut.then(|| self.chance.below(4) / 3);
        let rejects_overwrite = self.chance.below(ONE_REJECTED_OVERWRITE_IN) == 0;
        self.device.set(Hazards {
            size,
            writes_left,
            rejects_overwrite,
        });

        let written = self.write(&changed);
        self.device.allow_overwrites();
        let error = match written {
            Err(error) if error.is_disk_full() => {
                self.counts.push("full WALs");
                self.size += self.config.segment.0 << self.chance.below(4);
                error
            }
            written => match written.and_then(|()| self.reclaim()) {
                Ok(()) => return Ok(None),
                Err(error) if self.device.has_power() => return Err(failed(error)),
                Err(error) => {
                    self.counts.push("torn WAL writes");
                    error
                }
            },
        };

        // The WAL must reopen on the device at its old size, before the operator has enlarged it.
        self.device.set(Hazards {
            size,
            ..Hazards::default()
        });
        let found = self.reopen().map_err(failed)?;
        let mut undone = Vec::new();
        for (group, new) in changed {
            match found.get(&group) == Some(&new) {
                true => self.keep(group, new),
                false => undone.push(group),
            }
        }
        self.compare(&found, KEEPS)?;

        if self.chance.below(3) == 0 {
            self.flip_bit()?;
        }
        Ok(Some(Failure { error, undone }))
    }

    fn write(&mut self, changed: &Replicas) -> Result<(), StoreError> {
        if let Some(opened) = &mut self.opened {
            opened.write(&self.durable, changed)?;
        }
        for (group, new) in changed {
            self.keep(*group, new.clone());
        }
        Ok(())
    }

    fn keep(&mut self, group: GroupId, new: Contents) {
        self.creations.record(group, self.durable.get(&group), &new);
        self.durable.insert(group, new);
    }

    /// Now and then lets a host give space back. That must not fail for lack of space.
    fn reclaim(&mut self) -> Result<(), StoreError> {
        match &mut self.opened {
            Some(opened) if self.chance.below(8) == 0 => opened.reclaim(),
            _ => Ok(()),
        }
    }

    fn reopen(&mut self) -> Result<Replicas, StoreError> {
        self.opened = None;
        let opened = Opened::open(&self.path, &self.config, self.is_host)?;
        self.opened.insert(opened).read()
    }

    /// Flips a bit in the WAL, and checks that reopening it returns the right data or reports the
    /// loss. The next commit begins a new WAL with the intact data, because only the plan's faults
    /// know how much the groups can afford to lose.
    fn flip_bit(&mut self) -> CheckResult {
        self.opened = None;
        self.device.set(Hazards::default());
        self.device.flip_bit().map_err(failed)?;
        let found = self.reopen();
        self.opened = None;
        match found {
            Ok(found) => return self.compare(&found, REPORTS),
            Err(error) if error.is_damage() => self.counts.push("corrupt WALs"),
            Err(error) => return Err(failed(error)),
        }

        if !self.is_host {
            return Ok(());
        }
        let rebuilt = Opened::rebuild_host(&self.path, &self.config);
        let mut found = rebuilt
            .and_then(|mut opened| opened.read())
            .map_err(failed)?;

        let may_lack_groups = unnamed_loss(&self.path).is_some();
        found.retain(|group, contents| self.durable.contains_key(group) || !contents.is_rebuilt());
        for (group, expected) in &self.durable {
            let is_uncreated = self.creations.is_undone(*group, found.get(group));
            let is_reported = found
                .get(group)
                .map_or(may_lack_groups, Contents::is_rebuilt);
            let is_deleted_again = expected.is_tombstone(*group)
                && found
                    .get(group)
                    .is_some_and(|contents| contents.is_being_deleted(*group));
            if is_uncreated || is_reported || is_deleted_again {
                found.insert(*group, expected.clone());
            }
        }
        self.compare(&found, REPORTS)
    }

    fn compare(&self, found: &Replicas, property: &'static str) -> CheckResult {
        let empty = Contents::default();
        for group in self.durable.keys().chain(found.keys()) {
            let expected = self.durable.get(group).unwrap_or(&empty);
            let found = found.get(group).unwrap_or(&empty);
            if found != expected {
                return broken(
                    property,
                    format!("group {group} has {found:?} in place of {expected:?}"),
                );
            }
        }
        Ok(())
    }
}

fn contents_of(disks: &[(GroupId, Disk)]) -> Result<Replicas, Broken> {
    let each = disks
        .iter()
        .map(|(group, disk)| Ok((*group, Contents::of(disk.durable()).map_err(failed)?)));
    each.collect()
}

fn failed(error: impl std::error::Error) -> Broken {
    Broken {
        property: WORKS,
        detail: error.to_string(),
    }
}
