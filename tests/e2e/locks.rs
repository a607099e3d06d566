//! The lock service runs as three processes, started by the commands of `docs/start/getting-started.md`, and loses its
//! leader.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use raft_backends::{StoreKind, TransportKind};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::common::{
    Killed, bash, free_address, http, mentions, repeat, run_page, succeeds, texts,
};

const GUIDE: &str = include_str!("../../docs/start/getting-started.md");

/// One process, which ends with the test.
pub(crate) struct Server {
    pub(crate) id: u64,
    http: String,
    process: Killed,
}

impl Server {
    /// Starts a node, and returns when its HTTP API can be reached.
    pub(crate) fn start(place: &Path, id: u64) -> Self {
        Self::start_in(place, &place.join(format!("{id}.toml")), id)
    }

    fn start_in(place: &Path, file: &Path, id: u64) -> Self {
        Self::start_program(Path::new(env!("CARGO_BIN_EXE_locks")), place, file, id)
    }

    pub(crate) fn start_program(program: &Path, place: &Path, file: &Path, id: u64) -> Self {
        let config = std::fs::read_to_string(file).unwrap();
        let config: toml::Table = toml::from_str(&config).unwrap();
        let mut process = Command::new(program)
            .arg(file)
            .current_dir(place)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut said = String::new();
        let mut output = BufReader::new(process.stdout.take().unwrap());
        output.read_line(&mut said).unwrap();
        assert!(said.contains("is up"), "node {id}: {said:?}");
        let http = config["http"].as_str().unwrap().to_owned();
        let process = Killed(process);
        Self { id, http, process }
    }

    /// Sends a request, and repeats it while the group has no leader. Returns the status and the body.
    pub(crate) fn ask(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let url = format!("{}{path}", self.http);
        // The server waits for a leader before it reports that there is none.
        let request = || http((method, &url), &[], &body.to_string());
        let (status, _, body) = repeat(request, |answer| answer.0 != 503);
        (status, serde_json::from_str(&body).unwrap_or(body.into()))
    }

    pub(crate) fn acquire(&self, owner: &str) -> (u16, Value) {
        self.acquire_for(owner, "10m")
    }

    fn acquire_for(&self, owner: &str, lease: &str) -> (u16, Value) {
        let wish = json!({"owner": owner, "lease": lease});
        self.ask("PUT", "/locks/printer", &wish)
    }

    /// The owner of the lock, or null.
    fn owner(&self) -> Value {
        let (status, lease) = self.ask("GET", "/locks/printer", &Value::Null);
        assert_eq!(status, 200, "{lease}");
        lease["owner"].clone()
    }

    pub(crate) fn has_sessions(&self) -> bool {
        let (_, metrics) = self.ask("GET", "/raft/metrics", &Value::Null);
        let mut lines = metrics.as_str().unwrap().lines();
        let gauge = lines.find(|line| line.starts_with("raft_sessions"));
        !gauge.unwrap().ends_with(" 0")
    }

    fn voters(&self) -> Vec<u64> {
        let (_, status) = self.ask("GET", "/raft/status", &Value::Null);
        let members = status["members"].as_array().unwrap().iter();
        let voters = members.filter(|member| member["voter"] == true);
        voters
            .map(|member| member["id"].as_u64().unwrap())
            .collect()
    }

    fn leader(&self) -> u64 {
        let status = || self.ask("GET", "/raft/status", &Value::Null).1;
        let status = repeat(status, |status| status["leader"].is_u64());
        status["leader"].as_u64().unwrap()
    }
}

/// The text of the guide's first fenced block that contains `words`.
fn block(words: &str) -> &'static str {
    let mut blocks = GUIDE.split("\n```").skip(1).step_by(2);
    let block = blocks.find(|block| block.contains(words)).expect(words);
    block.split_once('\n').unwrap().1
}

/// Creates the guide's certificates and configuration files, with these backends.
pub(crate) fn set_up(place: &Path, store: StoreKind, transport: TransportKind) {
    let commands = block("raftctl certs")
        .replace("\"wal\"", &format!("\"{store}\""))
        .replace("\"tls\"", &format!("\"{transport}\""));
    run_page(place, &[&commands]);
}

