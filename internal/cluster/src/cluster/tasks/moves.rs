//! Moves the replicas of the groups that this host leads to the hosts that placement has chosen.
//!
//! Each round plans the next membership change of each misplaced group, asks the receiving hosts
//! for permits, and starts the permitted changes. A running move is recorded only in the group's
//! membership, so a new leader carries on.
//!
//! A large state may take hours to move, so a move has no deadline. It is aborted if its receiver
//! is silent, is no longer wanted or runs too old a program, if a dead voter must be replaced
//! first, or if the core sees no progress.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::{join_all, sort_by_key};
use raft_core::MembershipChange;
use raft_core::host::{GroupState, Host};
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::cluster::{Holding, ReplicaView};
use raft_core::internal::program::can_run_on;
use raft_core::node::TransferTarget;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::task::{Round, SECOND, Task};
use crate::api::Problem;
use crate::api::directory::{GroupRecord, HostRecord, HostState};
use crate::cluster::current::{CurrentReplica, SLICE};
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::{ANSWER_WITHIN, LocalContext};
use crate::cluster::messages::{Answer, Claim, Grant, Question};
use crate::cluster::placement::{host, is_silent};
use crate::cluster::report::scan;
use crate::cluster::state::{Backlog, GroupEntry, Members, Phase};
use crate::cluster::step::{MoveStep, PlacementGap};

/// A move may become unblocked without any signal, so all unfinished moves are planned again at
/// this interval.
const REVIEW_EVERY: Duration = Duration::from_secs(5);
/// The number of permits that one request asks for.
const WANTED_MAX: usize = 64;

pub(super) struct Moves {
    backlog: Backlog,
    /// The host records for which the moves are planned.
    hosts: Vec<HostRecord>,
    /// When the inputs of placement (see `shares`) last changed.
    hosts_since: Instant,
    /// When all unfinished moves were last planned again.
    reviewed: Instant,
    /// The next move of each misplaced group that this host leads.
    moves: BTreeMap<u64, Move>,
    /// The membership changes that this host awaits. Each returns its group, and the reason if it has failed.
    changes: JoinSet<(u64, Option<String>)>,
    /// The groups of those changes.
    changing: BTreeSet<u64>,
    /// The groups whose move has failed or was denied a permit, with the reason. They wait until
    /// all moves are planned again.
    paused: BTreeMap<u64, String>,
    /// The hosts at which this one holds permits.
    receivers: BTreeSet<u64>,
}

struct Move {
    stage: MoveStage,
    /// The host that gets a replica. `None` if the change needs no permit.
    to: Option<u64>,
    /// The request for the permit.
    claim: Claim,
    /// Whether that host is the group's preferred leader, and so gets the leadership after the
    /// move.
    hands_over: bool,
}

#[derive(PartialEq)]
enum MoveStage {
    /// The move cannot begin, for this reason.
    Blocked(String),
    /// This change may begin once it is permitted.
    Ready(MembershipChange),
    /// A change is under way, and this one aborts or supersedes it.
    Obsolete(MembershipChange),
    Running,
}

impl Task for Moves {
    fn inbox(all: &Inboxes) -> &Inbox {
        &all.moves
    }

    async fn round(&mut self, local: &Arc<LocalContext>) -> Round {
        self.gather(local);
        let current = local.current().ok();
        let Some(current) =
            current.filter(|it| it.check_complete().is_ok() && local.view().leader().is_some())
        else {
            local.waits.lock().clear();
            return Ok(None);
        };

        if std::mem::take(&mut self.backlog.has_all) {
            scan(&current.copy, None, |id, entry| {
                self.backlog
                    .groups
                    .extend(entry.members.contains(local.id).then_some(id));
                true
            })
            .await;
        }
        let groups = Vec::from_iter(std::mem::take(&mut self.backlog.groups));
        for slice in groups.chunks(SLICE) {
            self.plan(local, &current, slice).await?;
        }

        let permitted = self.ask_for_permits(local).await;
        if !permitted.is_empty() {
            // With outdated host records, this leader would undo the moves of the previous one.
            current.refresh().await?;
            if local.roster() != self.hosts {
                return Ok(Some(Duration::ZERO));
            }

            // The members may have failed since the moves were planned.
            self.plan(local, &current, &Vec::from_iter(permitted.keys().copied()))
                .await?;
            for (group, to) in permitted {
                self.begin(local, group, to);
            }
        }

        let is_busy = !self.changes.is_empty()
            || self
                .moves
                .values()
                .any(|it| !matches!(it.stage, MoveStage::Blocked(_)));
        Ok(match is_busy {
            true => Some(SECOND / 2),
            false => (!self.moves.is_empty()).then_some(REVIEW_EVERY),
        })
    }
}

