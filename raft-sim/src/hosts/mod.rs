//! Simulates hosts with several groups each. Every host is the real [`Groups`](raft_core::internal::Groups), with the real
//! log writer, applier and start-up code. The simulator plays its event loop, its threads, its store and its transport.
//!
//! Each file uses only those below it:
//!
//! | file | contents |
//! |---|---|
//! | `phases` | the order of a run, and the liveness checks after its faults |
//! | `patience` | how long a liveness check waits |
//! | `tidying` | what the operator must do for a recovery |
//! | `faults`, `operator`, `clients` | what goes wrong, and what is requested |
//! | `watch` | the checks that compare hosts |
//! | `turn`, `work`, `transport` | a turn of a host, the work of its threads, and its messages |
//! | `world` | the hosts and the network on one timeline |
//! | `driver` | the driver of one host, which checks every step |
//! | `ledger` | the facts about each group |
//! | `store`, `plan` | the disk of a host, and what a seed determines |

mod clients;
mod corruption;
mod driver;
mod faults;
mod ledger;
mod operator;
mod patience;
mod phases;
mod plan;
mod store;
mod tidying;
mod transport;
mod turn;
mod watch;
mod work;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_core::time::Timestamp;

use self::plan::HostPlan;
use self::world::World;
use crate::check::{Broken, panic_text};
use crate::plan::Plan;
use crate::report::trace::Story;
use crate::report::{Report, Violation};
use crate::run::TRACE_LINES;

type Outcome = Result<Report, Box<Violation>>;

/// Simulates the run of a seed. After a violation, it simulates the run again to record the events.
pub(crate) fn simulate(seed: u64) -> Outcome {
    run(&mut World::new(HostPlan::from_seed(seed))).map_err(|found| {
        record(seed, TRACE_LINES).1.err().unwrap_or_else(|| {
            let (property, detail) = (found.property, &found.detail);
            Box::new(Violation {
                property: "determinism",
                detail: format!("only the first run of the seed shows {property}: {detail}"),
                ..*found
            })
        })
    })
}

/// Simulates the run of a seed, and keeps the last events.
pub(crate) fn record(seed: u64, lines_max: usize) -> (Plan, Outcome, Story) {
    let mut world = World::new(HostPlan::from_seed(seed));
    let empty = Story::new(world.ids(), lines_max);
    world.run_state().story = Some(empty.clone());
    let mut outcome = run(&mut world);
    let story = world.run_state().story.take().unwrap_or(empty);
    if let Err(violation) = &mut outcome {
        let skipped = story.lines.len().saturating_sub(TRACE_LINES);
        let last = story.lines.iter().skip(skipped);
        violation.trace = last.map(ToString::to_string).collect();
    }
    (world.plan.common, outcome, story)
}

fn run(world: &mut World) -> Outcome {
    let outcome = catch_unwind(AssertUnwindSafe(|| world.run_phases()));
    let Broken { property, detail } = match outcome {
        Ok(Ok(())) => return Ok(world.report()),
        Ok(Err(broken)) => broken,
        Err(panic) => Broken {
            property: "no panic",
            detail: panic_text(&*panic),
        },
    };
    let seed = world.plan.common.seed;
    Err(Box::new(Violation {
        seed,
        at: world.now.since(Timestamp::ZERO),
        property,
        detail,
        trace: Vec::new(),
        again: format!("raft_sim::replay_hosts({seed})"),
    }))
}
