//! Safety checks that reject a request if it would cost a group its quorum, or the last copy of its
//! data.
//!
//! No single node knows enough for that, so each check surveys the group's other nodes. The
//! parameter `accept_loss` skips it.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use raft_core::host::{GroupError, ReplicaCopy};
use raft_core::id::{GroupId, LogIndex};

use crate::api::{ChangeRequest, NodeReport, NodeView, Problem};
use crate::erased::join_all;
use crate::health::{ClusterReport, Verdict};
use crate::http::Retry;
use crate::server::host_state::HostAdminState;
use crate::server::replica::ReplicaApi;
use crate::server::reservations::Reservation;
use crate::server::survey::{ANSWER_WITHIN, own_view, survey};
use crate::server::urls::Location;

/// How long to retry a check. A replica that has just stopped may have led, and its successor must
/// be elected and hear from its followers.
const SETTLES_WITHIN: Duration = Duration::from_secs(3);

/// Fails unless the group can do without this host's replica, whether or not that runs. Keep
/// `reservation` until the replica has stopped.
pub(super) async fn check_discard(
    api: &HostAdminState,
    group: GroupId,
    reservation: &mut Reservation<'_>,
) -> Result<(), Problem> {
    let summary = api
        .host
        .group(group)
        .await?
        .ok_or(GroupError::Unknown(group))?;
    if summary
        .membership
        .is_some_and(|it| it.voters().iter().eq([&api.id]))
    {
        return Err(rejected(&format!(
            "this host is the only voter of group {group}, so no leader could repair the replica. To delete the group with its \
             data, destroy it"
        )));
    }

    let own = api.id.get();
    let retry = Retry::within(SETTLES_WITHIN);
    loop {
        let reason = match reservation.survey(survey_of_group(api, group)).await {
            Ok(cluster) => {
                let verdict = cluster.can_stop(own);
                if verdict.safe || is_failed_creation(&cluster, own) {
                    return Ok(());
                }
                reservation.release();
                format!(
                    "group {group} may need the data or the vote of its replica on host {own}: {}. Repair the other members first",
                    verdict.reason
                )
            }
            Err(conflict) => conflict,
        };
        if !retry.pause().await {
            return Err(rejected(&reason));
        }
    }
}

/// Whether a quorum of the cluster directory confirms that this host's replica is not of the recorded group.
pub(super) async fn is_confirmed_rival(
    api: &HostAdminState,
    group: GroupId,
) -> Result<bool, Problem> {
    let Some(directory) = &api.directory else {
        return Ok(false);
    };

    let ids = [group.get()];
    if directory.own_rivals(&ids).await?.is_empty() {
        return Ok(false);
    }
    directory.refresh().await?;
    Ok(!directory.own_rivals(&ids).await?.is_empty())
}

/// Whether the group never got past its creation: this replica runs, and no replica has more than
/// the initial membership.
fn is_failed_creation(cluster: &ClusterReport, own: u64) -> bool {
    let reports = || cluster.nodes.iter().filter_map(|it| it.report.as_ref());
    let is_empty = |it: &NodeReport| it.last <= LogIndex::FIRST.get() && it.rebuilding.is_none();
    reports().any(|it| it.id == own) && reports().all(is_empty)
}

/// Fails unless a quorum of the group is running and has committed at least as much as the copy
/// has.
pub(super) async fn check_drop(api: &HostAdminState, copy: &ReplicaCopy) -> Result<(), Problem> {
    let cluster = survey_of_group(api, copy.group).await;
    let reason = match Verdict::of(&cluster.nodes) {
        None => "no leader of the group answers",
        Some(verdict) if verdict.tolerance(&[]).is_none() => {
            "its reliable voters do not form a quorum"
        }
        Some(verdict) if verdict.leader.committed < copy.last.index.get() => {
            "the group has fewer entries than the copy"
        }
        Some(_) => return Ok(()),
    };
    Err(rejected(&format!(
        "copy {} may have the last data of group {}: {reason}",
        copy.number, copy.group
    )))
}

/// Fails if the group would stop committing or serving without the voters that leave. The leader
/// cannot check that alone, because it does not know the state of the others' disks and migrations.
/// Keep `reservation` until the change has begun.
pub(super) async fn check_removal(
    api: &ReplicaApi,
    change: &ChangeRequest,
    reservation: &mut Reservation<'_>,
) -> Result<(), Problem> {
    let leaving = [change.remove.as_slice(), &change.demote].concat();
    // A new voter has caught up before any other one leaves.
    if leaving.is_empty() || !change.add.is_empty() || !change.promote.is_empty() {
        return Ok(());
    }

    let retry = Retry::within(SETTLES_WITHIN);
    let cluster = loop {
        match reservation.survey(survey(api)).await {
            Ok(cluster) => break cluster,
            Err(_) if retry.pause().await => {}
            Err(conflict) => return Err(rejected(&conflict)),
        }
    };

    let Some(verdict) = Verdict::of(&cluster.nodes) else {
        return Ok(());
    };
    if let Some(harm) = harm_of_removal(&verdict, &leaving) {
        return Err(rejected(&harm));
    }

    // This error does not suggest `accept_loss`, because the leader would still keep the voter.
    match loss_of_service(&verdict, &leaving) {
        Some(text) => Err(Problem::new(StatusCode::CONFLICT, "refused", &text)),
        None => Ok(()),
    }
}

