//! The problems in the verdict of a host, each with its remedy.

use std::collections::BTreeMap;

use raft_core::host::Finding;

use super::advice::{SLOW_DISK_MILLIS, days_of_old_certificate, rejected_tls_files};
use super::engines::of_engines;
use crate::api::{HostReport, HostVerdict, name};

/// The problems of one host that answers. `all` has the reports of all that do.
pub(super) fn troubles_of(host: &HostReport, all: &[&HostReport]) -> Vec<String> {
    let id = host.id;
    let of_older_release = HostVerdict::default();
    let verdict = host.verdict.as_ref().unwrap_or(&of_older_release);
    let mut troubles = of_replicas(host, verdict, all);
    troubles.extend(of_findings(id, verdict, awaits_leaders(host, all)));
    troubles.extend(as_member(id, all));
    troubles.extend(of_machine(host, verdict));
    troubles.extend(of_backups(host, all));
    // A host that does not answer has its own line.
    let down = host.peers.iter().filter(|peer| peer.link == "down");
    let cut = down.filter(|peer| all.iter().any(|it| it.id == peer.id));
    troubles.extend(cut.map(|peer| {
        format!(
            "the link from host {id} to host {} is down: check the network, and the address {}",
            peer.id, peer.address
        )
    }));
    if let Some(reason) = verdict.unready.as_ref().filter(|_| troubles.is_empty()) {
        troubles.push(format!("host {id} is not ready: {reason}"));
    }
    troubles.extend(of_engines(host, all));
    troubles
}

/// The number of the host's replicas whose group may have no leader.
pub(super) fn without_leader(host: &HostReport, all: &[&HostReport]) -> usize {
    match awaits_leaders(host, all) {
        true => 0,
        false => host.groups.leaderless,
    }
}

/// Whether the host's replicas that know no leader are empty ones, for each of which a leader elsewhere waits. A replica
/// that a leader has just created is in this state until the leader's first message arrives.
fn awaits_leaders(host: &HostReport, all: &[&HostReport]) -> bool {
    let Some(verdict) = &host.verdict else {
        return false;
    };
    let faults = faults_of(host.id, all);
    let with_fault = |fault| faults.get(fault).copied().unwrap_or(0);
    let unrepaired = verdict.count(Finding::Unrepaired);
    let catching_up = verdict.count(Finding::CatchingUp);
    // A leader's report may be a moment newer than the host's.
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

fn of_replicas(host: &HostReport, verdict: &HostVerdict, all: &[&HostReport]) -> Vec<String> {
    let id = host.id;
    let groups = &host.groups;
    // This count is all that an older release tells about the members.
    let behind = some(groups.behind, "group").filter(|_| host.verdict.is_none());
    let each = [
        given_up(id, verdict),
        some(without_leader(host, all), "replica").map(|it| {
            format!("host {id} has {it} without a leader: see `groups --state leaderless`")
        }),
        some(groups.stopped, "stopped replica").map(|it| {
            format!("host {id} has {it}: see `groups --state stopped`, and `restart-group`")
        }),
        some(groups.starting, "replica").map(|it| {
            format!("host {id} is starting {it}: if that lasts, check its disk, and see `groups --state starting`")
        }),
        missing(id, verdict, all),
        behind.map(|it| {
            format!("host {id} leads {it} with a member that is behind: see `groups --behind`")
        }),
    ];
    each.into_iter().flatten().collect()
}

/// The copies that may end an outage without a loss.
pub(super) fn last_copies(host: &HostReport) -> Option<String> {
    let id = host.id;
    let groups = Vec::from_iter(
        host.verdict
            .as_ref()?
            .copy_groups
            .iter()
            .map(u64::to_string),
    );
    (!groups.is_empty()).then(|| {
        format!(
            "host {id} has set aside replicas that may have the last data of their groups ({}): before you recover, restore or \
             forget one, see `copies`, and use `bring-back ID --host {id}`",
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
    Some(format!(
        "host {id} has {replicas} that a recovery has given up, whose state is not the group's: keep clients away, and use \
         `discard-group ID --host {id}` for these groups: {}",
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
            "A repair needs a quorum: if `copies --host {id}` lists a group that has no leader, use `bring-back`"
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
                format!("leads {groups} in which no quorum can store a write: fix the voters")
            }
            Finding::Changing => {
                format!("leads {groups} with a membership change in progress: wait for it")
            }
            Finding::CatchingUp => format!(
                "still gets its data or its vote in {groups}: wait for that before you stop another host"
            ),
            Finding::OldDisk => format!(
                "has no vote in {groups}, because a different disk has it: `remove` and `add` it with `--group ID`"
            ),
            Finding::Unrepaired if awaits_leaders => format!(
                "is about to be repaired in {groups}: wait for that before you stop another host"
            ),
            Finding::Unrepaired => format!(
                "lacks its data or its vote in {groups} without a leader: start the other voters. If they have lost their \
                 data too, use `recover DIRECTORY --group ID`"
            ),
            Finding::QuorumLost => format!(
                "finds too few voters with a running replica in {groups}: restart stopped replicas, or bring back the old \
                 disks or the `copies`. If they are permanently lost, stop this host, and use `recover DIRECTORY --group ID`"
            ),
            Finding::SlowMachine => format!(
                "has a slow state machine in {groups}: look for slow commands and CPU contention"
            ),
            Finding::Conflict => format!(
                "has {groups} whose id a member uses for a different group, as on the disk of an earlier cluster: keep \
                 clients away, and use `discard-group` on the wrong replicas"
            ),
            Finding::UnloadableSnapshot => format!(
                "cannot load its own snapshots in {groups}, so logs grow and backups fail: fix the state's serialization"
            ),
            // The summary, the members' faults and the replicas' states tell these.
            _ => return None,
        };

        Some(format!("host {id} {text}. See `groups --finding {}`", name(finding)))
    })
}

/// For each fault, the number of groups whose leader finds it in this member.
pub(super) fn faults_of<'a>(member: u64, all: &[&'a HostReport]) -> BTreeMap<&'a str, usize> {
    let faults = all
        .iter()
        .flat_map(|it| &it.verdict)
        .flat_map(|it| &it.faults);
    let mut sums = BTreeMap::<&str, usize>::new();
    for count in faults.filter(|it| it.member == member) {
        let sum = sums.entry(&count.fault).or_default();
        *sum = sum.saturating_add(count.groups);
    }
    sums
}

