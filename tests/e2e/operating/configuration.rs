//! `docs/reference/configuration.md` has every key and no other, with its default and whether it reloads.

use std::collections::BTreeSet;
use std::fs;

use raft_service::config::NoSettings;
use raft_service::{Failure, ServiceConfig};
use rustix::process::{Pid, Signal, kill_process};
use toml::{Table, Value};

use super::text::{page, quoted, rows, section, sections};
use crate::cluster::Cluster;
use crate::common::{log_of, serve};

/// Exactly the required keys.
const MINIMAL: &str = r#"
cluster = "orders"
id = 1
http = "127.0.0.1:8001"
peers.1 = { raft = "127.0.0.1:7001", http = "127.0.0.1:8001" }
raft.directory = "data"
raft.listen = "127.0.0.1:7001"
raft.tls = { certificate = "node.pem", key = "node.key", authorities = "ca.pem" }
"#;

/// For each key, one of these is valid and is not its default.
const OTHER_VALUES: &str = r#"[
    true, false, 7, "7ms", "700ms", "7m", "0s", "7MiB", "127.0.0.1:7", ["127.0.0.1:7"], [7], "on", "memory", "tcp", "n{node}.test",
    "instance", "AES256",
]"#;

const FOUNDERS: &str = "Files with `founders` and `others`";

struct Key {
    /// With its sections: `raft.tls.poll`.
    path: String,
    default: String,
    reloads: bool,
}

fn read(file: &str) -> Result<ServiceConfig, Failure> {
    Ok(ServiceConfig::parse::<NoSettings>(file)?.0)
}

/// The keys of `kv` on the page, without those of stores that this build lacks.
fn documented() -> Vec<Key> {
    let page = page("reference/configuration.md");
    let mut keys = Vec::new();
    for (title, text) in sections(&page).filter(|(title, _)| *title != FOUNDERS) {
        let table = quoted(title).map(|table| format!("{}.", table.trim_matches(['[', ']'])));
        let table = table.collect::<String>().replace(".N.", ".1.");
        keys.extend(rows(text).map(|row| Key {
            path: format!("{table}{}", row[0].trim_matches('`')),
            default: row[1].trim_matches('`').to_owned(),
            reloads: ["no", "yes"].iter().position(|it| *it == row[2]).unwrap() == 1,
        }));
    }
    keys.retain(|key| is_compiled(&key.path));
    keys
}

fn is_compiled(path: &str) -> bool {
    (cfg!(feature = "redb") || !path.starts_with("raft.redb"))
        && (cfg!(feature = "rocksdb") || !path.starts_with("raft.rocksdb"))
}

/// The file with one key set, or removed.
fn with(file: &str, path: &str, value: Option<Value>) -> String {
    let mut file: Table = file.parse().unwrap();
    let mut names: Vec<&str> = path.split('.').collect();
    let key = names.pop().unwrap();
    let table = names.into_iter().fold(&mut file, |table, name| {
        let inner = table.entry(name).or_insert(Table::new().into());
        inner.as_table_mut().unwrap()
    });
    match value {
        Some(value) => table.insert(key.to_owned(), value),
        None => table.remove(key),
    };
    file.to_string()
}

/// The keys that serde lists in its error about the key `unknown`. Empty for a different error.
fn expected_keys(error: &str) -> BTreeSet<String> {
    // In a section with secrets, the error does not name the key.
    let error = error.replace("unknown field `unknown`", "unknown field");
    let list = error.split_once("unknown field, expected");
    let list = list.and_then(|(_, rest)| rest.split([';', '\n']).next());
    let keys = quoted(list.unwrap_or_default());
    keys.map(str::to_owned).collect()
}

