//! The commands of `docs/start/getting-started.md` run, and print what the page says.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use crate::common::{CLEAN_UP, bash, mentions, on_free_ports, run_page};
use crate::proxy::assert_reaches_no_operate_route;

const GUIDE: &str = include_str!("../../docs/start/getting-started.md");

fn blocks(language: &str) -> Vec<&'static str> {
    crate::common::blocks(GUIDE, language)
}

/// Checks the answers of the counter, in the order of the page.
fn assert_counts(said: &str) {
    let values: Vec<u64> = said.lines().filter_map(|line| line.parse().ok()).collect();
    assert_eq!(values, [40, 40, 42, 42, 1042, 42], "{said}");
}

#[test]
fn the_template_is_the_program_of_the_guide() {
    let template = include_str!("../../examples/src/bin/counter.rs");
    assert_eq!(blocks("rust,no_run"), [template.trim_end()]);
}

#[test]
fn the_template_runs_on_three_nodes_loses_one_and_is_restored() {
    let place = tempfile::tempdir().unwrap();

    // This build has a `counter` already.
    let mut commands = blocks("sh");
    commands.retain(|block| !block.contains("cargo "));
    let dashboard = "curl -fsS http://127.0.0.1:8002/raft/page | grep '<title>'";
    commands.insert(commands.len() - 1, dashboard);

    let said = run_page(place.path(), &commands);
    assert_counts(&said);
    mentions(
        &said,
        &[
            "healthy, can lose 1 more node",
            "<title>Raft cluster</title>",
        ],
    );
}

#[test]
fn a_client_of_a_proxy_is_no_operator_but_a_script_with_the_local_token_is() {
    let place = tempfile::tempdir().unwrap();
    let guide = blocks("sh");
    let block = |words| *guide.iter().find(|block| block.contains(words)).unwrap();

    // The nodes run until the standard input closes.
    let script = [
        CLEAN_UP,
        block("/dev/urandom"),
        block("export RAFT_NODES"),
        r#"url=http://127.0.0.1:8001/raft
        echo node 127.0.0.1:8001; cat
        curl -fsS -H "Authorization: Bearer $(counter token --nodes $url)" $url/backup -o backup"#,
    ];
    let mut command = bash(place.path(), &on_free_ports(&script.join("\n")));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut script = command.spawn().unwrap();
    let mut lines = BufReader::new(script.stdout.take().unwrap()).lines();
    let address = lines.find_map(|line| {
        let line = line.unwrap();
        Some(format!("127.{}", line.strip_prefix("node 127.")?))
    });

    assert_reaches_no_operate_route(&address.unwrap());

    assert!(script.wait().unwrap().success());
}

#[test]
fn a_remote_operator_needs_only_the_secret_of_the_guide() {
    let place = tempfile::tempdir().unwrap();
    let guide = blocks("sh");
    let block = |words| *guide.iter().find(|block| block.contains(words)).unwrap();

    // With a token, the nodes treat their own machine as any other.
    let commands = [
        block("/dev/urandom"),
        "export COUNTER__ACCESS__READ_TOKEN=look RAFT_KEY=secret",
        block("export RAFT_NODES"),
        "unset RAFT_KEY
        RAFT_TLS_SECRET=$(cat secret) counter backup counter.backup
        counter status 2>&1 || true
        RAFT_TLS_SECRET=x$(cat secret) counter status 2>&1 || true
        RAFT_TLS_SECRET=short counter status 2>&1 || true
        kill $(jobs -pr); wait
        cat 1.log 2.log 3.log",
    ];
    let said = run_page(place.path(), &commands);

    let expected = [
        "healthy, can lose 1 more node",
        "prove the cluster's secret",
        "wrong secret",
        "is too short",
    ];
    mentions(&said, &expected);
    let secret = std::fs::read_to_string(place.path().join("secret")).unwrap();
    assert!(!said.contains(secret.trim()));
}

/// Runs the whole guide on a program that it builds. `create` replaces the guide's first block, which creates the project.
fn build_and_run(create: &str) {
    let place = tempfile::tempdir().unwrap();
    let mut commands = blocks("sh");

    let program = blocks("rust,no_run").concat();
    let save = format!("cat > src/main.rs <<'END'\n{program}\nEND");
    let is_own_program = r#"test "$(command -v counter)" = "$PWD/bin/counter""#;
    commands.splice(..1, [create, save.as_str()]);
    commands.push(is_own_program);

    assert_counts(&run_page(place.path(), &commands));
}

#[test]
#[ignore = "starts cargo: scripts/long.sh packages"]
fn the_guide_builds_and_runs_a_service_outside_the_checkout() {
    build_and_run(&blocks("sh")[0].replace("/path/to/clone", "$RAFT"));
}

/// `RAFT_PACKAGES` is the target directory of `scripts/check-packages.sh`, which leaves the renamed packages there.
#[test]
#[ignore = "starts cargo: scripts/long.sh packages"]
fn the_guide_builds_and_runs_a_service_from_the_packages() {
    let from_clone = r#"path = "$RAFT/raft-service""#;
    let from_registry = concat!("version = \"=", env!("CARGO_PKG_VERSION"), "\"");
    let create = blocks("sh")[0];
    assert!(create.contains(from_clone), "{create}");

    let use_packages = r#"export CARGO_TARGET_DIR="$RAFT_PACKAGES"
        cat "$RAFT_PACKAGES/patch.toml" >> Cargo.toml"#;
    let create = create.replace(from_clone, from_registry);
    build_and_run(&format!("{create}\n{use_packages}"));
}
