//! `bench`: measures the throughput, latency and cost of a cluster.

use std::process::ExitCode;

use clap::{Parser, Subcommand, value_parser};
use raft_bench::{
    BenchOptions, CompareOptions, GroupsOptions, OverloadOptions, PlacementOptions, ServiceOptions,
    SurveyOptions, WriteRows, run_compare, run_groups, run_overload, run_pauses, run_placement,
    run_restore, run_service, run_survey, run_with_rows,
};

#[derive(Parser)]
#[command(
    name = "bench",
    version,
    args_conflicts_with_subcommands = true,
    disable_help_subcommand = true
)]
struct Arguments {
    // The help begins with the description of the last flattened options.
    #[command(flatten)]
    rows: WriteRows,
    #[command(flatten)]
    options: BenchOptions,
    /// Instead of other work, measure purging and catching up with this many MiB of state in RocksDB. Needs the feature
    /// `rocksdb`, and room for the state two and a half times.
    #[arg(long, value_name = "MIB", conflicts_with_all = ["work", "only", "peers", "delay_ms"], value_parser = value_parser!(u32).range(16..))]
    large_state: Option<u32>,
    /// Instead of other work, measure the restore of a backup of 1 MB that ends at this log index.
    #[arg(long, value_name = "INDEX", conflicts_with_all = ["work", "peers", "large_state", "delay_ms"])]
    restore_from: Option<u64>,
    /// Instead of other work, measure the longest write beside a snapshot and a verification of this many MiB in memory.
    #[arg(long, value_name = "MIB", conflicts_with_all = ["work", "peers", "large_state", "restore_from", "delay_ms"], value_parser = value_parser!(u32).range(1..))]
    pauses: Option<u32>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    Groups(GroupsOptions),
    Placement(PlacementOptions),
    Service(ServiceOptions),
    Overload(OverloadOptions),
    #[cfg(feature = "sqlite")]
    Tenants(raft_bench::TenantsOptions),
    Survey(SurveyOptions),
    Compare(CompareOptions),
}

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let Arguments {
        options,
        rows,
        large_state,
        restore_from,
        pauses,
        command,
    } = Arguments::parse();

    // For `--beside-store`.
    if let Err(error) = raft_examples::own::register() {
        raft_admin::terminal::complain(format_args!("bench: {error}"));
        return ExitCode::FAILURE;
    }

    match command {
        Some(Command::Groups(options)) => return run_groups(&options),
        Some(Command::Placement(options)) => return run_placement(&options),
        Some(Command::Service(options)) => return run_service(&options),
        Some(Command::Overload(options)) => return run_overload(&options),
        #[cfg(feature = "sqlite")]
        Some(Command::Tenants(options)) => return raft_bench::run_tenants(&options),
        Some(Command::Survey(options)) => return run_survey(&options),
        Some(Command::Compare(options)) => return run_compare(&options),
        None => {}
    }

    if let Some(index) = restore_from {
        return run_restore(&options, index);
    }
    if let Some(mib) = pauses {
        return run_pauses(&options, mib);
    }
    match large_state {
        None => run_with_rows(&options, &rows),
        #[cfg(feature = "rocksdb")]
        Some(mib) => raft_bench::run_large_state(&options, mib, raft_examples::rocks::Rocks::open),
        #[cfg(not(feature = "rocksdb"))]
        Some(_) => {
            let advice = "bench: --large-state needs RocksDB: build with `--features rocksdb`";
            raft_admin::terminal::complain(format_args!("{advice}"));
            ExitCode::FAILURE
        }
    }
}