impl Moves {
    pub(super) fn new() -> Self {
        Self {
            backlog: Backlog::default(),
            hosts: Vec::new(),
            hosts_since: Instant::now(),
            reviewed: Instant::now(),
            moves: BTreeMap::new(),
            changes: JoinSet::new(),
            changing: BTreeSet::new(),
            paused: BTreeMap::new(),
            receivers: BTreeSet::new(),
        }
    }

    /// Collects the groups that must be planned again.
    fn gather(&mut self, local: &LocalContext) {
        local.inboxes.moves.drain_into(&mut self.backlog);
        let hosts = local.roster();
        if !shares(&hosts).eq(shares(&self.hosts)) {
            self.hosts_since = Instant::now();
        }
        self.backlog.has_all |= hosts != self.hosts;
        if hosts != self.hosts || self.reviewed.elapsed() >= REVIEW_EVERY {
            self.reviewed = Instant::now();
            self.paused.clear();
            self.backlog.groups.extend(self.moves.keys());
        }
        self.hosts = hosts;
        while let Some(ended) = self.changes.try_join_next() {
            let (group, failure) = match ended {
                Ok(ended) => ended,
                // Propagate the panic, so that this task restarts. Otherwise the group would stay
                // in `changing` permanently.
                Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
                Err(_) => continue, // The runtime is ending.
            };
            self.changing.remove(&group);
            self.backlog.groups.insert(group);
            self.paused.extend(failure.map(|reason| (group, reason)));
        }
    }

    /// Plans the next move of each of `groups`, and updates the reasons why moves are blocked.
    async fn plan(
        &mut self,
        local: &LocalContext,
        current: &CurrentReplica,
        groups: &[u64],
    ) -> Result<(), Problem> {
        // The record follows the group's membership, so examine a replica only if it has a planned
        // move, or if its record shows a move to make.
        let is_open = |id: &u64| {
            let state = current.copy.read();
            let entry = state
                .groups
                .get(id)
                .filter(|it| it.members.contains(local.id));
            self.moves.contains_key(id)
                || entry.is_some_and(|it| {
                    it.phase == Phase::Live
                        && PlacementGap::of(&self.hosts, &it.record(*id)).has_steps()
                })
        };
        let groups = Vec::from_iter(groups.iter().copied().filter(is_open));
        let holdings = local.holdings(&groups).await?;

        let state = current.copy.read();
        let mut waits = local.waits.lock();
        for (id, holding) in groups.into_iter().zip(holdings) {
            let former = self.moves.remove(&id);
            let planned = match (holding, state.groups.get(&id)) {
                (Holding::Replica(view), Some(entry)) => {
                    next_move(&local.host, &self.hosts, entry, &view)
                }
                _ => None,
            };
            let Some(mut planned) = planned else {
                waits.remove(&id);
                continue;
            };

            if matches!(planned.stage, MoveStage::Ready(_)) && self.changing.contains(&id) {
                planned.stage = MoveStage::Running;
            }
            if matches!(planned.stage, MoveStage::Ready(_) | MoveStage::Obsolete(_))
                && let Some(reason) = self.paused.get(&id)
            {
                planned.stage = MoveStage::Blocked(reason.clone());
            }

            if let MoveStage::Blocked(reason) = &planned.stage {
                waits.insert(id, reason.clone());
            } else if former.is_none_or(|it| it.stage != planned.stage) {
                waits.remove(&id);
            }
            self.moves.insert(id, planned);
        }

        Ok(())
    }

