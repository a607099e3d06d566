//! Reads an HTTP/2 connection in bounded *turns*, so that one client cannot monopolize a thread.
//! `h2` owns the socket, so the connection's loop and the socket's wrapper share the budget in
//! [`Turns`].
//!
//! Turns also bound memory. `h2` queues a reset for each invalid frame, and keeps reading while it
//! cannot write, so a client that never reads could fill the memory. A connection whose input is
//! far ahead of its output therefore gets no further turn.

use parking_lot::Mutex;

/// A turn ends with the read that exceeds this many bytes, or [`TURN_FRAMES`] tiny frames. A tiny
/// frame can cost as much time as a whole request.
const TURN_BYTES: usize = 64 << 10;
const TURN_FRAMES: usize = 100;
/// Frames of this average size do not count as tiny. Otherwise short turns would leave a peak of
/// ordinary writes in the socket, where it grows stale although the server has room.
const ORDINARY_FRAME_BYTES: usize = 128;
/// The bytes that one read takes beyond the frame that has begun. They may be all tiny frames.
const READ_BYTES: usize = 2 << 10;
/// The most frames that are read while output is blocked. The limit counts frames and not bytes, so
/// that an upload can continue beside a slow download.
const READ_AHEAD_FRAMES: usize = 4096;
/// The bytes before a client's first frame (RFC 9113, section 3.4).
const PREFACE_BYTES: usize = 24;
/// The rest of a frame's header, after the three bytes of its length (RFC 9113, section 4.1).
const FIELD_BYTES: usize = 6;

/// The read budget of a connection. Only the connection's task uses it, so the lock is uncontended.
pub(super) struct Turns(Mutex<TurnBudget>);

#[derive(Default)]
struct TurnBudget {
    bytes_left: usize,
    frames_left: usize,
    /// Whether a turn begins only by [`Turns::begin`].
    is_paused: bool,
    is_drained: bool,
    is_output_blocked: bool,
    /// The frames that were read since all output was last written.
    read_ahead: usize,
    /// The bytes before the next frame, and what has arrived of that frame's length.
    rest_of_frame: usize,
    length: Vec<u8>,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self(Mutex::new(TurnBudget {
            bytes_left: TURN_BYTES,
            frames_left: TURN_FRAMES,
            rest_of_frame: PREFACE_BYTES,
            ..TurnBudget::default()
        }))
    }

    /// Ends the turn, and begins no further one by itself. Responses are still written.
    pub(super) fn pause(&self) {
        let mut state = self.0.lock();
        state.is_paused = true;
        state.bytes_left = 0;
    }

    pub(super) fn resume(&self) {
        self.0.lock().is_paused = false;
    }

    /// Begins a turn of a paused connection. Only bytes count, because many cancellations in a row
    /// would leave it without a request.
    pub(super) fn begin(&self, bytes: usize) {
        let mut state = self.0.lock();
        if state.read_ahead < READ_AHEAD_FRAMES {
            state.bytes_left = bytes;
            state.frames_left = usize::MAX;
        }
    }

    /// Whether the turn has ended, and the next one may begin.
    pub(super) fn is_next_due(&self) -> bool {
        let state = self.0.lock();
        state.is_over() && !state.is_paused && state.read_ahead < READ_AHEAD_FRAMES
    }

    pub(super) fn begin_next(&self) {
        let mut state = self.0.lock();
        state.bytes_left = TURN_BYTES;
        state.frames_left = TURN_FRAMES;
    }

    /// The bytes that the next read may take. `None` at the end of a turn.
    pub(super) fn room(&self) -> Option<usize> {
        let state = self.0.lock();
        (!state.is_over()).then_some(state.rest_of_frame + READ_BYTES)
    }

    pub(super) fn note_read(&self, bytes: &[u8]) {
        let mut state = self.0.lock();
        let frames = state.count_frames(bytes);
        state.bytes_left = state.bytes_left.saturating_sub(bytes.len());
        let tiny = frames.saturating_sub(bytes.len() / ORDINARY_FRAME_BYTES);
        state.frames_left = state.frames_left.saturating_sub(tiny);
        state.read_ahead += frames;
    }

    /// Call it after each poll of `h2`, which writes until it is blocked or has no more output.
    pub(super) fn end_poll(&self) {
        let mut state = self.0.lock();
        if !state.is_output_blocked {
            state.read_ahead = 0;
        }
    }

    pub(super) fn is_output_blocked(&self) -> bool {
        self.0.lock().is_output_blocked
    }

    pub(super) fn set_output_blocked(&self, is_blocked: bool) {
        self.0.lock().is_output_blocked = is_blocked;
    }

    /// Whether the latest read has found the socket empty.
    pub(super) fn is_drained(&self) -> bool {
        self.0.lock().is_drained
    }

    pub(super) fn set_drained(&self, is_drained: bool) {
        self.0.lock().is_drained = is_drained;
    }
}

impl TurnBudget {
    fn is_over(&self) -> bool {
        self.bytes_left == 0 || self.frames_left == 0
    }

    /// Advances past these bytes, and returns the number of frames that begin in them.
    fn count_frames(&mut self, mut bytes: &[u8]) -> usize {
        let mut frames = 0;
        while let Some([byte, rest @ ..]) = bytes.get(self.rest_of_frame..) {
            bytes = rest;
            self.rest_of_frame = 0;
            self.length.push(*byte);

            if let [high, middle, low] = *self.length.as_slice() {
                let length = u32::from_be_bytes([0, high, middle, low]);
                self.rest_of_frame = FIELD_BYTES + length as usize;
                self.length.clear();
                frames += 1;
            }
        }
        self.rest_of_frame -= bytes.len();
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
            let turns = Turns::new();
            bytes.chunks(size).for_each(|part| turns.note_read(part));
            assert_eq!(turns.0.lock().read_ahead, 5);
        }
    }

    #[test]
    fn only_tiny_frames_end_a_turn_before_its_bytes() {
        let frames_of_a_turn = |length: u8| {
            let mut frame = vec![0, 0, length];
            frame.extend(vec![7; FIELD_BYTES + usize::from(length)]);

            let turns = Turns::new();
            turns.note_read(&[7; PREFACE_BYTES]);
            while turns.room().is_some() {
                turns.note_read(&frame);
            }
            turns.0.lock().read_ahead
        };

        assert_eq!(frames_of_a_turn(4), TURN_FRAMES);
        assert_eq!(frames_of_a_turn(247), TURN_BYTES / 256);
    }
}
