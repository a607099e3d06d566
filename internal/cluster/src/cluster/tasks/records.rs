//! The background task that keeps this host's replicas and the directory's records in agreement.
//!
//! The [*directory*](crate::cluster) is a Raft group that has a *record* of every other group: its
//! name, members and [`Phase`]. Each group's own log is the authority, so a record falls behind
//! when its group changes. A replica falls behind when its host misses a creation or a destruction.
//!
//! Each round compares the groups in the task's backlog with their records, in both directions:
//!
//! - [`news`] finds what the directory should learn, such as new members or a group without a
//!   record.
//! - [`duty`] finds what this host should do: start a replica, discard one, or leave a [`Note`] in
//!   the record, for example that its replica is missing.
//!
//! To *discard* a replica is to take it out of service and keep a copy of its data. The task does
//! so only if no caller was ever given the group, if the group has committed its destruction, or if
//! the group was *forgotten* (given up as lost) and cannot return.
//!
//! A new, rebuilt or recovered directory may lack records, so it holds a *census*, in which every
//! host reports all its groups. This task makes that report. It starts and discards no replica
//! until the census is complete.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::join_all;
use raft_core::host::GroupState;
use raft_core::id::GroupId;
use raft_core::internal::cluster::{Holding, INTERNAL_LABEL, ReplicaView};
use tokio::time::{Instant, timeout};

use super::task::{Round, SECOND, Task};
use crate::api::Problem;
use crate::cluster::creation::start_replica;
use crate::cluster::current::{CurrentReplica, SLICE};
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::LocalContext;
use crate::cluster::placement::without;
use crate::cluster::report::scan;
use crate::cluster::restore::inheritance;
use crate::cluster::state::{
    Backlog, Command, DirectoryData, GroupChange, GroupEntry, HostChange, HostEntry, Members, Note,
    Phase,
};
use crate::cluster::verdict::note_report;

/// How long to wait before acting on a difference that usually resolves by itself.
const GRACE: Duration = Duration::from_secs(5);

/// The task's state between rounds.
#[derive(Default)]
pub(super) struct Records {
    /// The groups to compare in the next round.
    backlog: Backlog,
    /// The groups with an unresolved difference, and when it was first seen. They are compared
    /// again once [`GRACE`] has passed.
    doubted: BTreeMap<u64, Instant>,
}

/// What to do after comparing a batch of replicas with their records.
#[derive(Default)]
struct Reconciliation {
    /// The changes to propose to the directory.
    commands: Vec<Command>,
    /// The groups whose replica is to be taken out of service.
    discards: Vec<u64>,
    /// The groups to bootstrap here, because the caller that was creating them seems to be gone.
    starts: Vec<u64>,
}

impl Task for Records {
    fn inbox(all: &Inboxes) -> &Inbox {
        &all.records
    }

    async fn round(&mut self, local: &Arc<LocalContext>) -> Round {
        local.inboxes.records.drain_into(&mut self.backlog);
        if local.view().leader().is_none() {
            return Ok(None);
        }

        let current = local.current()?;
        let epoch = current.epoch();
        let reported = Command::Host(local.id, HostChange::Reported { epoch });
        let must_report = || current.copy.read().is_changed_by(&reported);
        if must_report() {
            current.refresh().await?;
        }
        if current.copy.read().census_epoch != Some(epoch) {
            return Ok(None);
        }

        let reports = must_report();
        if reports {
            note_report(local).await;
            tell_former_knowledge(local, &current).await?;
        }
        if reports || self.backlog.has_all {
            self.list_all(local, &current).await?;
        }

        let due = self
            .doubted
            .iter()
            .filter(|(_, since)| since.elapsed() >= GRACE);
        self.backlog.groups.extend(due.map(|(id, _)| *id));
        while !self.backlog.groups.is_empty() {
            let slice = Vec::from_iter(self.backlog.groups.iter().copied().take(SLICE));
            self.reconcile(local, &current, &slice).await?;
            for id in &slice {
                self.backlog.groups.remove(id);
            }
        }

        if reports {
            current.update(vec![reported]).await?;
        }

        if current.check_complete().is_ok() {
            for former in local.view().superseded.clone() {
                local.host.erase(former).await?;
            }
            local
                .options
                .copies
                .drop_before(current.node.identity().group);
        }

        Ok((!self.doubted.is_empty()).then_some(SECOND))
    }
}