#[test]
fn the_guide_runs_three_nodes_with_a_dashboard_and_kills_one() {
    let place = tempfile::tempdir().unwrap();
    let commands = [
        block("raftctl certs"),
        block("locks serve"),
        "curl -fsS http://127.0.0.1:8001/raft/page | grep '<title>'",
        block("kill -9"),
        block("rm -r data"),
    ];
    let said = run_page(place.path(), &commands);
    for expected in [
        "healthy, can lose 1 more node",
        "<title>Raft cluster</title>",
        r#"{"granted":{"token":"#,
        r#"{"owner":"ann","token":"#,
    ] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
}

#[test]
fn the_template_is_the_program_of_the_guide() {
    let template = include_str!("../../examples/src/bin/counter.rs");
    assert_eq!(template.trim_end(), block("fn main"));
}

#[test]
fn the_template_counts_on_three_nodes() {
    let place = tempfile::tempdir().unwrap();
    let (install, usage) = block("bin/counter").split_once('\n').unwrap();
    assert!(install.starts_with("cargo install"), "{install}");
    let usage = usage.replace("bin/counter", "counter");
    let said = run_page(place.path(), &[block("raftctl certs"), &usage]);
    assert!(said.ends_with("\n40\n42\n42\n"), "{said}");
}

#[test]
#[ignore = "starts cargo: scripts/long.sh packages"]
fn the_guide_builds_and_runs_a_service_outside_the_checkout() {
    let place = tempfile::tempdir().unwrap();
    let save = format!(
        "cat > counter/src/main.rs <<'END'\n{}\nEND",
        block("fn main")
    );
    let commands = [
        block("raftctl certs"),
        block("cargo new"),
        &save,
        block("bin/counter"),
    ];
    let said = run_page(place.path(), &commands);
    assert!(said.ends_with("\n40\n42\n42\n"), "{said}");
}

/// Three processes keep a lock when their leader is killed. Returns the remaining two.
fn survives_its_leader(place: &Path, store: StoreKind, transport: TransportKind) -> Vec<Server> {
    set_up(place, store, transport);
    let mut servers: Vec<Server> = (1..=3).map(|id| Server::start(place, id)).collect();
    let granted = servers[0].acquire("ann");
    let first = token_of(&granted);
    let leader = servers[0].leader();
    servers.retain(|server| server.id != leader); // Dropping the server kills it.
    for server in &servers {
        let held = json!({"held_by": {"owner": "ann"}});
        assert_eq!(server.acquire("bob"), (409, held));
        assert_eq!(server.acquire("ann"), granted, "the lease is extended");
        assert_eq!(server.owner(), "ann");
    }
    let released = servers[0].ask("DELETE", &format!("/locks/printer/{first}"), &Value::Null);
    assert_eq!(released, (200, json!("released")));
    assert_eq!(servers[0].owner(), Value::Null);
    let second = token_of(&servers[0].acquire_for("cid", "1ms"));
    // A lease ends by itself.
    repeat(|| servers[1].owner(), Value::is_null);
    let third = token_of(&servers[1].acquire("bob"));
    assert!(
        first < second && second < third,
        "{first}, {second}, {third}"
    );
    servers
}

/// The token of a lease that was granted.
pub(crate) fn token_of((status, answer): &(u16, Value)) -> u64 {
    assert_eq!(*status, 200, "{answer}");
    answer["granted"]["token"].as_u64().expect("it is granted")
}

#[test]
fn the_lock_service_survives_its_leader_on_every_store_and_transport() {
    let stores = StoreKind::all_compiled().filter(|store| store.is_durable());
    let transports = TransportKind::all_compiled().collect::<Vec<_>>();
    for (store, transport) in stores.zip(transports.into_iter().cycle()) {
        println!("store {store}, transport {transport}");
        let place = tempfile::tempdir().unwrap();
        survives_its_leader(place.path(), store, transport);
    }
}

