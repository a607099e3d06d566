//! The scenario command `stream`, which sends a snapshot part by part. A test can so break the
//! connection in the middle, and check that the next transfer resumes.

use std::collections::BTreeMap;
use std::io::Cursor;

use raft_core::id::NodeId;

use super::command::Command;
use super::print::Parcel;
use super::script::{Note, Script};
use crate::check::CheckResult;
use crate::world::{Arrival, Cluster, Happening, Stage};

/// The sender and the receiver.
type Ends = (NodeId, NodeId);

/// The streams that are waiting, each with its number and its next stage.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    open: BTreeMap<Ends, (u64, Stage)>,
}

/// The number of bytes of a part.
const PART: u32 = 4;

impl Streams {
    /// The sender and receiver of each stream that waits.
    pub(crate) fn open(&self) -> impl Iterator<Item = Ends> {
        self.open.keys().copied()
    }

    /// Breaks the connection of each stream that waits.
    pub(crate) fn break_all(&mut self, script: &mut Script) {
        for (number, _) in std::mem::take(&mut self.open).into_values() {
            break_off(script, number);
        }
    }

    /// `stream 1 2 [parts=3] [open]`: node 1 sends its snapshot to node 2 in parts. After this many parts
    /// the connection breaks or, with `open`, waits for the next `stream`.
    pub(crate) fn go_on(&mut self, script: &mut Script, command: &Command<'_>) {
        let ends = command.links()[0];
        let waiting = self.open.remove(&ends);
        let (number, stage) = waiting.unwrap_or_else(|| (connect(script, ends), Stage::Offered));
        let (mut next, mut left) = (Some(stage), command.number("parts").unwrap_or(u64::MAX));
        while let Some(stage) = next {
            if matches!(stage, Stage::Part(_) | Stage::AllSent) {
                if left == 0 && command.words.contains(&"open") {
                    self.open.insert(ends, (number, stage));
                    return;
                }
                if left == 0 {
                    return break_off(script, number);
                }
                left -= 1;
            }
            let happening = Happening::Stream(number, stage.clone());
            next = show(script, number, Some(&stage), |cluster| {
                cluster.happen(happening)
            });
        }
    }
}

/// Opens a stream for the snapshot that is on its way, and returns its number.
fn connect(script: &mut Script, ends: Ends) -> u64 {
    let is_it =
        |parcel: &mut Parcel| parcel.kind() == "snapshot" && (parcel.from(), parcel.to()) == ends;
    let Some(Parcel::Snapshot(way, term, snapshot)) = script.pool.extract_if(.., is_it).next()
    else {
        panic!("no snapshot is on its way");
    };
    let data = Box::new(Cursor::new(snapshot.1.saved.clone().unwrap_or_default()));
    script
        .cluster
        .open_stream(way, term, (*snapshot, data), Some(PART))
}

fn break_off(script: &mut Script, number: u64) {
    show(script, number, None, |cluster| {
        cluster.break_stream(number);
        Ok(())
    });
}

/// Lets the stream pass a stage, or break, and shows the result. Returns the next stage.
fn show(
    script: &mut Script,
    number: u64,
    stage: Option<&Stage>,
    act: impl FnOnce(&mut Cluster) -> CheckResult,
) -> Option<Stage> {
    let stream = &script.cluster.streams.open[&number];
    let (to, size) = (stream.to, stream.meta.size);
    let ends = format!("{} -> {to} the stream ends", stream.from);
    let is_offer = matches!(stage, Some(Stage::Offered)) && script.cluster.raft(to).is_some();

    let mut next = None;
    for note in script.notes_of(to, act) {
        match note {
            Note::Due(Happening::Stream(_, then)) => next = Some(then),
            Note::StreamEnded(end) => script.see(match end {
                Ok(Arrival::Stored) => format!("{to}: has all {size} bytes"),
                Ok(Arrival::Unneeded) if is_offer => format!("{to}: has all of it"),
                Ok(Arrival::Unneeded) => format!("{ends}: it is not needed any more"),
                Err(reason) if is_offer => format!("{to}: refuses it: {reason}"),
                Err(reason) => format!("{ends}: {reason}"),
            }),
            other => script.read(other),
        }
    }

    match (stage, &next) {
        (_, Some(Stage::Answered(kept))) => {
            script.see(format!("{to}: has {} of {size} bytes", kept.size));
        }
        (Some(Stage::Part(part)), Some(_)) => {
            let end = part.offset + part.data.len() as u64;
            script.see(format!("{to}: takes bytes {}..{end}", part.offset));
        }
        _ => {} // The end was shown, and the sender's choice of parts is not.
    }

    script.drain();
    next
}