impl Records {
    /// Adds every group that this host has, or should have, to the backlog.
    async fn list_all(
        &mut self,
        local: &LocalContext,
        current: &CurrentReplica,
    ) -> Result<(), Problem> {
        let groups = &mut self.backlog.groups;
        let mut page = local.layer.catalog(None, SLICE).await?;
        while let Some(last) = page.last().copied() {
            groups.extend(page.iter().map(|it| it.get()));
            page = local.layer.catalog(Some(last), SLICE).await?;
        }
        scan(&current.copy, None, |id, entry| {
            if entry.members.contains(local.id) || entry.notes.contains_key(&local.id) {
                groups.insert(id);
            }
            true
        })
        .await;
        self.backlog.has_all = false;
        Ok(())
    }

    /// Compares these groups with their records, and acts on the differences.
    async fn reconcile(
        &mut self,
        local: &LocalContext,
        current: &CurrentReplica,
        groups: &[u64],
    ) -> Result<(), Problem> {
        let duties = self.compare(local, current, groups).await?;
        if duties.commands.is_empty() && duties.discards.is_empty() && duties.starts.is_empty() {
            return Ok(());
        }

        // Before acting, refresh this host's copy of the directory and compare again. The copy
        // may be far behind, for example after a disk loss.
        current.refresh().await?;
        let duties = self.compare(local, current, groups).await?;
        current.update(duties.commands).await?;

        for id in duties.discards.iter().chain(&duties.starts) {
            // If the call below fails, this schedules another comparison.
            self.doubted.insert(*id, Instant::now());
        }
        if current.check_complete().is_ok() {
            let discard = |id| timeout(SECOND, local.host.discard(GroupId::new(id)));
            join_all(
                duties
                    .starts
                    .into_iter()
                    .map(|id| start_replica(local, current, id, Duration::ZERO)),
            )
            .await;
            join_all(duties.discards.into_iter().map(discard)).await;
        }

        Ok(())
    }

    /// Decides what to do about these groups, from this host's copy of the directory.
    async fn compare(
        &mut self,
        local: &LocalContext,
        current: &CurrentReplica,
        groups: &[u64],
    ) -> Result<Reconciliation, Problem> {
        let holdings = local.holdings(groups).await?;
        let state = current.copy.read();

        let mut duties = Reconciliation::default();
        for (id, holding) in groups.iter().copied().zip(holdings) {
            let news = news(&state, &holding, local.options.default_replicas());
            duties
                .commands
                .extend(news.map(|it| Command::Group(id, it)));

            let since = self.doubted.remove(&id).unwrap_or_else(Instant::now);
            let has_lasted = since.elapsed() >= GRACE;
            if let Holding::Replica(view) = &holding
                && view.leader.is_some_and(|it| state.is_retired(it.get()))
                && state.groups.contains_key(&id)
            {
                // The group's leader is on a retired (removed) host, which has no directory until a
                // record lists it as a member again. So report in the leader's place.
                let report = GroupChange::of_member(view, local.options.default_replicas());
                duties
                    .commands
                    .extend(report.map(|it| Command::Group(id, it)));
                self.doubted.insert(id, since);
            }

            if is_forgotten_without_leader(&state, id, &holding) {
                local.forgotten.lock().insert(id);
                // Keep polling. The replica may be discarded once a host retires or a new group
                // takes the name, and neither event puts this group in the backlog.
                self.doubted.insert(id, since);
            } else {
                local.forgotten.lock().remove(&id);
            }

            let Some(duty) = duty(&state, id, local.id, &holding) else {
                continue;
            };
            self.doubted.insert(id, since);
            match duty {
                Duty::Note(Some(Note::Missing | Note::Rival))
                | Duty::Start
                | Duty::DiscardRemains
                    if !has_lasted => {}
                Duty::Note(note) => duties.commands.push(Command::Group(
                    id,
                    GroupChange::Note {
                        host: local.id,
                        note,
                    },
                )),
                Duty::Start => duties.starts.push(id),
                Duty::DiscardUnused | Duty::DiscardRemains => duties.discards.push(id),
            }
        }

        duties.commands.retain(|it| state.is_changed_by(it));
        Ok(duties)
    }
}

