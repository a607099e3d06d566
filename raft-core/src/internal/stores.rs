//! Locks, formats, reserves and salvage, for this project's stores and for the tools that open a
//! data directory.

use crate::id::GroupId;
use crate::store::{LogBounds, StoreError};

pub use crate::host::catalog::LOST_RECORD;
pub use crate::host::recovered_record::recovered_record;
pub use crate::migrate::replica::{
    SaveFn, copy_replica, copy_replica_with_progress, stage_replica, verify_replica,
};
pub use crate::recover::scan::{read_what_is_left, scan_files};
pub use crate::remedy::without_remedy;
pub use crate::store::directory_per_group::replace_corrupt_records;
pub use crate::store::error::unreadable_as_invalid;
pub use crate::store::file_snapshot::open_inner_snapshots;
pub use crate::store::read_only_host::with_salvage;
pub use crate::store::rebuild::{
    former_incarnations, move_unsound_snapshots, name_for_damaged, names_for_damaged,
};
pub use crate::store::salvage::{Salvage, note_unnamed_loss, unless_corrupt, unnamed_loss};
pub use crate::store::support::directory::private_directory;
pub use crate::store::support::directory_format::{
    MIGRATED_FILE, UNFINISHED_FILE, host_format_files, record_format,
};
pub use crate::store::support::folders::moves::{
    create_on_disk_of, discard_staged, finish_moves, move_files, move_folder, publish_folder,
    stage_on_own_disk,
};
pub use crate::store::support::folders::space::least_free_bytes;
pub use crate::store::support::folders::{
    beside, content_of, holds_data, is_of_disk, is_pinned, remove_content, remove_folder,
};
pub use crate::store::support::fsync_count::{FsyncCount, note_fsync};
pub use crate::store::support::lock::{lock_host_directory, share_host_directory};
pub use crate::store::support::names::{ENGINE_PREFIX, MAIN_FILES, is_store_folder, store_of};
pub use crate::store::support::other_store::{has_foreign_store, reject_any_other_store};
pub use crate::store::support::paths::{exists, names_in, place, remove_directory, rename};
pub use crate::store::support::reserve::{LackOfSpace, WriteSize, is_reserve_in_use, with_reserve};

/// Appends the bytes of [`encode_log`](crate::store::records::encode_log), without allocating.
pub fn put_log_record(out: &mut Vec<u8>, group: GroupId, bounds: LogBounds) {
    crate::store::records::put_log(out, group, bounds);
}

/// Appends the checksum that all [records](crate::store::records) have.
pub fn seal_record(name: &str, value: Vec<u8>) -> Vec<u8> {
    crate::store::records::seal(name, value)
}

/// Verifies and removes the checksum of [`seal_record`].
///
/// # Errors
/// [`StoreError::Damaged`].
pub fn unseal_record<'a>(
    place: &str,
    name: &str,
    sealed: &'a [u8],
) -> Result<&'a [u8], StoreError> {
    crate::store::records::unseal(place, name, sealed)
}

/// One of the encoded stable records of a group, without copying the others.
///
/// # Errors
/// [`StoreError::Damaged`].
pub fn stable_value<'a>(
    place: &str,
    group: GroupId,
    sealed: &'a [u8],
    key: crate::store::StableKey,
) -> Result<Option<&'a [u8]>, StoreError> {
    let values = crate::store::records::stable_values(place, group, sealed)?;
    Ok(values.get(key.name()).copied())
}
