//! Reports replicas whose state has diverged, and their *healing*: the automatic replacement of
//! that state.
//!
//! A healed group works, so everything here is only a warning. It must not block the rollout of a
//! fix for the bug that caused the divergence.

use raft_base::printable;
use raft_core::host::Finding;
use raft_core::node::Healed;

use super::verdict::{Fault, Verdict};
use crate::api::{HostReport, NodeReport, NodeView};

/// The section of the manual that explains what to do about diverged states.
pub const AFTER_A_MISMATCH: &str = "docs/operate/repair.md#after-a-mismatch";

/// The explanation of a faulty digest, with its fix.
pub const FAULTY_DIGEST: &str = "the digest is faulty, because it differs right after a snapshot is restored. Nothing is healed until \
     the build changes: make the digest independent of hash order, and let the snapshot include the whole state";

/// The first word of a health summary after a healing, in place of `healthy`.
pub(super) const HEALED: &str = "healed";

/// The maximum number of healings that the status of a cluster of hosts describes in detail.
const LISTED_MAX: usize = 6;

/// Describes a healing, with the command that restores the replaced state from its copy. `group` is
/// `None` for lone nodes.
pub fn describe_healing(healed: &Healed, group: Option<u64>) -> String {
    let Healed {
        index,
        node,
        copied_at,
        ..
    } = healed;
    let copy = shell_word(&printable::line(&healed.copy));
    let member = match group {
        Some(group) => format!("host {node} in group {group}"),
        None => format!("node {node}"),
    };

    format!(
        "{member} was healed: its state differed at entry {index}. If that state was right, bring its copy back on that machine, \
         with `raftctl restore {copy} --raw --above {copied_at}{}`",
        group_flag(group)
    )
}

/// The `--group` option for a suggested command, or nothing for a lone node. Without it, `raftctl
/// replace` would move all groups of a host.
pub(super) fn group_flag(group: Option<u64>) -> String {
    group
        .map(|group| format!(" --group {group}"))
        .unwrap_or_default()
}

/// Quotes `text` for a shell. It comes from another node, and an operator will paste it.
fn shell_word(text: &str) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "/._-".contains(char);
    if text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Describes the next step for a member whose state differs, from the `report` of that member.
pub(super) fn outlook(report: Option<&NodeReport>) -> String {
    if report.is_some_and(|report| report.is_healing) {
        return "it is being healed, so wait".to_owned();
    }

    match report.and_then(|report| report.healing_obstacle.as_ref()) {
        Some(obstacle) => format!(
            "it cannot be healed without a copy of its state ({}). Fix that, and it tries again ({AFTER_A_MISMATCH})",
            printable::line(obstacle)
        ),
        None => format!(
            "it is healed once all members are up and run the same build, and up to an hour after its last healing. If this lasts, see {AFTER_A_MISMATCH}"
        ),
    }
}

/// The warnings of one group. `group` is `None` for lone nodes.
pub(super) fn of_group(
    verdict: &Verdict<'_>,
    nodes: &[NodeView],
    group: Option<u64>,
) -> Vec<String> {
    let leader = verdict.leader;
    let mut warnings = Vec::new();

    for healed in &leader.healed {
        warnings.push(format!("warning: {}", describe_healing(healed, group)));
    }
    if !leader.healed.is_empty() {
        warnings.push(format!(
            "warning: healing hides a fault of the program or a disk: {}",
            remedy(group)
        ));
    }
    if leader.has_faulty_digest {
        warnings.push(format!("warning: {FAULTY_DIGEST}"));
    }

    let members = leader.members.iter().map(|member| member.id);
    for id in members.filter(|id| verdict.is_disputed(*id)) {
        let view = nodes.iter().find(|node| node.id == id);
        let outlook = outlook(view.and_then(|view| view.report.as_ref()));
        warnings.push(format!("warning: node {id} {}: {outlook}", Fault::Disputed));
    }
    warnings
}

