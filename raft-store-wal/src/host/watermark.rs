//! Reads a host's watermark. A host always has one, so a missing file is corruption.

use raft_core::store::{StoreError, WatermarkRecord};
use raft_storage_common::{Paths, exists};

pub(super) fn read_watermark(paths: &Paths) -> Result<WatermarkRecord, StoreError> {
    if exists(&paths.watermark)? {
        return WatermarkRecord::read(&paths.watermark);
    }
    let place = paths.watermark.display().to_string();
    Err(StoreError::damaged(
        place,
        "the watermark",
        &"the file is missing",
    ))
}
