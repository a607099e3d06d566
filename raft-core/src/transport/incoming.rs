//! The receiving side of a snapshot transfer, which all transports share. It verifies the bytes,
//! resumes after a broken connection, and rejects a stale snapshot.

use std::fmt;
use std::io::{self, Write};
use std::sync::Arc;

use super::inbox::{Inbound, Inbox, Recipient};
use crate::id::{NodeId, Term};
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::store::{SnapshotSink, StoreError};

const SKIPPED_AT_ONCE_BYTES: u64 = 64 << 20;

/// The receiver's decision about a snapshot that a leader offers.
#[derive(Debug)]
pub enum SnapshotReceiver {
    /// Receive it.
    Wanted(IncomingSnapshot),
    /// The node has everything that the snapshot contains. Acknowledge it without its bytes.
    Unneeded,
}

/// Receives one snapshot, then tells the node. If it is dropped unfinished, the next attempt
/// continues with the bytes that have arrived, provided that the store [can keep
/// them](crate::store::SnapshotStore::receive).
pub struct IncomingSnapshot {
    from: NodeId,
    term: Term,
    expected: SnapshotMeta,
    kept: ContentDigest,
    /// The end of the bytes that were skipped. The sender may still have sent some of them.
    skipped_to: u64,
    /// `Some` until the end.
    sink: Option<Box<dyn SnapshotSink>>,
    replica: Arc<Recipient>,
    inbox: Inbox,
}

impl Inbox {
    /// Begins to receive a snapshot that the leader of `term` offers, or resumes its transfer: see
    /// [`IncomingSnapshot::kept`]. May block, for as long as it takes to read the bytes that were
    /// kept.
    ///
    /// # Errors
    /// [`StoreError`] if no snapshot can be written; [`StoreError::Misuse`] if the sender's term is
    /// over, its leader cannot have such a snapshot, its group was bootstrapped separately, or the
    /// snapshot does not continue this node's history.
    pub fn receive_snapshot(
        &self,
        from: NodeId,
        term: Term,
        meta: SnapshotMeta,
    ) -> Result<SnapshotReceiver, StoreError> {
        let reject = |detail: String| Err(StoreError::misuse(format!("node {from}"), &detail));
        let Some(replica) = &self.replica else {
            return reject("its snapshot was offered to a host: use Inbox::of_group".into());
        };
        let now = replica.term_and_commit.term();
        if term < now {
            return reject(format!("its term {term} is over, this is term {now}"));
        }
        // Checked before the snapshot is in the store, because the next start would trust it.
        if !meta.is_possible_in(term) {
            return reject(format!("{meta} cannot exist in term {term}"));
        }
        if !replica.admits(&meta) {
            return reject(format!(
                "the bootstrap id of {meta} is not known to be that of this replica"
            ));
        }
        if meta.id().index <= replica.term_and_commit.committed() {
            return Ok(SnapshotReceiver::Unneeded);
        }
        if replica.lineage().objection(&meta.header).is_some() {
            let detail = format!("{meta} is not known to continue the history of the receiver");
            // If the lane is full, this is lost. The sender offers the snapshot again.
            self.hint(Inbound::SnapshotRejected { term, meta });
            return reject(detail);
        }

        let sink = replica.snapshots.receive(&meta)?;
        Ok(SnapshotReceiver::Wanted(IncomingSnapshot {
            from,
            term,
            expected: meta,
            kept: sink.kept(),
            skipped_to: 0,
            sink: Some(sink),
            replica: Arc::clone(replica),
            inbox: self.clone(),
        }))
    }
}

impl IncomingSnapshot {
    /// The bytes that have arrived so far. The next byte to write is the one after them. A sender
    /// that cannot resume there [starts over](Self::start_over).
    pub fn kept(&self) -> ContentDigest {
        self.kept
    }

    /// Stores the next bytes, which begin at `offset`. That must be right after the
    /// [kept](Self::kept) bytes, or zero if the sender has to start over. Bytes that were
    /// [skipped](Self::skip_held) are ignored. May block.
    ///
    /// # Errors
    /// `InvalidData` for any other offset, or for more bytes than were announced; otherwise the
    /// store's error.
    pub fn take(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset == 0 && self.kept.size > 0 {
            self.start_over()?;
        }
        let skipped = self.skipped_to.saturating_sub(offset);
        let rest = usize::try_from(skipped).ok().and_then(|at| bytes.get(at..));
        let rest = rest.unwrap_or_default();
        if offset + skipped != self.kept.size && (skipped == 0 || !rest.is_empty()) {
            let have = self.kept.size;
            return Err(invalid(format!("a chunk at {offset} instead of {have}")));
        }
        self.write_all(rest)
    }

