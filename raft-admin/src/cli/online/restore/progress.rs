//! Shows the progress and the result of one group's restore.

use std::time::Duration;

use axum::body::Body;
use futures_util::TryStreamExt as _;
use indicatif::ProgressBar;
use tokio::time::sleep;

use crate::actions::results;
use crate::api::Changed;
use crate::backup::stream::Pieces;
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;
use crate::cli::terminal::{show_text, thousands};
use crate::health::ClusterReport;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Turns the file into a request body that shows its progress in `bar`.
pub(super) fn body_of(file: Pieces, bar: &ProgressBar) -> Body {
    let sent = bar.clone();
    sent.set_position(0);
    Body::from_stream(file.inspect_ok(move |piece| sent.inc(piece.len() as u64)))
}

/// Awaits an upload that [`body_of`] shows in `bar`, and prints its result.
pub(super) async fn follow(
    session: &Session<'_>,
    bar: &ProgressBar,
    upload: impl Future<Output = Result<Changed, Failure>>,
) -> Result<(), Failure> {
    let restored = tokio::select! {
        restored = upload => restored,
        () = show_rest(session, bar) => return Ok(()), // It has no end.
    };
    bar.finish_and_clear();

    let restored = restored?;
    session.tell(&restored, &results::restored(&restored))
}

/// Runs until it is dropped. Once the upload is complete, shows on a terminal what the group is
/// still doing.
async fn show_rest(session: &Session<'_>, bar: &ProgressBar) {
    loop {
        sleep(LOOK_EVERY).await;
        if bar.length().is_some_and(|total| bar.position() >= total)
            && let Ok((cluster, _)) = session.cluster().await
        {
            show_text(bar, rest(&cluster));
        }
    }
}

/// Describes what a group still has to do after it has received the whole backup.
fn rest(cluster: &ClusterReport) -> String {
    let Some(leader) = cluster.leader() else {
        return "the group has no leader".into();
    };
    if leader.committed < leader.last {
        let committed = thousands(leader.committed);
        let last = thousands(leader.last);
        return format!("the nodes store the backup: {committed} of {last} entries are committed");
    }
    let reports = cluster.nodes.iter().filter_map(|node| node.report.as_ref());
    let restoring = reports.filter(|report| report.applied < leader.committed);
    let restoring: Vec<String> = restoring.map(|report| report.id.to_string()).collect();
    match restoring.as_slice() {
        [] => "the nodes check that the backup loads".into(),
        nodes => format!("the backup becomes the state of node {}", nodes.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views};

    #[test]
    fn after_the_upload_it_is_told_what_the_nodes_still_do() {
        let rest_of = |committed: u64, applied: [u64; 2]| {
            let mut reports = [leader([0, 0]), follower(2)];
            for (report, applied) in reports.iter_mut().zip(applied) {
                (report.last, report.committed, report.applied) = (4_000, committed, applied);
            }
            rest(&ClusterReport::new(views(&reports)))
        };
        let stores = "the nodes store the backup: 3,000 of 4,000 entries are committed";
        assert_eq!(rest_of(3_000, [9, 9]), stores);
        let becomes = "the backup becomes the state of node";
        assert_eq!(rest_of(4_000, [9, 9]), format!("{becomes} 1, 2"));
        assert_eq!(rest_of(4_000, [4_000, 9]), format!("{becomes} 2"));
        assert_eq!(
            rest(&ClusterReport::new(Vec::new())),
            "the group has no leader"
        );
    }
}
