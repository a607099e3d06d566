//! The keys and words of configuration files. `locks` has the same sections; `services` starts it.

use raft_admin::backup::BackupConfig;
use raft_admin::cluster::PlacementConfig;
use raft_admin::server::AccessConfig;
use raft_backends::{StoreKind, TlsSection, TransportKind, TransportName, from_toml};
use raft_core::config::Config;
use raft_service::ServiceConfig;
use raft_service::config::NoSettings;
use raft_service::config::ServerConfig;
use serde::de::DeserializeOwned;

/// The required keys of a service.
const SERVICE: &str = "cluster = 'orders'
    id = 1
    http = '127.0.0.1:8001'
    peers.1 = { raft = '127.0.0.1:7001', http = '127.0.0.1:8001' }
    raft = { directory = 'data', transport = 'tcp', listen = '127.0.0.1:7001' }";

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
            // This key excludes `secret_file`.
            Some(_) if line.starts_with("raft.tls.secret =") => {
                assert_read::<TlsSection>(&[&line.replace("raft.tls.", "")]);
            }
            // Only a whole service reads these keys.
            Some(_) | None if line.starts_with("accept_") => {
                ServiceConfig::parse::<NoSettings>(&format!("{SERVICE}\n{line}")).unwrap();
            }
            Some(_) | None => server.push(line),
        }
    }
    assert_read::<ServerConfig>(&server);
    assert_read::<BackupConfig>(&backup);
    assert_read::<PlacementConfig>(&placement);
}

#[test]
fn every_released_form_of_a_value_is_read() {
    assert_read::<Config>(&["snapshot_entries = 'auto'", "snapshot_bytes = 'auto'"]);
    for token in ["read_token", "write_token", "operate_token"] {
        assert_read::<AccessConfig>(&[&format!("{token} = ['old', 'new']")]);
    }
    assert_read::<TlsSection>(&["secret = ['old', 'new']"]);
    for role in ["instance", "web_identity", "container"] {
        assert_read::<BackupConfig>(&[&format!("s3.role = '{role}'")]);
    }
    for encryption in ["AES256", "aws:kms", "aws:kms:dsse"] {
        assert_read::<BackupConfig>(&[&format!("s3.encryption = '{encryption}'")]);
    }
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
    assert_eq!(TransportName::GRPC.as_str(), "grpc");
}
