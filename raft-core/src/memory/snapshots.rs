//! Snapshots in memory.

use std::cmp::Reverse;
use std::io::{self, Cursor, Write};

use super::disk::{Handle, Partial};
use super::log_image::PLACE;
use crate::id::{LogId, LogIndex};
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};

/// Implements [`SnapshotStore`] on the shared disk.
pub(super) struct MemorySnapshots(pub(super) Handle);

/// Collects one snapshot.
struct MemorySink {
    handle: Handle,
    header: SnapshotHeader,
    data: Vec<u8>,
}

/// One attempt to receive a snapshot. The data that has arrived are on the disk.
struct MemoryReceiver {
    handle: Handle,
    attempt: u64,
    kept: ContentDigest,
}

impl SnapshotStore for MemorySnapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        let disk = self.0.read()?;
        let mut found = Vec::from_iter(disk.snapshots.values().map(|(meta, _)| meta.clone()));
        found.sort_by_key(|meta| Reverse((meta.id().index, meta.id().term)));
        Ok(found)
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        drop(self.0.write("create a snapshot")?);
        Ok(Box::new(MemorySink {
            handle: self.0.clone(),
            header: header.clone(),
            data: Vec::new(),
        }))
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let mut disk = self.0.write("receive a snapshot")?;
        disk.attempts += 1;
        let attempt = disk.attempts;
        let arrived = disk.partial.take().filter(|partial| partial.meta == *meta);
        let data = arrived.map(|partial| partial.data).unwrap_or_default();
        let mut kept = ContentDigest::NOTHING;
        kept.add(&data);
        disk.partial = Some(Partial {
            meta: meta.clone(),
            data,
            attempt,
        });
        Ok(Box::new(MemoryReceiver {
            handle: self.0.clone(),
            attempt,
            kept,
        }))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let disk = self.0.read()?;
        let Some((meta, data)) = disk.snapshots.get(&last) else {
            let detail = format!("there is no snapshot {last}");
            return Err(StoreError::misuse(PLACE, &detail));
        };
        Ok((meta.clone(), Box::new(Cursor::new(data.clone()))))
    }

    fn remove_snapshot(&self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        self.0
            .write("remove a snapshot")?
            .snapshots
            .remove(&meta.id());
        Ok(())
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        let mut listed = self.list()?;
        listed.retain(|meta| meta.id().index <= through);
        let mut disk = self.0.write("remove snapshots")?;
        for meta in listed.iter().skip(keep.max(1)) {
            disk.snapshots.remove(&meta.id());
        }
        Ok(())
    }
}

impl Write for MemorySink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.data.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSink for MemorySink {
    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let meta = SnapshotMeta {
            header: self.header,
            size: self.data.len() as u64,
            checksum: crc32c::crc32c(&self.data),
        };
        let mut disk = self.handle.write("finish a snapshot")?;
        disk.keep(&meta, self.data);
        Ok(meta)
    }

    fn discard(self: Box<Self>) {}
}

impl MemoryReceiver {
    /// Takes the data that has arrived, if this is still the current attempt.
    fn take(&self, operation: &'static str) -> Result<Partial, StoreError> {
        let mut disk = self.handle.write(operation)?;
        let own = |partial: &mut Partial| partial.attempt == self.attempt;
        let taken = disk.partial.take_if(own);
        taken.ok_or_else(|| StoreError::io(PLACE, operation)(taken_over()))
    }
}

impl Write for MemoryReceiver {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let disk = self.handle.write("write a snapshot");
        let mut disk = disk.map_err(io::Error::other)?;
        match &mut disk.partial {
            Some(partial) if partial.attempt == self.attempt => partial.data.write(bytes),
            Some(_) | None => Err(taken_over()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSink for MemoryReceiver {
    fn kept(&self) -> ContentDigest {
        self.kept
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let Partial { meta, data, .. } = self.take("finish a snapshot")?;
        let mut all = ContentDigest::NOTHING;
        all.add(&data);
        if !all.is_all_of(&meta) {
            let detail = format!("{meta} is incomplete");
            return Err(StoreError::misuse(PLACE, &detail));
        }
        let mut disk = self.handle.write("finish a snapshot")?;
        disk.keep(&meta, data);
        Ok(meta)
    }

    fn discard(self: Box<Self>) {
        // On a broken disk there is nothing to remove.
        let _ = self.take("discard a snapshot");
    }
}

fn taken_over() -> io::Error {
    io::Error::other("a later attempt has replaced it")
}
