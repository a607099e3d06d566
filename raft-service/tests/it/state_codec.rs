//! A typed machine that leaves its snapshots to a `StateCodec`, in a lone service and on hosts.

use std::fs;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use parking_lot::RwLock;
use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::typed::DurableError;
use raft_core::{SnapshotView, StateMachineError, TypedStateMachine};
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Groups, Machine, Opening, Service, StateCodec};
use raft_test_support::until;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

trait Stored: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Noted {
    count: u8,
    note: Option<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Plain {
    count: u8,
}

/// Its command is the next state, as JSON.
struct Register<T, const CHECKS: bool = true> {
    state: Arc<RwLock<T>>,
    codec: StateCodec<T>,
}

type State<T> = Machine<Register<T>, Arc<RwLock<T>>>;

const TIMEOUT: Duration = Duration::from_secs(120);

impl Stored for Noted {}
impl Stored for Plain {}

impl<T: Stored, const CHECKS: bool> TypedStateMachine for Register<T, CHECKS> {
    type Command = String;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, json: String) {
        *self.state.write() = serde_json::from_str(&json).unwrap();
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.codec.snapshot(&self.state.read())
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        *self.state.write() = self.codec.restore(from)?;
        Ok(())
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        self.codec.digest_view(&self.state.read())
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.codec.restore_check().filter(|_| CHECKS)
    }
}

fn open<T: Stored, const CHECKS: bool>(
    _: Opening<'_>,
    codec: StateCodec<T>,
) -> Result<(Register<T, CHECKS>, Arc<RwLock<T>>), DurableError> {
    let state = Arc::default();
    let reader = Arc::clone(&state);
    Ok((Register { state, codec }, reader))
}

fn service<T: Stored>(is_hosted: bool, retired: &'static [&'static str]) -> Service {
    let codec = StateCodec::new().retired_fields(retired);

    if is_hosted {
        let groups = Groups::of_checked_machine(codec, open::<T, true>);
        Service::many_groups("register", groups.with_timeout(TIMEOUT), Router::new())
    } else {
        let group = Group::of_checked_machine(codec, open::<T, true>);
        Service::one_group("register", group.with_timeout(TIMEOUT), Router::new())
    }
}

async fn group<T: Stored>(cluster: &TestCluster, is_hosted: bool) -> Group<State<T>> {
    if is_hosted {
        let groups = cluster.groups(1).unwrap();
        groups.get_or_create("acme").await.unwrap()
    } else {
        cluster.group(1).unwrap()
    }
}

/// Runs `check` with these further keys on the data of node 1.
fn check(cluster: &TestCluster, service: Service, keys: &str) -> Result<(), String> {
    let directory = toml::Value::try_from(cluster.data_directory(1).unwrap()).unwrap();
    let text = format!(
        "{keys}
         cluster = 'test'
         id = 1
         http = '127.0.0.1:1'
         peers.1 = {{ raft = '127.0.0.1:2', http = '127.0.0.1:1' }}
         raft = {{ listen = '127.0.0.1:2', transport = 'tcp', directory = {directory} }}"
    );

    let service = service.configuration(move |_| Ok(text.clone()));
    let checked = service.check("unread.toml".as_ref());
    checked.map(drop).map_err(|failure| failure.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_is_dropped_only_if_it_is_retired_or_its_loss_is_accepted() {
    for is_hosted in [false, true] {
        let noted = Build::new(move || service::<Noted>(is_hosted, &[]));
        let mut cluster = TestCluster::start(1, &noted).await.unwrap();

        let register = group::<Noted>(&cluster, is_hosted).await;
        let command = r#"{"count": 7, "note": "fragile"}"#.to_owned();
        register.execute(command).await.unwrap();
        register.node().await.unwrap().snapshot().await.unwrap();
        cluster.stop(1).await.unwrap();

        let plain = move || service::<Plain>(is_hosted, &[]);
        let rejection = check(&cluster, plain(), "").unwrap_err();
        assert!(
            rejection.contains("StateCodec::retired_fields"),
            "{rejection}"
        );
        check(&cluster, service::<Plain>(is_hosted, &["note"]), "").unwrap();

        let (_, line) = rejection.rsplit_once(" and set ").unwrap();
        let file = cluster.data_directory(1).unwrap().with_file_name("1.toml");
        let keys = fs::read_to_string(&file).unwrap();
        fs::write(file, format!("{line}\n{keys}")).unwrap();

        cluster.deploy(1, &Build::new(plain)).await.unwrap();
        let register = group::<Plain>(&cluster, is_hosted).await;
        let count = async || register.read(|it| it.read().count).await;
        assert_eq!(until(count, Result::is_ok).await, Ok(7));
        cluster.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_without_the_restore_check_of_its_codec_does_not_start() {
    let forgetful = Build::new(|| {
        let group = Group::of_checked_machine(StateCodec::new(), open::<Plain, false>);
        Service::one_group("register", group, Router::new())
    });

    let failure = TestCluster::start(1, &forgetful).await.unwrap_err();
    assert!(failure.to_string().contains("restore_check"), "{failure}");
}

#[test]
fn the_former_format_is_read_beside_the_checked_one() {
    let codec = StateCodec::new().former_format(|stored| {
        let count = stored.first().copied().unwrap_or_default();
        Ok(Noted { count, note: None })
    });
    let former = codec.restore(&mut [7].as_slice()).unwrap();
    assert_eq!(former.count, 7);
    assert_eq!(codec.restore(&mut [].as_slice()).unwrap().count, 0);

    let mut stored = Vec::new();
    codec.snapshot(&former).unwrap().write(&mut stored).unwrap();
    assert_eq!(codec.restore(&mut stored.as_slice()).unwrap(), former);
}
