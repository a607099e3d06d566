//! The calls that a child makes on its store. The parent derives the same calls from the seed, so
//! it can compute from the child's reported progress what the store must contain.

use rand_core::SeedableRng;
use rand_pcg::Pcg64;

use crate::store::history::{Call, History, Step, StoreContents};

/// Calls on new stores that follow from a seed.
pub(super) struct Script {
    pub(super) calls: Vec<Call>,
}

/// The progress that a child has reported.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ChildProgress {
    /// The number of calls that have begun.
    pub(super) begun: usize,
    /// The number of calls that have returned without an error.
    pub(super) returned: usize,
}

impl Script {
    pub(super) fn new(seed: u64, steps: u64) -> Self {
        let chance = &mut Pcg64::seed_from_u64(seed);
        let mut history = History::default();
        let mut calls = Vec::new();
        for number in 1..=steps {
            let state = history.now();
            for call in Step::random(chance, &state, number).calls(&state) {
                history.begun(&call);
                history.returned(&call);
                calls.push(call);
            }
        }
        Self { calls }
    }

    /// The history at the time of this report. It says what the stores may contain.
    pub(super) fn history(&self, told: ChildProgress) -> History {
        let mut history = History::of(StoreContents::default());
        for (at, call) in self.calls.iter().take(told.begun).enumerate() {
            history.begun(call);
            if at < told.returned {
                history.returned(call);
            }
        }
        history
    }
}
