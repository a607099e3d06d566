//! Compares the states of the members in every group.

use futures_util::StreamExt as _;
use futures_util::stream::iter;
use raft_core::node::Verification;
use serde::Serialize;

use super::fleet::{Fleet, some_of};
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;
use crate::cli::terminal::progress;
use crate::health::listed::Listed;

/// The number of groups that are verified at once. Their digests share each host's snapshot threads.
const CONCURRENT: usize = 16;

/// One group, with either its verification or an error.
#[derive(Serialize)]
struct Row {
    group: u64,
    verification: Option<Verification>,
    error: Option<String>,
}

impl Row {
    /// `None` if all members agree.
    fn problem(&self) -> Option<String> {
        let found = self.verification.as_ref().filter(|it| !it.is_unanimous());
        let text = found
            .map(ToString::to_string)
            .or_else(|| self.error.clone())?;
        Some(format!("group {}: {text}", self.group))
    }
}

/// Posts to `route` of each group.
pub(in crate::cli::online) async fn verify(
    session: &Session<'_>,
    route: &str,
) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let groups = fleet.list(session, "").await?;
    let bar = progress("verifying the groups", groups.len() as u64);
    let ask = async |listed: &Listed| {
        let host = listed.hosts.first().expect("a host has listed it");
        let path = format!("/groups/{}{route}", listed.report.id);
        session.post(fleet.host(*host)?.1, &path, &()).await
    };
    let rows = iter(groups.values()).map(async |listed| {
        let result: Result<Verification, Failure> = ask(listed).await;
        bar.inc(1);
        Row {
            group: listed.report.id,
            error: result.as_ref().err().map(ToString::to_string),
            verification: result.ok(),
        }
    });
    let mut rows: Vec<Row> = rows.buffer_unordered(CONCURRENT).collect().await;
    bar.finish_and_clear();
    rows.sort_by_key(|row| row.group);
    let failed = rows.iter().filter(|row| row.problem().is_some());
    let failed: Vec<u64> = failed.map(|row| row.group).collect();
    let mut lines: Vec<String> = rows.iter().filter_map(Row::problem).collect();
    let equal = rows.len() - failed.len();
    lines.push(format!(
        "groups whose members all have the same state: {equal} of {}",
        rows.len()
    ));
    session.tell(&rows, &lines.join("\n"))?;
    if !failed.is_empty() {
        return Err(Failure::new(format!(
            "groups that differ or were not fully compared: {}. See `status --group ID`",
            some_of(&failed)
        )));
    }
    // A silent host may have groups that no other one has.
    fleet
        .silent()
        .try_for_each(|host| fleet.host(host.id).map(drop))
}
