//! The demonstration through the real binary, with fewer entries.

use crate::common::{fails, kv, mentions, succeeds};
use raft_test_support::sampled;

/// Runs the demonstration with these options. Checks the number of values that it has read back, and that its three
/// digests are equal. Returns its output.
pub(crate) fn demonstrate((entries, values): (&str, &str), options: &[&str]) -> String {
    let told = succeeds(&kv(&[&["demo", "--entries", entries], options].concat()));
    mentions(&told, &[&format!(" {values} values, all as written")]);
    let [first, second, third] = [1, 2, 3].map(|id| {
        let heading = format!("digest of node {id}");
        let line = told.lines().find(|line| line.starts_with(&heading));
        line.expect(&told).split_whitespace().last().unwrap()
    });
    assert!(first == second && second == third, "{told}");
    told
}

#[test]
fn the_demonstration_loses_its_leader_and_ends_with_equal_digests() {
    let place = tempfile::tempdir().unwrap();
    let data = place.path().join("data");
    let options = ["--writers", "32", "--directory", data.to_str().unwrap()];
    let told = demonstrate(sampled(("400", "1,200"), ("2000", "6,000")), &options);
    mentions(&told, &["time without a leader", "latency, p99"]);
}

#[cfg(feature = "wal")]
#[test]
#[ignore = "takes long; scripts/long.sh runs it"]
fn no_fate_of_the_machines_loses_an_acknowledged_write() {
    let (writes, clients) = sampled(("20", "2"), ("100", "4"));
    let output = kv(&["demo", "machines", "--writes", writes, "--clients", clients]);
    let told = succeeds(&output);
    let expected = [
        "each machine in turn is replaced",
        "restored from an older copy",
        "two machines at once are replaced",
        "a majority is lost, and comes back",
        "the history is linearizable",
    ];
    mentions(&told, &expected);
}

#[test]
fn the_demonstration_refuses_a_directory_in_use_and_an_input_that_is_not_there() {
    let place = tempfile::tempdir().unwrap();
    std::fs::write(place.path().join("precious"), "data").unwrap();
    let output = kv(&["demo", "--directory", place.path().to_str().unwrap()]);
    fails(&output, &["it is not empty"]);
    assert!(place.path().join("precious").exists());
    let output = kv(&["demo", "--input", "/no/such/file"]);
    fails(&output, &["cannot read --input /no/such/file"]);
}
