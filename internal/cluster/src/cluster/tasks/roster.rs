//! The housekeeping that only the directory's leader does.
//!
//! It keeps the directory's own membership in line with the list of hosts, ends the census (in
//! which every host reports its groups), retires hosts that no group needs, removes dead hosts, and
//! cleans up creations and destructions whose caller is gone. All timeouts count from the start of
//! its leadership. A host is *silent* while the link to it is down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::IntoTree as _;
use raft_core::MembershipChange;
use raft_core::id::{GroupId, NodeId, Term};
use raft_core::internal::cluster::{Holding, ReplicaView};
use tokio::time::{Instant, timeout};

use super::dead::DeadWatch;
use super::task::{Round, SECOND, Task};
use crate::api::directory::{GroupRecord, HostRecord, HostState};
use crate::autopilot::Autopilot;
use crate::cluster::creation::initial_voters;
use crate::cluster::current::CurrentReplica;
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::LocalContext;
use crate::cluster::placement::{is_removed, is_silent, target, without};
use crate::cluster::report::scan;
use crate::cluster::state::{
    Backlog, Command, GroupChange, GroupEntry, HostChange, Members, Phase,
};

/// A voter of the directory that is silent for this long is swapped with a learner. That moves no
/// data, because every host has a replica.
const SILENT_VOTER_LASTS: Duration = Duration::from_secs(30);
/// A creation or a destruction that no caller completes is ended after this time.
const UNFINISHED_LASTS: Duration = Duration::from_secs(25);
/// The shorter timeout for a creation with a silent voter, which cannot elect its first leader.
const BLOCKED_CREATION_LASTS: Duration = Duration::from_secs(5);
/// A leaving host is retired when no record has listed it for this long. The delay allows for the
/// report of a move that has just begun.
const RETIRE_AFTER: Duration = Duration::from_secs(2);

pub(super) struct Roster {
    autopilot: Autopilot,
    /// The directory and the term that this state belongs to. The state is reset when either
    /// changes.
    leadership: Option<(GroupId, Term)>,
    dead: DeadWatch,
    backlog: Backlog,
    /// For each silent host, when it became silent.
    silent: BTreeMap<u64, Instant>,
    /// For each leaving host that is in no group, when that was first seen.
    unused: BTreeMap<u64, Instant>,
    /// For each group that is being created, or that one member has destroyed without a quorum,
    /// when that was first seen.
    unfinished: BTreeMap<u64, Instant>,
    /// The hosts' states as last announced in events.
    told: Vec<HostRecord>,
}

impl Task for Roster {
    fn inbox(all: &Inboxes) -> &Inbox {
        &all.roster
    }

    async fn round(&mut self, local: &Arc<LocalContext>) -> Round {
        local.inboxes.roster.drain_into(&mut self.backlog);
        if local.view().leader() != Some(local.id) {
            self.backlog = Backlog::default();
            return Ok(None);
        }

        let current = local.current()?;
        let id = current.node.identity().group;
        let leadership = Some((id, current.node.watch().borrow().term));
        if self.leadership != leadership {
            current.refresh().await?;
            let register = Command::Host(local.id, HostChange::Register(local.profile()));
            current
                .update(vec![
                    register,
                    Command::BeginCensus {
                        epoch: current.epoch(),
                    },
                ])
                .await?;

            *self = Self::new(self.autopilot.clone());
            self.leadership = leadership;
            self.backlog.has_all = true;
            self.told = local.roster();
        }

        let hosts = local.roster();
        self.tell_changes(local, &hosts);
        track(
            &mut self.silent,
            hosts.iter().filter(|it| it.is_silent).map(|it| it.id),
        );

        let Some(Holding::Replica(view)) = local.holdings(&[id.get()]).await?.pop() else {
            return Ok(None);
        };
        let is_in_place = self.keep_members(local, &current, &view, &hosts).await;

        // End the census only once the directory has several voters, so that the first records do
        // not depend on one disk.
        let heard = hosts
            .iter()
            .filter(|it| it.state == HostState::Active && !it.is_silent)
            .count();
        let is_spread = view.is_committed && Members::of(&view).voters.len() >= heard.min(3);
        if is_spread {
            current.update(vec![Command::EndCensus]).await?;
        }
        current.check_complete()?;

        let mut commands = self.retirements(&current, &hosts);
        commands.extend(self.end_unfinished(local, &current, &hosts).await);
        commands.extend(self.dead.look(local, &self.autopilot, &hosts).await?);
        current.update(commands).await?;

        // The upgrade to format 2 is rejected until every member has reported its version.
        let is_upgraded = current.update(vec![Command::Upgrade]).await.is_ok();

        let is_calm = is_in_place
            && is_upgraded
            && self.silent.is_empty()
            && self.unused.is_empty()
            && self.unfinished.is_empty();
        Ok((!is_calm).then_some(SECOND))
    }
}

