//! `debug` for hosts: collects their reports for a bug report, with details of the groups that have
//! a problem.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::cli::bulk::{Outcome, Selection, Summary, Tally};
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Session, for_node};
use crate::cli::online::hosts::each::for_each;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::health;
use crate::cli::online::hosts::inventory::{Group, Inventory};
use crate::erased::IntoTree as _;

/// The maximum number of groups to describe in detail without `--groups`. Each takes about 30 KiB.
const DETAILED_MAX: usize = 100;

/// The parts of the bundle, and the outcome for each group that it describes in detail.
pub(super) async fn collect(
    session: &Session<'_>,
    selection: &Selection,
) -> Result<(Value, Summary), Failure> {
    let inventory = Inventory::selected(session, selection).await?;
    let fleet = &inventory.fleet;
    let groups = inventory.groups.values();
    let detailed: Vec<&Group> = if selection.is_given() {
        groups.collect()
    } else {
        groups
            .filter(|it| has_problem(&inventory, it))
            .take(DETAILED_MAX)
            .collect()
    };

    let tally = Tally::of("groups described", detailed.iter().map(|it| it.candidate()));
    let details = RefCell::new(BTreeMap::new());
    let describe = async |fleet: &Fleet, group: &&Group| {
        let mut replicas = Vec::new();
        for host in &group.hosts {
            let Ok(url) = group.url(fleet, *host) else {
                continue;
            };
            replicas.push(json!({
                "host": host,
                "status": or_error(session.look(&url, &for_node(*host, "/status")).await),
                "settings": or_error(session.look(&url, &for_node(*host, "/settings")).await),
            }));
        }
        if replicas.is_empty() {
            return Err(Miss::Rejected(Failure::new("none of its hosts answers")));
        }
        details.borrow_mut().insert(group.id, replicas);
        Ok(Outcome::Done)
    };
    for_each(
        session,
        fleet,
        &tally,
        detailed.into_iter().map(|it| (it.id, it)),
        describe,
    )
    .await;

    let mut details = details.into_inner();
    let groups = inventory.groups.keys().map(|id| {
        json!({
            "id": id,
            "record": inventory.records.groups.get(id),
            "report": inventory.listed.get(id).map(|it| &it.report),
            "replicas": details.remove(id),
        })
    });
    let groups = Vec::from_iter(groups);

    let metrics = fleet.each(async |host, url| {
        let text = session.look_at_text(url, &for_node(host, "/metrics")).await;
        or_error(text.map(|text| text.lines().collect()))
    });

    let summary = tally.finish();
    let bundle = json!({
        "status": health(session).await?,
        "directory": inventory.directory.as_ref().map(|it| &it.report),
        "metrics": metrics.await.into_map(),
        "groups": groups,
        "errors": summary.failed,
    });
    Ok((bundle, summary))
}

/// A group that no host lists has no replica to describe.
fn has_problem(inventory: &Inventory<'_>, group: &Group) -> bool {
    inventory.listed.get(&group.id).is_some_and(|listed| {
        let report = &listed.report;
        let has_unreliable = report
            .verdict
            .as_ref()
            .is_some_and(|it| !it.unreliable.is_empty());
        report.state != "leader"
            || has_unreliable
            || !report.behind.is_empty()
            || report.changing_to.is_some()
    })
}

/// A part of a bundle, or the reason why it is missing.
pub(super) fn or_error(part: Result<Value, Failure>) -> Value {
    part.unwrap_or_else(|failure| json!({ "error": failure.to_string() }))
}
