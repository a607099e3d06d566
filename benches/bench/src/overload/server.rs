//! The services with a slow state machine and with busy handlers, as which this program runs.

use std::io::{self, Read};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use axum::Router;
use axum::routing::put;
use raft_admin::failure::{Failure, OrFail};
use raft_core::{AsyncStateMachine, EntryMeta, SnapshotView, StateMachineError};
use raft_service::logging::{Log, LogFormat};
use raft_service::{Group, Groups, Opening, Problem, Replicated, Service};
use serde::{Deserialize, Serialize};
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::subject::Subject;

/// Waits for this time in each command, as for a database.
struct Slow(Duration);

#[derive(Default, Deserialize, Serialize)]
struct Counter {
    commands: u64,
}

/// A `PUT` executes its body as a command.
pub(super) const WRITE: &str = "/write";
/// On hosts, a `PUT` creates the group, and returns its id.
pub(super) const GROUP: &str = "/group";

const NAME: &str = "overload";
/// Fixed, so that the capacity of busy handlers does not depend on the number of cores.
const WORKER_THREADS: usize = 2;

/// Serves until the standard input ends.
pub(super) fn serve(
    subject: Subject,
    config: &Path,
    apply_time: Duration,
    handler_time: Duration,
) -> ExitCode {
    let log = Log::start(LogFormat::Text);
    let service = match subject {
        Subject::Slow => Ok(slow(apply_time)),
        Subject::SlowHosted => Ok(slow_hosted(apply_time)),
        Subject::BusyOnePort | Subject::BusyTwoPorts => Ok(busy(handler_time)),
        Subject::Kv | Subject::Etcd => Err(Failure::new("this server is a different program")),
    };

    let served = service.and_then(|service| run(&service, config));
    log.finish(NAME, served.map(|()| ExitCode::SUCCESS))
}

fn run(service: &Service, config: &Path) -> Result<(), Failure> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(WORKER_THREADS)
        .enable_all()
        .build()
        .or_fail(|| "cannot start".into())?;
    let parent_gone = async {
        // An error ends the input, too.
        let _ = spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink())).await;
    };

    let served = runtime.block_on(service.serve(config, parent_gone));
    // A thread may still wait for the standard input.
    runtime.shutdown_background();
    served
}

fn slow(apply_time: Duration) -> Service {
    let group = Group::of_async_machine(async move |_: Opening<'_>| Ok((Slow(apply_time), ())));

    let writer = group.clone();
    let write = async move |body: String| writer.execute(body).await;
    Service::one_group(NAME, group, Router::new().route(WRITE, put(write)))
}

fn slow_hosted(apply_time: Duration) -> Service {
    let groups = Groups::of_async_machine(async move |_: Opening<'_>| Ok((Slow(apply_time), ())));

    let creator = groups.clone();
    let create = async move || {
        let group = creator.get_or_create(NAME).await?;
        Ok::<_, Problem>(group.id().get().to_string())
    };
    let writer = groups.clone();
    let write = async move |body: String| writer.get(NAME).await?.execute(body).await;

    let routes = Router::new()
        .route(GROUP, put(create))
        .route(WRITE, put(write));
    Service::many_groups(NAME, groups, routes)
}

fn busy(handler_time: Duration) -> Service {
    let group = Group::in_memory(Counter::default);

    let writer = group.clone();
    let write = async move |body: String| {
        #[expect(
            clippy::disallowed_methods,
            reason = "computing would also take the cores from the other servers and the clients"
        )]
        std::thread::sleep(handler_time);
        writer.execute(body).await
    };
    Service::one_group(NAME, group, Router::new().route(WRITE, put(write)))
}

impl AsyncStateMachine for Slow {
    type Command = String;
    type Response = ();

    async fn apply(&mut self, _: EntryMeta, _: String) {
        sleep(self.0).await;
    }

    async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::new(|_| Ok(())))
    }

    async fn restore(&mut self, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }
}

impl Replicated for Counter {
    type Command = String;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, _: String) {
        self.commands += 1;
    }
}
