//! Builds the directory's report and its list of pending moves, for `raftctl status` and the web
//! UI.
//!
//! Both come from the local copy. Only the reasons why moves are blocked come from other hosts.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use raft_base::erased::{IntoTree as _, join_all, sort_by_key};
use raft_core::id::GroupId;
use tokio::sync::Mutex;
use tokio::task::yield_now;

use super::current::SLICE;
use super::errors::NO_QUORUM;
use super::local::LocalContext;
use super::messages::{Answer, Question, Waits};
use super::placement::{is_silent, needs_zone, without};
use super::reserved;
use super::state::{GroupEntry, LocalCopy, Members, Phase};
use super::step::PlacementGap;
use crate::api::Problem;
use crate::api::directory::{
    DirectoryReport, DirectoryState, GroupRecord, HostRecord, HostShare, HostState, MoveList,
    MoveReport, WaitReport, ZoneReport,
};

const REASONS_MAX: usize = 20;
const WAITS_WITHIN: Duration = Duration::from_secs(1);

/// Caches the totals over all records. They are recomputed only when a record or a link has
/// changed.
#[derive(Default)]
pub(super) struct ReportCache(Mutex<CachedReport>);

#[derive(Default)]
struct CachedReport {
    copy: Weak<LocalCopy>,
    revision: u64,
    report: DirectoryReport,
}

pub(super) async fn report(local: &LocalContext, sums: &ReportCache) -> DirectoryReport {
    let mut report = match local.copy() {
        Some(copy) => sums.of(&copy, local.roster()).await,
        None => DirectoryReport::default(),
    };

    let view = local.view();
    report.group = view.directory_id().map(GroupId::get);
    report.leader = view.leader();
    report.voters = view
        .directory
        .as_ref()
        .map(Members::of)
        .unwrap_or_default()
        .voters;
    (report.state, report.problem) = condition(local);
    report.restores = reserved::reports(local);

    let mut heard = report.voters.clone();
    heard.retain(|id| !is_silent(&report.hosts, *id));
    for zone in &mut report.zones {
        zone.holds_directory = without(&heard, &zone.hosts).len() <= report.voters.len() / 2;
    }

    if report.moves > 0 {
        for waits in all_waits(local, &[]).await {
            waits
                .sums
                .into_iter()
                .for_each(|it| add_wait(&mut report.waits, it));
        }
    }
    keep_most_frequent(&mut report.waits);
    report
}

/// The state of the directory, and the reason if it is not ready.
pub(super) fn condition(local: &LocalContext) -> (DirectoryState, Option<String>) {
    let view = local.view();
    match local.current() {
        Err(problem) if view.directory.is_none() => (DirectoryState::Absent, Some(problem.message)),
        Err(problem) => (DirectoryState::NoQuorum, Some(problem.message)),
        Ok(_) if view.leader().is_none() => (DirectoryState::NoQuorum, Some(NO_QUORUM.to_owned())),
        Ok(current) => match current.check_complete() {
            Err(problem) => (DirectoryState::Incomplete, Some(problem.message)),
            Ok(()) => (DirectoryState::Ready, None),
        },
    }
}

impl ReportCache {
    async fn of(&self, copy: &Arc<LocalCopy>, hosts: Vec<HostRecord>) -> DirectoryReport {
        let mut last = self.0.lock().await;
        let revision = copy.revision();
        let source = Arc::downgrade(copy);
        if !last.copy.ptr_eq(&source) || last.revision != revision || last.report.hosts != hosts {
            let mut report = without_groups(hosts);
            scan(copy, None, |id, entry| {
                count(&mut report, id, entry);
                true
            })
            .await;
            *last = CachedReport {
                copy: source,
                revision,
                report,
            };
        }
        last.report.clone()
    }
}

/// Visits the records after `after` while `visit` returns true. Releases the lock and yields
/// between batches, so that commands and other tasks can run.
pub(super) async fn scan(
    copy: &LocalCopy,
    mut after: Option<u64>,
    mut visit: impl FnMut(u64, &GroupEntry) -> bool,
) {
    loop {
        let mut visited = 0;
        for (id, entry) in copy.read().groups_after(after).take(SLICE) {
            if !visit(id, entry) {
                return;
            }
            after = Some(id);
            visited += 1;
        }
        if visited < SLICE {
            return;
        }
        yield_now().await;
    }
}

/// A report with the hosts and zones, and with all counts of groups at zero.
fn without_groups(hosts: Vec<HostRecord>) -> DirectoryReport {
    let mut report = DirectoryReport::default();
    let mut zones = BTreeMap::<&str, Vec<u64>>::new();
    for host in hosts.iter().filter(|it| it.state != HostState::Retired) {
        report.shares.push(HostShare {
            id: host.id,
            ..HostShare::default()
        });
        zones.entry(&host.zone).or_default().push(host.id);
    }
    if zones.keys().any(|name| !name.is_empty()) {
        let zones = zones.into_iter().map(|(name, hosts)| ZoneReport {
            name: name.to_owned(),
            hosts,
            ..ZoneReport::default()
        });
        report.zones = zones.collect();
    }
    DirectoryReport { hosts, ..report }
}

