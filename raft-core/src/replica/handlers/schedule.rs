//! Starts the periodic comparisons of the members' states. `replica/verification/schedule.rs`
//! decides when they are due.

use std::time::Duration;

use crate::consensus::Integrity;
use crate::entry::Findings;
use crate::replica::Replica;
use crate::replica::output::Output;
use crate::replica::verification::message::RemedyMessage;
use crate::replica::verification::schedule::Stage;
use crate::replica::workers::jobs::Job;

impl Replica {
    /// The time of a comparison has come.
    #[cold]
    pub(crate) fn on_comparison_due(&mut self) {
        if self.leads() {
            self.schedule.stage = Stage::NeedsTurn;
            return;
        }

        self.schedule.stage = Stage::Parked;
        if let Some(leader) = self.raft.leadership().leader
            && !std::mem::replace(&mut self.schedule.has_asked, true)
        {
            self.tell_remedy(leader, RemedyMessage::Uncompared);
        }
    }

    /// Compares the states soon, also if no command has changed them.
    pub(super) fn require_verification(&mut self) {
        self.schedule.has_asked = false;
        self.schedule.restart(self.applied, self.now);
    }

    /// Never compares this group unless somebody asks.
    pub(crate) fn end_schedule(&mut self) {
        self.schedule.stage = Stage::Off;
    }

    /// Whether the host must queue this replica for [`Self::take_comparison_turn`]. A comparison
    /// reads the whole state, so the groups of a host take turns.
    #[inline]
    pub(crate) fn joins_comparison_queue(&mut self) -> bool {
        self.schedule.stage == Stage::NeedsTurn
            && !std::mem::replace(&mut self.schedule.is_queued, true)
    }

    /// Called when it is this group's turn to compare. Returns whether a comparison begins. If so,
    /// [`Self::take_comparison_cost`] tells when the host can go on.
    pub(crate) fn take_comparison_turn(&mut self) -> bool {
        self.schedule.is_queued = false;
        if self.schedule.stage != Stage::NeedsTurn {
            return false;
        }

        if self.raft.membership_in_force().1.members().len() == 1 {
            // A sole member has nobody to compare with.
            self.schedule.begin(self.now);
            self.schedule.stage = Stage::Compared;
            return false;
        }
        if self.raft.integrity() != Integrity::Intact
            || self.restoring.is_some()
            || !self.may_compare()
        {
            self.schedule.postpone(self.now);
            return false;
        }

        self.schedule.begin(self.now);
        self.schedule.is_timed = true;
        // Without digests, the entries of a verification would be useless. So first ask the state
        // machine whether it has one, unless that is known.
        if self.schedule.has_digest || self.raft.last_findings().is_some_and(Findings::is_complete)
        {
            self.verifying().follows_up = true;
        } else {
            self.output(Output::Apply(Job::ProbeDigest));
        }
        true
    }

    pub(super) fn on_digest_probed(&mut self, has_digest: bool) {
        self.schedule.has_digest = has_digest;
        if has_digest {
            self.verifying().follows_up = true;
        } else {
            self.schedule.stop_timing(self.now);
            self.end_schedule();
        }
    }

    /// The time for which the last scheduled comparison has occupied each member, once that is known.
    #[inline]
    pub(crate) fn take_comparison_cost(&mut self) -> Option<Duration> {
        self.schedule.cost.take()
    }
}
