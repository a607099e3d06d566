//! The script that starts a node in a container, as Kubernetes and Compose use it: the nodes start one after the other,
//! with the same settings, names of their own and empty volumes, and come back with their data. More can join.

use std::path::Path;
use std::process::Command;

use raft_service::config::ServerConfig;

use crate::common::{Killed, await_status, bash, repeat, succeeds};

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../raft-kv/deploy/start-node.sh"
);
const KUBERNETES: &str = include_str!("../../raft-kv/deploy/kubernetes.yaml");
/// Addresses of this machine that no other test uses, so that all nodes can have the same ports.
const NODES: [&str; 3] = ["127.0.71.1", "127.0.71.2", "127.0.71.3"];
const FOURTH: &str = "127.0.71.4";
/// The address of a node that is a cluster of its own.
const ALONE: &str = "127.0.71.5";
/// The same for a host.
const HOST: &str = "127.0.71.6";
/// The same for a node with the secret in a file, and for one with the secret in a variable.
const WITH_SECRET: [&str; 2] = ["127.0.71.7", "127.0.71.8"];

/// Starts a container.
fn start(place: &Path, name: &str) -> Killed {
    let mut command = bash(place, &format!("exec sh '{SCRIPT}'"));
    command
        .envs([("CLUSTER", "orders"), ("OPERATORS", "\"ann\"")])
        .env("NODES", NODES.join(" "))
        .envs([("NAME", name), ("LISTEN", name)])
        .env("CERTS", place.join("certs"))
        .env("DATA", place.join(name));
    Killed(command.spawn().unwrap())
}

/// Runs a command of `kv` as the operator ann, and returns its output. Repeats it until it succeeds.
fn operate(place: &Path, words: &str) -> String {
    let servers = NODES.map(|node| format!("https://{node}:8001")).join(",");
    let proof = "--ca certs/authority.pem --cert certs/ann.pem --key certs/ann.key";
    let mut command = bash(place, &format!("kv {words} --servers {servers} {proof}"));
    succeeds(&repeat(
        || command.output().unwrap(),
        |it| it.status.success(),
    ))
}

#[test]
fn containers_form_a_cluster_and_come_back_without_their_disk() {
    let place = tempfile::tempdir().unwrap();
    let place = place.path();
    let certs = "kv certs --cluster orders --node 1,2,3,4 --operator ann --directory certs";
    succeeds(&bash(place, certs).output().unwrap());
    let mut containers: Vec<Killed> = NODES.map(|name| start(place, name)).into();
    operate(place, "put color green");
    // One container after the other is replaced, and the first one has lost its volume.
    for name in NODES {
        await_status(&place.join(name).join("node.toml"), "healthy");
        containers.remove(0);
        if name == NODES[0] {
            std::fs::remove_dir_all(place.join(name)).unwrap();
        }
        containers.push(start(place, name));
        assert_eq!(operate(place, "get color").trim(), "green");
        operate(place, &format!("put round {name}"));
    }
    containers.push(start(place, FOURTH));
    let voter = format!("4       {FOURTH}:7001  yes");
    repeat(|| operate(place, "status"), |table| table.contains(&voter));
}

/// The names of pods do not resolve here, so this stops at the configuration that the script writes.
#[test]
fn pods_are_numbered_from_zero_and_later_ones_join() {
    let place = tempfile::tempdir().unwrap();
    let script = std::fs::read_to_string(SCRIPT).unwrap();
    let (script, _) = script.split_once("\nexec ").unwrap();
    for (pod, id, joins) in [("kv-0", 1, false), ("kv-2", 3, false), ("kv-3", 4, true)] {
        let written = Command::new("sh")
            .args(["-c", script])
            .envs([("CLUSTER", "orders"), ("NAME", pod)])
            .env("NODES", "kv-0.kv kv-1.kv kv-2.kv")
            .env("DATA", place.path())
            .status();
        assert!(written.unwrap().success());
        let config = ServerConfig::read(&place.path().join("node.toml")).unwrap();
        assert_eq!((config.id, !config.join.is_empty()), (id, joins), "{pod}");

        let daily = std::time::Duration::from_secs(24 * 60 * 60);
        assert_eq!(config.raft.tuning.verify_interval, Some(daily), "{pod}");
    }
}

