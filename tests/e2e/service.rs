//! Services on `raft-service` in this process, with stores and a network in memory.

#![expect(deprecated, reason = "the released calls must keep working")]

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::routing::get;
use futures_util::FutureExt as _;
use raft_admin::server::Tokens;
use raft_backends::{StoreConfig, StoreKind};
use raft_core::id::ClusterId;
use raft_core::sessions::Sessions;
use raft_core::{Membership, MemoryStores, Network, Node, StateMachine, TypedAdapter};
use raft_service::{
    Access, App, EntryMeta, Failure, InMemory, Outcome, ReadMode, Replica, Replicated, Right,
    Service, TypedReplica,
};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, timeout};

use super::common::{PATIENCE, free_ports, http};

/// The commands that were applied. A command is its own version.
#[derive(Default, Serialize, Deserialize)]
struct Applied<const VERSION: u16, const IDEMPOTENT: bool, const SESSIONS_SINCE: u16 = 0>(Vec<u16>);

impl<const VERSION: u16, const IDEMPOTENT: bool, const SESSIONS_SINCE: u16> Replicated
    for Applied<VERSION, IDEMPOTENT, SESSIONS_SINCE>
{
    type Command = u16;
    type Response = Vec<u16>;
    const COMMAND_VERSION: u16 = VERSION;
    const IDEMPOTENT: bool = IDEMPOTENT;
    const SESSIONS_SINCE: u16 = SESSIONS_SINCE;

    fn apply(&mut self, _: EntryMeta, command: u16) -> Vec<u16> {
        self.0.push(command);
        self.0.clone()
    }

    fn version_of(command: &u16) -> u16 {
        *command
    }

    fn fallback(command: u16) -> Option<u16> {
        command.checked_sub(1)
    }
}

#[derive(Deserialize)]
struct Settings {
    greeting: String,
}

/// Writes the file of node 1. Returns its path, and the node's URL.
fn configure(place: &Path, founders: &str) -> (PathBuf, String) {
    let (path, port) = (place.join("1.toml"), free_ports(1)[0]);
    let file = format!(
        "cluster = 'test'\nid = 1\nhttp = '127.0.0.1:{port}'\nfounders = [{founders}]\napp.greeting = 'hello'\n\
         raft = {{ directory = 'data', transport = 'tcp', listen = 'a:1' }}"
    );
    std::fs::write(&path, file).unwrap();
    (path, format!("http://127.0.0.1:{port}"))
}

/// Runs node 1 while `test` uses it. Only the token `reader` has a permission, and only `/public` needs none.
async fn serve<S: Replicated + Default>(
    file: &Path,
    network: Network,
    test: impl AsyncFnOnce(TypedReplica<S>),
) {
    let (started, mut replicas) = mpsc::unbounded_channel();
    let service = Service::open("test", move |_, settings: &Settings| {
        let (started, greeting) = (started.clone(), settings.greeting.clone());
        Ok(App::in_memory(S::default(), move |replica| {
            started.send(replica).unwrap();
            let greet = get(async move || greeting);
            let routes = Router::new().route("/public", greet.clone());
            routes.route("/private", greet)
        }))
    });
    let (read, done) = ("reader".to_owned(), Arc::new(Notify::new()));
    let tokens = Tokens {
        read,
        ..Tokens::default()
    };
    let needed = |request: &Request| (request.uri() != "/public").then_some(Right::Read);
    let service = service
        .version("7.7.7")
        .stores(|_| Ok(MemoryStores::new().open()))
        .transport(move |_| Ok(Box::new(network.transport(1))))
        .access(move |_| Access::Tokens(tokens.clone()))
        .permission(needed);
    let (file, stop) = (file.to_owned(), Arc::clone(&done));
    let server = tokio::spawn(async move { service.serve(&file, stop.notified()).await });
    if let Some(replica) = replicas.recv().await {
        test(replica.with_timeout(PATIENCE)).await;
    }
    done.notify_one();
    server.await.unwrap().unwrap();
}

async fn rides_out_the_lack_of_a_leader<const IDEMPOTENT: bool>() {
    let place = tempfile::tempdir().unwrap();
    let (file, _) = configure(place.path(), "'a:1'");
    let test = async |replica: TypedReplica<Applied<0, IDEMPOTENT>>| {
        let (mut write, mut read) = (pin!(replica.execute(0)), pin!(replica.read(|_| ())));
        assert!((&mut write).now_or_never().is_none() && (&mut read).now_or_never().is_none());
        // The first attempts were made before these, and have failed too.
        let node = replica.node();
        node.read_point(ReadMode::Linearizable).await.unwrap_err();
        node.propose(vec![0, 0]).await.unwrap_err();
        let hurried = replica.with_timeout(Duration::ZERO);
        hurried.read(|_| ()).await.unwrap_err();
        node.found().await.unwrap();
        let (written, read) = tokio::join!(write, read);
        assert_eq!((written.unwrap().last(), read), (Some(&0), Ok(())));
        let times = replica.read(|state| state.0.len()).await.unwrap();
        assert!(times == 1 || (IDEMPOTENT && times > 1), "{times}");
    };
    serve(&file, Network::new(), test).await;
}

#[tokio::test]
async fn commands_and_reads_wait_for_a_leader() {
    tokio::join!(
        Box::pin(rides_out_the_lack_of_a_leader::<false>()),
        Box::pin(rides_out_the_lack_of_a_leader::<true>())
    );
}

