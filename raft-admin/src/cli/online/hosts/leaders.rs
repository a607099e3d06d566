//! `drain`, `resume` and `rebalance` for hosts: they move leaderships away from a host and back.

use std::time::Duration;

use tokio::time::sleep;

use super::can_stop::stop_verdict;
use super::fleet::Fleet;
use crate::actions::results;
use crate::api::{Drained, HostReport, Rebalanced};
use crate::cli::failure::Failure;
use crate::cli::online::client::{PAUSE, Session, for_node};
use crate::cli::terminal::{complain, progress, show_text};

/// How long to wait for the new leaders to hear from their members.
const SETTLES_WITHIN: Duration = Duration::from_secs(3);

pub(crate) async fn drain(session: &Session<'_>, id: u64) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let (host, url) = fleet.host(id)?;

    let bar = progress("leaderships transferred", host.groups.leader as u64);
    let show_progress = async {
        loop {
            sleep(PAUSE).await;
            if let Ok(now) = session
                .look::<HostReport>(url, &for_node(id, "/host"))
                .await
            {
                bar.set_position(host.groups.leader.saturating_sub(now.groups.leader) as u64);
            }
        }
    };
    let path = for_node(id, "/drain");
    let drained = tokio::select! {
        drained = session.post::<Drained>(url, &path, &()) => drained,
        never = show_progress => never,
    };
    bar.finish_and_clear();
    let drained = drained?;

    session.tell(&drained, &results::host_drained(id))?;
    if let Some(warning) = results::still_leading(drained) {
        complain(format_args!("{warning}"));
    }

    match stop_verdict(session, id, SETTLES_WITHIN).await {
        Ok(verdict) if !verdict.safe => complain(format_args!("warning: {verdict}")),
        Ok(_) if session.is_for_program() => {}
        Ok(verdict) => session.tell(&verdict, &verdict)?,
        Err(failure) => complain(format_args!(
            "warning: run `can-stop {id}` before you stop the host: {failure}"
        )),
    }
    Ok(())
}

pub(super) async fn resume(session: &Session<'_>, id: u64) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let (_, url) = fleet.host(id)?;
    let resumed: Drained = session.post(url, &for_node(id, "/resume"), &()).await?;
    session.tell(&resumed, &results::host_resumed(id))
}

pub(super) async fn rebalance(session: &Session<'_>) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let bar = progress("", 0);
    show_text(&bar, "transferring leaderships".into());
    bar.enable_steady_tick(PAUSE);
    let post = async |host, url: &str| {
        let path = for_node(host, "/rebalance");
        session.post::<Rebalanced>(url, &path, &()).await
    };
    let answers = fleet.each(post).await;
    bar.finish_and_clear();
    let mut hosts = Vec::new();
    for (id, answer) in answers {
        hosts.push(answer.map_err(|it| Failure::new(format!("host {id}: {it}")))?);
    }
    for host in fleet.silent() {
        complain(format_args!("{}", results::host_skipped(host.id)));
    }
    session.tell(&hosts, &results::rebalanced(&hosts))
}
