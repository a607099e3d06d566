//! Measures how many commands the state machine applies in a short time, so that admission control
//! can keep its backlog that short (see `handlers/admission.rs`).
//!
//! A batch takes a fixed time, such as a database's commit, plus a time for each further command.
//! Only the latter counts, because smaller batches would not shorten the fixed time.

use std::time::Duration;

use crate::time::Timestamp;

/// The pace of one state machine. All times are in seconds.
#[derive(Debug)]
pub(crate) struct MachinePace {
    /// The number of its own proposals that this node may have in flight.
    window: f32,
    /// The fixed time: that of a batch with one command. `None` until there was such a batch, or
    /// two of very different sizes from which to estimate it.
    base: Option<f32>,
    /// The mean time of each further command, over the last [`MEAN_COMMANDS`].
    mean: f32,
    last: Batch,
    /// The time at which the machine began its current batch.
    began: Timestamp,
}

#[derive(Clone, Copy, Debug, Default)]
struct Batch {
    commands: f32,
    took: f32,
}

/// The target backlog: the time that a state machine needs for the proposals that all members have
/// in flight. Each member gets an equal share.
const BACKLOG: f32 = 0.45;
/// The window before the first batch.
const FIRST_WINDOW: f32 = 16.0;
/// Each applied command widens the window by at most this many, because the next commands may be slower.
const GROWTH: f32 = 4.0;
/// The smallest window in which two commands share a batch: they wait together while the machine applies a third.
const PROBING_WINDOW: f32 = 3.0;
/// A run of quick commands among slow ones does not widen the window unless it is about this long.
const MEAN_COMMANDS: f32 = 64.0;

impl MachinePace {
    /// Whether a further proposal may join those that are in flight. One always may.
    #[inline]
    pub(crate) fn has_room(&self, under_way: usize) -> bool {
        (under_way as f32) < self.window
    }

    /// The number of proposals that may be in flight. At least one.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates"
    )]
    pub(crate) fn window(&self) -> usize {
        (self.window as usize).max(1)
    }

    /// The machine begins a batch, after it was idle or did other work.
    pub(crate) fn begin(&mut self, now: Timestamp) {
        self.began = now;
    }

    /// The machine has applied a batch of `commands`, and goes on with the next one. A proposal takes `travel` on its way to the
    /// machine and back, and the machine should have other work meanwhile.
    pub(crate) fn applied(
        &mut self,
        commands: usize,
        members: usize,
        travel: Duration,
        now: Timestamp,
    ) {
        let batch = Batch {
            commands: commands as f32,
            took: now.since(self.began).as_secs_f32(),
        };
        self.began = now;

        self.measure_base(batch);
        self.last = batch;

        let share = BACKLOG / members.max(1) as f32 + travel.as_secs_f32();
        self.window = if commands <= 1 {
            self.window_after_one(batch.took, share)
        } else {
            self.window_after_several(batch, share)
        };
    }

    fn measure_base(&mut self, batch: Batch) {
        let (small, large) = if batch.commands < self.last.commands {
            (batch, self.last)
        } else {
            (self.last, batch)
        };

        let measured = if batch.commands < 2.0 {
            batch.took
        } else if small.commands >= 1.0 && large.commands >= 2.0 * small.commands {
            let each = (large.took - small.took).max(0.0) / (large.commands - small.commands);
            (small.took - each * (small.commands - 1.0)).max(0.0)
        } else if let Some(base) = self.base {
            base
        } else {
            return;
        };

        // One slow command looks like a high fixed time, so limit how much a single batch can raise
        // the estimate.
        let confirmed = self.base.map_or(measured, |base| 4.0 * base + 0.01);
        self.base = Some(measured.min(confirmed).min(batch.took));
    }

    /// The new window after a batch of one command. Only a larger batch can show whether its time
    /// was a fixed cost, so the window slowly widens until there is one.
    fn window_after_one(&self, took: f32, share: f32) -> f32 {
        let probing = PROBING_WINDOW.min(self.window + 0.5);
        self.moved_window(1.0, took, share).max(probing)
    }

    fn window_after_several(&mut self, batch: Batch, share: f32) -> f32 {
        let further = batch.commands - 1.0;
        let base = self.base.unwrap_or(batch.took / batch.commands);
        let took = batch.took - base;

        // Cap the sample. One very long command would otherwise shrink the batches so much that the
        // mean takes long to recover.
        let counted = took.min(2.0 * BACKLOG) / further;
        self.mean += (counted - self.mean) * (further / MEAN_COMMANDS).min(1.0);

        // Batches must be long enough that their fixed time leaves most of the capacity.
        let fixed = (base - took / further).max(0.0);
        let share = share + 2.0 * fixed;

        let by_mean = share / self.mean.max(f32::MIN_POSITIVE);
        self.moved_window(further, took, share)
            .min(by_mean)
            .max(1.0)
    }

    /// Moves the window towards the commands that fit into `share` at this pace. A batch counts by its duration, so a machine that
    /// has become slow is known after one batch, and a short hiccup changes little.
    fn moved_window(&self, commands: f32, took: f32, share: f32) -> f32 {
        let memory = share / GROWTH;
        let kept = (1.0 - took / memory).max(0.0);
        self.window * kept + commands * share / took.max(memory)
    }
}

