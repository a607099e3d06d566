//! The benchmark runs, and its counts are plausible. Times are not judged, because the machine may be busy.

use std::process::Command;

use serde_json::Value;

/// The lines of the report on durable writes by one writer.
fn writes(arguments: &[&str]) -> Vec<Value> {
    let output = Command::new(env!("CARGO_BIN_EXE_bench"))
        .args("writes --only wal --writers 1 --runs 1 --seconds 2 --json".split(' '))
        .args(["--election-timeout", "2s"])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    report["lines"].as_array().unwrap().clone()
}

#[test]
fn durable_writes_are_compared_with_the_floor() {
    let place = tempfile::tempdir().unwrap();
    let page = place.path().join("report.html");
    let lines = writes(&["--html", page.to_str().unwrap()]);
    let libraries: Vec<&Value> = lines.iter().map(|line| &line["library"]).collect();
    assert_eq!(libraries, ["raft-core", "floor"]);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("Against the floor"), "{page}");
}

#[test]
fn nodes_in_other_processes_are_counted() {
    let lines = writes(&["--processes"]);
    // At least two of three nodes sync for each write. The leader alone would give a third.
    let syncs = lines[0]["figures"]["syncs_a_node"]["median"].as_f64();
    assert!(syncs.unwrap() > 0.5, "{lines:?}");
}

#[test]
fn nodes_whose_syncs_block_their_event_loops_sync_every_write() {
    let lines = writes(&["--processes", "--blocking-sync-timeout", "10ms"]);
    let syncs = lines[0]["figures"]["syncs_a_node"]["median"].as_f64();
    assert!(syncs.unwrap() > 0.5, "{lines:?}");
}
