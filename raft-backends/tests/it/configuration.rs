//! A configuration is read as a program reads its own, and errors say what to write.
#![cfg(all(feature = "redb", feature = "wal", feature = "tls", feature = "toml"))]
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::time::Duration;

use raft_backends::{BackendConfig, StoreKind, TransportKind, from_toml};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    id: u64,
    raft: BackendConfig,
}

const GOOD: &str = r#"
id = 1

[raft]
store = "wal"
transport = "tls"
listen = "127.0.0.1:7001"
directory = "data/1"

[raft.tls]
certificate = "node-1.pem"
key = "node-1.key"
authorities = "authority.pem"

[raft.tuning]
election_timeout = "500ms"

[raft.redb]
cache = "1MiB"
"#;

fn error_after(from: &str, to: &str) -> String {
    assert!(GOOD.contains(from), "{from:?} is not in the good file");
    let read = from_toml::<Settings>(&GOOD.replacen(from, to, 1));
    read.unwrap_err().to_string()
}

#[track_caller]
fn assert_says(error: &str, start: &str, words: &str) {
    assert!(error.starts_with(start), "{error}");
    assert!(error.contains(words), "{error}");
}

#[test]
fn a_configuration_is_written_as_it_is_read() {
    let settings: Settings = from_toml(GOOD).unwrap();
    assert_eq!(settings.raft.store, StoreKind::Wal);
    assert_eq!(settings.raft.transport, TransportKind::Tls);
    let timeout = settings.raft.tuning.election_timeout;
    assert_eq!(timeout, Duration::from_millis(500));
    let written = toml::to_string(&settings).unwrap();
    assert_eq!(from_toml::<Settings>(&written).unwrap(), settings);
    assert!(
        !written.contains("network"),
        "defaults are left out: {written}"
    );
}

#[test]
fn the_words_have_defaults_and_plain_text_is_none_of_them() {
    let words = "store = \"wal\"\ntransport = \"tls\"\n";
    let short: Settings = from_toml(&GOOD.replace(words, "")).unwrap();
    assert_eq!(short, from_toml(GOOD).unwrap());
}

#[test]
fn an_unknown_key_is_rejected_with_its_line_and_the_nearest_key() {
    let error = error_after("directory =", "directroy =");
    assert_says(
        &error,
        "line 8: unknown field `directroy`",
        "did you mean `directory`?",
    );
    let error = error_after("election_timeout", "election_timeuot");
    assert_says(&error, "line 16", "did you mean `election_timeout`?");
    let error = error_after("cache", "cahce");
    assert!(error.contains("did you mean `cache`?"), "{error}");
}

#[test]
fn a_wrong_word_is_answered_with_the_nearest_and_never_with_plain_text_for_tls() {
    let error = error_after("\"wal\"", "\"reddb\"");
    assert_says(&error, "line 5", "did you mean `redb`?");
    for near in ["tlc", "tcp-tls", "mtls", "ssl", "TLS"] {
        let error = error_after("\"tls\"", &format!("{near:?}"));
        assert!(error.starts_with("line 6"), "{error}");
        assert!(!error.contains("did you mean `tcp`"), "{error}");
    }
    let error = error_after("\"tls\"", "\"tpc\"");
    assert!(error.contains("did you mean `tcp`?"), "{error}");
}

#[test]
fn the_value_of_an_unknown_key_is_not_quoted() {
    let error = error_after("election_timeout = \"500ms\"", "tokn = \"secret\"");
    assert!(
        error.ends_with("16 | tokn = ...") && !error.contains("secret"),
        "{error}"
    );
}

#[test]
fn a_bad_value_is_rejected_with_its_line_and_an_example() {
    let error = error_after("127.0.0.1:7001", "127.0.0.1");
    assert_says(&error, "line 7", "HOST:PORT");
    let error = error_after("500ms", "500");
    assert_says(&error, "line 16", "150ms");
}

#[test]
fn settings_that_contradict_each_other_are_rejected_with_the_section_and_the_fix() {
    let error = error_after("500ms\"", "10ms\"\nheartbeat_interval = '50ms'");
    assert_says(
        &error,
        "line 4: [tuning]",
        "at least 3 times heartbeat_interval",
    );
    let (before, _) = GOOD.split_once("[raft.tls]").unwrap();
    let error = from_toml::<Settings>(before).unwrap_err().to_string();
    assert!(error.contains("needs a section [tls]"), "{error}");
    from_toml::<Settings>(&before.replace("\"tls\"", "\"tcp\"")).unwrap();
}

#[test]
fn an_omitted_key_follows_a_key_that_its_default_would_contradict() {
    let read = |keys: &str| {
        let text = format!("directory = 'a'\nlisten = 'a:1'\ntransport = 'tcp'\n{keys}");
        from_toml::<BackendConfig>(&text)
    };

    for (given, other, follows, contradicts) in [
        (
            "tuning.election_timeout = '3s'",
            "tuning.disk_stall_timeout",
            "2s",
            "1s",
        ),
        (
            "tuning.election_timeout = '150ms'",
            "tuning.heartbeat_interval",
            "50ms",
            "1s",
        ),
        (
            "tuning.election_timeout = '100ms'",
            "tuning.heartbeat_interval",
            "16ms",
            "50ms",
        ),
        (
            "tuning.heartbeat_interval = '1s'",
            "tuning.election_timeout",
            "6s",
            "300ms",
        ),
        (
            "network.keepalive = '20s'",
            "network.idle_timeout",
            "60s",
            "30s",
        ),
        (
            "network.idle_timeout = '9s'",
            "network.keepalive",
            "3s",
            "10s",
        ),
        (
            "network.backoff_min = '1s'",
            "network.backoff_max",
            "1s",
            "500ms",
        ),
        (
            "network.backoff_max = '5ms'",
            "network.backoff_min",
            "5ms",
            "20ms",
        ),
    ] {
        let with = |value| read(&format!("{given}\n{other} = '{value}'"));
        assert_eq!(read(given).unwrap(), with(follows).unwrap(), "{given}");
        assert!(with(contradicts).is_err(), "{given}");
    }

    let large = read("tuning.entry_bytes_max = '1GiB'").unwrap();
    assert_eq!(
        large.network.frame_max.in_memory(),
        large.tuning.message_bytes_max()
    );
}

#[cfg(not(feature = "rocksdb"))]
#[test]
fn a_backend_that_was_not_compiled_names_its_feature_and_the_line() {
    for (from, to, line) in [
        ("\"wal\"", "\"rocksdb\"", "line 5"),
        ("[raft.redb]", "[raft.rocksdb]", "line 18"),
    ] {
        let error = error_after(from, to);
        assert_says(&error, line, "--features raft-backends/rocksdb");
    }
}

#[tokio::test]
async fn the_configured_backends_are_opened() {
    let place = tempfile::tempdir().unwrap();
    let mut config = BackendConfig::new(place.path(), "127.0.0.1:1".parse().unwrap());
    drop(config.open_stores().unwrap());
    let error = config.bind_transport().map(drop).unwrap_err().to_string();
    assert!(error.contains("needs a section [tls]"), "{error}");
    config.transport = TransportKind::Tcp;
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    config.listen = taken.parse().unwrap();
    let error = config.bind_transport().map(drop).unwrap_err().to_string();
    assert!(
        error.contains(&format!("cannot listen for other nodes on {taken}")),
        "{error}"
    );
}
