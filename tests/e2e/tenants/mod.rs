//! The example `tenants`: its demo, its page of the manual, and a cluster of it that grows, shrinks and is lost.

mod churn;
#[path = "../../../examples/src/bin/tenants/demo/clients.rs"]
pub(crate) mod clients;
mod disasters;
mod restarts;
mod restore;

use std::process::Command;

use raft_test_support::sampled;

use crate::common::{mentions, run_page, succeeds};

pub(crate) const TENANTS: &str = env!("CARGO_BIN_EXE_tenants");
const PAGE: &str = include_str!("../../../docs/start/tenants.md");

fn blocks(language: &str) -> String {
    let fenced = PAGE.split("```").skip(1).step_by(2);
    fenced
        .filter_map(|block| block.strip_prefix(language))
        .collect()
}

#[test]
fn the_demo_adds_a_host_loses_a_zone_and_verifies_every_tenant() {
    let place = tempfile::tempdir().unwrap();
    let mut demo = Command::new(TENANTS);
    demo.args(["demo", "--tenants", sampled("6", "300")]);
    let told = succeeds(&demo.env("TMPDIR", place.path()).output().unwrap());
    mentions(
        &told,
        &["killing host 1", "killing host 4", "applied exactly once"],
    );
    assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 0);
}

#[test]
fn the_page_quotes_the_source() {
    let source = include_str!("../../../examples/src/bin/tenants/service.rs");
    let quoted = blocks("rust,ignore\n");
    assert!(!quoted.is_empty() && source.contains(&quoted));
}

#[cfg(unix)]
#[test]
fn the_commands_of_the_page_print_what_it_says() {
    let place = tempfile::tempdir().unwrap();
    let unhurried = "export TENANTS__RAFT__TUNING__ELECTION_TIMEOUT=2s TENANTS__RAFT__TUNING__DISK_STALL_TIMEOUT=60s";
    let told = run_page(place.path(), &[unhurried, &blocks("sh\n")]);
    mentions(&told, &["4200\n4200\n", r#"{"cash":4200}"#]);
}
