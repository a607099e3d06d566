//! The lock service keeps its leases and tokens through faults.

use std::fs;
use std::process::Command;

use raft_backends::{StoreKind, TransportKind};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::{bash, mentions, repeat, succeeds, texts};
use crate::processes::Processes;

pub(crate) const LOCKS: &str = env!("CARGO_BIN_EXE_locks");

/// Creates certificates for the nodes 1 to 4, and starts none.
pub(crate) async fn with_certificates() -> Processes {
    let nodes = Processes::unstarted(4);
    let words = "certs --cluster test --node 1,2,3,4 --directory certs";
    nodes.raftctl(words).await;
    nodes
}

/// The keys of `[raft.tls]` for a node of [`with_certificates`].
fn tls_keys(id: u64) -> String {
    format!(
        "raft.tls.certificate = 'certs/node-{id}.pem'
         raft.tls.key = 'certs/node-{id}.key'
         raft.tls.authorities = 'certs/authority.pem'"
    )
}

/// Starts one of the initial members 1 to 3.
fn start(nodes: &Processes, id: u64, keys: &str) {
    let keys = format!("{keys}\n{}{}", nodes.peers(1..=3), tls_keys(id));
    nodes.serve(id, Command::new(LOCKS), &keys);
}

/// Bootstraps a cluster of one node, whose file has `founders` instead of `[peers]`.
async fn single_node() -> Processes {
    let nodes = Processes::unstarted(1);
    let raft = nodes.raft_address(1);
    let keys = format!("raft.transport = 'tcp'\nfounders = ['{raft}']");
    nodes.serve(1, Command::new(LOCKS), &keys);
    nodes.succeed(&[1], "POST /raft/found", b"").await;
    nodes
}

/// Asks a node for the lock `printer`.
pub(crate) async fn acquire(nodes: &Processes, id: u64, owner: &str) -> (u16, Value) {
    let claim = json!({"owner": owner, "lease": "10m"});
    nodes.ask(&[id], "PUT /locks/printer", &claim).await
}

pub(crate) async fn release(nodes: &Processes, id: u64, token: u64) {
    let request = format!("DELETE /locks/printer/{token}");
    let answer = nodes.ask(&[id], &request, &Value::Null).await;
    assert_eq!(answer, (200, json!("released")));
}

/// The owner of the lock `printer`, or null.
async fn owner(nodes: &Processes, id: u64) -> Value {
    let (status, lease) = nodes.ask(&[id], "GET /locks/printer", &Value::Null).await;
    assert_eq!(status, 200, "{lease}");
    lease["owner"].clone()
}

/// The token of a lease that was granted.
pub(crate) fn token_of((status, answer): &(u16, Value)) -> u64 {
    assert_eq!(*status, 200, "{answer}");
    answer["granted"]["token"].as_u64().expect("it is granted")
}

#[tokio::test]
async fn a_long_string_gets_a_short_rejection() {
    let nodes = single_node().await;

    for (length, status) in [(1 << 20, 422), (3 << 20, 413)] {
        let text = json!("\x7f".repeat(length));
        let answer = nodes.ask(&[1], "PUT /locks/printer", &text).await;
        assert_eq!(answer.0, status);
        assert!(answer.1["message"].as_str().unwrap().len() <= 4096);
    }
}

/// Whether the session layer has a session or a named request.
pub(crate) async fn has_sessions(nodes: &Processes, id: u64) -> bool {
    let metrics = text_of(nodes, id, "GET /raft/metrics").await;
    let is_used = |name| {
        let gauge = metrics.lines().find(|line| line.starts_with(name));
        !gauge.unwrap().ends_with(" 0")
    };
    is_used("raft_sessions{") || is_used("raft_named_requests{")
}

async fn text_of(nodes: &Processes, id: u64, request: &str) -> String {
    let body = nodes.succeed(&[id], request, b"").await;
    String::from_utf8_lossy(&body).into_owned()
}

/// The voters in the status of a node.
fn voters(status: &Value) -> Vec<u64> {
    let members = status["members"].as_array().unwrap().iter();
    let voters = members.filter(|member| member["voter"] == true);
    voters
        .map(|member| member["id"].as_u64().unwrap())
        .collect()
}