/// What this host can tell the directory about a group, if anything. `holding` is what the host has
/// of the group: a replica, the tombstone of a destroyed one, or nothing.
fn news(state: &DirectoryData, holding: &Holding, replicas: u8) -> Option<GroupChange> {
    let Holding::Replica(view) = holding else {
        return GroupChange::of_tombstone(holding);
    };
    if &*view.info.label == INTERNAL_LABEL
        || !view.knows_label
        || view.state == GroupState::Deleting
    {
        return None;
    }

    // A different group with the same id must not take over the name, unless an operator has
    // forgotten the recorded group.
    let record = state.groups.get(&view.info.id.get());
    if record.is_some_and(|it| it.claims_name() && it.differs_from(view.bootstrap)) {
        return None;
    }

    GroupChange::of_leader(view, replicas).or_else(|| {
        let mut entry = GroupEntry::of_replica(view, replicas);
        // An old catalog record has no bootstrap id, so a replica that failed to start may have
        // data although it shows none. Assume so only once all hosts have reported their groups,
        // because before that the guess could mark an unfinished creation as live.
        let may_have_data =
            view.state == GroupState::Stopped && !entry.is_named && state.is_complete;
        if view.bootstrap.is_none() && !may_have_data {
            entry.phase = Phase::Creating;
        }
        // A creation with explicit members is recorded only once it has succeeded.
        let is_recorded = entry.is_named || entry.phase == Phase::Live;
        (is_recorded && view.membership.is_some()).then_some(GroupChange::Seen(entry))
    })
}

/// What a host must do about a difference between a group's record and its own replica.
enum Duty {
    /// Set or clear this host's note in the record.
    Note(Option<Note>),
    /// Create this host's replica of a group that is being created.
    Start,
    /// Discard the replica: its creation was abandoned, or was given different voters.
    DiscardUnused,
    /// Discard the replica: it has missed the destruction of its group, or belongs to a forgotten
    /// group that cannot return.
    DiscardRemains,
}

/// What the host `own` must do about the difference between a group's record and its own replica,
/// if anything.
fn duty(state: &DirectoryData, id: u64, own: u64, holding: &Holding) -> Option<Duty> {
    let entry = state.groups.get(&id)?;
    let is_member = entry.members.contains(own);

    let note = match (entry.phase, holding) {
        (_, Holding::Replica(view)) if view.state == GroupState::Deleting => return None,
        (Phase::Abandoned, Holding::Replica(view)) => {
            return is_of_attempt(view, entry).then_some(Duty::DiscardUnused);
        }
        (Phase::Forgotten, Holding::Replica(view))
            if view.bootstrap.is_some() && view.bootstrap == entry.bootstrap =>
        {
            if is_left_behind(state, entry, own, view) {
                return Some(Duty::DiscardRemains);
            }
            None
        }
        // The other members learn from this note that the group cannot return.
        (Phase::Forgotten, Holding::Nothing) if entry.bootstrap.is_some() => {
            is_member.then_some(Note::Missing)
        }
        (Phase::Forgotten, Holding::Replica(view)) => {
            let was_never_live = entry.is_named && entry.bootstrap.is_none();
            return (was_never_live && is_empty(view)).then_some(Duty::DiscardRemains);
        }
        (Phase::Destroyed, Holding::Replica(view)) => {
            return has_missed_destruction(view, entry).then_some(Duty::DiscardRemains);
        }
        (Phase::Abandoned | Phase::Destroyed | Phase::Forgotten, _) => return None,
        (Phase::Creating, Holding::Replica(view)) => {
            return is_reassigned(view, entry).then_some(Duty::DiscardUnused);
        }
        (Phase::Creating, Holding::Nothing) => return is_member.then_some(Duty::Start),
        (_, Holding::Replica(view)) => entry.differs_from(view.bootstrap).then_some(Note::Rival),
        (
            _,
            Holding::Destroyed {
                at: None,
                bootstrap,
                ..
            },
        ) if !entry.differs_from(*bootstrap) => is_member.then_some(Note::DestroyedAlone),
        _ => is_member.then_some(Note::Missing),
    };

    (entry.notes.get(&own).copied() != note).then_some(Duty::Note(note))
}

