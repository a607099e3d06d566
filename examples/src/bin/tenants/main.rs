//! `tenants`: a ledger with a replicated SQLite database for each tenant. `docs/start/tenants.md` walks through it.
//!
//! The application is `ledger.rs` and `service.rs`. Without the demo, `main` would be `service(ledger::options()).run().await`.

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
use raft_sqlite::{Migrations, Options};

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
        /// For `bench tenants`: add this many migrations, each of which creates a table.
        #[arg(long, value_name = "COUNT")]
        extra_migrations: Option<u16>,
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
        Cli::Dev(options) => service(compatible_options()).dev(options).await,
        Cli::Serve {
            config,
            stop_with_parent,
            extra_migrations,
        } => {
            let options = extra_migrations.map_or_else(compatible_options, with_extra_migrations);
            let stop = end_of_parent(stop_with_parent);
            service(options).serve(&config, stop).await
        }
        Cli::Check { config } => {
            let checked = service(compatible_options()).check(&config);
            checked.map(|()| say(format_args!("{} is valid", config.display())))
        }
    };
    log.finish("tenants", result.map(|()| ExitCode::SUCCESS))
}

/// This program also opens databases whose tables were created by `apply`, and not by a migration. A new application has no such data.
fn compatible_options() -> Options {
    let mut options = ledger::options();
    options.migrations = options.migrations.formerly_in_apply(1);
    options
}

fn with_extra_migrations(count: u16) -> Options {
    let mut options = ledger::options();
    let own = options.migrations.sql().map(str::to_owned);
    let extra = (1..=count).map(|number| {
        format!("CREATE TABLE extra_{number}(id INTEGER PRIMARY KEY, account TEXT REFERENCES accounts, note TEXT UNIQUE)")
    });
    let named = (1..)
        .zip(own.chain(extra))
        .map(|(number, sql)| (format!("{number}_ledger"), sql));

    options.migrations = Migrations::from_named(named).expect("each name has its own number");
    options
}
