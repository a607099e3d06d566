//! Moves the files of a corrupt state machine aside, so that it opens empty.
//!
//! The next start restores the node's own snapshot and replays its log. If those lack the state, as behind a placeholder,
//! that start reports corrupt stores, and the node gets its data from the others.

use std::fs;
use std::path::{Path, PathBuf};

use raft_admin::failure::{Failure, OrFail};
use raft_core::internal::names_for_damaged;
use raft_core::store::sync_directory;

/// Renames each of `paths` that exists, durably. `stores` is the directory of the node's log, which must stay.
pub(super) fn move_aside(paths: &[PathBuf], stores: &Path) -> Result<(), Failure> {
    let stores = stores.canonicalize().unwrap_or_else(|_| stores.to_owned());
    let existing: Vec<PathBuf> = paths
        .iter()
        .filter_map(|it| it.canonicalize().ok())
        .collect();
    if existing.is_empty() || existing.iter().any(|path| stores.starts_with(path)) {
        return Err(Failure::new(
            "the state machine names no files of its own: move the node's data aside, and start it again",
        ));
    }
    let is_free = |suffix: &String| {
        existing
            .iter()
            .all(|path| !with_suffix(path, suffix).exists())
    };
    let suffix = names_for_damaged().find(is_free).ok_or_else(|| {
        Failure::new("its state was corrupt too often: check the disk, and remove the copies named *.damaged-N")
    })?;
    for path in &existing {
        let aside = with_suffix(path, &suffix);
        let cannot = || format!("cannot rename {} to {}", path.display(), aside.display());
        fs::rename(path, &aside).or_fail(cannot)?;
        path.parent()
            .map_or(Ok(()), sync_directory)
            .or_fail(cannot)?;
    }
    Ok(())
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_moved_aside_three_times_and_never_with_the_log() {
        let place = tempfile::tempdir().unwrap();
        let stores = place.path();
        let paths = ["state.db", "state.db-wal"].map(|name| stores.join(name));
        assert!(move_aside(&paths, stores).is_err());
        assert!(move_aside(&[stores.to_owned()], stores).is_err());
        for number in 1..=4 {
            fs::write(&paths[0], [number]).unwrap();
            assert_eq!(move_aside(&paths, stores).is_ok(), number <= 3);
        }
        assert_eq!(fs::read(stores.join("state.db.damaged-1")).unwrap(), [1]);
        assert_eq!(fs::read(&paths[0]).unwrap(), [4]);
    }
}
