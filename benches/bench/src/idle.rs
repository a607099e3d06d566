//! The cost of a group that has nothing to do.

use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use tokio::time::sleep;

use super::cluster::{Cluster, Shape};
use super::figures::Figure;
use super::options::BenchOptions;
use super::report::Report;
use super::setting::Setting;
use super::usage::Usage;

/// Looks at a group that only keeps its leader.
pub(super) async fn idle(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let shape = Shape::new(setting, 3, options);
    let until_rest = shape.config.election_timeout * REST_AFTER_TIMEOUTS;
    let (until_rest, period) = match options.seconds {
        0 => (Duration::ZERO, options.time()),
        _ => (until_rest, options.time().max(PERIOD_MIN)),
    };

    let cluster = Cluster::start(shape).await?;
    let leader = cluster.leader().await?;
    let written = leader.propose("the last write").await;
    written.or_fail(|| "the write before the pause".into())?;

    let (mut shares, mut switches) = (Vec::new(), Vec::new());
    sleep(until_rest).await;
    for _ in 0..options.runs {
        let before = Usage::now();
        sleep(period).await;
        let used = Usage::now().since(before);
        let seconds = period.as_secs_f64();
        // The threads of this program that are no node's sleep.
        shares.push(used.cpu.as_secs_f64() / seconds / 3.0 * 100.0);
        switches.push(used.switches as f64 / seconds / 3.0);
    }

    cluster.stop().await?;

    let about = "a group without work, for each node";
    let what = "share of one core";
    report.add_fact(about, setting, (what, "%"), shares);
    if Figure::Switches.is_available() {
        let what = "context switches a second";
        report.add_fact(about, setting, (what, ""), switches);
    }
    Ok(())
}

/// After ten election timeouts without a write, a leader sends fewer heartbeats.
const REST_AFTER_TIMEOUTS: u32 = 11;
/// In a shorter time, single timers would decide.
const PERIOD_MIN: Duration = Duration::from_secs(5);
