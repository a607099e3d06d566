//! Turns one host's verdict into advice for operators: each problem with its fix.
//!
//! A fault shows both in the host's own report and in those of its groups' leaders. It is reported
//! once, as close to its cause as possible.

use std::collections::BTreeMap;

use raft_core::host::Finding;

use super::backups;
use super::engines::of_engines;
use super::healings::AFTER_A_MISMATCH;
use super::node_advice::{
    SLOW_DISK_MILLIS, SNAPSHOT_REMEDY, days_of_old_certificate, rejected_tls_files,
};
use super::tasks;
use super::verdict::Fault;
use crate::api::{HostReport, HostVerdict, name};

/// The advice for groups that have permanently lost their quorum.
pub(super) const RECOVER: &str = "stop the hosts, and use `recover DIRECTORY --lost HOSTS`";

/// The problems of the replicas on one host. `all` has the reports of all hosts that answer.
/// `unreachable` is the number of leaderless groups that another line already explains.
pub(super) fn troubles_of(
    host: &HostReport,
    all: &[&HostReport],
    unreachable: usize,
) -> Vec<String> {
    let id = host.id;
    let verdict = &host.verdict;

    let mut troubles = of_replicas(host, verdict, all);
    troubles.extend(of_findings(id, verdict, awaits_leaders(host, all)));
    if without_leader(host, all) > unreachable {
        troubles.push(lack_of_leaders(host, verdict, all));
    }
    troubles.extend(as_member(id, all, |fault| {
        !has_own_line(fault, host, verdict, all)
    }));
    troubles.extend(of_backups(host, all));
    troubles.extend(of_engines(host, all));
    troubles
}

/// The number of the host's replicas whose group may really have no leader. Omits groups that an
/// operator has given up as lost, and replicas that only await their leader's first message.
pub(super) fn without_leader(host: &HostReport, all: &[&HostReport]) -> usize {
    if awaits_leaders(host, all) {
        return 0;
    }
    let forgotten = host.verdict.forgotten;
    host.groups.leaderless.saturating_sub(forgotten)
}

fn lack_of_leaders(host: &HostReport, verdict: &HostVerdict, all: &[&HostReport]) -> String {
    let id = host.id;
    let replicas = counted(without_leader(host, all), "replica");
    let remedy = if verdict.count(Finding::QuorumLost) > 0 {
        format!(
            "it finds too few voters with a running replica. Bring back the old disks or the `copies`. If they are \
             permanently lost, {RECOVER}"
        )
    } else if verdict.count(Finding::Unrepaired) > 0 {
        format!(
            "it lacks its data or its vote, so start the other voters. If they have lost their data too, {RECOVER}"
        )
    } else {
        "see `groups --state leaderless`".to_owned()
    };
    format!("host {id} has {replicas} without a leader: {remedy}")
}

/// Whether all leaderless replicas on the host are just empty ones that a leader elsewhere is about
/// to fill. A replica that a leader has just created is in this state until the leader's first
/// message arrives.
fn awaits_leaders(host: &HostReport, all: &[&HostReport]) -> bool {
    let verdict = &host.verdict;
    let faults = faults_of(host.id, all);
    let with_fault = |fault| faults.get(fault).copied().unwrap_or(0);
    let unrepaired = verdict.count(Finding::Unrepaired);
    let catching_up = verdict.count(Finding::CatchingUp);
    // A leader's report may be a moment newer than the host's. So a replica that its leader already
    // lists as `no_vote` may still count as leaderless here.
    let just_heard = with_fault("no_vote")
        .saturating_sub(catching_up)
        .saturating_sub(verdict.count(Finding::OldDisk));
    // An empty replica that knows no members also counts as missing.
    let not_running = verdict
        .missing
        .saturating_sub(unrepaired)
        .saturating_add(host.groups.stopped);
    let awaited = with_fault("silent")
        .saturating_add(with_fault("probing"))
        .saturating_add(just_heard)
        .saturating_sub(not_running);
    host.groups.leaderless <= awaited.min(unrepaired.saturating_add(catching_up))
}

/// The problems of replicas that a recovery has left out, or that are stopped, starting or missing.
fn of_replicas(host: &HostReport, verdict: &HostVerdict, all: &[&HostReport]) -> Vec<String> {
    let id = host.id;
    let groups = &host.groups;
    let each = [
        given_up(id, verdict),
        some(groups.stopped, "stopped replica").map(|it| {
            format!("host {id} has {it}: fix the cause that `groups --state stopped` shows, and restart the host")
        }),
        some(groups.starting, "replica").map(|it| {
            format!("host {id} is starting {it}: if that lasts, check its disk, and see `groups --state starting`")
        }),
        missing(id, verdict, all),
    ];
    each.into_iter().flatten().collect()
}