#[test]
fn settings_reach_the_node_as_text() {
    let place = tempfile::tempdir().unwrap();
    let script = std::fs::read_to_string(SCRIPT).unwrap();
    let (script, _) = script.split_once("\nexec ").unwrap();
    let script = format!("{script}\nprintenv KV__ACCESS__OPERATE_TOKEN");
    let text = r#"a" \n $HOME `b` #"#;
    let data = place.path().join(text);

    for operators in [r#""ann", "*""#, "ann, *", "ann *"] {
        let written = Command::new("sh")
            .args(["-c", &script])
            .envs([
                ("NODES", "kv-0"),
                ("NAME", "kv-0"),
                ("OPERATORS", operators),
            ])
            .envs([("CLUSTER", text), ("TOKEN", &format!("secret{text}"))])
            .env("DATA", &data)
            .output();

        assert_eq!(
            written.unwrap().stdout,
            format!("secret{text}\n").as_bytes()
        );
        let file = std::fs::read_to_string(data.join("node.toml")).unwrap();
        let config = ServerConfig::parse(&file).unwrap();
        assert_eq!(config.cluster, text);
        assert_eq!(config.raft.directory, data.join("node"));
        assert_eq!(config.access.operators, ["ann", "*"]);
        assert!(!file.contains("secret"), "{file}");
    }
}

#[cfg(unix)]
#[test]
fn a_different_program_gets_its_tokens_and_its_zone_whatever_its_file_is_called() {
    let place = tempfile::tempdir().unwrap();
    let place = place.path();
    let certs = format!("kv certs --cluster orders --node 1 --directory certs --host {HOST}");
    succeeds(&bash(place, &certs).output().unwrap());
    let program = place.join("server");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_tenants"), &program).unwrap();

    let mut command = bash(place, &format!("exec sh '{SCRIPT}'"));
    command
        .envs([("CLUSTER", "orders"), ("ZONE", "rack-7")])
        .envs(["NODES", "NAME", "LISTEN"].map(|name| (name, HOST)))
        .env("TOKEN", "secret-of-the-operator")
        .env("WRITE_TOKEN", "secret-of-the-writer")
        .env("READ_TOKEN", "secret-of-the-reader")
        .env("PROGRAM", program)
        .env("CERTS", place.join("certs"))
        .env("DATA", place.join("data"));
    let _host = Killed(command.spawn().unwrap());

    for (client, method, path, expected) in [
        ("operator", "GET", "raft/hosts", "rack-7"),
        ("reader", "PUT", "tenants/acme", "status 403"),
        ("writer", "PUT", "tenants/acme", "status 20"),
    ] {
        let request = format!(
            "curl -sS -w 'status %{{http_code}}' --noproxy '*' --cacert certs/authority.pem -X {method} \
             -H 'Authorization: Bearer secret-of-the-{client}' https://{HOST}:8001/{path}"
        );
        let mut request = bash(place, &request);
        let printed = || String::from_utf8(request.output().unwrap().stdout).unwrap();
        repeat(printed, |text| text.contains(expected));
    }
}

#[test]
fn a_container_runs_on_a_secret_alone_and_answers_the_probes_of_kubernetes() {
    const SECRET: &str = "0123456789abcdef0123456789abcdef";
    let compose = include_str!("../../raft-kv/deploy/compose.yaml");
    assert!(compose.contains("  KV__RAFT__TLS__SECRET:") && compose.contains("  READ_TOKEN:"));
    assert!(KUBERNETES.contains("name: READ_TOKEN"));

    for (name, is_mounted) in WITH_SECRET.into_iter().zip([true, false]) {
        let place = tempfile::tempdir().unwrap();
        let place = place.path();
        let mut command = bash(place, &format!("exec sh '{SCRIPT}'"));
        command
            .envs([
                ("CLUSTER", "orders"),
                ("OPERATORS", "ann"),
                ("READ_TOKEN", "look"),
            ])
            .envs(["NODES", "NAME", "LISTEN"].map(|variable| (variable, name)))
            .env("CERTS", place)
            .env("DATA", place.join("data"));
        if is_mounted {
            std::fs::write(place.join("secret"), SECRET).unwrap();
        } else {
            // Docker makes a folder of a mounted file that is missing.
            std::fs::create_dir(place.join("node-1.pem")).unwrap();
            command.env("KV__RAFT__TLS__SECRET", SECRET);
        }
        let _node = Killed(command.spawn().unwrap());

        // The probes of Kubernetes verify no certificate.
        for (request, expected) in [
            (
                format!("--insecure https://{name}:8001/raft/healthz"),
                "200",
            ),
            (
                format!("--oauth2-bearer look http://{name}:8001/raft/metrics"),
                "200",
            ),
            (format!("http://{name}:8001/raft/metrics"), "401"),
        ] {
            let curl = format!("curl -s -o /dev/null -w '%{{http_code}}' --noproxy '*' {request}");
            let mut curl = bash(place, &curl);
            let status = || String::from_utf8(curl.output().unwrap().stdout).unwrap();
            repeat(status, |status| status == expected);
        }
    }
}

