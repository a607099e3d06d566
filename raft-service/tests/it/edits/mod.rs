//! Ordinary edits of a service that has data, each with the result that `docs/build/changing-commands.md` lists.

mod apply;
mod commands;
mod edit;
mod rollout;
mod shop;
mod state;

use futures_util::{StreamExt as _, stream};
use raft_test_support::sampled;

use self::edit::Edit;
use self::rollout::roll_out;
use self::shop::Layout;

/// A rollout often waits, so a few run at once. With more, the nodes of a busy machine answer too late to count as healthy.
const CONCURRENT_CLUSTERS: usize = 3;

async fn check(edits: Vec<Edit>) {
    let lone = edits.iter().map(|edit| (edit, Layout::OneGroup));
    let hosted = edits
        .iter()
        .step_by(sampled(3, 1))
        .map(|edit| (edit, Layout::ManyGroups));

    let failures: Vec<String> = stream::iter(hosted.chain(lone))
        .map(async |(edit, layout)| {
            let failure = Box::pin(roll_out(edit.service, layout, edit.outcome))
                .await
                .err()?;
            Some(format!("{} ({layout:?}): {failure}", edit.name))
        })
        .buffer_unordered(CONCURRENT_CLUSTERS)
        .filter_map(std::future::ready)
        .collect()
        .await;
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; scripts/long.sh runs it"]
async fn edits_of_commands_and_responses_work_or_are_stopped() {
    check(commands::edits()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; scripts/long.sh runs it"]
async fn edits_of_the_state_work_or_are_stopped() {
    check(state::edits()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; scripts/long.sh runs it"]
async fn edits_of_apply_work_or_are_reported() {
    check(apply::edits()).await;
}

#[test]
fn the_manual_lists_each_edit_with_its_result() {
    let page = std::fs::read_to_string("../docs/build/changing-commands.md").unwrap();

    for edit in [commands::edits(), state::edits(), apply::edits()].concat() {
        assert!(page.contains(&edit.row()), "{}", edit.row());
    }
}
