//! Simulated runs of hosts whose operator makes mistakes.
//!
//! In other runs a guard keeps the faults within what Raft tolerates. Here a mistake may cost a
//! group its quorum or its data, or fork its history. So only weaker properties are checked: no
//! replica is deleted without a cause, the status hides no problem, and its advice works.
//!
//! | file | contents |
//! |---|---|
//! | `blunders` | the commands and accidents during the faults |
//! | `remedies` | what the operator does afterwards, from the public status alone |
//! | `console` | the public status, and the calls with their answers |
//! | `witness` | the checks, which know everything and change nothing |
//! | `offers` | the witness's record of offered snapshots |

mod blunders;
mod console;
mod offers;
mod remedies;
mod witness;

use std::rc::Rc;
use std::time::Duration;

use self::blunders::Blunders;
use self::console::{Console, GroupView};
use self::witness::{may_be_given_up, status_hides_nothing};
use crate::check::{CheckResult, broken};
use crate::plan::Plan;
use crate::plan::hosting::{Hosting, Layout};
use crate::rng::{Chance, Stream};
use crate::world::Cluster;

/// The election timeouts that the operator waits before each attempt to fix the groups. That is
/// longer than the 10 after which a leader invites a host again to create its replica.
const ATTEMPT_TIMEOUTS: u32 = 13;
/// After so many attempts the operator gives a group up.
const ATTEMPTS_MAX: u32 = 5;
/// The further attempts within which all replicas of such a group must be erased.
const CLEANUP_ATTEMPTS: u32 = 3;

/// The plan of such a run: crashes, partitions and lost messages, and no limits that would delay a
/// recovery.
pub(crate) fn plan(seed: u64) -> (Plan, Hosting) {
    let mut chance = Chance::new(seed, Stream::MistakesPlan);
    let mut plan = Plan::light(seed);
    plan.nodes = chance.between(1, 3);
    plan.spares = chance.between(3, 5) - plan.nodes;
    plan.clients = 0;
    plan.length = Duration::from_secs(chance.between(10, 30));
    plan.sync.1 = plan.sync.1.min(Duration::from_millis(30));
    plan.loss = chance.rate(50_000);
    plan.crash = 50 + chance.rate(500);
    plan.partition = 100 + chance.rate(1_000);
    if chance.coin() {
        plan.config.snapshot_entries = chance.between(2, 20);
        plan.config.trailing_entries = chance.below(5);
    }
    let mut hosting = Hosting::plain(Layout::Hosted);
    hosting.groups = chance.between(2, 8);
    hosting.applies_in_place = chance.coin();
    hosting.rates.slow_work = chance.rate(20_000);
    hosting.rates.machine_failure = chance.rate(100_000);
    hosting.limits.call_timeout = 100 * plan.config.election_timeout;
    (plan, hosting)
}

pub(crate) fn run(cluster: &mut Cluster) -> CheckResult {
    let console = Rc::new(Console::default());
    cluster.add_fault(console.clone());
    cluster.add_fault(console.witness.clone());
    let blunders = Blunders::new(cluster, console.clone());
    cluster.add_fault(Rc::new(blunders));
    console.witness.clone().watch(cluster);
    cluster.run_until(cluster.now + cluster.plan.length)?;
    cluster.end_faults()?;
    for attempt in 0.. {
        cluster.run_until(cluster.now + ATTEMPT_TIMEOUTS * cluster.plan.config.election_timeout)?;
        let mut is_calm = true;
        cluster.each_group(|cluster| {
            let view = console.view(cluster);
            is_calm &= view.is_healthy();
            attend(cluster, &console, &view, attempt)
        })?;
        if !console.has_open_calls(cluster)? && is_calm {
            break;
        }
    }
    Ok(())
}

fn attend(cluster: &mut Cluster, console: &Console, view: &GroupView, attempt: u32) -> CheckResult {
    if view.is_healthy() {
        return status_hides_nothing(cluster);
    }
    if attempt < ATTEMPTS_MAX {
        return remedies::follow_advice(cluster, console, view);
    }
    if attempt >= ATTEMPTS_MAX + CLEANUP_ATTEMPTS {
        return broken(
            "an operator can delete every replica",
            cluster.describe_replicas(),
        );
    }
    may_be_given_up(cluster)?;
    cluster.count("groups given up");
    remedies::give_up(cluster, console, view)
}