/// The host names after this word.
fn names_after<'a>(file: &'a str, word: &str) -> Vec<&'a str> {
    let (_, after) = file.split_once(word).unwrap();
    let line = after.lines().next().unwrap();
    line.trim_end_matches(" }").split(' ').collect()
}

#[test]
fn the_files_name_the_nodes_as_their_containers_are_named() {
    assert!(KUBERNETES.contains("replicas: 3") && KUBERNETES.contains("serviceName: kv"));
    assert!(KUBERNETES.contains("imagePullPolicy: IfNotPresent"));
    let pods = (0..3).map(|at| format!("kv-{at}.kv"));
    let listed = names_after(KUBERNETES, "name: NODES, value: ");
    assert_eq!(listed, pods.collect::<Vec<_>>());
    let compose = include_str!("../../raft-kv/deploy/compose.yaml");
    let hosts = compose
        .lines()
        .filter_map(|line| line.split_once("hostname: "));
    let hosts: Vec<&str> = hosts.map(|(_, host)| host).collect();
    assert_eq!(names_after(compose, "NODES: "), hosts);
}

fn number_after(text: &str, words: &str) -> u64 {
    let (_, after) = text.split_once(words).expect(words);
    after.split([' ', ',']).next().unwrap().parse().unwrap()
}

#[test]
fn kubernetes_waits_longer_for_a_probe_than_the_node_does() {
    let manual = include_str!("../../docs/reference/health.md");
    let node_waits = number_after(manual, "A linearizable read succeeds within ");
    for probe in ["readinessProbe", "startupProbe", "livenessProbe"] {
        let line = KUBERNETES.lines().find(|line| line.contains(probe));
        assert!(
            number_after(line.unwrap(), "timeoutSeconds: ") > node_waits,
            "{probe}"
        );
    }
}

#[test]
fn kubernetes_gives_clients_only_ready_pods() {
    let mut services = KUBERNETES
        .split("---")
        .filter(|it| it.contains("kind: Service"));
    assert!(services.any(|it| !it.contains("publishNotReadyAddresses")));
}

#[test]
fn the_certificates_for_kubernetes_are_valid_for_the_clients_service() {
    let place = tempfile::tempdir().unwrap();
    let place = place.path();
    let manifest = KUBERNETES.replace("\\\n#", "");
    let options = names_after(&manifest, "kv certs ").join(" ");
    succeeds(
        &bash(place, &format!("kv certs {options}"))
            .output()
            .unwrap(),
    );

    let mut command = bash(place, &format!("exec sh '{SCRIPT}'"));
    command
        .envs([
            ("CLUSTER", "orders"),
            ("NODES", ALONE),
            ("NAME", ALONE),
            ("LISTEN", ALONE),
        ])
        .env("CERTS", place.join("certs"))
        .env("DATA", place.join("data"));
    let _node = Killed(command.spawn().unwrap());

    assert!(KUBERNETES.contains("kind: Service\nmetadata: { name: kv-client }"));
    for domain in ["", ".default", ".default.svc", ".default.svc.cluster.local"] {
        let probe = format!(
            "curl -fsS --noproxy '*' --connect-to ::{ALONE}: --cacert certs/authority.pem \
             https://kv-client{domain}:8001/raft/healthz"
        );
        let mut probe = bash(place, &probe);
        repeat(|| probe.output().unwrap(), |it| it.status.success());
    }
}

#[test]
fn the_systemd_unit_may_write_to_the_backup_directory_of_the_manual() {
    let manual = include_str!("../../docs/operate/back-up.md");
    let directory = names_after(manual, "directory = ")[0].trim_matches('"');
    let unit = include_str!("../../raft-kv/deploy/kv.service");
    assert_eq!(names_after(unit, "\nReadWritePaths=-"), [directory]);
}

#[test]
fn the_systemd_unit_hides_the_data_from_other_users() {
    let unit = include_str!("../../raft-kv/deploy/kv.service");
    assert_eq!(names_after(unit, "\nStateDirectoryMode="), ["0700"]);
    assert_eq!(names_after(unit, "\nUMask="), ["0077"]);
}

#[test]
fn a_restricted_namespace_admits_the_pods() {
    for setting in [
        "runAsNonRoot: true",
        "seccompProfile: { type: RuntimeDefault }",
        "allowPrivilegeEscalation: false",
        "capabilities: { drop: [ALL] }",
    ] {
        let mut lines = KUBERNETES.lines();
        assert!(lines.any(|line| line.trim() == setting), "{setting}");
    }
}

#[test]
fn a_pod_that_ends_serves_a_while_longer_and_keeps_its_volume() {
    assert!(KUBERNETES.contains("preStop: { exec: { command: [sleep, "));
    assert!(!KUBERNETES.contains("persistentVolumeClaimRetentionPolicy"));
}
