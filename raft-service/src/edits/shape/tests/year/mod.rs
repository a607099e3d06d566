//! Generated years of releases of one application, checked against a model.
//!
//! 1. An acknowledged value is on every serving replica, unless its field was retired or its loss accepted.
//! 2. With only safe edits, nothing is rejected, and a quorum serves.
//! 3. After a rejection, the former program still starts, and the message's advice works.
//!
//! The record, the gate, the codec and the loading of states are the real ones. Raft is a shared list of entries, so a year waits
//! for nothing. `tests/it/edits` takes single edits through real clusters.
//!
//! | module | job |
//! |---|---|
//! | `release` | the types of a program as data, and their edits |
//! | `program` | a state and a command whose `Serialize` and `Deserialize` follow that data |
//! | `cluster` | nodes, logs and snapshots |
//! | `operator` | releases, rollbacks, clients and the model |

mod cluster;
mod operator;
mod program;
mod release;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_test_support::sampled;

use self::operator::Year;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("YEAR_SEEDS") else {
        return 0..sampled(80, 2000);
    };

    let (first, end) = text.split_once("..").expect("YEAR_SEEDS is FROM..TO");
    first.parse().unwrap()..end.parse().unwrap()
}

#[tokio::test]
async fn no_year_of_releases_loses_a_value() {
    let mut counts = BTreeMap::<_, u32>::new();
    let mut failed = Vec::new();

    for seed in seeds() {
        let mut year = Year::new(seed);
        if catch_unwind(AssertUnwindSafe(|| year.run())).is_err() {
            failed.push(seed);
            for (event, details) in &year.events {
                eprintln!("year {seed}: {event}: {details}");
            }
        }

        for (event, _) in year.events {
            *counts.entry(event).or_default() += 1;
        }
    }

    assert!(
        failed.is_empty(),
        "the years {failed:?} have failed. To repeat some: YEAR_SEEDS=FROM..TO scripts/test.sh -p raft-service --lib year::"
    );

    println!("{counts:?}");
    if seeds().count() >= 80 {
        for event in [
            "rejected",
            "accepted",
            "held",
            "hidden",
            "moved",
            "restored",
            "old image",
        ] {
            assert!(counts.contains_key(event), "no year has {event:?}");
        }
    }
}
