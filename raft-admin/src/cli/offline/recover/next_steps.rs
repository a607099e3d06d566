//! The instructions that a recovery prints at its end.
//!
//! A recovery changes only one replica. The operator must still make the other survivors follow,
//! and keep the old members away, so each step comes with its command.

use std::path::Path;

use raft_backends::StoreConfig;
use raft_core::id::NodeId;
use raft_core::recover::RecoveryPlan;

use crate::cli::offline::config_option;
use crate::cli::terminal::program;
use crate::group_ref::GroupRef;

const CONFIRM_EACH: &str = "each of these commands only describes its effect until you add --yes";

/// The next steps for the operator, each with its command.
pub(super) fn next_steps(plan: &RecoveryPlan, file: &Path, store: &StoreConfig) -> String {
    let config = config_option::for_other_node(store);
    let store = store.name();
    let own = plan.found.identity.node;
    let epoch = plan.epoch;
    let mut steps = format!("done: node {own} begins recovery epoch {epoch}. Next:\n");
    let mut step = |words: String| steps.extend(["  ", &words, "\n"]);
    let is_member = |node: &NodeId| plan.membership.contains(*node);
    for (lost, address) in plan.lost.iter().filter(|(node, _)| !is_member(node)) {
        step(format!(
            "keep node {lost} ({address}) off, or move its directory aside: it may not run with its old data"
        ));
    }
    let others = plan.membership.members().iter();
    for (node, member) in others.filter(|(node, _)| **node != own) {
        step(format!(
            "on node {node} ({}): {} recover ITS-DIRECTORY{config} --follow {}",
            member.address,
            program(),
            file.display()
        ));
    }
    step("start every member".into());
    step(format!(
        "before a node is added later, also with an old number and an empty directory: {} recover ITS-DIRECTORY{config} \
         --follow {} --node NUMBER --store {store}",
        program(),
        file.display()
    ));
    steps.push_str(CONFIRM_EACH);
    steps
}

/// As [`next_steps`], for a group of hosts. The commands use the group's id, because a stopped host
/// cannot know whether the name has passed to a newer group.
pub(super) fn next_steps_on_hosts(
    plan: &RecoveryPlan,
    name: &GroupRef,
    file: &Path,
    store: &StoreConfig,
) -> String {
    let config = config_option::for_other_node(store);
    let identity = plan.found.identity;
    let program = program();
    let own = identity.node;
    let group = identity.group;
    let epoch = plan.epoch;
    let mut steps = vec![format!(
        "done: group {name} begins recovery epoch {epoch} on host {own}. Next:"
    )];

    let left_out = plan
        .lost
        .iter()
        .filter(|(node, _)| !plan.membership.contains(**node));
    for (lost, address) in left_out {
        steps.push(format!(
            "if host {lost} ({address}) returns, keep the clients of group {name} away from it, and delete only its old \
             replica: {program} discard-group {group} --host {lost}"
        ));
    }

    let old = &plan.found.membership;
    let others = plan.membership.members().iter();
    for (node, member) in others.filter(|(node, _)| **node != own && old.contains(**node)) {
        steps.push(format!(
            "on host {node} ({}), stopped: {program} recover ITS-DIRECTORY{config} --follow {}",
            member.address,
            file.display()
        ));
    }

    steps.push("start every member".into());
    steps.push(format!(
        "add further hosts as usual. If one still has an old replica, first: {program} discard-group {group} --host NUMBER"
    ));
    format!("{}\n{CONFIRM_EACH}", steps.join("\n  "))
}
