//! Ordinary edits of a service that has data, each with the result that `docs/reference/edits.md` lists.

mod apply;
mod by_name;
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

/// Runs each edit with one group, and every `hosted_step`th with many.
async fn check(edits: Vec<Edit>, hosted_step: usize) {
    let lone = edits.iter().map(|edit| (edit, Layout::OneGroup));
    let hosted = edits
        .iter()
        .step_by(hosted_step)
        .map(|edit| (edit, Layout::ManyGroups));

    let failures: Vec<String> = stream::iter(hosted.chain(lone))
        .map(async |(edit, layout)| {
            let failure = Box::pin(roll_out(edit.before, edit.after, layout, edit.outcome))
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
    check(commands::edits(), sampled(3, 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; scripts/long.sh runs it"]
async fn edits_of_the_state_work_or_are_stopped() {
    check(state::edits(), sampled(3, 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; scripts/long.sh runs it"]
async fn edits_of_apply_work_or_are_reported() {
    check(apply::edits(), sampled(3, 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; scripts/long.sh runs it"]
async fn edits_of_values_with_names_work_or_are_stopped() {
    check(by_name::edits(), sampled(3, 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_variant_inside_an_old_command_waits() {
    check(vec![commands::append_nested_variant()], 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_enum_after_a_validated_value_cannot_be_sorted() {
    check(vec![commands::sort_after_validated_value()], 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_and_the_start_reject_a_program_that_would_drop_a_value() {
    check(vec![state::rename_skipped_option()], 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_drops_a_value_only_with_the_line_that_its_rejection_prints() {
    check(vec![state::add_true_field()], 1).await;
}

#[test]
fn the_manual_lists_each_edit_with_its_result() {
    let page = std::fs::read_to_string("../docs/reference/edits.md").unwrap();

    let edits = [
        commands::edits(),
        by_name::edits(),
        state::edits(),
        apply::edits(),
    ];
    for edit in edits.concat() {
        assert!(page.contains(&edit.row()), "{}", edit.row());
    }
}