/// The error if only the leaving voters can serve clients. It ignores voters that are merely
/// catching up, because the leader waits for those.
fn loss_of_service(verdict: &Verdict<'_>, leaving: &[u64]) -> Option<String> {
    let voters = verdict.leader.voter_sets.concat();
    let (go, stay): (Vec<u64>, Vec<u64>) = voters.iter().partition(|id| leaving.contains(id));
    let serves = |id: &u64| verdict.evidence(*id).can_serve();

    let last = go.into_iter().find(serves)?;
    let stops = !stay.iter().any(serves) && stay.iter().any(|id| verdict.only_votes(*id));
    stops.then(|| {
        format!(
            "nothing was done: without node {last}, no voter could serve clients{}. Upgrade or fix one of those first",
            verdict.other_faults(last)
        )
    })
}

fn harm_of_removal(verdict: &Verdict<'_>, leaving: &[u64]) -> Option<String> {
    // The leader rejects a membership without voters, with a better explanation.
    let any_stays = verdict
        .leader
        .voter_sets
        .concat()
        .iter()
        .any(|id| !leaving.contains(id));
    let stops = any_stays && verdict.commits(&[]) && !verdict.commits(leaving);
    let faults = verdict.other_faults(*leaving.first()?);
    stops.then(|| {
        format!("the remaining voters do not form a quorum{faults}. Fix or remove those first")
    })
}

/// Surveys the group by asking every known node, because a stopped or outdated replica does not
/// know the members.
async fn survey_of_group(api: &HostAdminState, group: GroupId) -> ClusterReport {
    let mut others = api.urls.nodes();
    others.retain(|id| *id != api.id.get());
    let answers = join_all(others.iter().map(|id| view_of(api, group, *id))).await;

    let mut views: Vec<NodeView> = others
        .into_iter()
        .zip(answers)
        .map(|(id, answer)| answer.unwrap_or_else(|| silent_view(api, group, id)))
        .collect();
    let own = match api.replica(group).await {
        Ok(replica) => own_view(&replica).await,
        Err(_) => silent_view(api, group, api.id.get()),
    };
    views.push(own.clone());

    let mut cluster = ClusterReport::new(views);
    // The report leaves out a stopped node that is not a member.
    if cluster.nodes.iter().all(|it| it.id != own.id) {
        cluster.nodes.push(own);
    }
    cluster
}

async fn view_of(api: &HostAdminState, group: GroupId, id: u64) -> Option<NodeView> {
    let node = Location::from(api.urls.url_of_group(id, group.get())?);
    let asked = api.ask::<NodeView>(&node, (Method::GET, "/node"), &(), ANSWER_WITHIN);
    // A lone node answers for its own group, and a different program may have taken over the URL.
    let is_expected = |it: &NodeReport| {
        it.id == id && it.group == group.get() && it.cluster == api.cluster.to_string()
    };
    asked
        .await
        .ok()
        .filter(|view| view.report.as_ref().is_some_and(is_expected))
        .filter(|view| !api.is_rival(group, view.bootstrap_id.as_deref()))
}

fn silent_view(api: &HostAdminState, group: GroupId, id: u64) -> NodeView {
    NodeView {
        id,
        url: api.urls.url_of_group(id, group.get()),
        group: api.urls.is_host(id, group.get()).then_some(group.get()),
        ..NodeView::default()
    }
}

fn rejected(reason: &str) -> Problem {
    let text = format!(
        "nothing was done: {reason}. To go on anyway, add --accept-loss, or accept_loss=true to the request's query"
    );
    Problem::new(StatusCode::CONFLICT, "refused", &text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views_without_third};

    #[test]
    fn a_removal_is_harmful_if_the_quorum_would_then_need_a_full_disk() {
        let mut full = follower(2);
        full.disk_is_full = true;
        let nodes = views_without_third(&[leader([0, 0]), full]);
        let verdict = Verdict::of(&nodes).unwrap();
        let harm = harm_of_removal(&verdict, &[3]).unwrap();
        assert!(harm.contains("node 2 has a nearly full disk"), "{harm}");
        assert_eq!(harm_of_removal(&verdict, &[2]), None);
        assert_eq!(harm_of_removal(&verdict, &[2, 3]), None);
    }

    #[test]
    fn the_last_voter_that_can_serve_is_not_removed() {
        let loss = |states: [&str; 2], leaving: &[u64]| {
            let mut leads = leader([0, 0]);
            for (member, state) in leads.members[1..].iter_mut().zip(states) {
                member.progress.as_mut().unwrap().state = state.into();
            }
            loss_of_service(&Verdict::new(&leads, &[]), leaving)
        };

        let text = loss(["outdated", "diverged"], &[1]).unwrap();
        assert!(text.contains("node 2 waits for an upgrade"), "{text}");
        assert!(loss(["outdated", "replicate"], &[1, 3]).is_some());
        assert_eq!(loss(["outdated", "replicate"], &[1]), None);
        assert_eq!(loss(["outdated", "outdated"], &[2]), None);
        assert_eq!(loss(["applying", "applying"], &[1]), None);
    }
}