#[test]
fn a_token_after_a_restore_is_greater_than_every_earlier_one() {
    let place = tempfile::tempdir().unwrap();
    set_up(place.path(), StoreKind::default(), TransportKind::Tls);
    let servers = [1, 2, 3].map(|id| Server::start(place.path(), id));
    let raftctl = |words: &str| {
        let command = format!("raftctl {words} --nodes http://{}/raft", servers[0].http);
        succeeds(&bash(place.path(), &command).output().unwrap());
    };
    assert_eq!(servers[0].owner(), Value::Null);
    raftctl("backup empty");
    let earlier = token_of(&servers[0].acquire("ann"));
    raftctl("restore empty --yes");
    let later = token_of(&servers[0].acquire("bob"));
    assert!(later > earlier, "{later} follows {earlier}");
}

#[test]
fn a_dead_machine_of_the_lock_service_is_replaced_by_another() {
    let place = tempfile::tempdir().unwrap();
    let (store, transport) = (StoreKind::default(), TransportKind::Tls);
    let mut servers = survives_its_leader(place.path(), store, transport);
    let text = std::fs::read_to_string(place.path().join("1.toml")).unwrap();
    let joins = text.lines().filter(|line| !line.starts_with("peers"));
    let mut text = joins.collect::<Vec<_>>().join("\n");
    for (of_node_1, of_node_4) in [
        ("id = 1", "id = 4"),
        ("1\"\n", "4\"\n"),
        ("node-1", "node-4"),
    ] {
        text = text.replace(of_node_1, of_node_4);
    }
    let text = format!("join = [{:?}]\n{text}", servers[0].http);
    std::fs::write(place.path().join("4.toml"), &text).unwrap();
    run_page(
        place.path(),
        &["raftctl certs --cluster demo --node 4 --directory certs"],
    );
    servers.push(Server::start(place.path(), 4));

    // It asks the others to add it. Then the dead one can go.
    repeat(|| servers[0].voters(), |voters| voters.contains(&4));
    let (leader, dead) = (servers[0].leader(), 6 - servers[0].id - servers[1].id);
    let leader = servers.iter().find(|server| server.id == leader).unwrap();
    let change = json!({ "remove": [dead] });
    let (status, answer) = leader.ask("POST", "/raft/members", &change);
    assert_eq!(status, 200, "{answer}");
    assert_eq!(leader.voters().len(), 3);
    // The new machine takes part: it knows the lease, and answers requests.
    let held = json!({"held_by": {"owner": "bob"}});
    assert_eq!(servers[2].acquire("ann"), (409, held));
}

#[test]
fn a_token_of_the_lock_service_is_revoked_without_a_restart() {
    let place = tempfile::tempdir().unwrap();
    set_up(place.path(), StoreKind::default(), TransportKind::Tls);
    let file = place.path().join("1.toml");
    let plain = std::fs::read_to_string(&file).unwrap();
    let grant = |token: &str| {
        let first = format!("https = true\nautopilot.mode = 'on'\naccess.read_token = '{token}'");
        std::fs::write(&file, format!("{first}\n{plain}")).unwrap();
    };

    grant("old");
    let server = Server::start(place.path(), 1);
    let admits = |token: &str| {
        let node = format!("--nodes https://{}/raft", server.http);
        let look = format!("raftctl settings {node} --ca certs/authority.pem --token {token}");
        bash(place.path(), &look).output().unwrap().status.success()
    };

    // The service's own routes have the same rule.
    for (token, expected) in [("", "401"), ("old", "403")] {
        let take = format!(
            "curl -sS -o /dev/null -w '%{{http_code}}' --cacert certs/authority.pem -X PUT \
             -H 'authorization: Bearer {token}' https://{}/locks/printer",
            server.http
        );
        let (status, error) = texts(&bash(place.path(), &take).output().unwrap());
        assert_eq!(status, expected, "{error}");
    }
    assert!(admits("old") && !admits("new"));

    grant("new");
    kill_process(Pid::from_child(&server.process.0), Signal::HUP).unwrap();
    repeat(|| admits("new"), |is_admitted| *is_admitted);
    assert!(!admits("old"));
}

/// Writes `1.toml` for a cluster of one node, with `founders` instead of `[peers]`.
fn configure_one(place: &Path) {
    let (http, raft) = (free_address(), free_address());
    let file = format!(
        "cluster = 'locks'\nid = 1\nhttp = '{http}'\nfounders = ['{raft}']\n\
         raft = {{ directory = 'data', transport = 'tcp', listen = '{raft}' }}"
    );
    std::fs::write(place.join("1.toml"), file).unwrap();
}

