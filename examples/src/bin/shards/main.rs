//! `shards`: a range-sharded key-value store with one Raft group for each range. `examples/README.md` describes it.
//!
//! | module | contents |
//! |---|---|
//! | `store` | the state machine, the server, the client and the balancer. Begin with `range.rs` and `server.rs` |
//! | `http` | a host as a `Service`, and the client's way to it |
//! | `demo`, `check` | the demo, its clients, and the check of their history |

mod check;
mod demo;
mod http;
mod store;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use raft_service::logging::{Log, LogFormat};

/// A range-sharded key-value store with one Raft group for each range.
#[derive(Parser)]
#[command(name = "shards", version)]
enum Cli {
    /// Run a cluster under load: split a hot range, add a host, kill a host, and verify every key.
    Demo(demo::Options),
    /// Run one host, on the loopback address.
    Serve {
        /// A TOML file with the keys id, directory, raft_port, http_port and other_http_ports.
        #[arg(long)]
        config: PathBuf,
        /// Stop when the standard input ends.
        #[arg(long)]
        stop_with_parent: bool,
    },
}

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    let log = Log::start(LogFormat::Text);
    let result = match cli {
        Cli::Demo(options) => demo::run(&options).await,
        Cli::Serve {
            config,
            stop_with_parent,
        } => http::serve(&config, stop_with_parent).await,
    };
    log.finish("shards", result.map(|()| ExitCode::SUCCESS))
}