    /// Renews the permits of the running moves. Returns the groups whose change may begin, each with its receiver.
    async fn ask_for_permits(&mut self, local: &LocalContext) -> BTreeMap<u64, Option<u64>> {
        let is_steady = self.hosts_since.elapsed() >= local.options.placement.move_delay.0;
        let is_due = |it: &Move| match it.stage {
            MoveStage::Ready(_) => it.claim.is_repair || is_steady,
            MoveStage::Obsolete(_) => true,
            MoveStage::Blocked(_) | MoveStage::Running => false,
        };

        let mut permitted = BTreeMap::new();
        // Send an empty request once to each host that gets no further replica, which frees the
        // permits there.
        let former = std::mem::take(&mut self.receivers);
        let mut by_receiver = BTreeMap::from_iter(former.into_iter().map(|id| (id, Vec::new())));
        for (group, planned) in &self.moves {
            match planned.to {
                Some(to) if is_due(planned) || planned.stage == MoveStage::Running => {
                    self.receivers.insert(to);
                    by_receiver.entry(to).or_default().push(planned);
                }
                None if is_due(planned) && permitted.len() < WANTED_MAX => {
                    permitted.insert(*group, None);
                }
                Some(_) | None => {}
            }
        }

        let questions = Vec::from_iter(
            by_receiver
                .iter()
                .map(|(to, moves)| request(local, *to, moves)),
        );
        let answers = join_all(questions).await;

        let mut waits = local.waits.lock();
        for ((to, moves), answer) in by_receiver.into_iter().zip(answers) {
            let mut grant = match answer {
                Answer::Permits(grant) => grant,
                answer => Grant {
                    closed: Some(format!(
                        "host {to} grants no move: {}",
                        answer.into_reason()
                    )),
                    ..Grant::default()
                },
            };
            permitted.extend(grant.granted.iter().map(|group| (*group, Some(to))));

            for planned in moves {
                let group = planned.claim.group;
                let obstacle = grant.obstacles.remove(&group);
                if let Some(reason) = obstacle
                    .clone()
                    .filter(|_| planned.stage != MoveStage::Running)
                {
                    // Pause this group, so that it does not block those queued behind it.
                    self.paused.insert(group, reason);
                    self.backlog.groups.insert(group);
                }
                match obstacle.or_else(|| grant.closed.clone()) {
                    Some(reason) => waits.insert(group, reason),
                    None => waits.remove(&group),
                };
            }
        }

        permitted
    }

    /// Starts the group's planned change in the background, unless its receiver is no longer `to`.
    fn begin(&mut self, local: &Arc<LocalContext>, group: u64, to: Option<u64>) {
        let planned = self.moves.get_mut(&group).filter(|it| it.to == to);
        let Some((planned, node)) = planned.zip(local.host.node(GroupId::new(group))) else {
            return;
        };
        let (MoveStage::Ready(change) | MoveStage::Obsolete(change)) = &planned.stage else {
            return;
        };

        let change = change.clone();
        let successor = to.filter(|_| planned.hands_over).map(NodeId::new);
        planned.stage = MoveStage::Running;
        self.changing.insert(group);

        let local = Arc::clone(local);
        self.changes.spawn(async move {
            let changed = node.change_membership(change).await;
            if let Some(successor) = successor.filter(|_| changed.is_ok()) {
                // Without this transfer, a new host would lead no group. A failure is harmless: the
                // move is complete.
                let _ = node
                    .transfer_leadership(TransferTarget::Node(successor))
                    .await;
            }

            local.inboxes.moves.wake();
            (
                group,
                changed.err().map(|error| {
                    format!("the last membership change has failed, and is repeated: {error}")
                }),
            )
        });
    }
}

/// The inputs of placement: the id, zone and weight of each active host.
fn shares(hosts: &[HostRecord]) -> impl Iterator<Item = (u64, &str, u32)> {
    let active = hosts.iter().filter(|it| it.state == HostState::Active);
    active.map(|it| (it.id, it.zone.as_str(), it.weight))
}

/// Asks host `to` for permits. Repairs come first.
async fn request(local: &LocalContext, to: u64, moves: &[&Move]) -> Answer {
    let (running, mut wanted): (Vec<&Move>, _) =
        moves.iter().partition(|it| it.stage == MoveStage::Running);
    sort_by_key(&mut wanted, |it| !it.claim.is_repair);
    wanted.truncate(WANTED_MAX);

    let groups = running
        .iter()
        .chain(&wanted)
        .map(|it| it.claim.group)
        .collect();
    let sizes = local.environment.state_bytes(groups).await;
    let claim = |planned: &Move| {
        // The receiver needs space for both a whole snapshot and the files that its state machine
        // writes when it installs the snapshot.
        let files = sizes.get(&planned.claim.group).copied().unwrap_or(0);
        Claim {
            bytes: planned.claim.bytes.max(files).saturating_add(files),
            ..planned.claim.clone()
        }
    };

    let question = Question::Permits {
        running: running.into_iter().map(claim).collect(),
        wanted: wanted.into_iter().map(claim).collect(),
    };
    local.ask(to, question, ANSWER_WITHIN).await
}

