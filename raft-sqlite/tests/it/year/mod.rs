//! A generated year of releases and operations, on lone nodes and on hosts. These properties hold
//! throughout:
//!
//! 1. An acknowledged value is on every serving replica.
//! 2. A script runs at most once for each time that it has landed, and a serving database has run
//!    all scripts of its program.
//! 3. With only safe edits, no request is rejected, and no member waits.
//! 4. After a rejection, the former program still serves, and the message's advice works.
//!
//! `YEAR_SEEDS=FROM..TO` selects the years.

mod host;
mod model;
mod release;
mod team;

use std::env;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_test_support::sampled;

use self::team::Team;

#[test]
fn no_release_loses_a_row_or_skips_or_repeats_a_migration() {
    for seed in seeds() {
        let mut team = Team::new(seed);
        let year = catch_unwind(AssertUnwindSafe(|| team.run_year()));

        assert!(
            year.is_ok(),
            "{}\nreplay it with: YEAR_SEEDS={seed}..{} scripts/test.sh -p raft-sqlite --test it year::",
            team.steps.join("\n"),
            seed + 1
        );
    }
}

fn seeds() -> Range<u64> {
    let Ok(range) = env::var("YEAR_SEEDS") else {
        return sampled(0..24, 0..200);
    };

    let (from, to) = range.split_once("..").expect("YEAR_SEEDS is FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}
