//! The keys and words of configuration files. `locks` has the same sections; `services` starts it.

use raft_admin::backup::BackupConfig;
use raft_admin::cluster::PlacementConfig;
use raft_backends::{StoreKind, TransportKind, from_toml};
use raft_examples::config::ServerConfig;
use serde::de::DeserializeOwned;

#[test]
fn every_released_key_is_read() {
    let is_compiled = |line: &&str| {
        (cfg!(feature = "redb") || !line.starts_with("raft.redb."))
            && (cfg!(feature = "rocksdb") || !line.starts_with("raft.rocksdb."))
    };
    let lines = include_str!("keys.toml").lines().filter(is_compiled);
    let mut server = Vec::new();
    let mut backup = Vec::new();
    let mut placement = Vec::new();
    for line in lines.filter(|line| !line.starts_with('#')) {
        match line.split_once('.') {
            Some(("backup", rest)) => backup.push(rest),
            Some(("placement", rest)) => placement.push(rest),
            Some(_) | None => server.push(line),
        }
    }
    assert_read::<ServerConfig>(&server);
    assert_read::<BackupConfig>(&backup);
    assert_read::<PlacementConfig>(&placement);
}

fn assert_read<T: DeserializeOwned>(lines: &[&str]) {
    let file = lines.join("\n");
    let error = from_toml::<T>(&file).err().map(|it| it.to_string());
    assert_eq!(error, None, "a released key is refused; keep it");
    // A removed key would go unnoticed in a section that ignores unknown keys.
    for line in lines {
        let unknown = line.replacen(" = ", "_unknown = ", 1);
        let read = from_toml::<T>(&format!("{file}\n{unknown}"));
        assert!(read.is_err(), "{unknown} is ignored");
    }
}

#[test]
fn every_released_word_names_a_backend() {
    let stores = StoreKind::ALL.map(StoreKind::as_str);
    for word in ["wal", "redb", "rocksdb", "memory"] {
        assert!(stores.contains(&word), "the store {word} is missing");
    }
    let transports = TransportKind::ALL.map(TransportKind::as_str);
    for word in ["tls", "quic", "tcp"] {
        assert!(
            transports.contains(&word),
            "the transport {word} is missing"
        );
    }
}
