//! Creates a group, so that concurrent callers on any hosts all get the same one.
//!
//! A creation reserves an id and initial voters in the directory, asks one voter to bootstrap the
//! group, and returns once the record is live. The first election needs every initial voter. If one
//! fails, a named group starts over under a new id, so the two attempts share nothing.

use std::time::Duration;

use raft_base::erased::join_all;
use raft_core::host::{GroupError, LABEL_BYTES_MAX};
use raft_core::id::GroupId;
use raft_core::internal::cluster::Holding;
use raft_core::membership::Membership;
use tokio::time::Instant;

use super::current::CurrentReplica;
use super::destruction::is_being_destroyed;
use super::eligibility::check_sole_cluster;
use super::errors::{invalid, rejected};
use super::local::{ANSWER_WITHIN, LocalContext};
use super::messages::{Answer, Question};
use super::options::check_replicas;
use super::permits::SpareCapacity;
use super::placement::{fill, is_silent};
use super::reserved::check_creation;
use super::state::{Command, DirectoryData, GroupChange, GroupEntry, Phase};
use crate::api::Problem;
use crate::api::directory::{GroupRecord, HostState, NewPlacedGroup};
use crate::group_name::is_name_of;

/// An attempt that has not elected a leader after this long is abandoned, even if all its hosts
/// seem healthy.
const ATTEMPT_LASTS: Duration = Duration::from_secs(20);
/// New groups avoid a host for this long after it has had no room.
const FULL_LASTS: Duration = Duration::from_secs(10);

/// The progress of one caller in creating a group.
pub(super) struct Creation<'a> {
    local: &'a LocalContext,
    new: NewPlacedGroup,
    replicas: u8,
    /// The reservation that this caller has last worked on.
    attempt: Option<Attempt>,
    /// The number of times that a voter was asked to bootstrap the group.
    turns: usize,
    /// The restore that is creating the group, if any. Only that restore may create a group that it
    /// has reserved.
    restore: Option<u64>,
}

/// A caller's work on one reserved id.
#[derive(Clone, Copy)]
struct Attempt {
    id: u64,
    began: Instant,
}

impl<'a> Creation<'a> {
    pub(super) fn new(local: &'a LocalContext, new: NewPlacedGroup) -> Result<Self, Problem> {
        let replicas = new.replicas.unwrap_or(local.options.default_replicas());
        check_replicas(replicas).map_err(|reason| invalid(&reason))?;
        check_label(&new.label)?;
        if new.id.is_none() && new.label.is_empty() {
            return Err(invalid(
                &"the name of a group is empty: give it a name, or an id",
            ));
        }
        Ok(Self {
            local,
            new,
            replicas,
            attempt: None,
            turns: 0,
            restore: None,
        })
    }

    pub(super) fn for_restore(mut self, restore: u64) -> Self {
        self.restore = Some(restore);
        self
    }

    /// Makes one attempt to finish the creation, continuing from the directory's record. Repeat the
    /// call after an error with the status 503.
    pub(super) async fn advance(&mut self) -> Result<GroupRecord, Problem> {
        let current = self.local.refreshed().await?;
        current.check_complete()?;

        // A rejection is not an error yet: a concurrent caller may have reserved the same group.
        let mut rejection = None;
        if self.claim(&current)?.is_none() {
            check_sole_cluster(self.local)?;
            let reservation = self.reservation(&current)?;
            rejection = current.propose(&[reservation]).await?;
            current.refresh().await?;
        }

        let Some((id, entry)) = self.claim(&current)? else {
            let reason = rejection.as_deref().unwrap_or("its creation begins again");
            return Err(unfinished(reason));
        };
        if entry.phase == Phase::Live {
            let group = entry.record(id);
            if is_being_destroyed(self.local, &group).await? {
                return Err(unfinished(&format!(
                    "group {id} is being destroyed, which needs a quorum of its voters"
                )));
            }
            return Ok(group);
        }

        self.attempt.take_if(|attempt| attempt.id != id);
        let attempt = *self.attempt.get_or_insert(Attempt {
            id,
            began: Instant::now(),
        });
        let answer = self.ask_voter(id, &entry.members.voters).await;

        // Only the directory tells whether the group is live: the voter's answer may have been lost.
        current.refresh().await?;
        if let Some((id, entry)) = self.claim(&current)?
            && entry.phase == Phase::Live
        {
            return Ok(entry.record(id));
        }

        // Abandoning a stuck attempt lets the next call reserve the name with a new id and new voters.
        let obstacle = self.obstacle(&entry.members.voters).await;
        let is_rejected = matches!(answer, Answer::Rejected(_));
        let is_overdue = attempt.began.elapsed() >= ATTEMPT_LASTS;
        if obstacle.is_some() || is_rejected || is_overdue {
            let abandon = Command::Group(id, GroupChange::Abandon);
            current.update(vec![abandon]).await?;
        }

        let reason = obstacle.unwrap_or_else(|| match answer {
            Answer::Done => "its leader has not told the directory yet".to_owned(),
            answer => answer.into_reason(),
        });
        Err(unfinished(&reason))
    }