/// Points out the host's copies of discarded replicas, which may end an outage without data loss.
pub(super) fn last_copies(host: &HostReport) -> Option<String> {
    let id = host.id;
    let groups = Vec::from_iter(host.verdict.copy_groups.iter().map(u64::to_string));
    (!groups.is_empty()).then(|| {
        format!(
            "host {id} has set aside replicas that may have the last data of their groups ({}): before you recover, restore or \
             forget one, see `copies`, and use `bring-back --leaderless --host {id}`",
            groups.join(", ")
        )
    })
}

fn given_up(id: u64, verdict: &HostVerdict) -> Option<String> {
    let replicas = some(verdict.given_up, "replica")?;
    let mut groups = Vec::from_iter(verdict.given_up_groups.iter().map(u64::to_string));
    if verdict.given_up > groups.len() {
        groups.push("...".into());
    }
    let remedy = match groups.as_slice() {
        [only] => format!("use `discard-group {only} --host {id}`"),
        _ => format!(
            "restart the host on an empty data directory once `can-stop {id}` agrees. Keep the old one"
        ),
    };
    Some(format!(
        "host {id} has {replicas} that a recovery has given up ({}): keep clients away from this outdated state, and {remedy}",
        groups.join(", ")
    ))
}

fn missing(id: u64, verdict: &HostVerdict, all: &[&HostReport]) -> Option<String> {
    let replicas = some(verdict.missing, "replica")?;
    let mut sentences = vec![format!(
        "host {id} lacks {replicas} that its peers expect: wait for the repair before you stop another host. If this lasts, \
         compare `groups --member {id}` with `groups --host {id}`"
    )];
    if let Some((group, reason)) = verdict.declined_group.zip(verdict.decline_reason.as_ref()) {
        sentences.push(format!("It has last declined group {group}: {reason}"));
    }
    if all.iter().any(|host| without_leader(host, all) > 0) {
        sentences.push(format!(
            "A repair needs a quorum: if `copies --host {id}` lists groups that have no leader, use `bring-back --leaderless --host {id}`"
        ));
    }
    Some(sentences.join(". "))
}

fn of_findings(
    id: u64,
    verdict: &HostVerdict,
    awaits_leaders: bool,
) -> impl Iterator<Item = String> {
    Finding::ALL.iter().filter_map(move |finding| {
        let groups = some(verdict.count(*finding), "group")?;
        let text = match finding {
            Finding::Unavailable => {
                format!(
                    "leads {groups} in which no quorum can store a write, or no voter can serve: fix the voters. If they are only \
                     behind, this host's links may be too slow, or lose large packets, as with a wrong MTU"
                )
            }
            Finding::Changing => {
                format!("leads {groups} with a membership change in progress: wait for it")
            }
            Finding::CatchingUp => format!(
                "still gets its data or its vote in {groups}: wait for that before you stop another host"
            ),
            Finding::OldDisk => format!(
                "has no vote in {groups}, because a different disk has it: {}",
                remedy_for_old_disk(verdict)
            ),
            Finding::Unrepaired if awaits_leaders => format!(
                "is about to be repaired in {groups}: wait for that before you stop another host"
            ),
            Finding::SlowMachine => format!(
                "has a slow state machine in {groups}: look for slow commands and CPU contention"
            ),
            Finding::Conflict if verdict.keeps_directory => format!(
                "has {groups} whose id a member uses for a different group: use `discard-group --rivals --host ID` for that member"
            ),
            Finding::Conflict => format!(
                "has {groups} whose id a member uses for a different group, as on the disk of an earlier cluster: keep \
                 clients away, and use `discard-group --conflicts --host ID` for the host with the wrong replicas"
            ),
            Finding::UnloadableSnapshot => format!(
                "cannot load its own snapshots in {groups}, so logs grow and backups fail: fix the state's serialization"
            ),
            Finding::FailedSnapshot => format!(
                "has failed to take a snapshot in {groups} ({}): {SNAPSHOT_REMEDY}",
                verdict.snapshot_failure.as_deref().unwrap_or("its log has the error")
            ),
            Finding::Outdated => format!(
                "waits for an upgrade in {groups}: keep its data, and start a program there that understands their entries"
            ),
            // The other findings already show in the summary, the members' faults or the replicas'
            // states.
            _ => return None,
        };

        Some(format!("host {id} {text}. See `groups --finding {}`", name(finding)))
    })
}

fn remedy_for_old_disk(verdict: &HostVerdict) -> &'static str {
    if verdict.keeps_directory {
        "the leaders give it back. If this lasts, use `settings rejoin_with_empty_stores=true`"
    } else {
        "once `can-stop` agrees, restart the host on an empty data directory, with `rejoin_with_empty_stores`"
    }
}

