//! [`HostStore`], the trait of a store that all groups of a host share.

use std::path::PathBuf;

use bytes::Bytes;

use super::error::StoreError;
use super::space::SpaceUse;
use super::stores::Stores;
use crate::id::GroupId;

/// Stores every group of a [`Host`](crate::host::Host), and makes the writes of all of them durable
/// together (group commit).
///
/// **Thread.** One thread owns the store and makes every call. Every call may block, unless
/// [`HostStore::may_block`] says otherwise. The [`Stores`] of a group keep their own contracts: the
/// calls that are durable on return stay so, also on other threads.
///
/// **Durability.** When [`HostStore::commit`] returns, every earlier `put` and `erase` is durable,
/// and so is everything that a group has [staged](super::LogStore::stage). Nothing is promised
/// before.
///
/// **Order.** After a crash, each group has the effect of some prefix of its calls: `put`, `erase`,
/// and the calls on its log and its stable store, in the order in which they were made. Groups are
/// independent of each other.
///
/// **Errors.** An error of `open` or of a group's stores stops that replica. Any other error stops
/// the host.
pub trait HostStore: Send + 'static {
    /// Returns the *catalog*: the latest record that was [put](HostStore::put) for each group, in
    /// any order. A group with data and without a record, such as one that a lone node has written,
    /// is listed with an empty record. Called once, before any other method.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] for a corrupt record; its group is never left out.
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError>;

    /// Replaces the catalog record of a group, in which the host keeps such facts as its label. To
    /// the store it is opaque bytes: at least one, usually about a hundred, and at most 1 MiB.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError>;

    /// Opens the stores of a group that has a record. They are empty if the group is new or was
    /// erased. For many groups to be cheap, this should need no fsync, directory or file
    /// descriptor.
    ///
    /// The caller has dropped the group's earlier stores, log readers and snapshot sinks, and has
    /// staged all their writes. A snapshot's reader may still exist.
    ///
    /// # Errors
    /// [`StoreError`] if this group cannot be opened.
    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError>;

    /// Removes the log, the stable records and the snapshots of a group. Its record stays. Does
    /// nothing if there are none. The caller has dropped the group's stores, as for
    /// [`HostStore::open`].
    ///
    /// A crash may leave a part of the data, but only if every earlier `put` of the group is
    /// durable. The caller then erases the group again before it opens it.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    fn erase(&mut self, group: GroupId) -> Result<(), StoreError>;

    /// Makes every earlier `put`, `erase` and staged write durable. Readers see the staged entries
    /// from then on.
    ///
    /// # Errors
    /// [`StoreError::Io`]. The host stops, and never retries a failed commit: see
    /// [`LogStore::sync`](super::LogStore::sync).
    #[doc(alias = "fsync")]
    fn commit(&mut self) -> Result<(), StoreError>;

    /// The groups whose entries keep the store from shrinking, if the logs of all groups take more
    /// than `log_bytes_max` bytes. The host takes snapshots of them, and purges their logs. Called
    /// after a commit, once for every few MiB that were written, and before [`HostStore::reclaim`].
    /// By default there are none: the host then counts the size of the entries, and chooses the
    /// groups with the longest logs.
    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        let _ = log_bytes_max;
        Vec::new()
    }

    /// Frees the disk space of purged entries, if commits do not do that by themselves. Returns
    /// whether more such work is left. The host then calls it again after its next commit, even if
    /// no write is waiting. Keep each call short, because the writes of all groups wait for it. It
    /// must change no group's data, even if a crash interrupts it.
    ///
    /// The host begins these calls a second after its start and after heavy writes, and every few
    /// seconds while the disk is full or the logs exceed their limit. So a call with nothing to
    /// gain should be cheap. By default it does nothing.
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails, which stops the host. If there is no room for the work,
    /// return `Ok(false)`.
    fn reclaim(&mut self, space: SpaceUse) -> Result<bool, StoreError> {
        let _ = space;
        Ok(false)
    }

    /// Whether the host may delete a replica whose data is corrupt, such as its only snapshot, so
    /// that the group's leader creates it again. The host does that only while the group has a
    /// leader, and at most three times for a group until it restarts. By default the replica stays
    /// stopped until [`Host::discard`](crate::host::Host::discard) is called.
    fn may_repair(&self) -> bool {
        false
    }

    /// The directory that holds the data, whose disk the host watches
    /// ([`disk_reserve`](crate::config::Config::disk_reserve)). `None` if the data is not on a
    /// disk.
    fn directory(&self) -> Option<PathBuf> {
        None
    }

    /// Returns a function that measures the store's free space, if that is not the free space of
    /// its [directory](HostStore::directory)'s disk, as
    /// [`SnapshotStore::free_bytes`](super::SnapshotStore::free_bytes) does for a lone node. Called
    /// once, at the start. By default there is no meter, and the host measures that disk.
    fn space_meter(&self) -> Option<SpaceMeter> {
        None
    }

    /// Whether any call may block on a device, including those on a group's log and stable store.
    /// If not, the host makes them on its event loop.
    fn may_block(&self) -> bool {
        true
    }
}

/// For a store that is chosen at run time.
#[warn(clippy::missing_trait_methods)]
impl HostStore for Box<dyn HostStore> {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        (**self).catalog()
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        (**self).put(group, record)
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        (**self).open(group)
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        (**self).erase(group)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        (**self).commit()
    }

    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        (**self).oldest_groups(log_bytes_max)
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<bool, StoreError> {
        (**self).reclaim(space)
    }

    fn may_repair(&self) -> bool {
        (**self).may_repair()
    }

    fn directory(&self) -> Option<PathBuf> {
        (**self).directory()
    }

    fn space_meter(&self) -> Option<SpaceMeter> {
        (**self).space_meter()
    }

    fn may_block(&self) -> bool {
        (**self).may_block()
    }
}

/// Returns the number of bytes that a [`HostStore`] can still take. The host calls it at least once
/// a second while it has a [reserve](crate::config::Config::disk_reserve), on a thread that may
/// block. After an error it keeps the last result. If the first call fails, it does not watch the
/// space.
pub type SpaceMeter = Box<dyn Fn() -> Result<u64, StoreError> + Send>;
