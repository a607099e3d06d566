//! `tenants`: a ledger with a replicated SQLite database for each tenant. `docs/start/tenants.md` walks through it.
//!
//! The application is `ledger.rs` and `service.rs`. Without the demo, `main` would be `service().run().await`.

mod demo;
mod ledger;
mod service;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use raft_admin::terminal::say;
use raft_examples::local_demo::end_of_parent;
use raft_service::DevOptions;
use raft_service::logging::{Log, LogFormat};

use self::service::service;

/// A ledger with a replicated SQLite database for each tenant.
#[derive(Parser)]
#[command(name = "tenants", version)]
enum Cli {
    /// Run a cluster under load: add a host, lose a zone, and verify every tenant.
    Demo(demo::Options),
    /// Run a single host on 127.0.0.1 for development, without a configuration file.
    Dev(DevOptions),
    /// Run one host.
    Serve {
        /// The configuration file (TOML).
        #[arg(long)]
        config: PathBuf,
        /// Stop when the standard input ends.
        #[arg(long)]
        stop_with_parent: bool,
    },
    /// Validate a configuration file and its certificates.
    Check {
        /// The configuration file (TOML).
        #[arg(long)]
        config: PathBuf,
    },
}

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    let log = Log::start(LogFormat::Text);
    let result = match cli {
        Cli::Demo(options) => demo::run(&options).await,
        Cli::Dev(options) => service().dev(options).await,
        Cli::Serve {
            config,
            stop_with_parent,
        } => {
            let stop = end_of_parent(stop_with_parent);
            service().serve(&config, stop).await
        }
        Cli::Check { config } => {
            let checked = service().check(&config);
            checked.map(|()| say(format_args!("{} is valid", config.display())))
        }
    };
    log.finish("tenants", result.map(|()| ExitCode::SUCCESS))
}
