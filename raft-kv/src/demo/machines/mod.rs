//! `kv demo machines`: machines are replaced, restored from an old copy, lost and recovered, while clients
//! write and read. At the end all results of the clients are checked.

mod history;
mod judge;
mod load;
mod operator;
mod scenarios;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::say;
use raft_service::config::{ServerConfig, StoreKind, TransportKind};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::judge::{Recovery, Verdict};
use self::load::Load;
use self::operator::Operator;
use self::scenarios::Scenarios;
use crate::local::LocalCluster;
use crate::local::preferred_transport;

/// The options of this demonstration.
#[derive(Clone, Debug, Args)]
pub(crate) struct MachinesOptions {
    /// The number of acknowledged writes between two events.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    writes: u64,
    /// The number of clients. Each waits for its answer before it continues.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// The directory for the data, which must be empty or not exist. Default: a new one among the system's
    /// temporary files, removed after success.
    #[arg(long)]
    pub(super) directory: Option<PathBuf>,
    /// The store of the logs: wal, redb or rocksdb.
    #[arg(long, default_value = "wal")]
    store: StoreKind,
    /// The transport between the nodes: tls, quic, or tcp, which is plain text.
    #[arg(long, default_value_t = preferred_transport())]
    transport: TransportKind,
}

/// Runs the demo, with its data in `directory`.
///
/// # Errors
/// [`Failure`] if an acknowledged write is lost, the clients got impossible results, or the cluster does
/// not recover.
pub(super) async fn run(options: MachinesOptions, directory: &Path) -> Result<(), Failure> {
    if !options.store.is_durable() {
        return Err(Failure::new(
            "--store memory keeps nothing: choose a store that a machine can lose",
        ));
    }

    let began = Instant::now();
    let program = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
    let adjust = |config: &mut ServerConfig| {
        config.raft.store = options.store;
        config.raft.transport = options.transport;
        // Keep the logs short, so that replaced machines need snapshots too.
        config.raft.tuning.snapshot_entries = 1_000;
        config.raft.tuning.trailing_entries = 100;
    };
    let mut cluster = LocalCluster::create(&program, directory, "machines", NODES, adjust)?;
    say(format_args!(
        "data and logs of the nodes: {}",
        directory.display()
    ));

    cluster.start_all()?;
    let client = Arc::new(cluster.client());
    let leader = client.leader(UP_WITHIN).await;
    leader.or_fail(|| "the three new nodes did not elect a leader".into())?;

    let addresses = cluster.ids().map(|id| cluster.url(id)).collect();
    let (load, mut clients) = Load::start(options.clients, addresses);
    say(format_args!(
        "three nodes are up, {} over {}; {} clients write and read",
        options.store.as_str(),
        options.transport,
        options.clients
    ));

    let mut scenarios = Scenarios {
        cluster,
        client,
        load: Arc::clone(&load),
        operator: Operator { program },
        writes: options.writes,
    };
    let recovery = tokio::select! {
        biased;
        recovery = all_of(&mut scenarios) => recovery?,
        failed = ended(&mut clients) => {
            failed?;
            return Err(Failure::new("the clients ended before they were told to"));
        }
    };

    load.end();
    ended(&mut clients).await?;
    scenarios.cluster.stop_all().await?;

    let verdict = Verdict::of(&load.history.operations(), recovery);
    say(format_args!("\n{verdict}\n"));
    verdict.or_fail()?;
    say(format_args!(
        "no acknowledged write was lost, except those that a recovery plan discarded; the history is \
         linearizable ({:.0} s)",
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

async fn all_of(scenarios: &mut Scenarios) -> Result<Recovery, Failure> {
    scenarios.replace_each().await?;
    scenarios.restore_old_copy().await?;
    scenarios.replace_majority().await?;
    scenarios.lose_majority().await
}

/// Waits until every client has ended, or one has failed.
async fn ended(clients: &mut JoinSet<Result<(), Failure>>) -> Result<(), Failure> {
    while let Some(client) = clients.join_next().await {
        client.or_fail(|| "a client failed".into())??;
    }
    Ok(())
}

const NODES: u16 = 3;
const UP_WITHIN: Duration = Duration::from_secs(60);
