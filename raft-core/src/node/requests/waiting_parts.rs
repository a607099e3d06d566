//! The parts of a backup that wait until the replica has room to propose them.
//!
//! They take at most half of the room for unapplied entries, so that writes have the other half.

use std::collections::VecDeque;

use crate::config::Config;
use crate::consensus::{Raft, RoleName};
use crate::node::error::{Outcome, ProposeError, StopReason};
use crate::node::requests::request::RestorationPart;
use crate::queue::pop_front_if;
use crate::time::Timestamp;

/// Begin, end and abort are smaller than this. They may use the room that ordinary proposals leave, because
/// otherwise a busy group could keep a restoration open.
const SMALL_BYTES: usize = 64;

/// The waiting parts, in order.
#[derive(Debug)]
pub(crate) struct WaitingParts {
    waiting: VecDeque<RestorationPart>,
    /// The bytes that proposals may take while a part is proposed.
    room_bytes: usize,
}

impl WaitingParts {
    pub(crate) fn new(config: &Config) -> Self {
        let mut new = Self {
            waiting: VecDeque::new(),
            room_bytes: 0,
        };
        new.set_room(config);
        new
    }

    /// The settings have changed.
    pub(crate) fn set_room(&mut self, config: &Config) {
        self.room_bytes = config.unapplied_bytes_max / 2;
    }

    pub(crate) fn push(&mut self, part: RestorationPart) {
        self.waiting.push_back(part);
    }

    /// The next part, if there is one and `raft` has room for it. Called in every turn.
    pub(crate) fn take_next(&mut self, raft: &Raft, now: Timestamp) -> Option<RestorationPart> {
        self.expire(now);
        let room_bytes = self.room_bytes;
        pop_front_if(&mut self.waiting, |part| has_room(raft, part, room_bytes))
    }

    /// The earliest deadline.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.waiting
            .iter()
            .filter_map(|part| part.responder.deadline)
            .min()
    }

    /// Answers the parts whose deadline has passed, or whose caller has gone. They are in no log.
    fn expire(&mut self, now: Timestamp) {
        if !self.waiting.iter().any(|part| part.is_expired(now)) {
            return;
        }
        // Later parts are examined too, even if an earlier one may wait longer. A restoration without one
        // of its parts is incomplete, and never takes effect.
        for part in std::mem::take(&mut self.waiting) {
            if part.is_expired(now) {
                let error = ProposeError::TimedOut { appended: None };
                part.responder.answer(Err(error));
            } else {
                self.waiting.push_back(part);
            }
        }
    }

    /// Answers every part, because the node stops.
    pub(crate) fn fail_all(&mut self, reason: &StopReason) {
        for part in self.waiting.drain(..) {
            part.responder.answer(Err(ProposeError::Stopped {
                reason: reason.clone(),
                outcome: Outcome::NeverApplied,
            }));
        }
    }
}

/// Whether the part may be proposed now. `room_bytes` may be unapplied beside a piece.
///
/// A transfer of leadership may fail and then ends nothing, so a restoration waits for the end of the
/// transfer. On a node that does not lead there is always room: the core refuses the part with the reason.
fn has_room(raft: &Raft, part: &RestorationPart, room_bytes: usize) -> bool {
    if raft.leadership().role != RoleName::Leader {
        return true;
    }
    if raft.is_transferring() {
        return part.expected_term.is_none();
    }
    let room = match part.proposal.len() <= SMALL_BYTES {
        true => room_bytes.saturating_mul(2),
        false => room_bytes,
    };
    let waiting = raft.unapplied_bytes();
    waiting == 0 || waiting.saturating_add(part.proposal.len()) <= room
}