impl Default for MachinePace {
    fn default() -> Self {
        Self {
            window: FIRST_WINDOW,
            base: None,
            mean: 0.0,
            last: Batch::default(),
            began: Timestamp::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine of one of three members.
    #[derive(Default)]
    struct Machine {
        pace: MachinePace,
        now: Timestamp,
        travel: Duration,
    }

    impl Machine {
        fn apply(&mut self, commands: usize, micros: usize) {
            self.now = self.now + Duration::from_micros(micros as u64);
            self.pace.applied(commands, 3, self.travel, self.now);
        }

        fn window(&self) -> usize {
            (0..100_000)
                .take_while(|count| self.pace.has_room(*count))
                .count()
        }

        /// Applies a single command, and then this many batches of half a window each.
        fn saturate(&mut self, batches: usize, micros: impl Fn(usize) -> usize) -> usize {
            self.apply(1, micros(1));
            for _ in 0..batches {
                let commands = self.window().div_ceil(2);
                self.apply(commands, micros(commands));
            }
            self.window()
        }
    }

    #[test]
    fn a_member_gets_its_share_of_what_the_machine_applies_soon() {
        for (each, windows) in [(100, 1_400..=1_501), (5_000, 29..=31), (50_000, 3..=4)] {
            let window = Machine::default().saturate(30, |commands| commands * each);
            assert!(windows.contains(&window), "{each}: {window}");
        }
    }

    #[test]
    fn the_time_of_a_large_first_batch_does_not_pass_for_a_fixed_one() {
        let mut machine = Machine::default();
        machine.apply(50, 50 * 40_000);
        assert_eq!(machine.window(), 4);
    }

    #[test]
    fn one_proposal_passes_however_slow_the_machine_is() {
        let mut machine = Machine::default();
        machine.apply(1, 1);
        machine.apply(2, 60_000_000);
        assert_eq!(machine.window(), 1);
    }

    #[test]
    fn a_fixed_time_for_each_batch_does_not_narrow_the_window() {
        let mut machine = Machine::default();
        assert!(machine.saturate(10, |_| 300_000) > 10_000);

        // A quick batch hides the fixed time for a while.
        machine.apply(1, 10);
        assert!(machine.saturate(15, |_| 300_000) > 10_000);
    }

    #[test]
    fn a_machine_that_has_become_slow_is_known_after_one_command() {
        let mut machine = Machine::default();
        assert!(machine.saturate(20, |commands| commands) > 10_000);
        machine.apply(1, 100_000);
        assert_eq!(machine.window(), 3);
    }

    #[test]
    fn one_long_command_is_soon_forgotten() {
        let mut machine = Machine::default();
        machine.saturate(20, |commands| commands);
        machine.apply(10, 5_000_000);
        assert!(machine.saturate(50, |commands| commands) > 10_000);
    }

    #[test]
    fn a_few_quick_commands_among_slow_ones_do_not_widen_the_window() {
        let mut machine = Machine::default();
        machine.saturate(200, |commands| commands * 20_000);
        machine.apply(8, 8);
        assert!(machine.window() < 12, "{}", machine.window());
    }

    #[test]
    fn the_window_covers_the_way_to_the_machine_and_back() {
        let mut machine = Machine {
            travel: Duration::from_millis(300),
            ..Machine::default()
        };
        let window = machine.saturate(30, |commands| commands * 5_000);
        assert!((89..=91).contains(&window), "{window}");
    }
}