/// The warnings of all hosts. `groups_with` gives the number of groups with a finding, such as "2
/// groups", or `None` if there are none.
pub(super) fn of_hosts(
    hosts: &[&HostReport],
    groups_with: impl Fn(Finding) -> Option<String>,
) -> Vec<String> {
    let mut warnings = Vec::new();

    if let Some(groups) = groups_with(Finding::Healed) {
        warnings.push(format!(
            "warning: members were healed in {groups}: `groups --finding healed` lists them, and `status --group GROUP` their \
             copies. Healing hides a fault of the program or a disk, so {}",
            remedy(None)
        ));
    }
    let listed = hosts.iter().flat_map(|host| &host.verdict.healed);
    for member in listed.take(LISTED_MAX) {
        let healing = describe_healing(&member.healing, Some(member.group));
        warnings.push(format!("warning: {healing}"));
    }

    if let Some(groups) = groups_with(Finding::FaultyDigest) {
        warnings.push(format!(
            "warning: in {groups}, {FAULTY_DIGEST}. See `groups --finding faulty_digest`"
        ));
    }
    if let Some(groups) = groups_with(Finding::Disputed) {
        warnings.push(format!(
            "warning: the members' states are disputed in {groups}: they are healed once all members are up and run the same \
             build. If this lasts, see `groups --finding disputed`, and {AFTER_A_MISMATCH}"
        ));
    }
    for host in hosts {
        if host.verdict.count(Finding::CannotHeal) > 0 {
            warnings.push(format!(
                "warning: host {0} has replicas that cannot be healed without a copy of their state: fix the cause that \
                 `groups --finding cannot_heal --host {0}` shows, and they try again",
                host.id
            ));
        }
    }
    warnings
}

fn remedy(group: Option<u64>) -> String {
    format!(
        "find the cause ({AFTER_A_MISMATCH}). This report ends with the next build, or with `raftctl dismiss{}`",
        group_flag(group)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::api::samples::{follower, leader, views};
    use crate::api::{HealedMember, HostView};
    use crate::health::hosts::HostsReport;
    use crate::health::{ClusterReport, HealthState};

    fn healing(copy: &str) -> Healed {
        from_value(json!({"index": 8, "node": 3, "copy": copy, "copied_at": 11})).unwrap()
    }

    #[test]
    fn a_healed_group_says_so_and_holds_up_no_rollout() {
        let mut leads = leader([0, 0]);
        leads.healed.push(healing("/data/copy"));
        leads.has_faulty_digest = true;

        let group = ClusterReport::new(views(&[leads, follower(2), follower(3)]));

        assert_eq!(group.health.state, HealthState::Healthy);
        assert_eq!(group.health.summary, "healed, can lose 1 more node");
        assert!((1..=3).all(|id| group.can_stop(id).safe));
        let text = group.health.to_string();
        for words in [
            "node 3 was healed: its state differed at entry 8",
            "`raftctl restore /data/copy --raw --above 11`",
            "`raftctl dismiss`",
            "the digest is faulty",
        ] {
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn the_path_of_a_copy_is_one_word_for_a_shell() {
        let text = describe_healing(&healing("/Ann's $data/copy"), Some(7));

        let command = r"restore '/Ann'\''s $data/copy' --raw --above 11 --group 7`";
        assert!(text.ends_with(command), "{text}");
    }

    #[test]
    fn a_member_that_differs_is_told_to_wait_or_gets_its_obstacle() {
        for state in ["diverged", "disputed"] {
            let mut leads = leader([0, 0]);
            leads.members[2].progress.as_mut().unwrap().state = state.into();
            let mut third = follower(3);
            third.healing_obstacle = Some("the disk is full".into());

            for (is_healing, words) in [(false, "(the disk is full)"), (true, "being healed")] {
                third.is_healing = is_healing;
                let nodes = views(&[leads.clone(), follower(2), third.clone()]);
                let text = ClusterReport::new(nodes).health.to_string();
                assert!(text.contains(words), "{text}");
            }
        }
    }

    #[test]
    fn the_status_of_hosts_counts_all_healed_groups_and_describes_a_few() {
        let mut report = HostReport::default();
        let verdict = &mut report.verdict;
        verdict.findings.insert("healed".into(), 100_000);
        verdict.findings.insert("faulty_digest".into(), 2);
        verdict.healed = Vec::from_iter((0..20).map(|group| HealedMember {
            group,
            healing: healing("/data/copy"),
        }));
        let host = HostView {
            report: Some(report),
            ..HostView::default()
        };

        let health = HostsReport::new(vec![host], None).health;

        assert_eq!(health.state, HealthState::Healthy);
        assert!(health.summary.starts_with("healed: "), "{health}");
        assert!(health.troubles[0].contains("in 100000 groups"), "{health}");
        assert_eq!(health.troubles.len(), LISTED_MAX + 2, "{health}");
    }
}
