//! The file `raft-members` in a data directory: the cluster's members and their admin URLs, as this node has last seen them.
//!
//! A node needs them to reach its peers' admin APIs, and to decide whether it may discard corrupt data. The log has the
//! membership too, but no URLs, and cannot be read when it is corrupt. A failure of this file never stops a node: it
//! then uses the configuration.
//!
//! Its first line is `raft-members`, the format version, and the XXH3 of the version and the rest. The rest is JSON.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_admin::server::{KnownMembers, LastMembers};
use raft_base::erased::spawn_blocking;
use raft_core::store::publish;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::checked_file::{self, LoadError};

/// Writes the members that the admin API knows to the file.
pub(super) struct MembersFile {
    pub(super) known: KnownMembers,
    /// `None` if the node stores nothing.
    path: Option<PathBuf>,
    /// It is locked during a write.
    written: Mutex<LastWrite>,
}

struct LastWrite {
    members: LastMembers,
    has_failed: bool,
}

#[derive(Serialize, Deserialize)]
struct Content {
    is_of_host: bool,
    voter_sets: Vec<Vec<u64>>,
    urls: BTreeMap<u64, String>,
}

/// An application may keep its own files in the data directory, so the name has the prefix of the library.
const NAME: &str = "raft-members";
const FORMAT: u64 = 1;
const RETRY_AFTER: Duration = Duration::from_secs(5);

impl MembersFile {
    /// Reads the file in `directory`, if the node has one. Writes nothing. Blocks.
    pub(super) fn open(directory: Option<&Path>) -> Arc<Self> {
        let path = directory.map(|directory| directory.join(NAME));
        let members = path.as_deref().map(load_or_warn).unwrap_or_default();

        Arc::new(Self {
            known: KnownMembers::new(members.clone()),
            path,
            written: Mutex::new(LastWrite {
                members,
                has_failed: false,
            }),
        })
    }

    /// Saves the members after each change. Never ends. The node must hold the lock of the data directory.
    pub(super) async fn keep_saved(self: &Arc<Self>) {
        let mut changes = self.known.subscribe();
        loop {
            if self.save().await {
                // This file holds a sender, so the channel stays open.
                let _ = changes.changed().await;
            } else {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Writes the members durably, if they have changed. Returns whether the file is current.
    pub(super) async fn save(self: &Arc<Self>) -> bool {
        let file = Arc::clone(self);
        spawn_blocking(move || file.save_now())
            .await
            .unwrap_or(false)
    }

    fn save_now(&self) -> bool {
        let mut written = self.written.lock();
        let members = self.known.borrow().clone();
        let Some(path) = self.path.as_ref().filter(|_| members != written.members) else {
            return true;
        };

        let result = write(path, &members);
        match &result {
            Ok(()) => written.members = members,
            Err(_) if written.has_failed => {}
            Err(error) => tracing::warn!(%error, "cannot write {}: retrying", path.display()),
        }
        written.has_failed = result.is_err();
        result.is_ok()
    }
}

/// The members in the file of `directory`. `None` if it has none that can be read. Blocks.
pub(super) fn stored_members(directory: &Path) -> Option<LastMembers> {
    load(&directory.join(NAME)).ok().flatten()
}

fn load_or_warn(path: &Path) -> LastMembers {
    let fault = match load(path) {
        Ok(members) => return members.unwrap_or_default(),
        Err(LoadError::Io(error)) => format!("cannot be read ({error})"),
        Err(LoadError::Corrupt) => "is corrupt".to_owned(),
        Err(LoadError::NewerFormat(format)) => {
            format!("has format {format}, which a later release has written")
        }
    };
    tracing::warn!(
        "{} {fault}: replacing it, and using the addresses in the configuration meanwhile",
        path.display()
    );
    LastMembers::default()
}

fn load(path: &Path) -> Result<Option<LastMembers>, LoadError> {
    let bytes = checked_file::read(path)?;
    bytes.as_deref().map(decode).transpose()
}

fn write(path: &Path, members: &LastMembers) -> io::Result<()> {
    let aside = path.with_extension("new");
    match fs::write(&aside, encode(members)?) {
        Ok(()) => publish(&aside, path).map_err(io::Error::other),
        // A store of the application may use no data directory.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

fn encode(members: &LastMembers) -> io::Result<Vec<u8>> {
    let content = Content {
        is_of_host: members.is_of_host,
        voter_sets: members.voter_sets.clone(),
        urls: members.urls.clone(),
    };
    let json = serde_json::to_vec(&content)?;
    Ok(checked_file::encode(NAME, FORMAT, &json))
}

fn decode(bytes: &[u8]) -> Result<LastMembers, LoadError> {
    let json = checked_file::decode(NAME, FORMAT, bytes)?;
    let content: Content = serde_json::from_slice(json).map_err(|_| LoadError::Corrupt)?;

    let mut members = LastMembers::default();
    members.is_of_host = content.is_of_host;
    members.voter_sets = content.voter_sets;
    members.urls = content.urls;
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Data directories hold such files, so never change this one.
    const FORMAT_1: &str = "raft-members 1 c0c1b1b6c49c84ff\n\
        {\"is_of_host\":false,\"voter_sets\":[[1,2],[1,2,3]],\"urls\":{\"2\":\"http://b:8001/raft\"}}";

    fn sample() -> LastMembers {
        let mut members = LastMembers::default();
        members.voter_sets = vec![vec![1, 2], vec![1, 2, 3]];
        members.urls = [(2, "http://b:8001/raft".to_owned())].into();
        members
    }

    #[test]
    fn the_first_format_is_pinned() {
        assert_eq!(
            String::from_utf8(encode(&sample()).unwrap()).unwrap(),
            FORMAT_1
        );
        assert_eq!(decode(FORMAT_1.as_bytes()).unwrap(), sample());
    }

    #[test]
    fn a_file_that_is_corrupt_or_newer_counts_as_missing_and_is_replaced() {
        let corrupt = FORMAT_1.replace("[1,2]", "[1,7]").into_bytes();
        let newer = checked_file::encode(NAME, 2, b"[]");
        assert!(matches!(decode(&corrupt), Err(LoadError::Corrupt)));
        assert!(matches!(decode(&newer), Err(LoadError::NewerFormat(2))));

        for bytes in [corrupt, newer] {
            let place = tempfile::tempdir().unwrap();
            fs::write(place.path().join(NAME), bytes).unwrap();
            assert_eq!(stored_members(place.path()), None);

            let file = MembersFile::open(Some(place.path()));
            file.known.send_replace(sample());
            assert!(file.save_now());
            assert_eq!(stored_members(place.path()), Some(sample()));
        }
    }

    #[test]
    fn a_write_that_has_failed_is_repeated() {
        let place = tempfile::tempdir().unwrap();
        let obstacle = place.path().join("raft-members.new");
        fs::create_dir(&obstacle).unwrap();

        let file = MembersFile::open(Some(place.path()));
        file.known.send_replace(sample());
        assert!(!file.save_now());

        fs::remove_dir(&obstacle).unwrap();
        assert!(file.save_now());
        assert_eq!(stored_members(place.path()), Some(sample()));
    }
}