impl Roster {
    pub(super) fn new(autopilot: Autopilot) -> Self {
        Self {
            dead: DeadWatch::new(&autopilot),
            autopilot,
            leadership: None,
            backlog: Backlog::default(),
            silent: BTreeMap::new(),
            unused: BTreeMap::new(),
            unfinished: BTreeMap::new(),
            told: Vec::new(),
        }
    }

    fn tell_changes(&mut self, local: &LocalContext, hosts: &[HostRecord]) {
        for host in hosts {
            let news = match host.state {
                _ if self
                    .told
                    .iter()
                    .any(|it| it.id == host.id && it.state == host.state) =>
                {
                    continue;
                }
                HostState::Joining => continue,
                HostState::Active => "has joined the cluster",
                HostState::Leaving => "is leaving the cluster",
                HostState::Retired => "is retired, and may be switched off",
            };
            local
                .environment
                .tell("directory", format!("host {} {news}", host.id));
        }
        self.told = hosts.to_vec();
    }

    /// Makes at most one change to the directory's own membership. Returns `true` if none is
    /// needed.
    async fn keep_members(
        &self,
        local: &LocalContext,
        current: &CurrentReplica,
        view: &ReplicaView,
        hosts: &[HostRecord],
    ) -> bool {
        let Some(membership) = &view.membership else {
            return false;
        };
        let members = Members::of(view);
        let wanted = wanted_members(current, hosts);
        let voters = self.wanted_voters(view, hosts);

        let mut changes = Vec::new();
        if membership
            .joining()
            .iter()
            .any(|it| is_silent(hosts, it.get()))
        {
            changes.push(MembershipChange::abort());
        }
        // Add hosts one at a time, so that one with an invalid address does not block the others.
        for (id, address) in wanted.iter().filter(|(id, _)| !members.contains(**id)) {
            changes.push(MembershipChange::new().add_learner(*id, address));
        }
        changes.extend(change_of_voters(view, &voters));
        for id in members
            .all()
            .filter(|id| !wanted.contains_key(id) && is_removed(hosts, *id))
        {
            changes.push(MembershipChange::new().remove(id));
        }

        let is_in_place = changes.is_empty() && voters == members.voters;
        for change in changes {
            let change = current
                .node
                .change_membership(change.if_unchanged_since(view.membership_at));
            match timeout(local.quorum_within(), change).await {
                Ok(Err(error)) => {
                    tracing::debug!(
                        node = local.id,
                        %error,
                        "the directory's membership has not changed"
                    );
                }
                Ok(Ok(_)) | Err(_) => break,
            }
        }

        is_in_place
    }

    /// The voters that the directory should have: five, or three in a smaller cluster, placed like
    /// those of any group.
    fn wanted_voters(&self, view: &ReplicaView, hosts: &[HostRecord]) -> Vec<u64> {
        let mut voters = Members::of(view).voters;
        voters.retain(|id| {
            !hosts
                .iter()
                .any(|it| it.id == *id && it.state == HostState::Retired)
        });
        let is_candidate = |host: &&HostRecord| match self.silent.get(&host.id) {
            _ if host.state != HostState::Active => false,
            Some(since) => voters.contains(&host.id) && since.elapsed() < SILENT_VOTER_LASTS,
            None => true,
        };
        let candidates = Vec::from_iter(hosts.iter().filter(is_candidate).cloned());
        let group = GroupRecord {
            id: view.info.id.get(),
            replicas: Some(if candidates.len() >= 5 { 5 } else { 3 }),
            voters,
            ..GroupRecord::default()
        };
        let mut wanted = target(&candidates, &group);
        wanted.sort_unstable();
        wanted
    }

    fn retirements(&mut self, current: &CurrentReplica, hosts: &[HostRecord]) -> Vec<Command> {
        let leaving = hosts
            .iter()
            .filter(|it| it.state == HostState::Leaving)
            .map(|it| it.id);
        track(
            &mut self.unused,
            leaving.filter(|id| !current.copy.read().is_in_use(*id)),
        );
        let due = self
            .unused
            .iter()
            .filter(|(_, since)| since.elapsed() >= RETIRE_AFTER);
        due.map(|(id, _)| Command::Host(*id, HostChange::Retire))
            .collect()
    }

