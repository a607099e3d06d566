//! Destroys a group through its own log.
//!
//! A destruction must not stop halfway if its caller or the directory fails. So the group commits
//! it as one log entry. Every member then deletes its replica and reports that to the directory.

use std::time::Duration;

use raft_base::erased::join_all;
use raft_core::Node;
use raft_core::host::GroupState;
use raft_core::id::{FoundingId, GroupId};
use raft_core::internal::cluster::Holding;
use tokio::time::{Instant, sleep, timeout};

use super::errors::{no_group, rejected};
use super::local::{ANSWER_WITHIN, LocalContext};
use super::messages::{Answer, Question};
use super::placement::{is_silent, without};
use super::report::is_reachable;
use super::state::{Command, GroupChange, GroupEntry, Phase};
use crate::api::Problem;
use crate::api::directory::{GroupRecord, HostState};

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Makes one attempt, which succeeds only once the directory records the group as destroyed. Repeat
/// it after an error with the status 503.
///
/// `bootstrap` is the record's bootstrap id before the first attempt. It keeps a retry from
/// destroying a different group that has taken over the id.
pub(super) async fn destroy(
    local: &LocalContext,
    id: u64,
    bootstrap: Option<FoundingId>,
) -> Result<(), Problem> {
    let is_gone = |entry: &GroupEntry| !entry.exists() || entry.differs_from(bootstrap);

    let entry = current_entry(local, id).await?;
    if is_gone(&entry) {
        return Ok(());
    }
    if let Some(host) = entry.rivals().next().filter(|_| entry.is_named) {
        return Err(rejected(&format!(
            "nothing was done: host {host} has a different group with the id of group {id}, which would take over the name. Use \
             `raftctl discard-group {id} --host {host}` first"
        )));
    }

    let answer = ask_voters(local, id, &entry).await;

    // Only the directory tells the outcome: the answer may be lost, or may come from a host that
    // has deleted its replica without a quorum.
    let entry = current_entry(local, id).await?;
    let reason = match answer {
        _ if is_gone(&entry) => return Ok(()),
        Answer::Done if entry.phase == Phase::Creating => {
            let forget = GroupChange::Forget { label: entry.label };
            return local
                .current()?
                .update(vec![Command::Group(id, forget)])
                .await;
        }
        Answer::Done => NOT_COMMITTED.to_owned(),
        answer => answer.into_reason(),
    };
    Err(Problem::unavailable(&format!(
        "the destruction of group {id} is not confirmed: {reason}. Repeat it when the group has a quorum, or use \
         `raftctl forget-group {id}` if the group is lost"
    )))
}

/// Asks one voter after the other to destroy the group, until one succeeds. Returns the last
/// answer.
async fn ask_voters(local: &LocalContext, id: u64, entry: &GroupEntry) -> Answer {
    let hosts = local.roster();
    let group = entry.record(id);

    let mut answer = Answer::Failed("too few of its voters can be reached".to_owned());
    if entry.phase == Phase::Live && !is_reachable(&hosts, &group) {
        return answer;
    }

    for voter in without(&group.voters, &group.missing) {
        if voter == local.id {
            let answered = destroy_here(local, id).await;
            answer = answered.unwrap_or_else(|problem| Answer::Failed(problem.message));
        } else if !is_silent(&hosts, voter) {
            let within = 2 * local.quorum_within() + ANSWER_WITHIN;
            answer = local.ask(voter, Question::Destroy(id), within).await;
        }

        if matches!(answer, Answer::Done) {
            break;
        }
    }
    answer
}

/// Answers [`Question::Destroy`].
pub(super) async fn destroy_here(local: &LocalContext, id: u64) -> Result<Answer, Problem> {
    let group = GroupId::new(id);
    let is_unused = current_entry(local, id).await?.phase == Phase::Creating;
    if !is_unused {
        commit_destruction(local, group).await?;
    } else if local.host.destroyed(group).await?.is_none() {
        // No caller has been given this group, and it may never elect a leader that could commit
        // the destruction. So delete the replica directly.
        local.layer.destroy_unsaved(group).await?;
    }

    let holdings = local.holdings(&[id]).await?;
    let commands = holdings
        .iter()
        .filter_map(GroupChange::of_tombstone)
        .map(|report| Command::Group(id, report))
        .collect();
    local.current()?.update(commands).await?;
    Ok(Answer::Done)
}

