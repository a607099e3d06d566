//! Follows the traffic of a connection. `h2` has the socket, so the connection and the socket share this.
//!
//! `h2` queues a reset for each invalid frame, and goes on reading while it cannot write. So a client that does not read could fill the
//! memory. `h2`'s own remedy ends a connection at its 1,025th stream error, with the streams of everybody else behind the same proxy.
//! Instead, the connection is not read further until its output is written.

use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// The frames that are read while output waits. Each may cost some hundred bytes. Frames count and not bytes, so that an upload
/// goes on beside a slow download.
const READ_AHEAD_FRAMES: usize = 4096;
/// The bytes before a client's first frame (RFC 9113, section 3.4).
const PREFACE_BYTES: usize = 24;
/// A frame's header has its length, and then further fields (RFC 9113, section 4.1).
const LENGTH_BYTES: usize = 3;
const FIELD_BYTES: usize = 6;

/// Only the connection's task uses it.
pub(super) struct Traffic(Mutex<State>);

struct State {
    heard_at: Instant,
    is_output_blocked: bool,
    /// The frames that were read since all output was last written.
    read_ahead: usize,
    position: Position,
}

/// The place of the next byte within the frames.
enum Position {
    InLength { length: usize, missing: usize },
    BeforeLength { distance: usize },
}

impl Traffic {
    pub(super) fn new() -> Self {
        Self(Mutex::new(State {
            heard_at: Instant::now(),
            is_output_blocked: false,
            read_ahead: 0,
            position: Position::BeforeLength {
                distance: PREFACE_BYTES,
            },
        }))
    }

    /// Ready if more may be read. Otherwise [`Self::end_poll`] wakes the task.
    pub(super) fn poll_room(&self) -> Poll<()> {
        if self.0.lock().read_ahead < READ_AHEAD_FRAMES {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    pub(super) fn note_read(&self, bytes: &[u8]) {
        let mut state = self.0.lock();
        state.heard_at = Instant::now();
        state.read_ahead += state.position.count_frames(bytes);
    }

    pub(super) fn note_write<T>(&self, written: Poll<T>) -> Poll<T> {
        self.0.lock().is_output_blocked = written.is_pending();
        written
    }

    /// Call it after each poll of `h2`, which writes until it is blocked or has no more output.
    pub(super) fn end_poll(&self, context: &Context<'_>) {
        let mut state = self.0.lock();
        if state.is_output_blocked {
            return;
        }

        if state.read_ahead >= READ_AHEAD_FRAMES {
            context.waker().wake_by_ref();
        }
        state.read_ahead = 0;
    }

    /// Waits until the client has sent nothing for this `time`, which begins at `since` or later.
    pub(super) async fn silence(&self, since: Instant, time: Duration) {
        loop {
            let silent_for = self.0.lock().heard_at.max(since).elapsed();
            if silent_for >= time {
                return;
            }
            sleep(time.saturating_sub(silent_for)).await;
        }
    }
}

impl Position {
    /// Moves past these bytes.
    fn count_frames(&mut self, mut bytes: &[u8]) -> usize {
        let mut frames = 0;
        while let Some((&byte, rest)) = bytes.split_first() {
            *self = match *self {
                Self::BeforeLength { distance: 0 } => {
                    frames += 1;
                    Self::InLength {
                        length: 0,
                        missing: LENGTH_BYTES,
                    }
                }
                Self::BeforeLength { distance } => {
                    let skipped = distance.min(bytes.len());
                    bytes = bytes.split_at(skipped).1;
                    Self::BeforeLength {
                        distance: distance - skipped,
                    }
                }
                Self::InLength { length, missing: 0 } => Self::BeforeLength {
                    distance: FIELD_BYTES + length,
                },
                Self::InLength { length, missing } => {
                    bytes = rest;
                    Self::InLength {
                        length: (length << 8) + usize::from(byte),
                        missing: missing - 1,
                    }
                }
            };
        }
        frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_counted_however_the_reads_divide_them() {
        let mut bytes = vec![7; PREFACE_BYTES];
        for length in [0, 70_000, 1, 0, 256_u32] {
            bytes.extend(&length.to_be_bytes()[1..]);
            bytes.extend(vec![7; FIELD_BYTES + length as usize]);
        }

        for size in [1, 2, 10, bytes.len()] {
            let traffic = Traffic::new();
            bytes.chunks(size).for_each(|part| traffic.note_read(part));
            assert_eq!(traffic.0.lock().read_ahead, 5);
        }
    }
}
