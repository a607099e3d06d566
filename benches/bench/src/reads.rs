//! Reads of every mode.

use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_core::node::{Node, ReadMode};

use super::cluster::{Cluster, Shape, counts};
use super::load::{CallError, Counts, Load, Operation, measure};
use super::options::BenchOptions;
use super::report::{OURS, Report, Subject};
use super::setting::Setting;

/// One read barrier. A read of the state machine itself costs what the application makes of it.
struct Read {
    node: Node,
    nodes: Vec<Node>,
    mode: ReadMode,
}

/// Measures reads of every mode, at the leader and at a follower.
pub(super) async fn reads(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut shape = Shape::new(setting, 3, options);
    shape.config.lease_reads = true;
    let cluster = Cluster::start(shape).await?;
    let leader = cluster.leader().await?;
    let written = leader.propose("a write").await;
    let written = written.or_fail(|| "the first write".into())?.id.index;
    let follower = cluster.follower(&leader)?;
    let at_leader = [
        ("linearizable", ReadMode::Linearizable),
        ("lease", ReadMode::Lease),
        ("timed to 100 ms", ReadMode::Timed { within: AGE }),
        ("bounded to 100 ms", ReadMode::Bounded { lag: AGE }),
        ("after a known write", ReadMode::AtLeast(written)),
        ("local", ReadMode::Local),
    ];
    // The remaining modes cost a follower the same as a leader.
    let (at_follower, _) = at_leader.split_at(3);
    let readers = match options.writers.as_slice() {
        [] => &READERS,
        readers => readers,
    };
    let places = [
        (leader, "leader", at_leader.as_slice()),
        (follower, "follower", at_follower),
    ];
    for (node, place, modes) in places {
        for &(name, mode) in modes {
            for &readers in readers {
                let subject = Subject {
                    calls: "reads",
                    kind: format!("{name}, at a {place}"),
                    setting,
                    nodes: 3,
                    payload: 0,
                    processes: false,
                    load: Load::Callers(readers),
                };
                for _ in 0..options.runs {
                    let read = Read {
                        node: node.clone(),
                        nodes: cluster.nodes(),
                        mode,
                    };
                    let measured = measure(read, subject.load, options.time()).await;
                    report.add(&subject, OURS, measured.map_err(Failure::new)?);
                }
            }
        }
    }
    cluster.stop().await
}

impl Operation for Read {
    async fn call(&self) -> Result<(), CallError> {
        let read = self.node.read_barrier(self.mode).await;
        match read {
            Ok(_) => Ok(()),
            Err(error) => Err(CallError::Retryable(error.to_string())),
        }
    }

    async fn counts(&self) -> Result<Counts, String> {
        Ok(counts(&self.nodes).await)
    }
}

const READERS: [u16; 2] = [1, 256];
/// The largest age of reads that may be old.
const AGE: Duration = Duration::from_millis(100);
