//! The time without writes after the loss of a leader.

use raft_admin::failure::{Failure, OrFail};
use raft_core::consensus::TransferTarget;
use raft_core::node::{Node, ProposeOptions};
use tokio::time::Instant;

use super::cluster::{Cluster, Shape};
use super::options::BenchOptions;
use super::process::NodeProcess;
use super::report::Report;
use super::setting::Setting;

/// Kills leaders, and transfers leaderships.
pub(super) async fn failover(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let shape = Shape::new(setting, 3, options);
    let (mut killed, mut transferred) = (Vec::new(), Vec::new());
    for _ in 0..options.runs * LOSSES_A_RUN {
        let (after_kill, after_transfer) = lose_leader(shape.clone()).await?;
        killed.push(after_kill);
        transferred.push(after_transfer);
    }
    let timeout = shape.config.election_timeout;
    let about = format!("failover, election timeout {timeout:?}");
    let what = "kill of the leader's process to the next write";
    report.add_fact(&about, setting, (what, "ms"), killed);
    let what = "transfer of the leadership to the next write";
    report.add_fact(&about, setting, (what, "ms"), transferred);
    Ok(())
}

/// Returns the milliseconds to the first write after each loss.
async fn lose_leader(shape: Shape) -> Result<(f64, f64), Failure> {
    let mut cluster = Cluster::prepare(shape)?;
    let victim = NodeProcess::start(&cluster.place(VICTIM)?)?;
    for id in [2, 3] {
        cluster.start_node(id).await?;
    }
    let observer = cluster.nodes().into_iter().next();
    let observer = observer.ok_or_else(|| Failure::new("no node"))?;
    cluster.elect().await;
    give_leadership(&cluster, &observer).await?;

    let killed = Instant::now();
    drop(victim);
    let leader = cluster.leader().await?;
    write(&leader).await?;
    let after_kill = killed.elapsed();

    let successor = cluster.follower(&leader)?;
    let begun = Instant::now();
    let target = TransferTarget::Node(successor.id());
    let transferred = leader.transfer_leadership(target).await;
    transferred.or_fail(|| "the transfer".into())?;
    write(&successor).await?;
    let after_transfer = begun.elapsed();
    cluster.stop().await?;
    let millis = |time: std::time::Duration| time.as_secs_f64() * 1e3;
    Ok((millis(after_kill), millis(after_transfer)))
}

/// Makes the victim the leader, and writes once through it.
async fn give_leadership(cluster: &Cluster, observer: &Node) -> Result<(), Failure> {
    let mut leadership = observer.watch();
    let elected = leadership.wait_for(|now| now.leader.is_some()).await;
    let leader = elected.or_fail(|| "a node has stopped".into())?.leader;
    if leader != Some(VICTIM.into()) {
        let leader = cluster.leader().await?;
        let target = TransferTarget::Node(VICTIM.into());
        let transferred = leader.transfer_leadership(target).await;
        transferred.or_fail(|| "the transfer to the victim".into())?;
        let victim_leads = leadership.wait_for(|now| now.leader == Some(VICTIM.into()));
        victim_leads.await.or_fail(|| "a node has stopped".into())?;
    }
    let forwarded = ProposeOptions::new().forward();
    let written = observer.propose_with("before", forwarded).await;
    written.or_fail(|| "the write before the loss".into())?;
    Ok(())
}

async fn write(leader: &Node) -> Result<(), Failure> {
    let written = leader.propose("after").await;
    written.or_fail(|| "the write after the loss".into())?;
    Ok(())
}

/// The node that is killed.
const VICTIM: u64 = 1;
/// An election takes a random time, so a run has several.
const LOSSES_A_RUN: u16 = 3;
