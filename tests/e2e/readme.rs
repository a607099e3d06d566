//! The README begins with the two commands that a newcomer needs. `src/pages.rs` compiles its examples.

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