/// Three processes keep a lock when their leader is killed. Returns the ids of the remaining two.
async fn survives_its_leader(
    nodes: &Processes,
    store: StoreKind,
    transport: TransportKind,
) -> [u64; 2] {
    let backends = format!("raft.store = '{store}'\nraft.transport = '{transport}'");
    for id in 1..=3 {
        start(nodes, id, &backends);
    }
    let granted = acquire(nodes, 1, "ann").await;
    let first = token_of(&granted);

    let leader = nodes.leader(1).await;
    nodes.kill(leader);
    let survivors = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for id in survivors {
        let held = json!({"held_by": {"owner": "ann"}});
        assert_eq!(acquire(nodes, id, "bob").await, (409, held));
        assert_eq!(
            acquire(nodes, id, "ann").await,
            granted,
            "the lease is extended"
        );
        assert_eq!(owner(nodes, id).await, "ann");
    }

    let [one, other] = survivors;
    release(nodes, one, first).await;
    assert_eq!(owner(nodes, one).await, Value::Null);

    // A lease ends by itself.
    let brief = json!({"owner": "cid", "lease": "1ms"});
    let second = token_of(&nodes.ask(&[one], "PUT /locks/printer", &brief).await);
    nodes.until(other, "/locks/printer", Value::is_null).await;
    let third = token_of(&acquire(nodes, other, "bob").await);
    assert!(
        first < second && second < third,
        "{first}, {second}, {third}"
    );
    survivors
}

#[tokio::test]
async fn the_lock_service_survives_its_leader_on_every_store_and_transport() {
    let stores = StoreKind::all_compiled().filter(|store| store.is_durable());
    let transports = TransportKind::all_compiled().collect::<Vec<_>>();
    for (store, transport) in stores.zip(transports.into_iter().cycle()) {
        println!("store {store}, transport {transport}");
        survives_its_leader(&with_certificates().await, store, transport).await;
    }
}

#[tokio::test]
async fn a_token_after_a_restore_is_greater_than_every_earlier_one() {
    let nodes = with_certificates().await;
    for id in 1..=3 {
        start(&nodes, id, "raft.transport = 'tls'");
    }
    assert_eq!(owner(&nodes, 3).await, Value::Null);

    nodes.raftctl("backup empty").await;
    let earlier = token_of(&acquire(&nodes, 3, "ann").await);
    nodes.raftctl("restore empty --yes").await;
    let later = token_of(&acquire(&nodes, 3, "bob").await);
    assert!(later > earlier, "{later} follows {earlier}");
}

#[tokio::test]
async fn a_dead_machine_of_the_lock_service_is_replaced_by_another() {
    let nodes = with_certificates().await;
    let [one, other] = survives_its_leader(&nodes, StoreKind::default(), TransportKind::Tls).await;

    // The new machine asks the others to add it. Then the dead one can go.
    let member = nodes.http_address(one);
    let keys = format!(
        "join = ['{member}']\nraft.transport = 'tls'\n{}",
        tls_keys(4)
    );
    nodes.serve(4, Command::new(LOCKS), &keys);
    let has_joined = |status: &Value| voters(status).contains(&4);
    nodes.until(one, "/raft/status", has_joined).await;

    let leader = nodes.leader(one).await;
    let change = json!({ "remove": [6 - one - other] });
    let (status, answer) = nodes.ask(&[leader], "POST /raft/members", &change).await;
    assert_eq!(status, 200, "{answer}");
    let status = nodes.send(leader, "/raft/status", None).await.unwrap();
    assert_eq!(voters(&status).len(), 3);

    // The new machine takes part: it knows the lease, and answers requests.
    let held = json!({"held_by": {"owner": "bob"}});
    assert_eq!(acquire(&nodes, 4, "ann").await, (409, held));
}

