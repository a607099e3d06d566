//! Reads the snapshots of one group, whether they are records of the log or files.

use std::cmp::Reverse;
use std::io::Cursor;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::id::{GroupId, LogId};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{SnapshotRead, SnapshotStore, StoreError};

use super::files::Files;
use super::frames::decode_snapshot;

/// Has the reading methods of a [`SnapshotStore`].
pub(super) struct SnapshotView<'a> {
    pub(super) log: &'a Files,
    pub(super) group: GroupId,
    /// The snapshots that are files, if the group has a directory.
    pub(super) large: Option<Arc<dyn SnapshotStore>>,
}

impl SnapshotView<'_> {
    pub(super) fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        let (mut found, _) = self.describe_small()?;
        if let Some(large) = &self.large {
            found.extend(large.list()?);
        }
        found.sort_by_key(|meta| Reverse((meta.id().index, meta.id().term)));
        // A crash may leave the same snapshot both in the log and as a file. The one in the log
        // wins.
        found.dedup_by_key(|meta| meta.id());
        Ok(found)
    }

    pub(super) fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        let (_, mut found) = self.describe_small()?;
        if let Some(large) = &self.large {
            found.extend(large.damaged()?);
        }
        Ok(found)
    }

    pub(super) fn open(
        &self,
        last: LogId,
    ) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        if let Some((meta, data)) = self.small(last)? {
            return Ok((meta, Box::new(Cursor::new(data))));
        }
        match &self.large {
            Some(large) => large.open(last),
            None => Err(StoreError::Misuse {
                place: self.log.place.clone(),
                detail: format!("there is no snapshot {last} of group {}", self.group),
            }),
        }
    }

    /// A snapshot in the log.
    fn small(&self, id: LogId) -> Result<Option<(SnapshotMeta, Bytes)>, StoreError> {
        let Some(record) = self.log.snapshot(self.group, id)? else {
            return Ok(None);
        };
        let (meta, data) = decode_snapshot(&record).ok_or_else(|| {
            let what = format!("snapshot {id} of group {}", self.group);
            StoreError::damaged(
                &self.log.place,
                what,
                &"its description does not fit its data",
            )
        })?;
        Ok(Some((meta, record.slice_ref(data))))
    }

    /// The descriptions of the intact snapshots in the log, and the errors of the corrupt ones.
    fn describe_small(&self) -> Result<(Vec<SnapshotMeta>, Vec<StoreError>), StoreError> {
        let (mut intact, mut corrupt) = (Vec::new(), Vec::new());
        let mut ids: Vec<LogId> = self.log.look(self.group, |state| {
            state.snapshots.iter().map(|(id, _)| *id).collect()
        });
        ids.sort_by_key(|id| Reverse((id.index, id.term)));
        for id in ids {
            match self.small(id) {
                Err(error) if error.is_damage() => corrupt.push(error),
                read => intact.extend(read?.map(|(meta, _)| meta)),
            }
        }
        Ok((intact, corrupt))
    }
}
