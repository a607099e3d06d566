//! The benchmark runs, and its counts are plausible. Times are not judged, because the machine may be busy.
//!
//! The gate has one plain run, and the two that check the library: its fsyncs, and its tenants after a kill.

use std::process::Command;

use serde_json::Value;

use raft_test_support::sampled;

/// Runs the benchmark once with `words` and `more` as its arguments, and returns its report.
fn report(words: &str, more: &[&str]) -> Value {
    report_of_runs(sampled("0", "1"), words, more)
}

/// As [`report`], with runs of this many seconds.
fn report_of_runs(seconds: &str, words: &str, more: &[&str]) -> Value {
    let output = Command::new(env!("CARGO_BIN_EXE_bench"))
        .args(words.split(' '))
        .args("--runs 1 --json --election-timeout 2s".split(' '))
        .args(["--seconds", seconds])
        .args(more)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The lines of the report on durable writes by one writer.
fn writes(seconds: &str, arguments: &[&str]) -> Vec<Value> {
    let report = report_of_runs(seconds, "writes --only wal --writers 1", arguments);
    report["lines"].as_array().unwrap().clone()
}

/// The value of the single figure with this name.
#[track_caller]
fn fact(report: &Value, what: &str) -> f64 {
    let mut facts = report["facts"].as_array().unwrap().iter();
    let fact = facts.find(|fact| fact["what"] == what).expect(what);
    fact["median"].as_f64().unwrap()
}

#[test]
fn durable_writes_are_compared_with_the_floor() {
    let place = tempfile::tempdir().unwrap();
    let page = place.path().join("report.html");
    let lines = writes(sampled("0", "2"), &["--html", page.to_str().unwrap()]);
    let libraries: Vec<&Value> = lines.iter().map(|line| &line["library"]).collect();
    assert_eq!(libraries, ["raft-core", "floor"]);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("Against the baseline"), "{page}");
}

#[test]
fn no_write_is_faster_than_the_delay_between_the_members() {
    let report = report("writes --only tcp --writers 1 --delay-ms 10", &[]);
    let median = &report["lines"][0]["figures"]["p50_micros"]["median"];
    assert!(median.as_f64() >= Some(10_000.0), "{report}");
}

