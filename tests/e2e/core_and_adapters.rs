//! `docs/start/core-and-adapters.md` shows the package `examples/tally`, and its commands print what it says.

use std::path::Path;

use crate::common::{KV, mentions, raftctl_program, run_page};

const PAGE: &str = include_str!("../../docs/start/core-and-adapters.md");
const SERVER: &str = include_str!("../../examples/tally/src/server.rs");

/// The package's files, in the order of the page.
const FILES: [(&str, &str); 5] = [
    (
        "src/state.rs",
        include_str!("../../examples/tally/src/state.rs"),
    ),
    ("src/server.rs", SERVER),
    (
        "src/main.rs",
        include_str!("../../examples/tally/src/main.rs"),
    ),
    (
        "tests/store.rs",
        include_str!("../../examples/tally/tests/store.rs"),
    ),
    (
        "tests/transport.rs",
        include_str!("../../examples/tally/tests/transport.rs"),
    ),
];

#[test]
fn the_code_of_the_page_is_that_of_the_package() {
    assert_eq!(
        blocks("rust,ignore"),
        FILES.map(|(_, text)| text.trim_end())
    );
    for (path, _) in FILES {
        mentions(PAGE, &[&format!("`{path}`:\n\n```rust")]);
    }
}

#[test]
fn the_raft_code_has_at_most_120_lines_and_needs_no_service() {
    assert!(SERVER.lines().count() <= 120, "move logic into the library");

    let manifest = include_str!("../../examples/tally/Cargo.toml");
    let manifest: toml::Table = manifest.parse().unwrap();
    let of_package = manifest["dependencies"].as_table().unwrap();

    let (_, appended) = blocks("sh")[0].split_once("<<END\n").unwrap();
    let (of_page, _) = appended.split_once("\n\n").unwrap();
    let of_page: toml::Table = of_page.parse().unwrap();

    assert!(of_package.keys().eq(of_page.keys()), "{of_page}");
    assert!(!of_package.contains_key("raft-service"));
}

#[test]
fn the_page_runs_on_redb_and_quic() {
    run_on("redb", "quic");
}

mod matrix {
    use super::run_on;

    #[test]
    fn the_page_runs_on_redb_and_tcp() {
        run_on("redb", "tcp");
    }

    #[test]
    #[cfg(feature = "rocksdb")]
    fn the_page_runs_on_rocksdb_and_quic() {
        run_on("rocksdb", "quic");
    }

    #[test]
    #[cfg(feature = "rocksdb")]
    fn the_page_runs_on_rocksdb_and_tcp() {
        run_on("rocksdb", "tcp");
    }
}

/// The dependencies are those of the last commit, because the page names them by Git.
#[test]
#[ignore = "starts cargo: scripts/long.sh packages"]
fn the_page_builds_and_runs_from_a_git_url() {
    let place = tempfile::tempdir().unwrap();
    let mut commands = blocks("sh");

    let create = commands[0].replace("/path/to/clone", r#""$(cd "$RAFT" && pwd)""#);
    let save = FILES.map(|(path, text)| format!("cat > {path} <<'END'\n{text}END"));
    let save = save.join("\n");
    commands.splice(..1, [create.as_str(), save.as_str()]);
    commands.push(r#"test "$(command -v tally)" = "$PWD/bin/tally""#);

    let said = run_page(place.path(), &commands);

    assert_answers(&said);
    mentions(&said, &["test lone::", "test hosted::", "test result: ok"]);
}

/// Runs the page with the programs of this build, and with these names in the configuration files.
fn run_on(store: &str, transport: &str) {
    // Cargo builds the programs of different packages only for their own tests.
    let tally = Path::new(KV).with_file_name("tally");
    assert!(
        tally.exists(),
        "build it first: cargo build -p tally --all-features"
    );
    raftctl_program();

    let mut commands = blocks("sh");
    commands.retain(|block| !block.contains("cargo "));
    let script = commands.join("\n");
    let swap = |script: String, key, from, to| {
        let line = |name| format!("\n{key} = \"{name}\"\n");
        mentions(&script, &[&line(from)]);
        script.replace(&line(from), &line(to))
    };
    let script = swap(script, "store", "redb", store);
    let script = swap(script, "transport", "quic", transport);
    // So a stall of the test machine changes no leader in the middle of a command of the page.
    let script = script.replace("\n[raft]\n", "\n[raft]\ntuning.election_timeout = \"2s\"\n");

    let place = tempfile::tempdir().unwrap();
    let said = run_page(place.path(), &[&script]);

    assert_answers(&said);
    let data = place.path().join("data");
    assert!(data.join(format!("1/damaged-1/raft.{store}")).exists());
    assert!(data.join(format!("3/raft.{store}")).exists());
}

fn assert_answers(said: &str) {
    let sums: Vec<u64> = said.lines().filter_map(|line| line.parse().ok()).collect();
    assert_eq!(sums, [40, 40, 42, 42, 42, 42, 42], "{said}");
    mentions(
        said,
        &["healthy, can lose 1 more node", "node 1 has exited"],
    );
}

fn blocks(language: &str) -> Vec<&'static str> {
    crate::common::blocks(PAGE, language)
}
