//! The command line of `simulate`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use raft_sim::model::{Bounds, NODES_MAX, Start};

/// Simulates whole clusters, faults included, and checks everything that Raft promises.
#[derive(Clone, Debug, Parser)]
#[command(name = "simulate", version)]
pub(super) struct SimulateOptions {
    /// The command.
    #[command(subcommand)]
    pub(super) command: SimulateCommand,
}

/// The commands of `simulate`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum SimulateCommand {
    /// Simulates clusters for a number of hours, each from its own seed, on all cores.
    Run(RunOptions),
    /// Runs one seed again, and shows what happened.
    Replay(ReplayOptions),
    /// Simulates a small bank with a bug, and a correct one, as an example for your own machine.
    Example(ExampleOptions),
    /// Searches every order of events of a small group, within limits.
    Model(ModelOptions),
}

/// The amount to simulate.
#[derive(Clone, Debug, Args)]
pub(super) struct RunOptions {
    /// Simulated hours of whole clusters in total. Weak runs do not count.
    #[arg(long, default_value_t = 1.0, value_parser = positive)]
    pub(super) hours: f64,
    /// The first seed; the others follow it. Without it, every day has seeds of its own.
    #[arg(long)]
    pub(super) seed: Option<u64>,
    /// Simulate only hosts with several groups each. By default one seed in three has hosts, some beside lone nodes.
    #[arg(long)]
    pub(super) hosts: bool,
    /// Simulate only the lone nodes of one group.
    #[arg(long, conflicts_with = "hosts")]
    pub(super) lone: bool,
    /// Go on after a violation, until there are this many, and print a line for each.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) violations: u64,
    /// Print JSON, for programs.
    #[arg(long)]
    pub(super) json: bool,
}

impl RunOptions {
    /// Whether the run of this seed has hosts.
    pub(super) fn has_hosts(&self, seed: u64) -> bool {
        self.hosts || (!self.lone && seed % 3 == 2)
    }
}

/// The size of the search. Messages are not limited: each may be late, lost, and repeated.
#[derive(Clone, Debug, Args)]
pub(super) struct ModelOptions {
    /// Actions in a trace.
    #[arg(long, default_value_t = 14)]
    pub(super) depth: u32,
    /// Nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    pub(super) nodes: u8,
    /// Nodes that begin as learners.
    #[arg(long, default_value_t = 0)]
    pub(super) learners: u8,
    /// Election timeouts, and so terms beyond the first.
    #[arg(long, default_value_t = 2)]
    pub(super) timeouts: u8,
    /// Heartbeats of leaders beyond their first.
    #[arg(long, default_value_t = 1)]
    pub(super) heartbeats: u8,
    /// Election timeouts of each single node. By default as many as of all together.
    #[arg(long)]
    pub(super) timeouts_each: Option<u8>,
    /// Begin where two leaders have each left an entry in their own logs (thesis figure 3.7, b).
    #[arg(long)]
    pub(super) two_rivals: bool,
    /// Make the first rival's entry the jump of a restore.
    #[arg(long, requires = "two_rivals")]
    pub(super) jump: bool,
    /// Begin before the first election, with no incarnations recorded.
    #[arg(long, conflicts_with_all = ["two_rivals", "elected"])]
    pub(super) bootstrap: bool,
    /// Begin with an elected leader whose first entry is committed.
    #[arg(long, conflicts_with = "two_rivals")]
    pub(super) elected: bool,
    /// Begin with a leader that does not know that a quorum has elected a different one.
    #[arg(long, conflicts_with_all = ["two_rivals", "elected", "bootstrap"])]
    pub(super) deposed: bool,
    /// Linearizable reads, each at any node.
    #[arg(long, default_value_t = 0)]
    pub(super) reads: u8,
    /// Commands proposed.
    #[arg(long, default_value_t = 1)]
    pub(super) proposals: u8,
    /// Crashes, each with a restart.
    #[arg(long, default_value_t = 1)]
    pub(super) crashes: u8,
    /// Transfers of leadership.
    #[arg(long, default_value_t = 0)]
    pub(super) transfers: u8,
    /// Changes of membership: a voter is removed, or comes back.
    #[arg(long, default_value_t = 0)]
    pub(super) changes: u8,
    /// Membership changes that remove a voter and add it again in one step.
    #[arg(long, default_value_t = 0)]
    pub(super) readditions: u8,
    /// Membership changes that remove two voters, through a joint membership.
    #[arg(long, default_value_t = 0)]
    pub(super) joint_changes: u8,
    /// Restarts of a node on a new, empty disk.
    #[arg(long, default_value_t = 0)]
    pub(super) new_disks: u8,
    /// Restarts of a node on an old copy of its disk.
    #[arg(long, default_value_t = 0)]
    pub(super) old_copies: u8,
    /// Changes of a node's contact with a different one, as a host makes them: delegated, down or plain.
    #[arg(long, default_value_t = 0)]
    pub(super) contacts: u8,
    /// Also check that the group commits from every state once its faults end.
    #[arg(long)]
    pub(super) liveness: bool,
    /// Nodes take snapshots, and purge their logs.
    #[arg(long)]
    pub(super) snapshots: bool,
    /// Every write is durable at once, instead of some time later.
    #[arg(long)]
    pub(super) fast_disks: bool,
    /// State machines take their time.
    #[arg(long)]
    pub(super) slow_machines: bool,
    /// Pre-votes are sent like other messages, instead of being answered at once.
    #[arg(long)]
    pub(super) pre_votes: bool,
    /// Stop when this many states are known. A million takes about 100 MiB.
    #[arg(long, default_value_t = 20_000_000)]
    pub(super) states_max: usize,
    /// Print JSON, for programs.
    #[arg(long)]
    pub(super) json: bool,
}

