//! The variants of writes that `bench writes` can show side by side.

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use raft_backends::TransportName;

use super::setting::Setting;

/// The rows of `bench writes`, and the delay of writes and reads. The default has only plain writes, without a delay.
#[derive(Clone, Debug, Default, Args)]
pub struct WriteRows {
    /// The variants of writes, which each run measures in turn. Default: `plain`.
    #[arg(long, value_enum, value_delimiter = ',')]
    rows: Vec<Row>,
    /// The size of the state in the row `state`, in MiB. Default: 100. Each node needs six times that in memory.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    state_mib: Option<u32>,
    /// Adds a row to each setting on disk, in which the nodes use this store instead. It may be a registered one, such as
    /// `fjall` with the feature of that name.
    #[arg(long, value_name = "STORE")]
    beside_store: Option<String>,
    /// Adds a row for each of these transports to each setting with a network. `grpc` needs the feature of that name.
    #[arg(long, value_name = "TRANSPORTS", value_delimiter = ',')]
    beside_transport: Vec<TransportName>,
    /// Adds a row in which each call proposes this many commands with `Node::propose_many`. Its throughput and costs count
    /// commands, and its latencies are those of whole calls. Of the other libraries, only openraft 0.10 takes part.
    #[arg(long, value_name = "COMMANDS", value_parser = value_parser!(u16).range(1..=1_024))]
    batch: Option<u16>,
    /// Add this many milliseconds to each round trip between the members, for `writes` and `reads`.
    #[arg(long, value_name = "MS", value_parser = value_parser!(u16).range(..=1_000))]
    delay_ms: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Row {
    /// `Node::propose` on a new log, with a state of 8 bytes.
    Plain,
    /// On a log that was purged several times. Only on disk.
    Aged,
    /// To a `Replicated` state of `--state-mib`. Only on disk. Choose `--seconds` long enough for several snapshots.
    State,
    /// Exactly once, through one `SessionClient` with the default window of 64.
    Session,
    /// Exactly once, through `Replica::execute`, as the routes of a service write.
    Execute,
    /// The nodes have no threads of their own.
    #[value(skip)]
    SharedRuntime,
    /// On the store of `--beside-store`.
    #[value(skip)]
    OtherStore,
    /// Over a transport of `--beside-transport`.
    #[value(skip)]
    OtherTransport(TransportName),
    /// This many commands in each call.
    #[value(skip)]
    Batch(u16),
}

const STATE_MIB: u32 = 100;

impl WriteRows {
    /// The rows that were asked for and that `setting` has a use for, each once.
    pub(super) fn of(&self, setting: Setting) -> Vec<Row> {
        if self.rows.is_empty() {
            return vec![Row::Plain];
        }
        let all = Row::value_variants().iter().copied();
        let wanted = all.filter(|row| self.rows.contains(row));
        wanted
            .filter(|row| setting.is_durable() || !matches!(row, Row::Aged | Row::State))
            .collect()
    }

    pub(super) fn other_store(&self) -> Option<&str> {
        self.beside_store.as_deref()
    }

    pub(super) fn other_transports(&self) -> impl Iterator<Item = Row> {
        self.beside_transport
            .iter()
            .copied()
            .map(Row::OtherTransport)
    }

    pub(super) fn batch(&self) -> Option<Row> {
        self.batch.map(Row::Batch)
    }

    pub(super) fn state_mib(&self) -> u64 {
        self.state_mib.unwrap_or(STATE_MIB).into()
    }

    /// The time that is added to a round trip.
    pub(super) fn delay(&self) -> Duration {
        Duration::from_millis(self.delay_ms.unwrap_or(0).into())
    }

    /// The name of a row in the report.
    pub(super) fn kind(&self, row: Row) -> String {
        match row {
            Row::Plain => String::new(),
            Row::Aged => "aged log".to_owned(),
            Row::State => format!("state of {} MiB", self.state_mib()),
            Row::Session => "session".to_owned(),
            Row::Execute => "Replica::execute".to_owned(),
            Row::SharedRuntime => "nodes on the caller's runtime".to_owned(),
            Row::OtherStore => format!("store {}", self.other_store().unwrap_or_default()),
            Row::OtherTransport(name) => format!("transport {name}"),
            Row::Batch(commands) => format!("batches of {commands}"),
        }
    }
}

impl Row {
    /// Whether the baseline and all other libraries do the same work.
    pub(super) fn is_compared(self) -> bool {
        matches!(self, Self::Plain | Self::Aged | Self::SharedRuntime)
    }
}