/// Adds one group's record to the report's totals.
fn count(report: &mut DirectoryReport, id: u64, entry: &GroupEntry) {
    match entry.phase {
        Phase::Live => {}
        Phase::Creating => return report.creating.add(id),
        Phase::Abandoned | Phase::Forgotten | Phase::Destroyed => return,
    }

    let hosts = &report.hosts;
    let group = entry.record(id);
    let gap = PlacementGap::of(hosts, &group);

    report.groups += 1;
    report.pinned += usize::from(group.replicas.is_none());
    if entry.has_conflict(id) {
        report.conflicts.add(id);
        report.rival_hosts.extend(entry.rivals());
    }

    for share in &mut report.shares {
        let stays_learner = group.learners.contains(&share.id) && !gap.surplus.contains(&share.id);
        share.replicas += usize::from(entry.members.contains(share.id));
        share.target += usize::from(gap.target.contains(&share.id) || stays_learner);
    }

    if let Some(planned) = planned_move(hosts, &group, &gap) {
        report.moves += 1;
        if let Some(reason) = planned.waits {
            add_wait(
                &mut report.waits,
                WaitReport {
                    reason,
                    groups: 1,
                    example: id,
                },
            );
        }
    }

    if !is_reachable(hosts, &group) {
        return report.unreachable.add(id);
    }

    let usable = usable_voters(hosts, &group);
    if lacks_voters(hosts, &group, &gap) {
        report.under_replicated.add(id);
    }
    for zone in &mut report.zones {
        if needs_zone(hosts, &usable, group.voters.len(), &zone.name) {
            zone.at_risk.add(id);
        }
    }
}

/// The voters that are reachable and have a replica.
fn usable_voters(hosts: &[HostRecord], group: &GroupRecord) -> Vec<u64> {
    let mut usable = without(&group.voters, &group.missing);
    usable.retain(|id| !is_silent(hosts, *id));
    usable
}

/// Whether the group has fewer working voters than its current or its target size.
pub(super) fn lacks_voters(hosts: &[HostRecord], group: &GroupRecord, gap: &PlacementGap) -> bool {
    usable_voters(hosts, group).len() < group.voters.len().max(gap.target.len())
}

/// Whether a quorum of the group's voters is reachable and has a replica.
pub fn is_reachable(hosts: &[HostRecord], group: &GroupRecord) -> bool {
    usable_voters(hosts, group).len() > group.voters.len() / 2
}

/// The group's pending moves, or `None` if it has none. The group's leader normally reports why
/// moves are blocked, so the reason is set only if the group has no quorum or no membership change
/// to make.
fn planned_move(
    hosts: &[HostRecord],
    group: &GroupRecord,
    gap: &PlacementGap,
) -> Option<MoveReport> {
    if !gap.has_steps() && gap.stranded.is_empty() {
        return None;
    }
    let waits = match is_reachable(hosts, group) {
        true => gap.obstacle(hosts).filter(|_| !gap.has_steps()),
        false => Some("the group has no quorum: start its hosts, recover it, or give it up with `raftctl forget-group --unreachable`".to_owned()),
    };
    let from = gap.outgoing.iter().chain(&gap.surplus).chain(&gap.stranded);
    Some(MoveReport {
        group: group.id,
        label: group.label.clone(),
        from: from.copied().collect(),
        to: gap.incoming.clone(),
        waits,
    })
}

pub(super) async fn moves(
    local: &LocalContext,
    after: Option<u64>,
    limit: usize,
) -> Result<MoveList, Problem> {
    let copy = local.current()?.copy;
    let hosts = local.roster();

    let mut list = MoveList::default();
    scan(&copy, after, |id, entry| {
        if entry.phase == Phase::Live {
            let group = entry.record(id);
            list.moves.extend(planned_move(
                &hosts,
                &group,
                &PlacementGap::of(&hosts, &group),
            ));
        }
        list.next = (list.moves.len() == limit).then_some(id);
        list.next.is_none()
    })
    .await;
    if list.moves.is_empty() {
        return Ok(list);
    }

    let groups = Vec::from_iter(list.moves.iter().map(|it| it.group));
    let waits = all_waits(local, &groups).await;
    let mut reasons = waits.into_iter().flat_map(|it| it.of_groups).into_map();
    let (_, problem) = condition(local);
    for planned in list.moves.iter_mut().filter(|it| it.waits.is_none()) {
        planned.waits = problem.clone().or(reasons.remove(&planned.group));
    }

    Ok(list)
}

/// Asks every reachable host, including this one, why its moves are blocked.
async fn all_waits(local: &LocalContext, groups: &[u64]) -> Vec<Waits> {
    let mut others = local.roster();
    others.retain(|it| it.id != local.id && !it.is_silent && it.state != HostState::Retired);
    let ask = |host: HostRecord| local.ask(host.id, Question::Waits(groups.to_vec()), WAITS_WITHIN);
    let mut all = vec![own_waits(local, groups)];
    for answer in join_all(others.into_iter().map(ask)).await {
        if let Answer::Waits(waits) = answer {
            all.push(waits);
        }
    }
    all
}

/// Answers [`Question::Waits`].
pub(super) fn own_waits(local: &LocalContext, groups: &[u64]) -> Waits {
    let waits = local.waits.lock();
    let mut by_reason = BTreeMap::new();
    for (group, reason) in waits.iter() {
        let first = || WaitReport {
            reason: reason.clone(),
            groups: 0,
            example: *group,
        };
        by_reason.entry(reason).or_insert_with(first).groups += 1;
    }
    let mut sums = by_reason.into_values().collect();
    keep_most_frequent(&mut sums);
    let of_groups = groups
        .iter()
        .filter_map(|id| Some((*id, waits.get(id)?.clone())));
    Waits {
        sums,
        of_groups: of_groups.into_map(),
    }
}

fn add_wait(waits: &mut Vec<WaitReport>, new: WaitReport) {
    match waits.iter_mut().find(|it| it.reason == new.reason) {
        Some(known) => known.groups += new.groups,
        None => waits.push(new),
    }
}

fn keep_most_frequent(waits: &mut Vec<WaitReport>) {
    sort_by_key(waits, |it| Reverse(it.groups));
    waits.truncate(REASONS_MAX);
}
