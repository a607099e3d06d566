//! The time without writes after the loss of a leader.

use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_core::node::{Node, ProposeOptions, TransferTarget};
use tokio::time::{Instant, sleep};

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
    let mut followed = Vec::new();
    for loss in 0..options.runs * LOSSES_A_RUN {
        // Either follower may win the election.
        followed.push(write_at_follower(shape.clone(), usize::from(loss % 2)).await?);
    }
    let prompt = followed.iter().filter(|millis| **millis <= PROMPT_MILLIS);
    let prompt_percent =
        prompt.map(|_| 100.0).sum::<f64>() / f64::from(options.runs * LOSSES_A_RUN);

    let timeout = shape.config.election_timeout;
    let about = format!("failover, election timeout {timeout:?}");
    let what = "kill of the leader's process to the next write";
    report.add_fact(&about, setting, (what, "ms"), killed);
    let what = "kill to the next write of a client at a follower";
    report.add_fact(&about, setting, (what, "ms"), followed);
    let what = "kills after which that client wrote within 100 ms";
    report.add_fact(&about, setting, (what, "%"), [prompt_percent]);
    let what = "transfer of the leadership to the next write";
    report.add_fact(&about, setting, (what, "ms"), transferred);
    Ok(())
}

/// Three nodes, whose leader has a process of its own.
async fn led_by_victim(shape: Shape) -> Result<(Cluster, NodeProcess), Failure> {
    let mut cluster = Cluster::prepare(shape)?;
    let victim = NodeProcess::start(&cluster.place(VICTIM)?)?;
    for id in [2, 3] {
        cluster.start_node(id).await?;
    }
    let observer = cluster.nodes().into_iter().next();
    let observer = observer.ok_or_else(|| Failure::new("no node"))?;
    cluster.elect().await;
    give_leadership(&cluster, &observer).await?;
    Ok((cluster, victim))
}

/// Returns the milliseconds from a kill to the end of a write that a follower forwards to the dead leader. The client
/// retries with the backoff of a session.
async fn write_at_follower(shape: Shape, follower: usize) -> Result<f64, Failure> {
    let (cluster, mut victim) = led_by_victim(shape).await?;
    let follower = cluster.nodes().into_iter().nth(follower);
    let follower = follower.ok_or_else(|| Failure::new("no node"))?;

    let killed = Instant::now();
    victim.kill();
    let mut pause = RETRY_PAUSE_MIN;
    while let Err(error) = follower
        .propose_with("after", ProposeOptions::new().forward())
        .await
    {
        if !error.is_retryable() || killed.elapsed() > RETRIES_END {
            return Err(error).or_fail(|| "the write at a follower".into());
        }
        sleep(pause).await;
        pause = (2 * pause).min(RETRY_PAUSE_MAX);
    }
    let after_kill = killed.elapsed();

    drop(victim);
    cluster.stop().await?;
    Ok(millis(after_kill))
}

/// Returns the milliseconds to the first write after each loss.
async fn lose_leader(shape: Shape) -> Result<(f64, f64), Failure> {
    let (cluster, victim) = led_by_victim(shape).await?;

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

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

const PROMPT_MILLIS: f64 = 100.0;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(100);
const RETRIES_END: Duration = Duration::from_secs(600);
/// The node that is killed.
const VICTIM: u64 = 1;
/// An election takes a random time, so a run has several.
const LOSSES_A_RUN: u16 = 3;
