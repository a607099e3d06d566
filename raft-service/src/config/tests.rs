//! The checks that a service adds. `raft-backends` tests the others.

use super::ServerConfig;

const GOOD: &str = r#"
cluster = "orders"
id = 1
http = "127.0.0.1:8001"

[raft]
transport = "tcp"
listen = "127.0.0.1:7001"
directory = "data/1"

[raft.tuning]
election_timeout = "150ms"

[peers.1]
raft = "127.0.0.1:7001"
http = "127.0.0.1:8001"

[peers.2]
raft = "127.0.0.1:7002"
http = "127.0.0.1:8002"
"#;

fn error_after(from: &str, to: &str) -> String {
    assert!(GOOD.contains(from), "{from:?} is not in the good file");
    ServerConfig::parse(&GOOD.replacen(from, to, 1))
        .unwrap_err()
        .to_string()
}

#[test]
fn a_good_file_is_read_and_written_alike() {
    let config = ServerConfig::parse(GOOD).unwrap();
    assert_eq!(config.raft.tuning.election_timeout.as_millis(), 150);
    assert_eq!(config.urls().last().unwrap(), "http://127.0.0.1:8002");
    assert!(config.self_repair);
    let mut other = config.clone();
    other.self_repair = false;
    other.recovery_epoch = 7;
    for config in [config, other] {
        assert_eq!(ServerConfig::parse(&config.to_string()).unwrap(), config);
    }
}

#[test]
fn an_unknown_key_or_a_bad_name_is_refused_with_its_line_and_the_fix() {
    let error = error_after("raft = \"", "raff = \"");
    assert!(error.contains("did you mean `raft`?"), "{error}");
    let error = error_after("[peers.2]", "[peers.two]");
    assert!(error.contains("for example [peers.1]"), "{error}");
    let error = error_after("directory =", "directroy =");
    assert!(error.starts_with("line 9"), "{error}");
}

#[test]
fn settings_that_contradict_each_other_are_refused_with_the_fix() {
    let error = error_after("id = 1", "id = 7");
    assert!(error.contains("there is no [peers.7]"), "{error}");
    let error = error_after("127.0.0.1:8002", "127.0.0.1:7001");
    assert!(
        error.contains("[peers.2] uses 127.0.0.1:7001 again"),
        "{error}"
    );
    let error = error_after("\"orders\"", "\"\"");
    assert!(error.contains("cluster is empty"), "{error}");
    let error = error_after("listen = \"127.0.0.1:7001\"", "listen = \"127.0.0.1:8001\"");
    assert!(error.contains("need a port each"), "{error}");
    let error = error_after("http = \"127.0.0.1", "http = \"0.0.0.0");
    assert!(error.contains("or write https = true"), "{error}");
    let error = error_after("id = 1", "id = 1\nhttps = true");
    assert!(error.contains("add the section [raft.tls]"), "{error}");
}

#[test]
fn a_node_that_joins_needs_no_peers_and_an_address_of_its_own() {
    let (own, _) = GOOD.split_once("[peers.1]").unwrap();
    let joins = own.replacen("id = 1", "id = 4\njoin = [\"kv:8001\"]", 1);
    let config = ServerConfig::parse(&joins).unwrap();
    assert!(config.membership().unwrap().is_none());
    assert_eq!(config.backends().network.advertise, "127.0.0.1:7001");
    assert_eq!(
        config.urls().collect::<Vec<_>>(),
        ["http://127.0.0.1:8001", "http://kv:8001"]
    );
    assert_eq!(ServerConfig::parse(&config.to_string()).unwrap(), config);

    let refused = |text: &str| ServerConfig::parse(text).unwrap_err().to_string();
    let error = refused(&joins.replace("127.0.0.1:7001", "0.0.0.0:7001"));
    assert!(
        error.contains("cannot reach this node at 0.0.0.0:7001"),
        "{error}"
    );
    assert!(error.contains("[peers.4]\nraft = "), "{error}");
    let error = error_after("id = 1", "id = 1\njoin = [\"kv:8001\"]");
    assert!(error.contains("delete one of them"), "{error}");
    let error = refused(own);
    assert!(error.contains("write join = [\"HOST:PORT\"]"), "{error}");
}

#[cfg(feature = "redb")]
#[test]
fn a_file_of_the_first_release_keeps_its_meaning() {
    let old = "cluster = 'orders'\nid = 1\nlisten = 'a:7001'\nclients = 'a:8001'\ndirectory = 'data/1'\n\
        transport = 'tcp'\nrecovery_epoch = 2\nself_repair = false\n\
        timing = { heartbeat_interval = '20ms', election_timeout = '600ms', disk_stall_timeout = '9s', \
        snapshot_interval = '1h', lease_reads = true }\n\
        limits = { entry_bytes_max = '2MiB', snapshot_entries = 25, snapshot_bytes = '3MiB', trailing_entries = 5 }\n\
        redb.cache = '5MiB'\nnetwork.queue_max = '90MiB'\n\
        peers.1 = { raft = 'a:7001', clients = 'a:8001' }";
    let new = "cluster = 'orders'\nid = 1\nhttp = 'a:8001'\nopen = true\nrecovery_epoch = 2\n\
        self_repair = false\npeers.1 = { raft = 'a:7001', http = 'a:8001' }\n\
        [raft]\nlisten = 'a:7001'\ndirectory = 'data/1'\nstore = 'redb'\ntransport = 'tcp'\n\
        redb.cache = '5MiB'\nnetwork.queue_max = '90MiB'\n\
        [raft.tuning]\nheartbeat_interval = '20ms'\nelection_timeout = '600ms'\ndisk_stall_timeout = '9s'\n\
        snapshot_interval = '1h'\nlease_reads = true\nentry_bytes_max = '2MiB'\nsnapshot_entries = 25\n\
        snapshot_bytes = '3MiB'\ntrailing_entries = 5";
    let directory = tempfile::TempDir::new().unwrap();
    let file = directory.path().join("1.toml");
    std::fs::write(&file, old).unwrap();
    // The path of the data stays relative to the working directory.
    let read = ServerConfig::read(&file).unwrap();
    assert_eq!(read, ServerConfig::parse(new).unwrap());
    let typo = ServerConfig::parse(&old.replace("timing", "timings"));
    assert!(typo.unwrap_err().to_string().contains("line 9"));
}