/// Plans the group's next move. `None` unless this replica leads the recorded group, and that group
/// has replicas to move.
fn next_move(
    own: &Host,
    hosts: &[HostRecord],
    entry: &GroupEntry,
    view: &ReplicaView,
) -> Option<Move> {
    let membership = view.membership.as_ref()?;
    let is_recorded = entry.phase == Phase::Live
        && entry.bootstrap == view.bootstrap
        && entry.members.as_of.epoch == view.epoch.get();
    if view.state != GroupState::Leader || !is_recorded || membership.is_being_destroyed() {
        return None;
    }

    let id = view.info.id.get();
    let Members {
        voters, learners, ..
    } = Members::of(view);
    let group = GroupRecord {
        id,
        replicas: entry.replicas,
        voters,
        learners,
        ..GroupRecord::default()
    };
    let gap = PlacementGap::of(hosts, &group);
    if !gap.has_steps() {
        return None;
    }

    let mut planned = Move {
        stage: MoveStage::Running,
        to: None,
        claim: Claim {
            group: id,
            bootstrap: view.bootstrap,
            epoch: view.epoch.get(),
            bytes: view.size_bytes,
            is_repair: false,
        },
        hands_over: false,
    };

    let unreliable = Vec::from_iter(view.unreliable.iter().map(|it| it.get()));
    if membership.goal().is_some() || membership.is_joint() || !view.is_committed {
        let joining = membership.joining().first().map(|it| it.get());
        // Being outside the target does not make a receiver unwanted, because an operator may move
        // a pinned group to any host.
        let is_unwanted = |id: u64| {
            is_silent(hosts, id) || gap.surplus.contains(&id) || is_too_old(own, view, id)
        };
        let goal = membership
            .goal()
            .filter(|_| !membership.is_joint() && view.is_committed);
        let repair = goal.and_then(|goal| {
            let goal = Vec::from_iter(goal.voters.iter().map(|it| it.get()));
            let step = gap.urgent_step(hosts, &group.voters, &goal, &unreliable)?;
            (!step.add.is_some_and(|id| is_too_old(own, view, id))).then_some(step)
        });

        if goal.is_some() && joining.is_some_and(is_unwanted) {
            let abort = MembershipChange::abort().if_unchanged_since(view.membership_at);
            planned.stage = MoveStage::Obsolete(abort);
        } else if let Some(step) = repair {
            planned.stage = MoveStage::Obsolete(change_of(step, hosts, view)?);
            planned.to = step.add;
            planned.claim.is_repair = true;
        } else {
            planned.to = joining;
        }
        return Some(planned);
    }

    let step = gap
        .next_step(hosts, &group.voters, &unreliable)
        .and_then(
            |step| match step.add.filter(|id| is_too_old(own, view, *id)) {
                Some(id) => Err(format!(
                    "the program of host {id} may not know the group's commands: upgrade that host"
                )),
                None => Ok(step),
            },
        );
    let step = match step {
        Ok(step) => step,
        Err(reason) => {
            return Some(Move {
                stage: MoveStage::Blocked(reason),
                ..planned
            });
        }
    };

    planned.stage = MoveStage::Ready(change_of(step, hosts, view)?);
    planned.to = step.add;
    planned.claim.is_repair = step.is_repair;
    planned.hands_over = group.replicas.is_some() && step.add == gap.target.first().copied();
    Some(planned)
}

/// The membership change for a step. `None` if its receiver is not known.
fn change_of(step: MoveStep, hosts: &[HostRecord], view: &ReplicaView) -> Option<MembershipChange> {
    let membership = view.membership.as_ref()?;
    let mut change = MembershipChange::new().if_unchanged_since(view.membership_at);
    match step.add {
        Some(id) if membership.contains(NodeId::new(id)) => change = change.promote(id),
        Some(id) => change = change.add_voter(id, &host(hosts, id)?.address),
        None => {}
    }
    if let Some(id) = step.remove {
        change = change.remove(id);
    }

    Some(change)
}

/// Whether the program on the host `receiver` may be too old for this group's commands.
fn is_too_old(own: &Host, view: &ReplicaView, receiver: u64) -> bool {
    let receiver = NodeId::new(receiver);
    view.outdated.contains(&receiver) || !can_run_on(own, receiver, view.command_version)
}