#[tokio::test]
async fn a_token_of_the_lock_service_is_revoked_without_a_restart() {
    let nodes = with_certificates().await;
    let keys = "https = true
                autopilot.mode = 'on'
                access.read_token = 'old'
                raft.transport = 'tls'";
    start(&nodes, 1, keys);
    let url = format!("https://{}", nodes.http_address(1));
    let announcement = format!("node 1 is up: {url}/raft");
    repeat(|| nodes.log(1), |log| log.contains(&announcement));

    let admits = |token: &str| {
        let words = format!("settings --nodes {url}/raft --ca certs/authority.pem --token {token}");
        let output = nodes.raftctl_command(1, &words).output();
        output.unwrap().status.success()
    };

    // The service's own routes have the same rule.
    for (token, expected) in [("", "401"), ("old", "403")] {
        let take = format!(
            "curl -sS -o /dev/null -w '%{{http_code}}' --cacert certs/authority.pem -X PUT \
             -H 'authorization: Bearer {token}' {url}/locks/printer"
        );
        let (status, error) = texts(&bash(nodes.root(), &take).output().unwrap());
        assert_eq!(status, expected, "{error}");
    }
    assert!(admits("old") && !admits("new"));

    let file = fs::read_to_string(nodes.config_path(1)).unwrap();
    fs::write(nodes.config_path(1), file.replace("'old'", "'new'")).unwrap();
    nodes.signal(1, Signal::HUP);
    repeat(|| admits("new"), |is_admitted| *is_admitted);
    assert!(!admits("old"));
}

#[tokio::test]
async fn a_file_with_founders_finds_its_data_from_any_directory() {
    let nodes = single_node().await;
    token_of(&acquire(&nodes, 1, "ann").await);
    nodes.kill(1);

    let old = nodes.root().to_owned();
    let [etc, elsewhere] = ["etc", "elsewhere"].map(|name| old.join(name));
    for folder in [&etc, &elsewhere] {
        fs::create_dir(folder).unwrap();
    }

    // A node that has its data needs no list of members.
    let file = fs::read_to_string(nodes.config_path(1)).unwrap();
    let lines = file.lines().filter(|line| !line.starts_with("founders"));
    fs::write(etc.join("1.toml"), lines.collect::<Vec<_>>().join("\n")).unwrap();
    let check = bash(&old, "locks check --config etc/1.toml")
        .output()
        .unwrap();
    mentions(&succeeds(&check), &["is valid"]);
    mentions(&texts(&check).1, &["names no other node"]);

    // The data is beside the file in the first case, and in the working directory in the second.
    for (directory, folder) in [(&elsewhere, &old), (&old, &etc)] {
        let mut command = Command::new(LOCKS);
        command.arg(folder.join("1.toml")).current_dir(directory);
        nodes.launch(1, command);
        assert_eq!(owner(&nodes, 1).await, "ann");
        assert!(!elsewhere.join("1").exists() && !etc.join("1").exists());
        nodes.kill(1);
    }
}

#[tokio::test]
async fn commands_have_a_session_only_after_the_first_that_older_members_do_not_know() {
    let nodes = single_node().await;
    release(&nodes, 1, 1).await;
    assert!(!has_sessions(&nodes, 1).await);

    // Older members read only JSON, without a table of sessions before it.
    let backup = text_of(&nodes, 1, "GET /raft/backup").await;
    let state = backup.lines().nth(1).unwrap();
    assert!(state.starts_with(r#"{"last_token":"#), "{backup}");

    token_of(&acquire(&nodes, 1, "ann").await);
    release(&nodes, 1, 1).await;
    assert!(has_sessions(&nodes, 1).await);
}

#[tokio::test]
async fn ended_leases_are_swept_but_not_by_every_command() {
    let nodes = single_node().await;
    let take = async |prefix: &str, count: usize, lease: &str| {
        let claim = json!({"owner": "ann", "lease": lease});
        for number in 0..count {
            let request = format!("PUT /locks/{prefix}{number}");
            token_of(&nodes.ask(&[1], &request, &claim).await);
        }
    };
    let ended_in_backup = async || {
        let backup = text_of(&nodes, 1, "GET /raft/backup").await;
        backup.matches("\"ended").count()
    };
    take("held", 20, "1h").await;

    // At most one of the two rounds has a sweep.
    let mut kept = Vec::new();
    for prefix in ["ended-a", "ended-b"] {
        take(prefix, 2, "0s").await;
        kept.push(ended_in_backup().await);
    }
    assert!(kept.iter().any(|count| *count >= 2), "{kept:?}");

    take("held", 20, "1h").await;
    assert_eq!(ended_in_backup().await, 0);
}

#[test]
fn the_runtime_gives_the_service_its_command_line() {
    let said = |argument| {
        let mut locks = Command::new(LOCKS);
        succeeds(&locks.arg(argument).output().unwrap())
    };
    let (help, version) = (said("--help"), said("--version"));
    assert!(help.contains("serve") && help.contains("check"), "{help}");
    assert!(version.starts_with("locks "), "{version}");
}