    /// The record of the group to create, whichever caller has reserved it. `None` if there is none
    /// yet. Fails if the id or the name belongs to a different group.
    fn claim(&self, current: &CurrentReplica) -> Result<Option<(u64, GroupEntry)>, Problem> {
        let state = current.copy.read();
        check_creation(&state, &self.new, self.restore)?;

        let label = &self.new.label;
        let named = state.claims(label).next_back();
        let Some(id) = self.new.id else {
            return Ok(named.map(|(id, it)| (id, it.clone())));
        };

        if let Some((other, _)) =
            named.filter(|(other, _)| *other != id && is_name_of(GroupId::new(id), label))
        {
            return Err(rejected(&format!(
                "group {other} has the name {label:?}: use that group, or destroy it first"
            )));
        }

        match state
            .groups
            .get(&id)
            .filter(|it| it.phase != Phase::Forgotten)
        {
            None => Ok(None),
            Some(known) if known.is_id_spent() => Err(rejected(&format!(
                "group {id} was destroyed, and its id cannot be used again"
            ))),
            Some(known) if known.label != *label => Err(rejected(&format!(
                "group {id} exists with the label {:?}: use that label, or choose a new id",
                known.label
            ))),
            Some(known) => Ok(Some((id, known.clone()))),
        }
    }

    /// The command that reserves an id and initial voters for the group.
    fn reservation(&self, current: &CurrentReplica) -> Result<Command, Problem> {
        let label = &self.new.label;
        let id = self.new.id.or_else(|| current.copy.read().next_id(label));
        let id = id.ok_or_else(|| {
            rejected(&format!(
                "the name {label:?} has used all its 65,536 ids: choose a different name"
            ))
        })?;
        let mut entry = GroupEntry::new(id, label, Phase::Creating);
        entry.has_given_id = self.new.id.is_some();
        entry.replicas = Some(self.replicas);
        entry.members.voters = initial_voters(self.local, id, Vec::new(), self.replicas)?;
        Ok(Command::Group(id, GroupChange::Reserve(entry)))
    }

    /// Asks one voter to bootstrap the group. The first voter is the preferred leader, and each
    /// retry asks the next.
    async fn ask_voter(&mut self, id: u64, voters: &[u64]) -> Answer {
        let local = self.local;
        let roster = local.roster();
        let heard = voters.iter().filter(|it| !is_silent(&roster, **it));
        let voter = heard.cycle().nth(self.turns).copied();
        self.turns += 1;
        match voter {
            Some(voter) if voter == local.id => bootstrap(local, id).await,
            Some(voter) => {
                local
                    .ask(
                        voter,
                        Question::Bootstrap(id),
                        local.quorum_within() + ANSWER_WITHIN,
                    )
                    .await
            }
            None => Answer::Failed("its hosts are silent".to_owned()),
        }
    }

    /// The reason why one of the initial voters cannot take part: it is unreachable, or has no room
    /// for a replica. Records each host without room in `full_hosts`.
    async fn obstacle(&self, voters: &[u64]) -> Option<String> {
        let local = self.local;
        let roster = local.roster();
        if let Some(id) = voters.iter().find(|it| is_silent(&roster, **it)) {
            return Some(format!(
                "host {id} is silent: start it, or give it up with `raftctl hosts remove {id}`"
            ));
        }
        let ask = async |id: u64| {
            if id == local.id {
                has_room(local).await
            } else {
                local.ask(id, Question::Room, ANSWER_WITHIN).await
            }
        };
        let mut obstacle = None;
        for (id, answer) in voters
            .iter()
            .zip(join_all(voters.iter().copied().map(ask)).await)
        {
            if let Answer::Rejected(reason) = answer {
                local
                    .full_hosts
                    .lock()
                    .insert(*id, (Instant::now(), reason.clone()));
                obstacle = Some(reason);
            }
        }
        obstacle
    }
}

