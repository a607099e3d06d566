//! Fuzzes the wire format. The input is the bytes of a connection: handshake, messages and snapshot
//! streams.

use bytes::{Buf, BytesMut};
use raft_core::wire::{
    FRAME_HEADER_BYTES, Frame, FrameError, FrameKind, FrameLimits, OutBuffer, Refusal,
};

use super::harness::{fit_length, put_checksum, repair_entries};

const LIMITS: FrameLimits = FrameLimits::of_tail(u32::MAX);

/// Returns whether the input was valid and needed no repair.
pub(crate) fn run(input: &[u8]) -> bool {
    let mut repaired = input.to_vec();
    repair(&mut repaired);
    let is_valid = check(input);
    if repaired != input {
        check(&repaired);
    }
    is_valid && repaired == input
}

fn check(bytes: &[u8]) -> bool {
    let (frames, is_whole) = receive(bytes, bytes.len().max(1));
    let in_pieces = receive(bytes, 23);
    assert_eq!((&frames, is_whole), (&in_pieces.0, in_pieces.1));
    let mut is_valid = is_whole;
    for frame in &frames {
        if let Err(error) = encode_again(frame) {
            assert_printable(&Refusal::of_frame(&error).text);
            is_valid = false;
        }
    }
    is_valid
}

/// The frames before the first error, and whether they are all of `bytes`.
fn receive(bytes: &[u8], piece_bytes: usize) -> (Vec<Frame>, bool) {
    let (mut buffer, mut frames) = (BytesMut::new(), Vec::new());
    for piece in bytes.chunks(piece_bytes) {
        buffer.extend_from_slice(piece);
        loop {
            match Frame::take(&mut buffer, LIMITS) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(_) => return (frames, false),
            }
        }
    }
    (frames, buffer.is_empty())
}

/// A value that was decoded is the same after another trip over the wire.
fn encode_again(frame: &Frame) -> Result<(), FrameError> {
    let (mut out, group) = (OutBuffer::new(), frame.group());
    match frame.kind() {
        FrameKind::Hello => {
            let hello = frame.hello()?;
            assert_printable(&hello.address);
            let mut local = hello.from;
            local.node = hello.to;
            match hello.answer(local) {
                Ok(answer) => assert!(hello.confirm(&answer).is_ok()),
                Err(refusal) => assert_printable(&refusal.text),
            }
            match hello.answer_as_host(local) {
                Ok(answer) => assert!(hello.confirm(&answer).is_ok()),
                Err(refusal) => assert_printable(&refusal.text),
            }
            out.put_hello(&hello);
            assert_eq!(sent(out).hello().unwrap(), hello);
        }
        FrameKind::Refusal => {
            let refusal = frame.refusal()?;
            assert_printable(&refusal.text);
            out.put_refusal(group, &refusal);
            assert_eq!(sent(out).refusal().unwrap(), refusal);
        }
        FrameKind::Message => {
            let message = frame.message()?;
            out.put_message(&message).unwrap();
            assert_eq!(sent(out).message().unwrap(), message);
        }
        FrameKind::Envelope => {
            let (epoch, message) = frame.envelope()?;
            out.put_envelope(epoch, &message).unwrap();
            assert_eq!(sent(out).envelope().unwrap(), (epoch, message));
        }
        FrameKind::HostMessage => {
            let data = frame.host_message()?;
            out.put_host_message(data.clone()).unwrap();
            assert_eq!(sent(out).host_message().unwrap(), data);
        }
        FrameKind::WholeSnapshot => {
            let whole = frame.whole_snapshot()?;
            out.put_whole_snapshot(group, whole.clone()).unwrap();
            assert_eq!(sent(out).whole_snapshot().unwrap(), whole);
        }
        FrameKind::SnapshotOffer => {
            let offer = frame.snapshot_offer()?;
            out.put_snapshot_offer(group, &offer).unwrap();
            assert_eq!(sent(out).snapshot_offer().unwrap(), offer);
        }
        FrameKind::SnapshotChunk => {
            let chunk = frame.snapshot_chunk()?;
            out.put_snapshot_chunk(group, chunk).unwrap();
            assert_eq!(sent(out), *frame);
        }
        FrameKind::SnapshotKept => {
            let kept = frame.snapshot_kept()?;
            out.put_snapshot_kept(group, kept).unwrap();
            assert_eq!(sent(out), *frame);
        }
        FrameKind::SnapshotOutcome => {
            let outcome = frame.snapshot_outcome()?;
            out.put_snapshot_outcome(group, &outcome).unwrap();
            assert_eq!(sent(out).snapshot_outcome().unwrap(), outcome);
        }
        _ => assert!(frame.message().is_err()),
    }
    Ok(())
}

fn sent(mut out: OutBuffer) -> Frame {
    Frame::decode(&out.copy_to_bytes(out.remaining()), LIMITS).unwrap()
}

fn assert_printable(text: &str) {
    assert!(!text.contains(char::is_control), "{text:?}");
}

fn repair(mut bytes: &mut [u8]) {
    while let Some(left) = bytes.len().checked_sub(FRAME_HEADER_BYTES) {
        let control_bytes = fit_length(bytes, 16, left);
        let tail_bytes = fit_length(bytes, 20, left - control_bytes);
        let tail_at = FRAME_HEADER_BYTES + control_bytes;
        let end = tail_at + tail_bytes;
        let is = |kind: FrameKind| bytes[5] == kind as u8;
        if (is(FrameKind::SnapshotChunk) || is(FrameKind::HostMessage)) && control_bytes >= 4 {
            put_checksum(bytes, tail_at - 4, tail_at..end);
        } else if is(FrameKind::WholeSnapshot) && control_bytes >= 12 {
            put_checksum(bytes, FRAME_HEADER_BYTES + 8, tail_at..end);
        } else {
            repair_entries(&mut bytes[tail_at..end], |_| {});
        }
        let head = crc32c::crc32c(&bytes[..24]);
        let checksum = crc32c::crc32c_append(head, &bytes[FRAME_HEADER_BYTES..tail_at]);
        bytes[24..28].copy_from_slice(&checksum.to_le_bytes());
        bytes = &mut bytes[end..];
    }
}