#[test]
fn a_file_with_founders_finds_its_data_from_any_directory() {
    let place = tempfile::tempdir().unwrap();
    let [old, etc, elsewhere] = ["old", "etc", "elsewhere"].map(|name| place.path().join(name));
    for folder in [&old, &etc, &elsewhere] {
        std::fs::create_dir(folder).unwrap();
    }
    configure_one(&old);
    let server = Server::start(&old, 1);
    assert_eq!(server.ask("POST", "/raft/found", &Value::Null).0, 200);
    token_of(&server.acquire("ann"));
    drop(server);
    // A node that has its data needs no list of members.
    let file = std::fs::read_to_string(old.join("1.toml")).unwrap();
    let lines = file.lines().filter(|line| !line.starts_with("founders"));
    std::fs::write(etc.join("1.toml"), lines.collect::<Vec<_>>().join("\n")).unwrap();
    let check = bash(&old, "locks check --config ../etc/1.toml")
        .output()
        .unwrap();
    mentions(&succeeds(&check), &["is valid"]);
    mentions(&texts(&check).1, &["names no other node"]);
    // The data is beside the file in the first case, and in the working directory in the second.
    for (directory, file) in [(&elsewhere, &old), (&old, &etc)] {
        let server = Server::start_in(directory, &file.join("1.toml"), 1);
        assert!(!elsewhere.join("data").exists() && !etc.join("data").exists());
        assert_eq!(server.owner(), "ann");
    }
}

#[test]
fn commands_have_a_session_only_after_the_first_that_older_members_do_not_know() {
    let place = tempfile::tempdir().unwrap();
    configure_one(place.path());
    let server = Server::start(place.path(), 1);
    assert_eq!(server.ask("POST", "/raft/found", &Value::Null).0, 200);
    let release = || server.ask("DELETE", "/locks/printer/1", &Value::Null).0;
    assert_eq!(release(), 200);
    assert!(!server.has_sessions());

    // Older members read only JSON, without a table of sessions before it.
    let backup = format!("curl -fsS http://{}/raft/backup", server.http);
    let backup = succeeds(&bash(place.path(), &backup).output().unwrap());
    let state = backup.lines().nth(1).unwrap();
    assert!(state.starts_with(r#"{"last_token":"#), "{backup}");

    token_of(&server.acquire("ann"));
    assert_eq!(release(), 200);
    assert!(server.has_sessions());
}

#[test]
fn ended_leases_are_swept_but_not_by_every_command() {
    let place = tempfile::tempdir().unwrap();
    configure_one(place.path());
    let server = Server::start(place.path(), 1);
    assert_eq!(server.ask("POST", "/raft/found", &Value::Null).0, 200);
    let take = |lock: String, lease: &str| {
        let claim = json!({"owner": "ann", "lease": lease});
        token_of(&server.ask("PUT", &format!("/locks/{lock}"), &claim));
    };
    let hold = || (0..20).for_each(|number| take(format!("held{number}"), "1h"));
    let ended_in_backup = || {
        let backup = format!("curl -fsS http://{}/raft/backup", server.http);
        let backup = bash(place.path(), &backup).output().unwrap();
        assert!(backup.status.success(), "{backup:?}");
        String::from_utf8_lossy(&backup.stdout)
            .matches("\"ended")
            .count()
    };
    hold();
    // At most one of the two rounds has a sweep.
    let kept = ["a", "b"].map(|round| {
        (0..2).for_each(|number| take(format!("ended-{round}{number}"), "0s"));
        ended_in_backup()
    });
    assert!(kept.iter().any(|count| *count >= 2), "{kept:?}");
    hold();
    assert_eq!(ended_in_backup(), 0);
}

#[test]
fn the_runtime_gives_the_service_its_command_line() {
    let said = |argument| {
        let mut locks = Command::new(env!("CARGO_BIN_EXE_locks"));
        succeeds(&locks.arg(argument).output().unwrap())
    };
    let (help, version) = (said("--help"), said("--version"));
    assert!(help.contains("serve") && help.contains("check"), "{help}");
    assert!(version.starts_with("locks "), "{version}");
}
