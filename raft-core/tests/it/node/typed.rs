//! A state machine with typed commands.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Duration;

use raft_core::codec;
use raft_core::node::{Outcome, ProposeError, StopReason};
use raft_core::sessions::{SessionError, SessionLimits, Sessions};
use raft_core::state_machine::{SnapshotView, StateMachine as _, StateMachineError};
use raft_core::typed::{
    EntryMeta, TypedAdapter, TypedCommands, TypedError, TypedNode, TypedStateMachine,
};
use raft_test_support::{
    Book, Cluster, PATIENCE, assert_matches, assert_says, cluster_test, fails, found_if_new,
    known_leader, soon, succeeds,
};
use serde::{Deserialize, Serialize};

#[derive(Default)]
struct Accounts {
    balances: BTreeMap<String, i64>,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Deposit { account: String, amount: i64 },
    Balance { account: String },
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Response {
    Balance(Option<i64>),
}

impl TypedStateMachine for Accounts {
    type Command = Command;
    type Response = Response;

    fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
        match command {
            Command::Deposit { account, amount } => {
                let balance = self.balances.entry(account).or_default();
                *balance += amount;
                Response::Balance(Some(*balance))
            }
            Command::Balance { account } => Response::Balance(self.balances.get(&account).copied()),
        }
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let bytes = codec::encode("accounts", &self.balances).map_err(StateMachineError::new)?;
        Ok(SnapshotView::of_bytes(bytes))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.balances = codec::decode("accounts", &bytes).map_err(StateMachineError::new)?;
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}

fn deposit(amount: i64) -> Command {
    Command::Deposit {
        account: "savings".into(),
        amount,
    }
}

async fn start<S: TypedCommands>(cluster: &Cluster, machine: S) -> TypedNode<S> {
    let node = cluster.start_typed(1, machine).await;
    found_if_new(&node).await;
    known_leader(&node).await;
    node
}

#[cluster_test(start_paused = true)]
async fn typed_commands_get_typed_responses_before_and_after_a_restart() {
    let cluster = Cluster::stopped(1).await;
    let node = start(&cluster, TypedAdapter(Accounts::default())).await;
    let (first, response) = node.propose(&deposit(3)).await.unwrap();
    assert_eq!(response, Response::Balance(Some(3)));
    node.snapshot().await.unwrap();
    let (second, response) = node.propose(&deposit(4)).await.unwrap();
    assert_eq!(response, Response::Balance(Some(7)));
    assert!(second.index > first.index);
    node.shutdown().await.unwrap();
    let node = start(&cluster, TypedAdapter(Accounts::default())).await;
    let account = "savings".into();
    let (_, response) = node.propose(&Command::Balance { account }).await.unwrap();
    assert_eq!(response, Response::Balance(Some(7)));
}

#[cluster_test(start_paused = true)]
async fn a_named_command_waits_for_a_leader_and_is_applied_once_at_any_member() {
    let cluster = Cluster::stopped(3).await;
    let start = |id| cluster.start_typed(id, Sessions::new(TypedAdapter(Accounts::default())));

    let first = start(1).await;
    let alone = fails(first.execute_named(7, &deposit(3), Duration::from_secs(1))).await;
    assert_eq!(alone.outcome(), Outcome::NeverApplied);

    // No leader is elected yet, so no member knows the group's time.
    let nodes = [first, start(2).await, start(3).await];
    for node in &nodes {
        let response = succeeds(node.execute_named(7, &deposit(3), Duration::MAX)).await;
        assert_eq!(response, Response::Balance(Some(3)));
    }

    let reused = fails(nodes[1].execute_named(7, &deposit(4), PATIENCE)).await;
    assert_matches!(reused, TypedError::Session(SessionError::NameReused));
    let response = succeeds(nodes[2].execute_named(8, &deposit(4), PATIENCE)).await;
    assert_eq!(response, Response::Balance(Some(7)));

    nodes[0].shutdown().await.unwrap();
    let stopped = fails(nodes[0].execute_named(9, &deposit(1), Duration::MAX)).await;
    assert_says(&stopped, "shut down");
}

/// A later program has proposed a command without a version, and this program cannot decode it.
/// Skipping it would make the replicas diverge.
#[cluster_test(start_paused = true)]
async fn a_command_that_cannot_be_decoded_is_not_proposed_and_stops_the_node() {
    let mut cluster = Cluster::start_with(1, Default::default(), Book::new).await;
    let leader = cluster.leader().await;
    succeeds(cluster.node(leader).propose("no such command")).await;
    cluster.stop_node(1).await;
    let machine = TypedAdapter(Accounts::default());
    let node = cluster.builder(1, machine).start().await.unwrap();
    let error = fails(node.propose("no such command")).await;
    assert_matches!(error, ProposeError::UnknownCommand);
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    node.campaign();
    let reason = soon(node.stopped()).await.to_string();
    assert_says(reason, "malformed command");
}

#[cluster_test(start_paused = true)]
async fn a_typed_machine_in_sessions_takes_commands_with_and_without_one() {
    let cluster = Cluster::stopped(1).await;
    let node = start(&cluster, Sessions::new(TypedAdapter(Accounts::default()))).await;
    let session = node.open_session(SessionLimits::default(), PATIENCE);
    let session = succeeds(session).await;
    let response = succeeds(session.execute(&deposit(3), PATIENCE)).await;
    assert_eq!(response, Response::Balance(Some(3)));
    let (_, response) = succeeds(node.propose(&deposit(4))).await;
    assert_eq!(response, Response::Balance(Some(7)));
    succeeds(session.keep_alive(PATIENCE)).await;
    succeeds(session.close(PATIENCE)).await;
}

/// A node is started without sessions, although the group has used them.
#[cluster_test(start_paused = true)]
async fn a_typed_machine_without_sessions_rejects_theirs_and_names_the_remedy() {
    for has_snapshot in [false, true] {
        let cluster = Cluster::stopped(1).await;
        let node = start(&cluster, Sessions::new(TypedAdapter(Accounts::default()))).await;
        let session = node.open_session(SessionLimits::default(), PATIENCE);
        let session = succeeds(session).await;
        succeeds(session.execute(&deposit(3), PATIENCE)).await;
        if has_snapshot {
            succeeds(node.snapshot()).await;
        }
        succeeds(node.shutdown()).await;
        let started = cluster
            .builder(1, TypedAdapter(Accounts::default()))
            .start()
            .await;
        let said = match started {
            Ok(node) => match soon(node.stopped()).await {
                StopReason::StateMachine(error) => error.to_string(),
                other => panic!("{other}"),
            },
            Err(error) => error.to_string(),
        };
        assert_says(said, "wrap the state machine in Sessions");
        let node = start(&cluster, Sessions::new(TypedAdapter(Accounts::default()))).await;
        let (_, response) = succeeds(node.propose(&deposit(4))).await;
        assert_eq!(response, Response::Balance(Some(7)));
    }
}

/// Answers with as many bytes as the command says.
struct Verbose;

impl TypedStateMachine for Verbose {
    type Command = usize;
    type Response = String;

