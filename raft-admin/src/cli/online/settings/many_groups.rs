//! `settings` for hosts: shows and changes the settings of every replica of many groups.

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use raft_core::Config;
use serde_json::json;

use super::{NewSetting, shown, sort_for_change, text, values_of};
use crate::api::{SettingValues, SettingsChanged, SettingsReport, with_values};
use crate::cli::bulk::Outcome;
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Session, for_node};
use crate::cli::online::hosts::each::at_leaders;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::{Group, Inventory, Leader};
use crate::cli::online::options::{BulkOptions, DryRun};
use crate::cli::terminal::{Table, say_text};

/// For each setting and each of its values, the groups that have a replica with that value.
type Values = BTreeMap<String, BTreeMap<String, Vec<u64>>>;

pub(crate) async fn settings(
    session: &Session<'_>,
    options: &BulkOptions,
    changes: &[NewSetting],
) -> Result<(), Failure> {
    let inventory = Inventory::selected(session, &options.selection()).await?;
    if changes.is_empty() {
        show(&inventory, options.dry_run).await?;
    } else {
        change(&inventory, options.dry_run, &values_of(changes)).await?;
    }
    inventory.check_complete()
}

async fn show(inventory: &Inventory<'_>, dry_run: DryRun) -> Result<(), Failure> {
    let values = RefCell::new(Values::new());
    let read = async |fleet: &Fleet, group: &Group, leader: Leader| {
        let reports = reports(inventory.session, fleet, group, &leader).await?;
        let mut values = values.borrow_mut();
        for setting in reports.into_iter().flat_map(|(_, report)| report.settings) {
            let groups = values
                .entry(setting.name)
                .or_default()
                .entry(text(&setting.value))
                .or_default();
            if groups.last() != Some(&group.id) {
                groups.push(group.id);
            }
        }
        Ok(Outcome::Done)
    };
    let summary = at_leaders(
        inventory,
        dry_run,
        inventory.tally("groups read"),
        "would be read",
        read,
    )
    .await;

    let mut values = values.into_inner();
    let mut table = Table::new(["setting", "value", "groups"]);
    for (name, found) in &mut values {
        for (value, groups) in found {
            groups.sort_unstable();
            let among = if groups.len() as u64 == summary.total {
                "all".to_owned()
            } else {
                summary.some_of(groups)
            };
            table.row([name, &shown(name, value.clone()), &among]);
        }
    }

    let result = summary.with("settings", json!(values));
    inventory
        .session
        .tell(&result, &format_args!("{table}\n{summary}"))?;
    summary.check()
}

async fn change(
    inventory: &Inventory<'_>,
    dry_run: DryRun,
    values: &SettingValues,
) -> Result<(), Failure> {
    let session = inventory.session;
    // Validate only in a dry run. A real run leaves that to the hosts, which may be of a later
    // release.
    if dry_run.is_set {
        with_values(&Config::default(), values.clone()).map_err(Failure::new)?;
    }

    let change = async |fleet: &Fleet, group: &Group, leader: Leader| {
        let mut replicas = reports(session, fleet, group, &leader).await?;
        sort_for_change(&mut replicas, Some(leader.report.id), values);
        let mut outcome = Outcome::Already;
        for (url, report) in &replicas {
            let path = for_node(report.node, "/settings");
            let answer: SettingsChanged = session.exchange(url, &path, values).await?;
            if !answer.changed.is_empty() {
                outcome = Outcome::Done;
            }
        }
        Ok(outcome)
    };
    let summary = at_leaders(
        inventory,
        dry_run,
        inventory.tally("groups changed"),
        "would get these settings",
        change,
    )
    .await;

    summary.conclude(session.is_for_program())?;
    if summary.done > 0 && !session.is_for_program() {
        say_text(
            &"this lasts until a replica restarts or moves: change the configuration files, too",
        );
    }
    Ok(())
}

/// The settings of all members, each with the group's URL there.
async fn reports(
    session: &Session<'_>,
    fleet: &Fleet,
    group: &Group,
    leader: &Leader,
) -> Result<Vec<(String, SettingsReport)>, Miss> {
    let asked = leader.report.members.iter().map(async |member| {
        let url = group.url(fleet, member.id)?;
        let path = for_node(member.id, "/settings");
        let report = session.look(&url, &path).await?;
        Ok((url, report))
    });
    try_join_all(asked).await.map_err(Miss::Elsewhere)
}