/// Chooses a new group's voters: `kept`, and the best hosts that can take a replica now. Fails
/// unless they make a quorum of the group's eventual size, so that its first writes are as durable
/// as later ones.
pub(super) fn initial_voters(
    local: &LocalContext,
    group: u64,
    kept: Vec<u64>,
    replicas: u8,
) -> Result<Vec<u64>, Problem> {
    let mut hosts = local.roster();
    // Leaving hosts count towards the eventual size, because existing groups keep their replicas
    // there until other hosts can take them.
    let leaving = hosts
        .iter()
        .filter(|it| it.state == HostState::Leaving && !it.is_silent)
        .count();
    hosts.retain(|it| it.state == HostState::Active);

    let needed = (hosts.len() + leaving).min(replicas.into()) / 2 + 1;
    if hosts.len() < needed {
        return Err(unfinished(&format!(
            "it needs {needed} hosts, and too many are leaving: add a host, or take one back with `raftctl hosts add ID`"
        )));
    }

    let mut full = local.full_hosts.lock();
    full.retain(|_, (since, _)| since.elapsed() < FULL_LASTS);
    hosts.retain(|it| !it.is_silent && !full.contains_key(&it.id));
    let voters = fill(&hosts, group, kept, replicas.into());
    if voters.len() >= needed {
        return Ok(voters);
    }
    let cause = full
        .values()
        .next()
        .map_or("the others are silent: start them", |(_, reason)| reason);
    Err(unfinished(&format!(
        "it needs {needed} hosts, and {} can take it, because {cause}",
        voters.len()
    )))
}

/// Answers [`Question::Room`].
pub(super) async fn has_room(local: &LocalContext) -> Answer {
    match local.host.status().await {
        Ok(status) => SpareCapacity::of(&local.host, &status)
            .closed
            .map_or(Answer::Done, Answer::Rejected),
        Err(reason) => Answer::Failed(reason.to_string()),
    }
}

/// Answers [`Question::Bootstrap`].
pub(super) async fn bootstrap(local: &LocalContext, id: u64) -> Answer {
    let done = async {
        // With an outdated copy of the directory, a host that has lost its disk could bootstrap a
        // live group a second time.
        let current = local.refreshed().await?;
        current.check_complete()?;
        match start_replica(local, &current, id, local.quorum_within()).await {
            Ok(()) => {}
            Err(error @ (GroupError::Deleted(_) | GroupError::DifferentLabel { .. })) => {
                return Ok(Answer::Rejected(error.to_string()));
            }
            Err(error) => return Err(error.into()),
        }
        if let Some(Holding::Replica(view)) = local.holdings(&[id]).await?.first()
            && let Some(report) = GroupChange::of_leader(view, local.options.default_replicas())
        {
            local
                .current()?
                .propose(&[Command::Group(id, report)])
                .await?;
        }
        Ok(Answer::Done)
    };
    done.await
        .unwrap_or_else(|problem: Problem| Answer::Failed(problem.message))
}

/// Creates this host's replica if the group is still being created. `current` must have been refreshed.
pub(super) async fn start_replica(
    local: &LocalContext,
    current: &CurrentReplica,
    id: u64,
    within: Duration,
) -> Result<(), GroupError> {
    let Some((label, voters)) = initial_members(&current.copy.read(), id) else {
        return Ok(());
    };
    let membership = Membership::of_voters(voters)
        .map_err(|error| GroupError::InvalidMembership(error.to_string()))?;
    let create = local.host.create(GroupId::new(id), membership);
    create
        .label(label)
        .if_absent()
        .within(within)
        .await
        .map(drop)
}

/// The label of a group that is being created, and its voters with their addresses.
fn initial_members(state: &DirectoryData, id: u64) -> Option<(String, Vec<(u64, String)>)> {
    let entry = state
        .groups
        .get(&id)
        .filter(|it| it.phase == Phase::Creating)?;
    let voters = entry
        .members
        .all()
        .map(|id| Some((id, state.hosts.get(&id)?.profile.address.clone())));
    Some((entry.label.clone(), voters.collect::<Option<_>>()?))
}

pub(super) fn check_label(label: &str) -> Result<(), Problem> {
    match label.len() <= LABEL_BYTES_MAX && !label.contains(char::is_control) {
        true => Ok(()),
        false => Err(invalid(&format!(
            "a group's name or label must have at most {LABEL_BYTES_MAX} bytes, and no control characters"
        ))),
    }
}

fn unfinished(reason: &str) -> Problem {
    Problem::unavailable(&format!("the group is not created yet: {reason}"))
}
