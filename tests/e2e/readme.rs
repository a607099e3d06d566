//! The lines that the README offers to copy work. `src/pages.rs` compiles its examples, and `dev.rs` runs its `curl`.

use std::process::Command;

const README: &str = include_str!("../../README.md");

#[test]
fn the_first_two_blocks_are_the_demo_and_the_tests() {
    // `.ci/run` executes the second one.
    let first_two: Vec<&str> = README.split("\n```").skip(1).step_by(2).take(2).collect();
    let expected = ["sh\ncargo run -p raft-kv -- demo", "sh\nscripts/test.sh"];
    assert_eq!(first_two, expected);
}

#[test]
fn the_hello_program_runs() {
    let output = Command::new(env!("CARGO_BIN_EXE_hello")).output().unwrap();
    let said = crate::common::succeeds(&output);
    assert_eq!(said.matches("reads 42\n").count(), 3, "{said}");
}

#[cfg(all(feature = "redb", feature = "quic"))]
#[test]
fn the_example_of_the_core_api_runs_on_redb_and_quic() {
    let output = Command::new(env!("CARGO_BIN_EXE_register"))
        .output()
        .unwrap();
    let said = crate::common::succeeds(&output);
    assert_eq!(said.matches("reads wednesday\n").count(), 3, "{said}");
}

/// The section "Choose a store and a transport".
#[cfg(all(feature = "redb", feature = "quic"))]
mod backends {
    use super::README;
    use crate::common::{mentions, run_page};

    #[test]
    fn the_dependencies_enable_the_configured_backends() {
        let manifest: toml::Table = block("[dependencies]").parse().unwrap();
        let config: toml::Table = block("[raft]").parse().unwrap();

        let features = &manifest["dependencies"]["raft-service"]["features"];
        let configured = ["store", "transport"].map(|key| config["raft"][key].clone());
        assert_eq!(features.as_array().unwrap(), &configured);
    }

    #[test]
    fn three_nodes_run_on_the_configured_backends() {
        let place = tempfile::tempdir().unwrap();

        // This build has a `counter` already.
        let said = run_page(place.path(), &[&run_cluster()]);

        assert_has_counted_on_redb(&said);
    }

    /// The dependencies are those of the last commit, because the README names them by Git.
    #[test]
    #[ignore = "starts cargo: scripts/long.sh packages"]
    fn the_readme_builds_a_service_and_tests_its_store_outside_the_checkout() {
        let place = tempfile::tempdir().unwrap();
        let dependencies = block("[dependencies]").replace("/path/to/clone", "$clone");
        let manifest = format!("[package]\nname = 'counter'\nedition = '2024'\n{dependencies}");

        let commands = [
            r#"clone="$(cd "$RAFT" && pwd)""#,
            "mkdir src tests",
            &save("Cargo.toml", &manifest),
            &save("src/main.rs", block("impl Replicated")),
            &save(inline_code("tests/"), block("full_store_conformance!")),
            inline_code("cargo test"),
            // Cargo builds a package's program for its integration tests.
            r#"PATH="$CARGO_TARGET_DIR/release:$PATH""#,
            r#"test "$(command -v counter)" = "$CARGO_TARGET_DIR/release/counter""#,
            &run_cluster(),
        ];
        let said = run_page(place.path(), &commands);

        mentions(&said, &["test lone::", "test hosted::", "test result: ok"]);
        assert_has_counted_on_redb(&said);
    }

    /// The commands that run three nodes of `counter` with the README's section `[raft]`, add 42, and inspect a node's data.
    fn run_cluster() -> String {
        let section = block("[raft]");
        let config = format!(
            "cluster = 'readme'
             id = $id
             http = '127.0.0.1:800$id'
             peers.1 = {{ raft = '127.0.0.1:7001', http = '127.0.0.1:8001' }}
             peers.2 = {{ raft = '127.0.0.1:7002', http = '127.0.0.1:8002' }}
             peers.3 = {{ raft = '127.0.0.1:7003', http = '127.0.0.1:8003' }}
             {section}
             listen = '127.0.0.1:700$id'
             directory = 'data/$id'"
        );
        let save_config = save("$id.toml", &config);
        let curl = inline_code("curl -X POST");

        format!(
            "(umask 077; head -c 32 /dev/urandom | base64 > secret)
             for id in 1 2 3; do
                 {save_config}
                 counter serve --config $id.toml &
             done
             RAFT_NODES=http://127.0.0.1:8001/raft counter wait --within 2m
             {curl}
             kill $(jobs -pr); wait
             counter inspect data/1 --json"
        )
    }

    #[track_caller]
    fn assert_has_counted_on_redb(said: &str) {
        mentions(said, &["\n42\n", "\"redb\""]);
    }

    /// The command that writes a file. The shell expands the variables in `text`.
    fn save(path: &str, text: &str) -> String {
        format!("cat > {path} <<END\n{text}\nEND")
    }

    /// The text of the first fenced block that has these words.
    fn block(words: &str) -> &'static str {
        let mut fenced = README.split("\n```").skip(1).step_by(2);
        let found = fenced.find(|block| block.contains(words)).expect(words);
        found.split_once('\n').unwrap().1
    }

    /// The first text in backquotes that begins with these words.
    fn inline_code(words: &str) -> &'static str {
        let mut parts = README.split('`');
        parts.find(|code| code.starts_with(words)).expect(words)
    }
}
