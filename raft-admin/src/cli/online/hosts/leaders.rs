//! Moves leaderships between hosts, and tells whether a host is safe to stop.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::fleet::{Fleet, some_of};
use crate::api::{Drained, GroupReport, HostReport, Rebalanced};
use crate::cli::failure::Failure;
use crate::cli::online::client::{PAUSE, Session};
use crate::cli::terminal::{complain, progress, show_text};

pub(crate) async fn drain(session: &Session<'_>, id: u64) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let (host, url) = fleet.host(id)?;
    let bar = progress("leaderships transferred", host.groups.leader as u64);
    let show_progress = async {
        loop {
            sleep(PAUSE).await;
            if let Ok(now) = session.look::<HostReport>(url, "/host").await {
                bar.set_position(host.groups.leader.saturating_sub(now.groups.leader) as u64);
            }
        }
    };
    let drained = tokio::select! {
        drained = session.post::<Drained>(url, "/drain", &()) => drained,
        never = show_progress => never,
    };
    bar.finish_and_clear();
    let drained = drained?;
    let text = format!("host {id} leads only where no other host can. To undo this: resume {id}");
    session.tell(&drained, &text)?;
    if drained.leading > 0 {
        complain(format_args!(
            "warning: host {id} still leads {} groups, in which no other voter was ready: see `groups --leader {id}`",
            drained.leading
        ));
    }
    Ok(())
}

pub(super) async fn resume(session: &Session<'_>, id: u64) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let resumed: Drained = session.post(fleet.host(id)?.1, "/resume", &()).await?;
    let text = format!("host {id} may lead again. To give it leaderships: rebalance");
    session.tell(&resumed, &text)
}

pub(super) async fn rebalance(session: &Session<'_>) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let bar = progress("", 0);
    show_text(&bar, "transferring leaderships".into());
    bar.enable_steady_tick(PAUSE);
    let post = async |url: &str| session.post::<Rebalanced>(url, "/rebalance", &()).await;
    let answers = fleet.each(post).await;
    bar.finish_and_clear();
    let mut hosts = Vec::new();
    for (id, answer) in answers {
        hosts.push(answer.map_err(|it| Failure::new(format!("host {id}: {it}")))?);
    }
    for host in fleet.silent() {
        complain(format_args!(
            "warning: host {} does not answer, and was skipped",
            host.id
        ));
    }
    let transfers: usize = hosts.iter().map(|host| host.transfers).sum();
    session.tell(&hosts, &format_args!("leadership transfers: {transfers}"))
}

/// Asks until every group keeps its quorum without the host, or the time is over.
pub(crate) async fn can_stop(
    session: &Session<'_>,
    id: u64,
    within: Duration,
) -> Result<(), Failure> {
    let began = Instant::now();
    let at_risk = loop {
        let at_risk = groups_at_risk(session, id).await?;
        if at_risk.is_empty() || began.elapsed() >= within {
            break at_risk;
        }
        sleep(PAUSE).await;
    };
    let safe = at_risk.is_empty();
    if safe || session.is_for_program() {
        let verdict = json!({ "node": id, "safe": safe, "groups": at_risk });
        session.tell(
            &verdict,
            &format_args!("every group keeps its quorum without host {id}"),
        )?;
    }
    match safe {
        true => Ok(()),
        false => Err(Failure::new(format!(
            "do not stop host {id}: these groups need it for their quorum, have no leader, or are changing their members: {}",
            some_of(&at_risk)
        ))),
    }
}

async fn groups_at_risk(session: &Session<'_>, id: u64) -> Result<Vec<u64>, Failure> {
    let fleet = Fleet::survey(session).await?;
    if fleet.0.iter().all(|host| host.id != id) {
        fleet.host(id)?;
    }
    let hosts = fleet.answering().map(|(host, _)| host);
    let others = hosts.filter(|it| it.id != id && !it.disk_is_full && !it.disk_is_stalled);
    let others: Vec<u64> = others.map(|host| host.id).collect();
    let groups = fleet.list(session, &format!("member={id}")).await?;
    let at_risk = groups.into_iter().filter(|(_, group)| {
        // A host that has not listed the group has no running replica of it.
        let works = |host| others.contains(&host) && group.hosts.contains(&host);
        !has_quorum(&group.report, works)
    });
    Ok(at_risk.map(|(group, _)| group).collect())
}

/// Whether the leader's report shows a quorum of voters that are up to date, and whose replica `works`.
fn has_quorum(group: &GroupReport, works: impl Fn(u64) -> bool) -> bool {
    let voters = group.members.iter().filter(|member| member.voter);
    let ready = (voters.clone()).filter(|it| works(it.id) && !group.behind.contains(&it.id));
    group.state == "leader" && group.changing_to.is_none() && 2 * ready.count() > voters.count()
}
