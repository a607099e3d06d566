//! Settings that change while a node runs.

use std::time::Duration;

use raft_core::config::Config;
use raft_core::node::{NodeEvent, ProposeError, SetConfigError};
use raft_core::units::{ByteSize, HumanDuration};
use raft_test_support::{
    Book, Cluster, assert_matches, assert_says, cluster_test, event, is_hosted, soon,
};
use serde_json::{Value, json};

const OF_THE_HOST: &[&str] = &[
    "heartbeat_interval",
    "election_timeout",
    "disk_stall_timeout",
    "disk_reserve",
    "spin_timeout",
];

/// The configuration with another value of the setting `name`.
fn with_another(config: &Config, name: &str) -> Config {
    let mut file = serde_json::to_value(config).unwrap();
    let value = &mut file[name];
    *value = match &*value {
        Value::Null if name.ends_with("_timeout") => json!("5ms"),
        Value::Null => json!("5m"),
        Value::Bool(is_on) => json!(!is_on),
        Value::Number(number) => json!(number.as_u64().unwrap() + 1),
        Value::String(text) => match text.parse::<ByteSize>() {
            Ok(size) => json!(ByteSize(size.0 + 1)),
            Err(_) => {
                let duration = text.parse::<HumanDuration>().unwrap().0;
                json!(HumanDuration(duration + Duration::from_micros(100)))
            }
        },
        other => panic!("{name} = {other}"),
    };
    serde_json::from_value(file).unwrap()
}

#[cluster_test(start_paused = true)]
async fn every_setting_changes_at_once_or_is_rejected_by_name() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let mut events = cluster.node(leader).events();
    let mut first_changed = None;

    for setting in Config::default().settings() {
        for node in [leader, cluster.other_than(leader)] {
            let node = cluster.node(node);
            let before = node.config();
            let wanted = with_another(&before, setting.name);
            let expected = before.changes_to(&wanted);
            assert_eq!(expected.len(), 1, "{expected:?}");
            assert_eq!(expected[0].name, setting.name);

            match soon(node.set_config(wanted.clone())).await {
                Ok(changes) => {
                    assert!(!setting.needs_restart, "{}", setting.name);
                    assert_eq!(changes, expected);
                    first_changed.get_or_insert(setting.name);
                    assert_eq!(node.config(), wanted);
                }
                Err(SetConfigError::NeedsRestart(fixed)) => {
                    assert!(setting.needs_restart, "{}", setting.name);
                    assert_eq!(fixed, expected);
                    assert_eq!(node.config(), before);
                }
                Err(error) if is_hosted() && OF_THE_HOST.contains(&setting.name) => {
                    assert_says(&error, setting.name);
                    assert_says(&error, "the same for all groups of a host");
                    assert_eq!(node.config(), before);
                }
                Err(error) => panic!("{}: {error}", setting.name),
            }
        }
    }

    let first = event(&mut events, |event| match event {
        NodeEvent::SettingsChanged(changes) => Some(changes.clone()),
        _ => None,
    });
    assert_eq!(first.await[0].name, first_changed.unwrap());
    cluster.write_at_leader(0..3).await;
}

#[cluster_test(start_paused = true)]
async fn settings_that_contradict_each_other_change_nothing() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node(1);
    let mut config = node.config();
    config.snapshot_entries = 7;
    config.heartbeat_interval = config.election_timeout;
    let error = node.set_config(config).await.unwrap_err();
    assert_says(error, "heartbeat_interval");
    assert_eq!(node.config(), cluster.config);
}

#[cluster_test(start_paused = true)]
async fn a_limit_on_commands_counts_from_the_next_one() {
    let cluster = Cluster::start_with(1, Config::default(), Book::new).await;
    cluster.leader().await;
    let node = cluster.node(1);
    let mut config = node.config();
    config.entry_bytes_max = 10;
    node.set_config(config.clone()).await.unwrap();
    let error = node.propose("eleven byte").await.unwrap_err();
    assert_matches!(error, ProposeError::TooLarge { bytes_max: 10, .. });
    config.entry_bytes_max = 11;
    node.set_config(config).await.unwrap();
    node.propose("eleven byte").await.unwrap();
}
