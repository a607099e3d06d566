//! The options of the benchmark.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use clap::{Parser, ValueEnum};
use raft_core::units::HumanDuration;

use super::setting::Setting;

/// Measures the throughput, latency and cost of Raft clusters.
///
/// By default three nodes take writes of 256 bytes from 1 to 1,024 writers. Each figure is the median of
/// several runs. The nodes and the writers share this machine, so run nothing else meanwhile.
#[derive(Clone, Debug, Parser)]
#[command(name = "bench", version)]
pub struct BenchOptions {
    /// The work to measure.
    #[arg(value_enum, default_value = "writes")]
    pub work: Vec<Work>,
    /// Only these settings. Default: all that this build has and the work has a use for.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub only: Vec<Setting>,
    /// Closed-loop load: this many callers, each of which waits for its reply before it calls again. Default: 1, 16,
    /// 64, 256 and 1024 writers; 1 and 256 readers.
    #[arg(long, value_delimiter = ',')]
    pub writers: Vec<u16>,
    /// Open-loop load: start this many requests per second without waiting for replies.
    #[arg(long, value_delimiter = ',', conflicts_with = "writers")]
    pub rate: Vec<u32>,
    /// The payload size of each write, in bytes.
    #[arg(long, value_delimiter = ',', default_values_t = [256])]
    pub payload: Vec<usize>,
    /// How many nodes the group has.
    #[arg(long, value_delimiter = ',', default_values_t = [3], value_parser = clap::value_parser!(u16).range(1..=7))]
    pub nodes: Vec<u16>,
    /// Measure writes with each node in a process of its own. The writers are in that of the leader. Settings without a
    /// network are left out.
    #[arg(long)]
    pub processes: bool,
    /// Before durable writes are measured, write until the log was purged several times, as on nodes that have run for a while.
    /// Otherwise the files of the store are still growing.
    #[arg(long)]
    pub aged: bool,
    /// The election timeout of the nodes, for machines that pause for longer than the default one.
    #[arg(long)]
    pub election_timeout: Option<HumanDuration>,
    /// The `blocking_sync_timeout` of the nodes: an fsync may block the event loop for at most this long. `0s` turns it off.
    #[arg(long)]
    pub blocking_sync_timeout: Option<HumanDuration>,
    /// The `spin_timeout` of the nodes. With `0s` no node spins.
    #[arg(long)]
    pub spin_timeout: Option<HumanDuration>,
    /// The seconds to measure in each run, after a warm-up half as long. 0 is a smoke test: each run takes a tenth of a
    /// second, which is too short for meaningful figures.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(0..=600))]
    pub seconds: u64,
    /// How many runs each figure has.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=100))]
    pub runs: u16,
    /// Also measure the writes of other Raft libraries, in turn with this one, and print a Markdown table of them:
    /// openraft in the settings without a network, and hashicorp/raft and dragonboat in `tcp` and `wal` if Go is
    /// installed. The first run downloads and builds them.
    #[arg(long)]
    pub peers: bool,
    /// The entries in the log of `restart` and `catch-up`, each with the payload of a write.
    #[arg(long, default_value_t = 1_000_000)]
    pub entries: u64,
    /// The size of the snapshot of `snapshot`, in MiB.
    #[arg(long, default_value_t = 1024)]
    pub snapshot_mib: u64,
    /// Write a report with plots to this file.
    #[arg(long)]
    pub html: Option<PathBuf>,
    /// Print JSON, for programs.
    #[arg(long)]
    pub json: bool,
    /// Run a node in this process, for the benchmark that has started it.
    #[arg(long, hide = true)]
    pub node: Option<String>,
}

/// A kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Work {
    /// Writes at the leader.
    Writes,
    /// The stages of one write, each with its time.
    Budget,
    /// Reads of every mode, at the leader and at a follower.
    Reads,
    /// The time without writes after the leader's process was killed, and after a transfer.
    Failover,
    /// The CPU cost of an idle group.
    Idle,
    /// The restart of a node with a long log.
    Restart,
    /// A new member catching up on a long log, with the latency of writes meanwhile.
    CatchUp,
    /// A new member installing a large snapshot, with the latency of writes meanwhile.
    Snapshot,
    /// Everything, also other payloads, larger groups, processes and a fixed rate. Takes about a quarter of an hour.
    All,
}

impl BenchOptions {
    /// The settings that `work` can use, each once.
    pub(super) fn settings(&self, can_use: impl Fn(Setting) -> bool) -> Vec<Setting> {
        let is_wanted = |setting: &Setting| match self.only.is_empty() {
            true => setting.is_compiled(),
            false => self.only.contains(setting),
        };
        let settings = Setting::ALL.into_iter().filter(is_wanted);
        settings.filter(|setting| can_use(*setting)).collect()
    }

    /// The settings in which other work than writes is measured. Empty if the work was not asked for.
    pub(super) fn settings_for(&self, work: Work) -> Vec<Setting> {
        let can_use = |setting: Setting| match work {
            Work::Reads | Work::Failover => setting.has_network(),
            Work::Budget | Work::Idle | Work::Restart | Work::CatchUp | Work::Snapshot => {
                setting.is_durable()
            }
            Work::Writes | Work::All => false,
        };
        let mut settings = self.settings(|setting| self.includes(work) && can_use(setting));
        // Only for a restart do the settings differ enough to measure all of them unasked.
        if self.only.is_empty() && work != Work::Restart {
            settings.truncate(1);
        }
        settings
    }

    /// Whether `work` was asked for.
    pub(super) fn includes(&self, work: Work) -> bool {
        self.work.contains(&work) || self.work.contains(&Work::All)
    }

    /// The bytes of each write, for work that measures only one size.
    pub(super) fn first_payload(&self) -> usize {
        self.payload.first().copied().unwrap_or_default()
    }

    /// A command of the first payload size.
    pub(super) fn first_command(&self) -> Bytes {
        vec![0x5a; self.first_payload()].into()
    }

    /// The time to measure in each run.
    pub(super) fn time(&self) -> Duration {
        Duration::from_secs(self.seconds).max(SMOKE_TEST_TIME)
    }
}

const SMOKE_TEST_TIME: Duration = Duration::from_millis(100);