    /// Skips the next bytes if this node has them already, as files of a
    /// [checkpoint](crate::checkpoint). Call it after each [`take`](Self::take), and report
    /// [`kept`](Self::kept) to the sender, who then [skips](super::SnapshotParts::skip_to) those
    /// bytes. One call verifies about 64 MiB, so that the sender is not kept waiting. May block.
    ///
    /// A transport that does not call this receives every byte.
    ///
    /// # Errors
    /// The store's errors.
    pub fn skip_held(&mut self) -> io::Result<()> {
        let end = self.kept.size.saturating_add(SKIPPED_AT_ONCE_BYTES);
        while let Some(sink) = self.sink.as_mut().filter(|_| self.kept.size < end)
            && let Some(kept) = sink.skip_held()?
        {
            (self.kept, self.skipped_to) = (kept, kept.size);
        }
        Ok(())
    }

    /// Discards the bytes that have arrived so far. May block.
    ///
    /// # Errors
    /// The store's errors.
    pub fn start_over(&mut self) -> io::Result<()> {
        if let Some(sink) = self.sink.take() {
            sink.discard();
        }
        let sink = self.replica.snapshots.receive(&self.expected);
        let sink = sink.map_err(io::Error::other)?;
        (self.kept, self.skipped_to) = (sink.kept(), 0);
        self.sink = Some(sink);
        Ok(())
    }

    /// Whether the node still needs the snapshot. Returns false if it has got the entries in a
    /// different way. End the stream with that outcome, or with the error.
    ///
    /// # Errors
    /// The reason why the stream must end, such as a term that is over.
    pub fn is_wanted(&self) -> io::Result<bool> {
        let now = self.replica.term_and_commit.term();
        if self.term < now {
            let term = self.term;
            return Err(invalid(format!(
                "term {term} of node {} is over, this is term {now}",
                self.from
            )));
        }
        Ok(self.expected.id().index > self.replica.term_and_commit.committed())
    }

    /// Discards the snapshot, because no later attempt will need it. May block.
    pub fn discard(mut self) {
        if let Some(sink) = self.sink.take() {
            sink.discard();
        }
    }

    /// Verifies size and checksum of the whole, makes the snapshot durable, and tells the node. May
    /// block.
    ///
    /// # Errors
    /// `InvalidData` if the bytes are not those that were announced; all of them are discarded
    /// then. Otherwise the store's error.
    pub fn finish(self) -> io::Result<()> {
        let (from, term, inbox) = (self.from, self.term, self.inbox.clone());
        let meta = self.complete()?;
        let received = Inbound::SnapshotReceived { from, term, meta };
        inbox.tell(received).map_err(io::Error::other)
    }

    /// As [`Self::finish`], but without telling the node.
    pub(crate) fn complete(mut self) -> io::Result<SnapshotMeta> {
        let Some(sink) = self.sink.take() else {
            return Err(invalid("it was aborted".into()));
        };
        if !self.kept.is_all_of(&self.expected) {
            // Discard all bytes, because the checksum does not tell which of them are wrong.
            sink.discard();
            let (ContentDigest { size, checksum }, expected) = (self.kept, &self.expected);
            return Err(invalid(format!(
                "{expected} arrived as {size} bytes with checksum {checksum:08x}"
            )));
        }
        sink.finish().map_err(io::Error::other)
    }
}

impl Write for IncomingSnapshot {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(sink) = &mut self.sink else {
            return Err(invalid("it was aborted".into()));
        };
        if self.kept.size + bytes.len() as u64 > self.expected.size {
            let announced = self.expected.size;
            return Err(invalid(format!(
                "more bytes than the {announced} announced"
            )));
        }
        let written = sink.write(bytes)?;
        let (taken, _) = bytes.split_at(written);
        self.kept.add(taken);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.as_mut().map_or(Ok(()), Write::flush)
    }
}

impl fmt::Debug for IncomingSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingSnapshot")
            .field("from", &self.from)
            .field("expected", &self.expected)
            .field("kept", &self.kept)
            .finish_non_exhaustive()
    }
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}