    /// The commands that end overdue creations and destructions. A creation whose id the caller has
    /// chosen cannot be abandoned, so its voters on removed, silent hosts are replaced instead.
    async fn end_unfinished(
        &mut self,
        local: &LocalContext,
        current: &CurrentReplica,
        hosts: &[HostRecord],
    ) -> Vec<Command> {
        let Backlog {
            mut groups,
            has_all,
        } = std::mem::take(&mut self.backlog);
        if has_all {
            scan(&current.copy, None, |id, entry| {
                groups.extend(is_unfinished(entry).then_some(id));
                true
            })
            .await;
        }
        groups.extend(self.unfinished.keys());

        let unfinished = |id: &u64| {
            current
                .copy
                .read()
                .groups
                .get(id)
                .filter(|it| is_unfinished(it))
                .cloned()
        };
        track(
            &mut self.unfinished,
            groups.into_iter().filter(|id| unfinished(id).is_some()),
        );

        let commands = self.unfinished.iter().filter_map(|(id, since)| {
            let entry = unfinished(id)?;
            let is_blocked = entry.phase == Phase::Creating
                && entry.members.all().any(|it| is_silent(hosts, it));
            let lasts = if is_blocked {
                BLOCKED_CREATION_LASTS
            } else {
                UNFINISHED_LASTS
            };
            if since.elapsed() < lasts {
                return None;
            }

            if entry.is_destroyed_alone() {
                return Some(Command::Group(
                    *id,
                    GroupChange::Forget { label: entry.label },
                ));
            }
            if !entry.has_given_id {
                return Some(Command::Group(*id, GroupChange::Abandon));
            }

            // A first election needs every initial voter, and each kept voter takes part in only
            // one of the old and the new attempt. So only one attempt can elect a leader.
            let mut kept = entry.members.voters.clone();
            kept.retain(|it| !is_removed(hosts, *it) || !is_silent(hosts, *it));
            if kept == entry.members.voters {
                return None;
            }
            let voters = initial_voters(local, *id, kept, entry.replicas?).ok()?;
            Some(Command::Group(*id, GroupChange::Reassign(voters)))
        });
        commands.collect()
    }
}

fn is_unfinished(entry: &GroupEntry) -> bool {
    entry.phase == Phase::Creating || entry.is_destroyed_alone()
}

/// The hosts that should have a replica of the directory, with their addresses.
fn wanted_members(current: &CurrentReplica, hosts: &[HostRecord]) -> BTreeMap<u64, String> {
    let state = current.copy.read();
    let is_wanted = |host: &&HostRecord| {
        let takes_its_address =
            |it: &HostRecord| it.address == host.address && !it.state.is_removed();
        let is_replaced = host.state.is_removed() && hosts.iter().any(takes_its_address);
        // A host that runs without a directory never registers, and could not run the replica.
        let has_stated = state
            .hosts
            .get(&host.id)
            .is_some_and(|it| it.stated.is_some());
        // A lost host never reports its version. As a member, it would block the commands of format
        // 2 that the census may need.
        let is_lost = host.is_silent
            && host.state.is_removed()
            && state
                .hosts
                .get(&host.id)
                .is_some_and(|it| !it.has_reported && !it.is_awaited);
        let holds_up_upgrade = is_lost && !state.is_upgraded;

        has_stated && host.state != HostState::Retired && !is_replaced && !holds_up_upgrade
    };
    hosts
        .iter()
        .filter(is_wanted)
        .map(|it| (it.id, it.address.clone()))
        .into_map()
}

/// The change that makes `wanted` the voters. `None` if there is nothing to change, or if the
/// change would cost fault tolerance now.
fn change_of_voters(view: &ReplicaView, wanted: &[u64]) -> Option<MembershipChange> {
    let members = Members::of(view);
    let is_reliable =
        |id: &u64| members.contains(*id) && !view.unreliable.contains(&NodeId::new(*id));
    let promoted = without(wanted, &members.voters);
    let demoted = without(&members.voters, wanted);
    let is_safe = promoted.iter().all(is_reliable)
        && (wanted.iter().all(is_reliable) || !demoted.iter().any(is_reliable));
    let change = promoted
        .into_iter()
        .fold(MembershipChange::new(), MembershipChange::promote);
    let change = demoted.into_iter().fold(change, MembershipChange::demote);
    (is_safe && wanted != members.voters).then_some(change)
}

/// Updates `since` to hold exactly `ids`, each with the time from which it has been listed without
/// a break.
fn track(since: &mut BTreeMap<u64, Instant>, ids: impl Iterator<Item = u64>) {
    *since = ids
        .map(|id| (id, since.get(&id).copied().unwrap_or_else(Instant::now)))
        .into_map();
}