/// The paths of all keys that `kv` accepts below this prefix.
fn accepted(prefix: &str) -> BTreeSet<String> {
    let file = with(MINIMAL, &format!("{prefix}unknown"), Some(1.into()));
    let error = read(&file).unwrap_err().to_string();
    let mut paths = BTreeSet::new();
    for key in expected_keys(&error) {
        let path = format!("{prefix}{}", key.replace("peers", "peers.1"));
        let as_table = with(MINIMAL, &path, Some(toml::toml!(unknown = 1).into()));
        let error = read(&as_table).unwrap_err().to_string();
        if !expected_keys(&error).is_empty() {
            paths.extend(accepted(&format!("{path}.")));
        } else if is_compiled(&path) {
            paths.insert(path);
        }
    }
    paths
}

#[test]
fn keys_and_defaults_match_including_those_of_rocksdb_if_it_is_built() {
    let keys = documented();
    let paths: BTreeSet<String> = keys.iter().map(|key| key.path.clone()).collect();
    let mut accepted = accepted("");
    assert!(accepted.remove("app"), "the application defines its keys");
    let differences: Vec<_> = paths.symmetric_difference(&accepted).collect();
    assert_eq!(
        differences, [""; 0],
        "only on the page, or only in the code"
    );

    let defaults = read(MINIMAL).unwrap();
    for Key { path, default, .. } in keys {
        let without = read(&with(MINIMAL, &path, None));
        assert_eq!(without.is_err(), default == "required", "{path}");
        if default == "unset" {
            let field = format!(" {}: None", path.rsplit('.').next().unwrap());
            assert!(format!("{defaults:?}").contains(&field), "{path}");
        } else if default != "required" {
            let file = with(MINIMAL, &path, Some(default.parse().unwrap()));
            assert_eq!(read(&file).unwrap(), defaults, "{path}");
        }
    }
}

/// A valid file that differs from `file` in this key.
fn changed(file: &str, path: &str) -> String {
    let current = read(file).unwrap();
    let file = match path {
        "id" => &format!("{file}\n[peers.7]\nraft = \"127.0.0.1:7\"\nhttp = \"127.0.0.1:8\""),
        _ => file,
    };
    let values: Value = OTHER_VALUES.parse().unwrap();
    let values = values.as_array().unwrap().iter();
    let mut files = values.map(|value| with(file, path, Some(value.clone())));
    let found = files.find(|file| read(file).is_ok_and(|it| it != current));
    found.unwrap_or_else(|| unreachable!("add a value for {path} to OTHER_VALUES"))
}

#[test]
fn a_server_reloads_exactly_the_keys_that_the_page_says() {
    let cluster = Cluster::create(1, |config| config.https = true);
    let path = cluster.config_path(1);
    let file = fs::read_to_string(&path).unwrap();
    let mut server = serve(&path).spawn().unwrap();
    let mut log = log_of(&mut server);
    log.find(|line| line.contains("is up")).unwrap();
    // A lone node rejects the keys of a host.
    for key in documented()
        .iter()
        .filter(|key| !key.path.starts_with("raft.host.") && !key.path.starts_with("placement."))
    {
        fs::write(&path, changed(&file, &key.path)).unwrap();
        kill_process(Pid::from_child(&server), Signal::HUP).unwrap();
        let line = log.find(|line| line.contains("reload: node 1")).unwrap();
        assert!(!line.contains("keeps its settings"), "{}: {line}", key.path);
        let reloads = !line.contains("needs a restart");
        assert_eq!(reloads, key.reloads, "{}: {line}", key.path);
    }
    drop(server.stdin.take());
    assert!(server.wait().unwrap().success());
}

#[test]
fn the_keys_that_replace_peers_and_join_are_read() {
    let (page, file) = (
        page("reference/configuration.md"),
        with(MINIMAL, "peers", None),
    );
    let keys: Vec<_> = rows(section(&page, FOUNDERS))
        .flat_map(|row| quoted(row[0]))
        .collect();
    assert_eq!(keys, ["founders", "others"]);
    for key in keys {
        read(&with(&file, key, Some(vec!["a:1"].into()))).unwrap();
    }
}