#[test]
fn nodes_in_other_processes_are_counted_and_sync_every_write_even_in_their_event_loops() {
    for blocking in [&[][..], &["--blocking-sync-timeout", "10ms"]] {
        let lines = writes("2", &[&["--processes"], blocking].concat());
        // At least two of three nodes sync for each write. The leader alone would give a third.
        let syncs = lines[0]["figures"]["syncs_a_node"]["median"].as_f64();
        assert!(syncs.unwrap() > 0.5, "{blocking:?}: {lines:?}");
    }
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn sizes_of_writes_and_of_groups_have_plots() {
    let place = tempfile::tempdir().unwrap();
    let page = place.path().join("report.html");
    for (option, values, title) in [
        ("--payload", "16,256,4096", "by the payload size"),
        ("--nodes", "3,5,7", "by the number of nodes"),
    ] {
        let more = [option, values, "--html", page.to_str().unwrap()];
        report("writes --only memory --writers 64", &more);
        let page = std::fs::read_to_string(&page).unwrap();
        assert!(page.contains(title) && page.contains("<svg"), "{page}");
    }
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn many_groups_take_writes_and_outlive_a_host() {
    let report = report("groups --groups 2 --writers 4", &[]);
    let line = &report["lines"][0];
    assert_eq!(line["kind"], "2 groups");
    assert!(line["figures"]["syncs_a_node"]["median"].as_f64() > Some(0.0));
    assert!(
        fact(&report, "restart of a host until it knows all leaders") > 0.0,
        "{report}"
    );
    assert!(fact(&report, "loss of a host until all groups are led") > 0.0);
    assert!(fact(&report, "offline recovery of all groups") > 0.0);
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn a_cluster_that_places_its_groups_grows_and_shrinks() {
    let report = report("placement --groups 20", &[]);
    assert!(fact(&report, "creations by name") > 0.0, "{report}");
    for what in ["moves to grow", "moves to shrink"] {
        assert!(fact(&report, what) >= 1.0, "{what}: {report}");
    }
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn reads_are_measured_in_every_mode() {
    let report = report("reads --only tcp --writers 1", &[]);
    assert_eq!(report["lines"].as_array().unwrap().len(), 9, "{report}");
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn work_beside_writes_at_a_fixed_rate_is_measured() {
    let sizes = sampled(
        "--rate 100 --entries 1000 --snapshot-mib 1",
        "--rate 500 --entries 5000 --snapshot-mib 4",
    );
    let report = report(&format!("catch-up snapshot --only wal {sizes}"), &[]);
    for what in [
        "time to catch up",
        "time to install it",
        "p99 of writes meanwhile",
    ] {
        assert!(fact(&report, what) > 0.0, "{what}: {report}");
    }
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn one_write_a_restart_and_a_group_without_work_are_measured() {
    let report = report("budget restart idle --only wal --entries 1000", &[]);
    for what in [
        "the whole write",
        "time until the node can vote",
        "share of one core",
    ] {
        assert!(fact(&report, what) > 0.0, "{what}: {report}");
    }
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn the_loss_of_a_leader_is_measured() {
    let report = report("failover --only tcp", &[]);
    assert!(fact(&report, "kill of the leader's process to the next write") > 0.0);
    assert!(fact(&report, "kill to the next write of a client at a follower") > 0.0);
}

#[cfg(feature = "rocksdb")]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn a_large_state_in_rocksdb_is_measured() {
    let report = report_of_runs("1", "--large-state 16 --rate 100", &[]);
    assert!(fact(&report, "stored to purge the log") < 100.0, "{report}");
    assert!(fact(&report, "largest state directory") >= 1.0, "{report}");
    assert!(fact(&report, "sent to a lagging member") >= 1.0, "{report}");
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn the_pauses_of_a_state_in_memory_are_measured() {
    let report = report("--pauses 1 --only wal", &[]);
    for work in ["snapshot", "verification"] {
        let figure = format!("longest write beside a {work}");
        assert!(fact(&report, &figure) > 0.0, "{report}");
    }
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn a_restore_is_measured() {
    let report = report("--restore-from 1000 --only wal", &[]);
    assert!(fact(&report, "time to restore") > 0.0, "{report}");
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn sessions_and_a_large_state_have_rows_of_their_own() {
    let lines = writes(
        "0",
        &["--rows", "state,session,execute", "--state-mib", "1"],
    );
    let kinds: Vec<&Value> = lines.iter().map(|line| &line["kind"]).collect();
    assert_eq!(kinds, ["state of 1 MiB", "session", "Replica::execute"]);
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn batches_of_empty_commands_have_a_row_of_their_own_without_the_baseline() {
    let lines = writes("0", &["--batch", "4", "--payload", "0"]);
    let kinds: Vec<&Value> = lines.iter().map(|line| &line["kind"]).collect();
    assert_eq!(kinds, ["", "", "batches of 4"]);
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn a_registered_store_has_a_row_of_its_own() {
    let lines = writes("0", &["--beside-store", "file"]);
    let kinds: Vec<&Value> = lines.iter().map(|line| &line["kind"]).collect();
    assert_eq!(kinds.last().unwrap().as_str(), Some("store file"));
}

#[cfg(feature = "grpc")]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn a_different_transport_has_a_row_of_its_own() {
    let lines = writes("0", &["--beside-transport", "grpc"]);
    assert_eq!(lines.last().unwrap()["kind"], "transport grpc");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn servers_are_measured_and_a_missing_one_is_skipped() {
    let programs = tempfile::tempdir().unwrap();
    // A test of the whole workspace builds the examples beside the benchmark.
    let link = |name| {
        let program = std::path::Path::new(env!("CARGO_BIN_EXE_bench")).with_file_name(name);
        std::os::unix::fs::symlink(program, programs.path().join(name))
    };
    link("kv").unwrap();
    #[cfg(feature = "sqlite")]
    link("sqlite").unwrap();
    link("counter").unwrap();
    let directory = programs.path().to_str().unwrap();
    let more = [
        "--programs",
        directory,
        "--etcd",
        &format!("{directory}/etcd"),
    ];
    let report = report("service --clients 2 --keys 4", &more);
    let lines = report["lines"].as_array().unwrap();
    let calls: Vec<&Value> = lines.iter().map(|line| &line["calls"]).collect();
    let mut expected = vec!["puts", "linearizable gets"];
    assert_eq!(lines[0]["kind"], "a connection each");
    // Without HTTP/2 these rows are skipped.
    if cfg!(feature = "grpc") {
        expected.extend(["puts", "linearizable gets"]);
        assert_eq!(lines[2]["kind"], "one shared connection");
    }
    if cfg!(feature = "sqlite") {
        expected.extend(["SQL writes", "linearizable SQL reads"]);
    }
    expected.extend(["additions", "linearizable reads of a counter"]);
    assert_eq!(calls, expected);
    assert!(lines[0]["figures"]["syncs_a_node"]["median"].as_f64() > Some(0.0));
    assert!(fact(&report, "servers' CPU time for a request").is_finite());
}

#[cfg(all(target_os = "linux", feature = "grpc"))]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn kv_is_measured_on_one_port_with_http2() {
    let report = report(
        "service --only kv --one-port --http2 --clients 2 --keys 4",
        &[],
    );

    let lines = report["lines"].as_array().unwrap();
    let calls: Vec<&Value> = lines.iter().map(|line| &line["calls"]).collect();
    assert_eq!(calls, ["puts", "linearizable gets"]);
    assert_eq!(lines[0]["kind"], "one shared connection");
}

/// Runs `bench overload` with the shortest steps, and returns the figures of its subjects.
#[cfg(target_os = "linux")]
fn overload(arguments: &[&str]) -> Vec<Value> {
    let output = Command::new(env!("CARGO_BIN_EXE_bench"))
        .args("overload --multiples 0.5,2 --seconds 1 --election-timeout 2s --json".split(' '))
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    report["subjects"].as_array().unwrap().clone()
}

#[cfg(target_os = "linux")]
#[test]
fn a_slow_machine_is_offered_multiples_of_its_capacity() {
    let place = tempfile::tempdir().unwrap();
    let page = place.path().join("report.html");
    let subjects = overload(&["--only", "slow", "--html", page.to_str().unwrap()]);

    let capacity = subjects[0]["capacity_a_second"].as_f64().unwrap();
    let steps = subjects[0]["steps"].as_array().unwrap();
    let rates = Vec::from_iter(
        steps
            .iter()
            .map(|step| step["due_a_second"].as_f64().unwrap()),
    );
    let expected = [0.5, 2.0, 0.5].map(|multiple| (multiple * capacity).round().max(1.0));
    assert_eq!(rates, expected);
    assert!(steps[0]["peak_memory_mib"].is_number(), "{steps:?}");

    let page = std::fs::read_to_string(page).unwrap();
    assert!(
        page.contains("Writes in each second") && page.contains("<svg"),
        "{page}"
    );
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn every_subject_is_overloaded_and_a_missing_one_is_skipped() {
    let place = tempfile::tempdir().unwrap();
    let missing = place.path().join("etcd");
    let subjects = overload(&["--http1", "--etcd", missing.to_str().unwrap()]);

    let names = Vec::from_iter(subjects.iter().map(|subject| &subject["subject"]));
    let mut expected = vec![
        "slow",
        "slow-hosted",
        "busy-one-port",
        "busy-two-ports",
        "kv",
    ];
    expected.retain(|name| cfg!(feature = "grpc") || *name != "busy-one-port");
    assert_eq!(names, expected);
    assert!(
        subjects
            .iter()
            .all(|subject| subject["protocol"] == "HTTP/1.1")
    );
}

#[cfg(target_os = "linux")]
#[test]
fn the_clients_of_go_are_not_measured_without_a_peak() {
    let output = Command::new(env!("CARGO_BIN_EXE_bench"))
        .args("overload --go-clients --multiples 0.5".split(' '))
        .output()
        .unwrap();

    let advice = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{output:?}");
    assert!(advice.contains("add one to --multiples"), "{advice}");
}

#[cfg(all(target_os = "linux", feature = "sqlite"))]
#[test]
fn more_tenants_than_can_be_open_are_measured_and_survive_a_kill() {
    let output = Command::new(env!("CARGO_BIN_EXE_bench"))
        .args("tenants --tenants 40 --active 4 --clients 4 --open-files 256".split(' '))
        .args("--migrations 5 --seconds 0 --idle-after 0s --json".split(' '))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );

    let report = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(fact(&report, "intact after the kill"), 40.0);
    assert!(fact(&report, "payments against plain SQLite") > 0.0);
    assert!(fact(&report, "payments to idle tenants") > 0.0);
    assert!(fact(&report, "log of a new tenant") >= 2.0);
    assert!(report.to_string().contains("quiet tenants at migration 5"));
}

#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn two_builds_are_compared() {
    let bench = std::path::Path::new(env!("CARGO_BIN_EXE_bench"));
    let output = Command::new(bench)
        .args(["compare", "--runs", "1", "--with"])
        .arg(bench.parent().unwrap())
        .args("writes --only memory --writers 1 --seconds 0 --election-timeout 2s".split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let rate = text.lines().find_map(|line| line.split_once("per second"));
    let (_, cells) = rate.expect(&text);
    let is_number = |cell: &&str| cell.starts_with(|first: char| first.is_ascii_digit());
    let numbers = cells.split_whitespace().filter(is_number);
    assert_eq!(numbers.count(), 3, "both figures and their ratio: {text}");
}

#[cfg(all(target_os = "linux", feature = "wal", feature = "tcp"))]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn every_kind_of_the_survey_runs_and_one_that_cannot_leaves_the_others_going() {
    let survey = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_bench"))
            .args(["survey", "--quick", "--json"])
            .args(arguments)
            .output()
            .unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        (output.status.code(), report)
    };
    let kinds = |list: &Value| {
        let entries = list.as_array().unwrap().iter();
        Vec::from_iter(entries.map(|entry| entry["kind"].as_str().unwrap().to_owned()))
    };

    let (code, report) = survey(&[]);
    assert_eq!(code, Some(0), "{}", report["failures"]);
    let measured = kinds(&report["rows"]);
    for (kind, is_built) in [
        ("kv-idle-watchers", true),
        ("sqlite-add-column", cfg!(feature = "sqlite")),
        ("redb-large-entries", cfg!(feature = "redb")),
    ] {
        assert_eq!(measured.contains(&kind.to_owned()), is_built, "{kind}");
    }
    let rows = report["rows"].as_array().unwrap().iter();
    let ratios = rows.map(|row| row["ratio"]["median"].as_f64().unwrap());
    assert!(ratios.rev().is_sorted(), "{report}");

    // This `kv` cannot be started, and there is no `raftctl`.
    let programs = tempfile::tempdir().unwrap();
    std::fs::write(programs.path().join("kv"), "").unwrap();
    let (code, report) = survey(&[
        "--only",
        "kv-idle-watchers,migrate-groups-to-wal,async-machine-with-task",
        "--programs",
        programs.path().to_str().unwrap(),
    ]);
    assert_eq!(code, Some(1), "{report}");
    assert_eq!(kinds(&report["failures"]), ["kv-idle-watchers"]);
    assert_eq!(kinds(&report["skipped"]), ["migrate-groups-to-wal"]);
    assert_eq!(kinds(&report["rows"]), ["async-machine-with-task"]);
}