/// The faults that the leaders of its groups find in a host.
pub(super) fn as_member(id: u64, all: &[&HostReport]) -> Vec<String> {
    let each = faults_of(id, all).into_iter().map(|(fault, groups)| {
        let filter = match fault {
            "silent" | "probing" => "--behind",
            _ => "--finding degraded",
        };
        let groups = counted(groups, "group");
        format!("{groups} cannot rely on host {id} ({fault}): see `groups {filter} --member {id}`")
    });
    each.collect()
}

fn of_machine(host: &HostReport, verdict: &HostVerdict) -> Vec<String> {
    let id = host.id;
    let waits = verdict.disk_waits;
    let mut troubles = Vec::new();

    if let Some(file) = &verdict.unnamed_loss {
        troubles.push(format!(
            "host {id} may have lost whole groups to corruption: check that none is missing, restore missing ones from \
             backups, and then delete {file}"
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

    troubles
}

/// Each host backs up the groups that it leads, so all need the schedule if one has it.
fn of_backups(host: &HostReport, all: &[&HostReport]) -> Option<String> {
    let id = host.id;
    if let Some(count) = host.verdict.as_ref()?.without_backup {
        let groups = some(count, "group")?;
        return Some(format!(
            "host {id} leads {groups} without a recent backup: read the reason in the host's log"
        ));
    }
    let groups = some(host.groups.leader, "group")?;
    let mut verdicts = all.iter().flat_map(|it| &it.verdict);
    verdicts.any(|it| it.without_backup.is_some()).then(|| format!(
        "host {id} leads {groups} without scheduled backups: give it the `[backup]` section that other hosts have"
    ))
}

fn some(count: usize, noun: &str) -> Option<String> {
    (count > 0).then(|| counted(count, noun))
}

pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