fn is_forgotten_without_leader(state: &DirectoryData, id: u64, holding: &Holding) -> bool {
    let Holding::Replica(view) = holding else {
        return false;
    };
    let is_forgotten = |entry: &GroupEntry| entry.phase == Phase::Forgotten;
    view.state == GroupState::Leaderless && state.groups.get(&id).is_some_and(is_forgotten)
}

/// Whether the replica of a forgotten group should stop waiting for a leader: a new group has the
/// name, or too few voters are left for a quorum.
fn is_left_behind(state: &DirectoryData, entry: &GroupEntry, own: u64, view: &ReplicaView) -> bool {
    // An operator has brought this replica back, or has recovered it.
    let is_wanted = view.is_revived || view.epoch.get() > entry.members.as_of.epoch;
    if is_wanted || !matches!(view.state, GroupState::Leaderless | GroupState::Stopped) {
        return false;
    }

    let voters = &entry.members.voters;
    let is_gone = |id: u64| state.is_retired(id) || entry.notes.contains_key(&id);
    let left = voters.iter().filter(|id| **id == own || !is_gone(**id));
    let has_successor = entry.is_named && state.named(&entry.label).is_some();
    has_successor || left.count() <= voters.len() / 2
}

/// Whether the replica belongs to the abandoned creation in `entry`. The id is not enough: a name
/// has the same ids in every cluster, so a joining host may bring a group in use that has this id.
fn is_of_attempt(view: &ReplicaView, entry: &GroupEntry) -> bool {
    let has_same_hosts = Members::of(view).all().all(|it| entry.members.contains(it));
    *view.info.label == entry.label && (has_same_hosts || is_empty(view))
}

/// Whether the replica waits for its group's first leader, and so has no data. The *bootstrap id*
/// is a random number from a group's first election, which tells groups with the same id apart.
fn is_empty(view: &ReplicaView) -> bool {
    view.bootstrap.is_none() && view.state == GroupState::Leaderless
}

/// Whether the replica is a leaderless remainder of the destroyed group in `entry`, which no
/// operator has brought back or recovered since.
fn has_missed_destruction(view: &ReplicaView, entry: &GroupEntry) -> bool {
    let is_same_group = match view.bootstrap {
        Some(_) => view.bootstrap == entry.bootstrap,
        None => entry.is_named && *view.info.label == entry.label,
    };
    is_same_group
        && view.leader.is_none()
        && !view.is_revived
        && view.epoch.get() <= entry.members.as_of.epoch
}

/// Whether the replica is still waiting for an initial voter that the creation has since replaced.
fn is_reassigned(view: &ReplicaView, entry: &GroupEntry) -> bool {
    is_empty(view) && !without(&Members::of(view).voters, &entry.members.voters).is_empty()
}

/// During a census, tells the directory which hosts this one knows, and what its copies of earlier
/// directories contain. Those copies are the only trace of groups whose hosts are all lost.
async fn tell_former_knowledge(
    local: &LocalContext,
    current: &CurrentReplica,
) -> Result<(), Problem> {
    if current.copy.read().is_complete {
        return Ok(());
    }

    let expect = |id, host| Command::Host(id, HostChange::Expect(Box::new(host)));
    let mut commands = Vec::new();
    for (_, former) in local.options.copies.all() {
        if Arc::ptr_eq(&former, &current.copy) {
            continue;
        }
        if former.read().is_upgraded {
            // Upgrade the directory's format before adding the hosts. The upgrade needs every
            // member's version, and a dead host would become a member that never reports it. On a
            // failure the leader tries again later.
            let _ = current.update(vec![Command::Upgrade]).await;
        }

        // The reservations of restores go before the group records. Otherwise clients could resolve
        // a reserved name to its empty group.
        commands.extend(inheritance(&former.read()));
        commands.extend(
            former
                .read()
                .hosts
                .iter()
                .map(|(id, host)| expect(*id, host.clone())),
        );
        scan(&former, None, |id, entry| {
            commands.push(Command::Group(id, GroupChange::Seen(entry.clone())));
            true
        })
        .await;
    }

    let mut known = local.known_hosts();
    known.extend(local.contacts.lock().hellos.keys());
    commands.extend(known.into_iter().map(|id| expect(id, HostEntry::unknown())));

    // The other hosts report mostly the same, and `update` drops what the copy already has. Sending
    // small batches lets it drop the most.
    for slice in commands.chunks(SLICE) {
        current.update(slice.to_vec()).await?;
    }
    Ok(())
}
