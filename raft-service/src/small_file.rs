//! Writes a small file of the data directory, without which a node still runs.

use std::fs;
use std::path::Path;

use raft_admin::failure::OrFail as _;
use raft_core::store::publish;

/// Replaces the file atomically and durably, unless it has this content. Only logs a failure. Blocks.
pub(crate) fn save(path: &Path, content: &[u8]) {
    if fs::read(path).is_ok_and(|stored| stored == content) {
        return;
    }

    let cannot = || format!("cannot write {}", path.display());
    let aside = path.with_extension("new");
    let saved = fs::write(&aside, content)
        .or_fail(cannot)
        .and_then(|()| publish(&aside, path).or_fail(cannot));

    if let Err(failure) = saved {
        tracing::warn!("{failure}; the next start tries again");
    }
}
