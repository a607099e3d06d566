//! The README's first command. `tests/e2e` has the other tests of this program, under its name
//! `kv`.

#[cfg(all(feature = "wal", feature = "tcp"))]
#[test]
fn the_demo_names_the_command_for_real_figures_only_if_it_is_unoptimised() {
    let mut demo = std::process::Command::new(env!("CARGO_BIN_EXE_raft-kv"));
    demo.args(["demo", "--entries", "400", "--writers", "32"]);
    let output = demo.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let has_note = text.contains("cargo run --release -p raft-kv -- demo");
    assert_eq!(has_note, cfg!(debug_assertions), "{text}");
}