/// For each fault, the number of groups whose leader finds it in this member.
pub(super) fn faults_of<'a>(member: u64, all: &[&'a HostReport]) -> BTreeMap<&'a str, usize> {
    let faults = all.iter().flat_map(|host| &host.verdict.faults);
    let mut sums = BTreeMap::<&str, usize>::new();
    for count in faults.filter(|it| it.member == member) {
        let sum = sums.entry(&count.fault).or_default();
        *sum = sum.saturating_add(count.groups);
    }
    sums
}

/// One line for each fault that leaders report about host `id`, and that `is_wanted` accepts.
pub(super) fn as_member(
    id: u64,
    all: &[&HostReport],
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<String> {
    faults_of(id, all)
        .into_iter()
        .filter(|(fault, _)| is_wanted(fault))
        .map(|(fault, groups)| {
            let filter = match fault {
                "silent" | "probing" => "--behind",
                _ => "--finding degraded",
            };
            let groups = counted(groups, "group");
            let line = format!(
                "{groups} cannot rely on host {id} ({fault}): see `groups {filter} --member {id}`"
            );
            if fault == Fault::Diverged.label() {
                format!("{line}. Its replicas are healed once all members run the same build, and up to an hour after their last healing. If this lasts, see {AFTER_A_MISMATCH}")
            } else {
                line
            }
        })
        .collect()
}

/// Whether a fault that the leaders report is already explained by a problem in the host's own
/// report.
fn has_own_line(
    fault: &str,
    host: &HostReport,
    verdict: &HostVerdict,
    all: &[&HostReport],
) -> bool {
    let is_in_repair =
        verdict.count(Finding::CatchingUp) > 0 || verdict.count(Finding::OldDisk) > 0;
    let lacks_replicas = verdict.missing > 0 || host.groups.stopped > 0 || host.groups.starting > 0;
    let lacks_link = host
        .peers
        .iter()
        .any(|peer| peer.link == "down" && all.iter().any(|it| it.id == peer.id));

    match fault {
        "disk_full" => host.disk_is_full,
        "disk_stalled" => host.disk_is_stalled || verdict.disk_waits >= SLOW_DISK_MILLIS,
        "outdated" => verdict.count(Finding::Outdated) > 0,
        "no_vote" | "behind" => is_in_repair,
        "silent" | "probing" => lacks_replicas || lacks_link,
        _ => false,
    }
}

/// The problems of the host itself, which may cause those of its replicas.
pub(super) fn of_machine(host: &HostReport) -> Vec<String> {
    let id = host.id;
    let verdict = &host.verdict;
    let waits = verdict.disk_waits;
    let mut troubles = Vec::new();

    if let Some(file) = &verdict.unnamed_loss {
        troubles.push(format!(
            "host {id} may have lost whole groups to corruption: if this outlasts its repair, restore missing groups from \
             backups, and then delete {file}"
        ));
    }
    if verdict.has_groups_max {
        troubles.push(format!(
            "host {id} takes no further group: raise its `groups_max`, or add a host"
        ));
    }

    if host.disk_is_full {
        troubles.push(format!(
            "the disk of host {id} is full: free some space, or add a host"
        ));
    }
    if host.disk_is_stalled {
        troubles.push(format!(
            "the disk of host {id} is stalled: fix the disk, or replace the host"
        ));
    } else if waits >= SLOW_DISK_MILLIS {
        troubles.push(format!(
            "the disk of host {id} has completed no write for {waits} ms: check that disk and its load"
        ));
    }

    if days_of_old_certificate(host.certificate).is_some() {
        troubles.push(format!("the certificate of host {id} is due for renewal"));
    }
    if let Some(reason) = &verdict.tls_rejection {
        troubles.push(format!("host {id} {}", rejected_tls_files(reason)));
    }
    if let Some(panic) = &verdict.task_panic {
        troubles.push(tasks::trouble("host", id, panic));
    }

    troubles
}

/// The problem with the host's scheduled backups, if any. Each host backs up the groups that it
/// leads, so all hosts need the schedule if one has it.
fn of_backups(host: &HostReport, all: &[&HostReport]) -> Option<String> {
    let id = host.id;
    if let Some(count) = host.verdict.without_backup {
        let groups = some(count, "group")?;
        return Some(backups::lacking("host", id, &groups));
    }
    let groups = some(host.groups.leader, "group")?;
    all.iter()
        .any(|other| other.verdict.without_backup.is_some())
        .then(|| backups::unscheduled("host", id, &groups))
}

/// As `counted`, but `None` for zero.
pub(super) fn some(count: usize, noun: &str) -> Option<String> {
    (count > 0).then(|| counted(count, noun))
}

pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// For example "host 1", or "hosts 1, 4".
pub(super) fn named_hosts(ids: &[u64]) -> String {
    let noun = if ids.len() == 1 { "host" } else { "hosts" };
    let ids = Vec::from_iter(ids.iter().map(u64::to_string));
    format!("{noun} {}", ids.join(", "))
}