/// Returns when the group has committed its destruction, and this host has deleted its replica. Needs no directory.
pub(super) async fn commit_destruction(
    local: &LocalContext,
    group: GroupId,
) -> Result<(), Problem> {
    let deadline = Instant::now() + local.quorum_within();
    let mut pause = PAUSE_MIN;

    loop {
        let holdings = local.holdings(&[group.get()]).await?;
        if holdings
            .first()
            .and_then(GroupChange::of_tombstone)
            .is_some()
        {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Problem::unavailable(&NOT_COMMITTED));
        }

        // `Host::node` hides a replica that belongs to a different group with this id, so such a
        // group is never destroyed here.
        if local.host.node(group).is_some() {
            local.layer.propose_destruction(group).await?;
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}

/// Whether this host's replica shows that the group has committed its destruction, or may do so,
/// although the record is still live.
///
/// A replica that knows a leader is not examined. It is deleted as soon as the destruction commits,
/// so a destruction that it has not heard of has not returned to its caller yet.
pub(super) async fn is_being_destroyed(
    local: &LocalContext,
    group: &GroupRecord,
) -> Result<bool, Problem> {
    let id = GroupId::new(group.id);
    let is_member = group.voters.contains(&local.id) || group.learners.contains(&local.id);
    let is_led = |node: Node| node.leadership().leader.is_some();
    if !is_member || local.host.node(id).is_some_and(is_led) {
        return Ok(false);
    }

    Ok(match local.holdings(&[group.id]).await?.pop() {
        Some(Holding::Replica(view)) if view.state == GroupState::Deleting => {
            let destroyed = local.host.destroyed(id).await?;
            destroyed.is_some_and(|it| it.is_committed)
        }
        Some(Holding::Replica(view)) => {
            // A stopped replica never learns whether its destruction entry was overwritten, so
            // ignore it.
            let counts = view.state != GroupState::Stopped && !view.is_revived;
            counts && view.membership.is_some_and(|it| it.is_being_destroyed())
        }
        Some(holding) => GroupChange::of_tombstone(&holding)
            .is_some_and(|report| ends_record(local, group.id, &report)),
        None => false,
    })
}

/// Whether the group's record is no longer live once `report`, the report of a tombstone, is
/// applied. The record stays live if an operator has brought the group back.
fn ends_record(local: &LocalContext, id: u64, report: &GroupChange) -> bool {
    local.copy().is_none_or(|copy| {
        let revised = copy.read().revised_group(id, report);
        revised.is_ok_and(|it| it.phase != Phase::Live)
    })
}

/// Waits until no reachable host resolves `name` to the destroyed group. Each host looks names up
/// in its own copy of the directory, so a client could otherwise still get that group from the next
/// host. A host that does not answer only delays the caller.
pub(super) async fn await_other_copies(local: &LocalContext, id: u64, name: &str) {
    let mut hosts = local.roster();
    hosts.retain(|it| it.id != local.id && !it.is_silent && it.state != HostState::Retired);

    let all = join_all(hosts.iter().map(|it| await_copy(local, it.id, id, name)));
    drop(timeout(ANSWER_WITHIN, all).await);
}

/// Polls `host` until it no longer resolves `name` to the group `id`, or fails to answer.
async fn await_copy(local: &LocalContext, host: u64, id: u64, name: &str) {
    let mut pause = PAUSE_MIN;

    loop {
        let question = Question::Find(name.to_owned());
        let answer = local.ask(host, question, ANSWER_WITHIN).await;
        if !matches!(answer, Answer::Found(Some(group)) if group.id == id) {
            return;
        }

        sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}

async fn current_entry(local: &LocalContext, id: u64) -> Result<GroupEntry, Problem> {
    let current = local.refreshed().await?;
    current.check_complete()?;

    let entry = current.copy.read().groups.get(&id).cloned();
    entry.ok_or_else(|| no_group(GroupId::new(id)))
}

const NOT_COMMITTED: &str = "no quorum of the group has committed its destruction in time";
