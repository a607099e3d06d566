//! Simulates clusters with a directory. Real hosts and the directory's real tasks run on one thread with a paused clock. Only
//! the network, HTTP and the disks are models, and one seed determines a run.
//!
//! `CLUSTER_SEEDS=7..8` repeats one run, and `CLUSTER_HOURS=300` runs for that much simulated time, from `RAFT_SEED` on. The
//! mutations are in `raft-sim/tests/faults/directory.txt`.

mod chance;
mod checks;
mod clients;
mod histories;
mod late_volume;
mod machine;
mod mistakes;
mod network;
mod operator;
mod restores;
mod scenarios;
mod status;
mod troubles;
mod world;

use std::collections::BTreeMap;
use std::env;
use std::panic::catch_unwind;
use std::time::Duration;

use self::world::{World, simulate};

const EPISODES: usize = 4;
const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Debug, PartialEq)]
struct Run {
    time: Duration,
    /// A hash of the time and the route of every message.
    digest: u64,
    events: Vec<&'static str>,
}

/// One run, in which episodes of faults alternate with checks of the recovered cluster.
fn run(seed: u64, episodes: usize) -> Run {
    simulate(seed, async |world: &World| {
        troubles::set_up(world).await;
        for _ in 0..episodes {
            let clients = clients::start(world);
            troubles::cause(world).await;
            drop(clients);
            troubles::end(world);
            operator::restore_calm(world).await;
            checks::no_write_is_lost(world).await;
            checks::no_destruction_is_half_done(world).await;
            checks::only_requested_changes(world);
            checks::nothing_moves(world).await;
            status::calm_is_healthy(world).await;
        }
        restores::interrupt(world).await;

        Run {
            time: world.elapsed(),
            digest: world.network.digest(),
            events: world.events(),
        }
    })
}

#[test]
fn a_cluster_keeps_its_promises_under_faults() {
    let number = |name| env::var(name).ok().map(|it| it.parse::<u64>().unwrap());
    let hours = number("CLUSTER_HOURS").or(env::var_os("RAFT_LONG").map(|_| 1));
    let seeds = match env::var("CLUSTER_SEEDS") {
        Ok(seeds) => {
            let (first, end) = seeds.split_once("..").expect("CLUSTER_SEEDS=FIRST..END");
            first.parse().unwrap()..end.parse().unwrap()
        }
        Err(_) if hours.is_some() => number("RAFT_SEED").unwrap_or(0)..u64::MAX,
        Err(_) => 0..2,
    };

    let mut time = Duration::ZERO;
    let mut counts = BTreeMap::<_, u64>::new();
    let mut failed = Vec::new();
    for seed in seeds {
        match catch_unwind(|| run(seed, EPISODES)) {
            Ok(run) => {
                println!("seed {seed} passes, with the digest {:x}", run.digest);
                time += run.time;
                run.events
                    .into_iter()
                    .for_each(|it| *counts.entry(it).or_default() += 1);
            }
            Err(_) => failed.push(seed),
        }

        if failed.len() == 10 || hours.is_some_and(|hours| time.as_secs() >= hours * HOUR.as_secs())
        {
            break;
        }
    }

    println!(
        "{:.1} simulated hours: {counts:?}",
        time.div_duration_f64(HOUR)
    );
    assert!(
        failed.is_empty(),
        "these seeds fail, and CLUSTER_SEEDS=FIRST..END repeats them: {failed:?}"
    );
}

#[test]
fn a_seed_determines_its_run() {
    assert_eq!(run(2, 1), run(2, 1));
}
