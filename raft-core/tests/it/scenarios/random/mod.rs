//! Random stories: random commands at any moment. The usual checks run after every step.
//!
//! They find faults in situations that no author of a test has imagined. A story that fails is shortened
//! and printed, with the command that repeats it. Put it below `tests/testdata`, with the right output. To
//! run more of them:
//!
//! `STORY_SEEDS=0..100000 cargo test -p raft-core --all-features --test it random_stories`

mod author;
mod sense;
mod shorten;
mod stage;

use std::collections::BTreeMap;
use std::env;
use std::io::{self, Write};

use super::calm::SERVES;
use author::Author;
use shorten::shorten;
use stage::{Performance, perform};

use crate::sampled::sampled;

/// The planted faults that random stories must find are found by this many.
const FIXED: u64 = 1_000;

/// `scripts/long.sh` sets new seeds every day.
fn seeds() -> Vec<u64> {
    let Ok(text) = env::var("STORY_SEEDS") else {
        return (FIXED..FIXED + sampled(1_000, 5_000)).collect();
    };
    let (from, to) = text.split_once("..").expect("STORY_SEEDS is FROM..TO");
    let number = |text: &str| -> u64 { text.parse().expect("FROM and TO are numbers") };
    (number(from)..number(to)).collect()
}

fn tell(seed: u64) -> Performance {
    let mut author = Author::new(seed);
    perform(|teller| author.next(teller))
}

/// The story for people, with the failed check.
fn report(seed: u64, story: &Performance) -> String {
    let Some(failure) = &story.failure else {
        return format!("seed {seed} fails no more");
    };
    let next = seed + 1;
    format!(
        "{}\n  at {}\n\nThe shortest story that fails there:\n\n{}\n\nThe last that was seen of it:\n\n{}\n\n\
         Tell it again: STORY_SEEDS={seed}..{next} cargo test -p raft-core --all-features --test it \
         random_stories\n",
        failure.text,
        failure.at,
        story.commands.join("\n"),
        story.seen.join("\n"),
    )
}

/// Runs the same stories every time, and stops at the first failure.
#[test]
fn the_first_thousand_stories_break_nothing() {
    for seed in 0..FIXED {
        let story = tell(seed);
        let (failure, next) = (story.failure, seed + 1);
        assert_eq!(
            failure, None,
            "in story {seed}: STORY_SEEDS={seed}..{next} makes it shorter"
        );
    }
}

#[test]
fn random_stories_break_nothing() {
    let seeds = seeds();
    let all = seeds.len();
    // The shortest story for each kind of failure.
    let mut failed: BTreeMap<String, (u64, Performance)> = BTreeMap::new();
    let mut served = 0;
    for (told, seed) in (1..).zip(seeds) {
        let story = tell(seed);
        served += usize::from(story.seen.last().is_some_and(|line| line == SERVES));
        if let Some(failure) = &story.failure {
            let known = failed.get(&failure.at);
            if known.is_none_or(|(_, known)| known.commands.len() > story.commands.len()) {
                failed.insert(failure.at.clone(), (seed, story));
            }
        }
        if told % 2_000 == 0 {
            // Written directly, because the harness keeps what tests print, and somebody may be waiting for
            // this.
            let kinds = failed.len();
            let _ = writeln!(
                io::stderr(),
                "{told} of {all} random stories told, {kinds} kinds of failure"
            );
        }
    }
    let reports = failed.into_values();
    let reports: Vec<String> = reports
        .map(|(seed, story)| report(seed, &shorten(story)))
        .collect();
    assert!(reports.is_empty(), "{}", reports.join("\n"));
    // A group that has lost too many disks proves little.
    assert!(
        all < 1_000 || served * 2 > all,
        "{served} of {all} groups served"
    );
}