    fn backup_kind(&self) -> String {
        "a name of its own".into()
    }

    fn apply(&mut self, _: EntryMeta, bytes: usize) -> String {
        "x".repeat(bytes)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(""))
    }

    fn restore(&mut self, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}

#[cluster_test(start_paused = true)]
async fn a_response_above_the_limit_of_the_codec_reaches_its_proposer() {
    let cluster = Cluster::stopped(1).await;
    let node = start(&cluster, TypedAdapter(Verbose)).await;
    let bytes = 2 * codec::CONTROL_BYTES_MAX;
    let (_, response) = node.propose(&bytes).await.unwrap();
    assert_eq!(response.len(), bytes);
}

#[test]
fn wrappers_have_the_backup_kind_of_their_machine() {
    let machine = Sessions::new(TypedAdapter(Verbose));
    assert_eq!(machine.backup_kind(), "a name of its own");
}

/// Responds with its command.
struct Echo;

impl TypedStateMachine for Echo {
    type Command = String;
    type Response = String;

    fn apply(&mut self, _: EntryMeta, text: String) -> String {
        text
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(""))
    }

    fn restore(&mut self, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }
}

#[cluster_test(start_paused = true)]
async fn a_large_command_is_limited_only_by_the_size_of_an_entry() {
    let mut cluster = Cluster::stopped(1).await;
    cluster.config.entry_bytes_max = 2 * codec::CONTROL_BYTES_MAX;
    let node = start(&cluster, Sessions::new(TypedAdapter(Echo))).await;
    let text = "x".repeat(cluster.config.entry_bytes_max - 8);
    assert!(node.propose(&text).await.unwrap().1 == text);
    let error = node.propose(&(text + "x")).await.unwrap_err();
    assert_says(error, "entry_bytes_max");
}

/// So it waits for no member's upgrade, and every member applies it.
#[test]
fn the_size_of_a_command_does_not_raise_its_version() {
    let large = codec::encode_command(&"x".repeat(codec::CONTROL_BYTES_MAX)).unwrap();
    let versions = TypedAdapter(Echo).command_versions();
    assert_eq!(versions.of(&large.into()), Some(0));
}
