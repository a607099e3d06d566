//! Predicts and waits for the replica moves that follow a change of hosts or placement.
//!
//! The cluster makes those moves by itself. Placement is a pure function, so a dry run can compute
//! them here. A real run polls the directory until they are done.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::{Instant, sleep};

use super::directory::DirectoryClient;
use super::each::TELL_AFTER;
use crate::cli::bulk::{Outcome, Tally, some_of};
use crate::cli::failure::Failure;
use crate::cli::online::client::PAUSE;
use crate::cluster::{GroupRecord, HostRecord, MoveReport};
use crate::cluster::{needs_zone, target};
use crate::group_ref::Candidate;

/// The move that a group would make if the cluster had these `hosts`. `None` if it would stay.
pub(super) fn foresee(hosts: &[HostRecord], group: &GroupRecord) -> Option<MoveReport> {
    let now = BTreeSet::from_iter(group.voters.iter().copied());
    let then = BTreeSet::from_iter(target(hosts, group));
    (now != then).then(|| {
        let mut report = MoveReport::default();
        report.group = group.id;
        report.label = group.label.clone();
        report.from = now.difference(&then).copied().collect();
        report.to = then.difference(&now).copied().collect();
        report
    })
}

/// For each zone, the number of groups that would lose their quorum with it once the hosts have
/// changed from `now` to `then`. Counts only groups that currently survive the loss of any zone.
pub(super) fn newly_needed_zones<'a, 'b>(
    now: &[HostRecord],
    then: &'a [HostRecord],
    groups: impl IntoIterator<Item = &'b GroupRecord>,
) -> BTreeMap<&'a str, u64> {
    let mut counts = BTreeMap::new();
    for group in groups {
        if !needed_zones(now, &group.voters).is_empty() {
            continue;
        }
        for zone in needed_zones(then, &target(then, group)) {
            *counts.entry(zone).or_default() += 1;
        }
    }
    counts
}

fn needed_zones<'a>(hosts: &'a [HostRecord], voters: &[u64]) -> BTreeSet<&'a str> {
    let own = hosts.iter().filter(|host| voters.contains(&host.id));
    own.map(|host| host.zone.as_str())
        .filter(|zone| needs_zone(hosts, voters, voters.len(), zone))
        .collect()
}

pub(super) fn planned(next: &MoveReport) -> Outcome {
    let from = some_of(&next.from);
    let to = some_of(&next.to);
    Outcome::Planned(match (from.is_empty(), to.is_empty()) {
        (true, _) => format!("would get a replica on host {to}"),
        (_, true) => format!("would leave host {from}"),
        _ => format!("would move from host {from} to host {to}"),
    })
}

/// Waits for the moves that `wanted` selects. Gives up after `--within`, or else once all of them
/// have been blocked for a while. The cluster continues them regardless. Returns the groups that it
/// has added to `tally`.
pub(super) async fn follow(
    directory: &DirectoryClient<'_>,
    tally: &Tally,
    wanted: impl Fn(&MoveReport) -> bool,
) -> Result<BTreeSet<u64>, Failure> {
    let session = directory.session;
    let mut pending = BTreeSet::new();
    let mut counted = BTreeSet::new();
    let mut since = Instant::now();

    loop {
        let asked = Instant::now();
        let mut moves = match directory.moves().await {
            Ok(moves) => moves,
            Err(_) if since.elapsed() < session.wait_max() => {
                sleep(PAUSE).await;
                continue;
            }
            Err(failure) => return Err(failure),
        };

        // Any running move counts as progress, because the wanted ones may be queued behind it.
        let mut has_progress = moves.iter().any(|it| it.waits.is_none());
        moves.retain(&wanted);
        let left = BTreeSet::from_iter(moves.iter().map(|it| it.group));
        for arrived in pending.difference(&left) {
            tally.record(*arrived, Ok(Outcome::Done));
            has_progress = true;
        }
        if has_progress && session.within().is_none() {
            since = Instant::now();
        }

        let waited = since.elapsed();
        let gives_up = waited >= session.wait_max();
        for next in &moves {
            if !pending.contains(&next.group) {
                counted.insert(next.group);
                tally.expect(Candidate::new(next.group, &next.label));
            }
            if gives_up {
                let reason = next
                    .waits
                    .as_deref()
                    .unwrap_or("the move is still under way");
                tally.record(next.group, Err(Failure::new(reason)));
            } else if let Some(reason) = next.waits.as_ref().filter(|_| waited >= TELL_AFTER) {
                tally.waits(next.group, reason);
            }
        }

        if gives_up || left.is_empty() {
            return Ok(counted);
        }
        pending = left;
        // However many moves there are, listing them takes at most a fifth of the time.
        sleep(PAUSE.max(4 * asked.elapsed())).await;
    }
}