/// Node 2 knows only version 0. It has no sessions if the commands are idempotent, or if sessions came later.
async fn falls_back_for_an_older_member<const IDEMPOTENT: bool, const SESSIONS_SINCE: u16>() {
    let (place, network) = (tempfile::tempdir().unwrap(), Network::new());
    let (file, _) = configure(place.path(), "'a:1', 'b:1'");
    let machine = TypedAdapter(InMemory::new(Applied::<0, IDEMPOTENT>::default()));
    let machine: Box<dyn StateMachine> = match IDEMPOTENT || SESSIONS_SINCE > 0 {
        true => Box::new(machine),
        false => Box::new(Sessions::new(machine)),
    };
    let older = Node::builder_boxed(
        2,
        MemoryStores::new().open(),
        Box::new(network.transport(2)),
        machine,
    )
    .cluster(ClusterId::from_name("test"))
    .initial_membership(Membership::of_voters([(1, "a:1"), (2, "b:1")]).unwrap());
    let older = Replica::new(older.start().await.unwrap()).with_timeout(PATIENCE);
    let test = async |replica: TypedReplica<Applied<1, IDEMPOTENT, SESSIONS_SINCE>>| {
        // The fallback does not wait for the timeout.
        let unhurried = replica.with_timeout(Duration::MAX);
        let applied = loop {
            match timeout(PATIENCE, unhurried.execute(1)).await.unwrap() {
                Err(problem) if problem.outcome() == Outcome::Unknown => {} // The leader has changed.
                applied => break applied.unwrap(),
            }
        };
        assert_eq!(applied.last(), Some(&0));
        older.read_point(ReadMode::Linearizable).await.unwrap();
    };
    serve(&file, network, test).await;
}

#[tokio::test]
async fn a_command_that_an_older_member_does_not_know_is_replaced_by_its_fallback() {
    tokio::join!(
        Box::pin(falls_back_for_an_older_member::<false, 0>()),
        Box::pin(falls_back_for_an_older_member::<true, 0>())
    );
}

#[tokio::test]
async fn no_session_is_opened_while_a_member_may_lack_sessions() {
    Box::pin(falls_back_for_an_older_member::<false, 1>()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_service_has_its_own_settings_stores_and_permissions() {
    let place = tempfile::tempdir().unwrap();
    let (file, url) = configure(place.path(), "'a:1'");
    let test = async |_: TypedReplica<Applied<0, false>>| {
        let get = |path: &str, token: &str| {
            let header = format!("authorization: Bearer {token}");
            let (status, _, body) = http(("GET", &format!("{url}/{path}")), &[&header], "");
            (status, body)
        };
        assert_eq!(get("public", "wrong"), (200, "hello".into()));
        assert_eq!(get("private", "reader"), (200, "hello".into()));
        assert_eq!(get("private", "wrong").0, 401);
        assert_eq!(get("raft/status", "wrong").0, 401);
        assert!(get("raft/status", "reader").1.contains("7.7.7"));
    };
    serve(&file, Network::new(), test).await;
    assert!(!place.path().join("data").exists());
}

#[tokio::test]
async fn a_failed_first_start_leaves_the_disk_untouched_and_a_later_one_keeps_it() {
    let place = tempfile::tempdir().unwrap();
    let ((file, _), data) = (configure(place.path(), "'a:1'"), place.path().join("data"));
    let service = Service::open("test", |config, _: &Settings| {
        std::fs::write(config.raft.directory.join("app.db"), "").unwrap();
        Err(Failure::new("no licence"))
    });
    let service = service.transport(|_| Ok(Box::new(Network::new().transport(1))));
    let fails = async || {
        let failure = service
            .serve(&file, std::future::pending())
            .await
            .unwrap_err();
        assert_eq!(failure.to_string(), "no licence");
        std::fs::read_dir(&data).map(Iterator::count).ok()
    };
    assert_eq!(fails().await, None);
    std::fs::create_dir_all(data.join("lost+found")).unwrap();
    assert_eq!(fails().await, Some(1));
    drop(StoreConfig::new(StoreKind::Wal, &data).open().unwrap());
    fails().await;
    assert!(StoreConfig::detect(&data).is_some() && data.join("app.db").exists());
}

#[test]
fn check_validates_the_sections_of_the_application_and_the_backups() {
    let place = tempfile::tempdir().unwrap();
    let (file, _) = configure(place.path(), "'a:1'");
    let service = Service::open("test", |_, _: &Settings| unreachable!("no node starts"));
    service.check(&file).unwrap();
    let good = std::fs::read_to_string(&file).unwrap();
    for (to, expected) in [
        ("app.greeting = 7", "line 5: invalid type"),
        ("app.greeting = ''\nbackup.keep = 3", "set backup.directory"),
        ("", "add the section [app]: missing field `greeting`"),
    ] {
        std::fs::write(&file, good.replace("app.greeting = 'hello'", to)).unwrap();
        let error = service.check(&file).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn scheduled_backups_go_to_a_directory_beside_the_file() {
    let place = tempfile::tempdir().unwrap();
    let (file, _) = configure(place.path(), "'a:1'");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(
        &file,
        text + "\nbackup = { directory = 'kept', every = '1s' }",
    )
    .unwrap();
    let test = async |replica: TypedReplica<Applied<0, false>>| {
        replica.node().found().await.unwrap();
        let deadline = Instant::now() + PATIENCE;
        let mut looks = tokio::time::interval(Duration::from_millis(20));
        while !std::fs::read_dir(place.path().join("kept")).is_ok_and(|files| files.count() > 0) {
            assert!(looks.tick().await < deadline, "no backup was taken");
        }
    };
    serve(&file, Network::new(), test).await;
}
