//! `job-queue`: a tonic application with a replicated state. See `docs/build/embedding.md`.

mod api;
mod proto;
mod state;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser;
use raft_service::{Failure, Group, OrFail, Raftctl, Service, StateCodec, stop_signal};
use tokio::net::TcpListener;
use tonic::service::Routes;

use crate::api::{Api, expire_leases};
use crate::proto::queue_server::QueueServer;
use crate::state::State;

/// A job queue that survives the loss of machines.
#[derive(Parser)]
enum Arguments {
    /// Run one node with this configuration file.
    Serve { config: PathBuf },
    /// Inspect, change or back up the cluster.
    Admin(Box<Raftctl>),
}

fn main() -> ExitCode {
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr);
    log.init();

    let result = match Arguments::parse() {
        Arguments::Serve { config } => serve(config),
        Arguments::Admin(command) => command.run("job-queue admin"),
    };
    if let Err(failure) = result {
        tracing::error!("{failure}");
        return failure.exit_code();
    }
    ExitCode::SUCCESS
}

#[tokio::main]
async fn serve(config: PathBuf) -> Result<(), Failure> {
    let signal = stop_signal().or_fail(|| "cannot handle signals".into())?;

    let jobs = Group::of_checked_async_machine(StateCodec::new(), async |_, codec| {
        let tasks = Arc::default();
        let reader = Arc::clone(&tasks);
        Ok((State { tasks, codec }, reader))
    });
    tokio::spawn(jobs.while_leader(expire_leases));

    let routes = Routes::new(QueueServer::new(Api(jobs.clone())))
        .into_axum_router()
        .reset_fallback();
    let service = Service::one_group("job-queue", jobs, routes).version(env!("CARGO_PKG_VERSION"));
    let raft = service.start(config).await?;

    // One port has the queue's calls, the admin API and Raft.
    let address = raft.config().http.as_str();
    let listener = TcpListener::bind(address)
        .await
        .or_fail(|| format!("cannot listen on {address}"))?;
    let stop = async {
        tokio::select! {
            () = signal => {}
            _ = raft.stopped() => {}
        }
    };

    raft.http_server(listener).serve(raft.router(), stop).await;
    raft.shutdown().await
}
