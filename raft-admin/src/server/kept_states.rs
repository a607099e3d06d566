//! The folder in a node's data directory for last backups that could not be written to the
//! destination, and their expiry.
//!
//! It has the layout of a destination, so `raftctl restore` can read it.

use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;
use std::{fs, io};

use raft_core::host::HostLimits;
use raft_core::internal::cluster::{HostLayer, data_directory};
use tokio::time::sleep;

use super::state::Admin;
use crate::api::now;
use crate::backup::name::rfc3339;
use crate::erased::spawn_blocking;
use crate::replicas::Replicas;

const FOLDER: &str = "last-backups";
const EXPIRY_PAUSE: Duration = Duration::from_secs(3_600);

/// `None` if the node keeps no data on a disk.
pub(super) fn folder(replicas: &Replicas) -> Option<PathBuf> {
    let data = match replicas {
        Replicas::Lone(node) => data_directory(node),
        Replicas::Hosted(host) => HostLayer::new(host.clone()).data_directory(),
    };
    Some(data?.join(FOLDER))
}

/// When a file that is written now will expire, in RFC 3339.
pub(super) fn expiry(replicas: &Replicas) -> String {
    rfc3339((now() / 1000).saturating_add(age_max(replicas).as_secs()))
}

/// How long a file is kept: as long as a replica that is set aside.
fn age_max(replicas: &Replicas) -> Duration {
    match replicas {
        Replicas::Lone(_) => HostLimits::default().set_aside_age_max,
        Replicas::Hosted(host) => host.limits().set_aside_age_max,
    }
}

/// Erases expired files, so that deleted groups neither fill the disk nor stay on it permanently.
/// Runs until the API is dropped.
pub(super) async fn expire(admin: Weak<Admin>) {
    while let Some(admin) = admin.upgrade() {
        let found = folder(&admin.replicas);
        let age_max = age_max(&admin.replicas);
        drop(admin);

        if let Some(folder) = found {
            let erase = move || match erase_older(&folder, age_max) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(folder = %folder.display(), %error, "failed to erase an expired last backup");
                }
                Ok(()) | Err(_) => {}
            };
            if spawn_blocking(erase).await.is_err() {
                return;
            }
        }
        sleep(EXPIRY_PAUSE).await;
    }
}

fn erase_older(folder: &Path, age_max: Duration) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let is_expired = metadata
            .modified()?
            .elapsed()
            .is_ok_and(|age| age > age_max);

        if metadata.is_dir() {
            erase_older(&entry.path(), age_max)?;
            if is_expired {
                // Fails while the folder has a file.
                let _ = fs::remove_dir(entry.path());
            }
        } else if is_expired {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn only_the_files_that_have_expired_are_erased() {
        const DAY: Duration = Duration::from_secs(24 * 3_600);

        let place = tempfile::tempdir().unwrap();
        let files = [("g7/old", 8), ("replaced/g7/old", 8), ("g7/recent", 6)];
        for (name, days) in files {
            let path = place.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let file = File::create(path).unwrap();
            let now = file.metadata().unwrap().modified().unwrap();
            file.set_modified(now - days * DAY).unwrap();
        }

        erase_older(place.path(), 7 * DAY).unwrap();
        let left = files.map(|(name, _)| place.path().join(name).exists());
        assert_eq!(left, [false, false, true]);
    }
}
