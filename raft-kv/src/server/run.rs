//! Runs the key-value store as a [`raft_service::Service`].

use std::future::pending;
use std::path::Path;

use raft_admin::failure::Failure;
use raft_core::sessions::Sessions;
use raft_service::App;
use raft_service::session::LIMITS;
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

use super::service::Service;
use crate::kv::KvMachine;

/// Options besides the configuration.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServeOptions {
    /// Stop when the standard input ends: for servers that are another program's children.
    pub stop_with_parent: bool,
}

/// The line by which a parent lets its child continue alone.
pub const GO_ON: &str = "go on alone";

/// Runs a node, as [`raft_service::Service::serve`] describes.
///
/// # Errors
/// [`Failure`] if the node cannot start, or stopped because going on was not safe.
pub async fn serve(path: &Path, options: ServeOptions) -> Result<(), Failure> {
    let stop = async {
        match options.stop_with_parent {
            true => parent_gone().await,
            false => pending().await,
        }
    };
    runtime().serve(path, stop).await
}

pub(crate) fn runtime() -> raft_service::Service {
    let service = raft_service::Service::open("kv", |_, _| {
        let (machine, state) = KvMachine::new();
        let routes = |replica| Service::on(replica, state).routes();
        Ok(App::new(Sessions::new(machine), routes))
    });
    service.sessions(LIMITS).without_request_hashes()
}

/// Waits until the standard input ends. This happens when the parent process has ended in any way.
/// After the line [`GO_ON`] it never returns.
async fn parent_gone() {
    let mut lines = BufReader::new(stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line == GO_ON {
            pending::<()>().await;
        }
    }
}
