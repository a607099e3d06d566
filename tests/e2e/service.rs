//! Services on `raft-service` in this process, with stores in memory.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::routing::get;
use futures_util::FutureExt as _;
use raft_admin::server::Tokens;
use raft_backends::{BackendConfig, StoreConfig, StoreKind, TransportKind};
use raft_core::id::ClusterId;
use raft_core::sessions::Sessions;
use raft_core::{Membership, MemoryStores, Node, StateMachine, TypedAdapter};
use raft_service::{
    Access, App, EntryMeta, Failure, Group, InMemory, Outcome, ReadMode, Replica, Replicated,
    Right, Service,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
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

/// The file of node 1.
struct Configured {
    file: PathBuf,
    url: String,
    /// The Raft addresses of nodes 1, 2 and so on.
    founders: Vec<String>,
}

fn configure(place: &Path, store: &str, nodes: usize) -> Configured {
    let ports = free_ports(nodes + 1);
    let mut addresses = ports.iter().map(|port| format!("127.0.0.1:{port}"));
    let http = addresses.next().unwrap();
    let founders: Vec<String> = addresses.collect();

    let text = format!(
        "cluster = 'test'\nid = 1\nhttp = '{http}'\nfounders = {founders:?}\napp.greeting = 'hello'\n\
         raft = {{ directory = 'data', store = '{store}', transport = 'tcp', listen = '{}' }}",
        founders[0]
    );
    let file = place.join("1.toml");
    std::fs::write(&file, text).unwrap();
    Configured {
        file,
        url: format!("http://{http}"),
        founders,
    }
}

/// Runs node 1 while `test` uses it. Only the token `reader` has a permission, and only `/public` needs none.
async fn serve<S: Replicated + Default>(file: &Path, test: impl AsyncFnOnce(Group<S>)) {
    let group = Group::in_memory(S::default).with_timeout(PATIENCE);
    let served = group.clone();
    let service = Service::open("test", move |config, settings: &Settings| {
        let greet = get(settings.greeting.clone());
        let routes = Router::new().route("/public", greet.clone());
        App::of(config, &served, routes.route("/private", greet))
    });
    let (read, done) = ("reader".to_owned(), Arc::new(Notify::new()));
    let tokens = Tokens {
        read,
        ..Tokens::default()
    };
    let needed = |request: &Request| (request.uri() != "/public").then_some(Right::Read);
    let service = service
        .version("7.7.7")
        .access(move |_| Access::Tokens(tokens.clone()))
        .permission(needed);
    let (file, stop) = (file.to_owned(), Arc::clone(&done));
    let server = tokio::spawn(async move { service.serve(&file, stop.notified()).await });
    let has_started = group.node().await.is_ok();
    if has_started {
        test(group).await;
    }
    done.notify_one();
    server.await.unwrap().unwrap();
    assert!(has_started);
}

async fn rides_out_the_lack_of_a_leader<const IDEMPOTENT: bool>() {
    let place = tempfile::tempdir().unwrap();
    let file = configure(place.path(), "memory", 1).file;
    let test = async |group: Group<Applied<0, IDEMPOTENT>>| {
        let node = group.node().await.unwrap();
        let (mut write, mut read) = (pin!(group.execute(0)), pin!(group.read(|_| ())));
        assert!((&mut write).now_or_never().is_none() && (&mut read).now_or_never().is_none());
        // The first attempts were made before these, and have failed too.
        node.read_point(ReadMode::Linearizable).await.unwrap_err();
        node.propose(vec![0, 0]).await.unwrap_err();
        let hurried = group.with_timeout(Duration::ZERO);
        hurried.read(|_| ()).await.unwrap_err();
        node.found().await.unwrap();
        let (written, read) = tokio::join!(write, read);
        assert_eq!((written.unwrap().last(), read), (Some(&0), Ok(())));
        let times = group.read(|state| state.0.len()).await.unwrap();
        assert!(times == 1 || (IDEMPOTENT && times > 1), "{times}");
    };
    serve(&file, test).await;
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
    let place = tempfile::tempdir().unwrap();
    let Configured { file, founders, .. } = configure(place.path(), "memory", 2);
    let mut backends = BackendConfig::new(place.path(), founders[1].parse().unwrap());
    backends.transport = TransportKind::Tcp;
    let machine = TypedAdapter(InMemory::new(Applied::<0, IDEMPOTENT>::default()));
    let machine: Box<dyn StateMachine> = match IDEMPOTENT || SESSIONS_SINCE > 0 {
        true => Box::new(machine),
        false => Box::new(Sessions::new(machine)),
    };
    let older = Node::builder_boxed(
        2,
        MemoryStores::new().open(),
        backends.bind_transport().unwrap(),
        machine,
    )
    .cluster(ClusterId::from_name("test"))
    .initial_membership(Membership::of_voters((1_u64..).zip(founders)).unwrap());
    let older = Replica::new(older.start().await.unwrap()).with_timeout(PATIENCE);
    let test = async |group: Group<Applied<1, IDEMPOTENT, SESSIONS_SINCE>>| {
        // The fallback does not wait for the timeout.
        let unhurried = group.with_timeout(Duration::MAX);
        let applied = loop {
            match timeout(PATIENCE, unhurried.execute(1)).await.unwrap() {
                Err(problem) if problem.outcome() == Outcome::Unknown => {} // The leader has changed.
                applied => break applied.unwrap(),
            }
        };
        assert_eq!(applied.last(), Some(&0));
        older.read_point(ReadMode::Linearizable).await.unwrap();
    };
    serve(&file, test).await;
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
async fn a_service_has_its_own_settings_and_permissions() {
    let place = tempfile::tempdir().unwrap();
    let Configured { file, url, .. } = configure(place.path(), "memory", 1);
    let test = async |_: Group<Applied<0, false>>| {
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
    serve(&file, test).await;
}

#[tokio::test]
async fn a_failed_first_start_leaves_the_disk_untouched_and_a_later_one_keeps_it() {
    let place = tempfile::tempdir().unwrap();
    let data = place.path().join("data");
    let service = Service::open("test", |config, _: &Settings| {
        std::fs::write(config.raft.directory.join("app.db"), "").unwrap();
        Err(Failure::new("no licence"))
    });
    let fails = async || {
        // The port of the previous start may still be closing.
        let file = configure(place.path(), "wal", 1).file;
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
    let file = configure(place.path(), "memory", 1).file;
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
    let file = configure(place.path(), "memory", 1).file;
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(
        &file,
        text + "\nbackup = { directory = 'kept', every = '1s' }",
    )
    .unwrap();
    let test = async |group: Group<Applied<0, false>>| {
        group.node().await.unwrap().found().await.unwrap();
        let deadline = Instant::now() + PATIENCE;
        let mut looks = tokio::time::interval(Duration::from_millis(20));
        while !std::fs::read_dir(place.path().join("kept")).is_ok_and(|files| files.count() > 0) {
            assert!(looks.tick().await < deadline, "no backup was taken");
        }
    };
    serve(&file, test).await;
}