impl ModelOptions {
    /// The limits for the search.
    pub(super) fn bounds(&self) -> Bounds {
        let mut bounds = Bounds::default();
        bounds.depth = self.depth;
        bounds.nodes = self.nodes;
        bounds.learners = self.learners;
        bounds.timeouts_each = self.timeouts_each.unwrap_or(u8::MAX);

        if self.jump {
            bounds.start = Start::RivalJump;
        } else if self.two_rivals {
            bounds.start = Start::TwoRivals;
        } else if self.bootstrap {
            bounds.start = Start::Bootstrap;
        } else if self.elected {
            bounds.start = Start::Elected;
        } else if self.deposed {
            bounds.start = Start::Deposed;
        }

        bounds.timeouts = self.timeouts;
        bounds.heartbeats = self.heartbeats;
        bounds.proposals = self.proposals;
        bounds.reads = self.reads;
        bounds.crashes = self.crashes;
        bounds.transfers = self.transfers;
        bounds.changes = self.changes;
        bounds.readditions = self.readditions;
        bounds.joint_changes = self.joint_changes;
        bounds.new_disks = self.new_disks;
        bounds.old_copies = self.old_copies;
        bounds.contacts = self.contacts;
        bounds.liveness = self.liveness;
        bounds.snapshots = self.snapshots;

        bounds.slow_disks = !self.fast_disks;
        bounds.slow_machines = self.slow_machines;
        bounds.pre_votes = self.pre_votes;
        bounds.states_max = self.states_max;
        bounds
    }
}

/// The number of seeds to try.
#[derive(Clone, Debug, Args)]
pub(super) struct ExampleOptions {
    /// Try at most this many seeds for each bank.
    #[arg(long, default_value_t = 20)]
    pub(super) seeds: u64,
}

/// The part of a run to show.
#[derive(Clone, Debug, Args)]
pub(super) struct ReplayOptions {
    /// The seed.
    pub(super) seed: u64,
    /// Replay the run of the seed with hosts, instead of that with lone nodes.
    #[arg(long)]
    pub(super) hosts: bool,
    /// Write a page that shows nodes as lanes and messages as arrows.
    #[arg(long, value_name = "FILE")]
    pub(super) html: Option<PathBuf>,
    /// Show only the last simulated seconds of the run.
    #[arg(long, default_value_t = 5.0, value_parser = positive)]
    pub(super) last: f64,
    /// Show everything, from the beginning.
    #[arg(long, conflicts_with = "last")]
    pub(super) all: bool,
}

fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() && number > 0.0 => Ok(number),
        Ok(_) => Err("it must be greater than zero".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
