//! Handles the requests that other hosts send to this host's directory layer. `messages` defines
//! them.
//!
//! This file dispatches each request to the module that owns its topic, and itself handles
//! greetings, join requests and permits for moves.

use raft_base::erased::boxed;
use raft_core::internal::cluster::Holding;

use super::creation::{bootstrap, has_room};
use super::current::SLICE;
use super::destruction::destroy_here;
use super::last_backup::back_up_here;
use super::local::LocalContext;
use super::messages::{Answer, Claim, Hello, Question, Request};
use super::permits::SpareCapacity;
use super::readmission::readmit;
use super::report::own_waits;
use super::restore;
use super::state::{Command, HostChange, Profile};
use crate::api::Problem;
use crate::api::directory::HostState;
use crate::autopilot::dead_hosts::HostObservation;

pub(super) async fn answer(local: &LocalContext, request: Request) -> Answer {
    // A different host, or one of a different cluster, may now listen at the URL that the sender
    // used.
    let is_meant = request.cluster == local.host.identity().cluster.to_string()
        && request.to.is_none_or(|id| id == local.id);
    if !is_meant {
        return Answer::Failed(format!(
            "a request for a different host or cluster has reached host {}: check the URLs",
            local.id
        ));
    }
    let answered = match request.question {
        Question::Hello(hello) => Ok(greet(local, &hello)),
        Question::Join(profile) => admit(local, request.from, profile).await,
        Question::Rejoin(profile) => admit_if_listed(local, request.from, profile).await,
        Question::Bootstrap(group) => Ok(bootstrap(local, group).await),
        Question::Destroy(group) => destroy_here(local, group).await,
        Question::BackUp(group) => Ok(back_up_here(local, group).await),
        Question::Find(name) => Ok(Answer::Found(local.find_in_copies(&name))),
        Question::Room => Ok(has_room(local).await),
        Question::Permits { running, wanted } => {
            permit(local, request.from, &running, wanted).await
        }
        Question::Waits(groups) => Ok(Answer::Waits(own_waits(local, &groups))),
        Question::Observation => observe(local).await.map(Answer::Observation),
        Question::Restore(question) => restore::answer(local, question).await,
        Question::Readmit(votes) => readmit(local, request.from, &votes).await,
        Question::Rebalance => Ok(rebalance(local)),
    };
    answered.unwrap_or_else(|problem| Answer::Failed(problem.message))
}

/// Stores the sender's greeting, and answers with this host's own.
fn greet(local: &LocalContext, hello: &Hello) -> Answer {
    let own = local.hello();
    if local.contacts.lock().hear(&own, hello) {
        local.inboxes.formation.wake();
    }
    Answer::Hello(own)
}

/// Answers `Question::Join`: registers `host` in the directory, unless the directory rejects it.
async fn admit(local: &LocalContext, host: u64, profile: Profile) -> Result<Answer, Problem> {
    let current = local.refreshed().await?;
    let change = HostChange::Register(profile);
    if let Err(reason) = current.copy.read().revised_host(host, &change) {
        return Ok(Answer::Rejected(reason));
    }
    // A connected member updates its record itself. A join request with its id may come from a
    // duplicate process, so leave the record unchanged.
    let is_member = current
        .copy
        .read()
        .hosts
        .get(&host)
        .is_some_and(|it| it.stated.is_some());
    if !is_member || !local.view().hears(host) {
        current.update(vec![Command::Host(host, change)]).await?;
    }
    Ok(Answer::Done)
}

/// Admits a host whose disk belongs to a different cluster, but only if this directory expects that
/// very host. Its id alone is no proof, because the other cluster may use the same node ids.
async fn admit_if_listed(
    local: &LocalContext,
    host: u64,
    profile: Profile,
) -> Result<Answer, Problem> {
    let record = local.roster().into_iter().find(|it| it.id == host);
    let has_address = record
        .as_ref()
        .is_some_and(|it| it.address == profile.address);

    // Once the directory knows all groups, a joining host is one that an operator has added. Before
    // that, during the census, any id that some host has heard of is listed as joining, so check
    // the configured address.
    let is_expected = if local.current()?.check_complete().is_ok() {
        record.is_some_and(|it| it.state == HostState::Joining)
    } else {
        local.options.peers.get(&host) == Some(&profile.address)
    };

    if !has_address && !is_expected {
        return Ok(Answer::Failed(format!(
            "host {host} is of a different cluster"
        )));
    }
    admit(local, host, profile).await
}

/// Starts the leadership transfers in the background, because they may outlast the sender's
/// timeout.
fn rebalance(local: &LocalContext) -> Answer {
    let host = local.host.clone();
    tokio::spawn(boxed(async move { drop(host.rebalance().await) }));
    Answer::Done
}

pub(super) async fn observe(local: &LocalContext) -> Result<HostObservation, Problem> {
    let status = local.host.status().await?;
    Ok(HostObservation {
        id: local.id,
        links: local.view().links.clone(),
        disk_is_full: status.disk_is_full,
        disk_is_stalled: status.disk_is_stalled,
    })
}

/// Answers `Question::Permits`: renews the permits for the `running` moves of the host `leader` to
/// this host, and grants as many `wanted` ones as fit. Also reports each move that this host
/// blocks.
async fn permit(
    local: &LocalContext,
    leader: u64,
    running: &[Claim],
    mut wanted: Vec<Claim>,
) -> Result<Answer, Problem> {
    let id = local.id;
    let status = local.host.status().await?;
    let mut room = SpareCapacity::of(&local.host, &status);
    if !local.current()?.copy.read().is_active(id) {
        room.closed = Some(format!("host {id} is not active"));
    }

    wanted.truncate(SLICE);
    let claims = Vec::from_iter(running.iter().take(SLICE).chain(&wanted));
    let groups = Vec::from_iter(claims.iter().map(|it| it.group));

    let mut obstacles = Vec::new();
    for (claim, holding) in claims.into_iter().zip(local.holdings(&groups).await?) {
        let is_running = running.iter().any(|it| it.group == claim.group);
        let reason = match (holding, &status.health.declined) {
            (Holding::Replica(own), _)
                if own.bootstrap.is_some()
                    && (own.bootstrap != claim.bootstrap || own.epoch.get() != claim.epoch) =>
            {
                format!(
                    "host {id} has a replica from before a recovery, or of a different group: use `raftctl discard-group` there"
                )
            }
            (Holding::Nothing, Some((_, reason))) if is_running => {
                format!("host {id} declines the replica: {reason}")
            }
            _ => continue,
        };
        obstacles.push((claim.group, reason));
    }

    wanted.retain(|claim| obstacles.iter().all(|(group, _)| *group != claim.group));
    let mut grant = local.permits.lock().grant(leader, running, &wanted, &room);
    grant.obstacles.extend(obstacles);
    Ok(Answer::Permits(grant))
}
