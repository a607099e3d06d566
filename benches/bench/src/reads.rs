//! Reads of every mode.

use std::hint::black_box;
use std::thread;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_core::node::{Node, ReadMode};
use tokio::runtime;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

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
    delay: Duration,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut shape = Shape::new(setting, 3, options).with_delay(delay);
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

    let without_messages = at_leader
        .iter()
        .filter(|(_, mode)| !matches!(mode, ReadMode::Linearizable | ReadMode::Timed { .. }));
    for &(name, mode) in without_messages {
        read_on_threads(&leader, (name, mode), setting, options, report).await?;
    }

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

/// Measures reads that need no message, on one thread and on every core. To time each of them would cost more than the
/// read, so this divides the time of a loop.
async fn read_on_threads(
    node: &Node,
    (name, mode): (&str, ReadMode),
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let time = options.time() / 10;
    for threads in std::iter::once(1).chain((cores > 1).then_some(cores)) {
        let mut runs = Vec::new();
        for _ in 0..options.runs {
            let reader = |node: Node| spawn_blocking(move || reads_a_second(&node, mode, time));
            let readers: Vec<_> = vec![node.clone(); threads]
                .into_iter()
                .map(reader)
                .collect();
            let mut rate = 0.0;
            for reader in readers {
                rate += reader.await.or_fail(|| "a reader".into())??;
            }
            runs.push([1e9 * threads as f64 / rate, rate / 1e6]);
        }
        let about = format!("{name} reads in a loop at a leader, threads: {threads}");
        let figures = [("one read", "ns"), ("all threads", "million reads/s")];
        report.add_facts(&about, setting, figures, &runs);
    }
    Ok(())
}

/// Reads for about `time`, on a runtime of its own. Failed reads take time, and are not counted. Blocks.
fn reads_a_second(node: &Node, mode: ReadMode, time: Duration) -> Result<f64, Failure> {
    let runtime = runtime::Builder::new_current_thread().build();
    runtime.or_fail(|| "a reader".into())?.block_on(async {
        let (began, mut reads) = (Instant::now(), 0_u64);
        while began.elapsed() < time {
            for _ in 0..1_000 {
                reads += u64::from(node.read_barrier(black_box(mode)).await.is_ok());
            }
        }
        Ok(reads as f64 / began.elapsed().as_secs_f64())
    })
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
