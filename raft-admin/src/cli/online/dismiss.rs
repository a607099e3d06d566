//! Dismisses the warnings about healed replicas, in one group or in many.
//!
//! The leader keeps reporting that it has replaced a diverged state, because that points to a bug.
//! This command tells it that the operator has seen the report.

use clap::Args;
use raft_core::host::Finding;

use crate::api::Dismissed;
use crate::cli::bulk::Outcome;
use crate::cli::failure::Failure;
use crate::cli::online::client::{Session, block_on};
use crate::cli::online::hosts::each::at_leaders;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::{Group, Inventory, Leader};
use crate::cli::online::options::BulkOptions;
use crate::health::Listed;
use crate::printable;

const ROUTE: &str = "/dismiss-healings";

/// End the report of healed members.
///
/// A member whose state differs is healed, and `status` reports that until the build changes. Use this command if the cause needs
/// no new build, such as a faulty disk. The copies of the replaced states stay. On hosts, without --group: in every group.
#[derive(Clone, Debug, Args)]
pub(crate) struct Dismiss {
    #[command(flatten)]
    options: BulkOptions,
}

impl Dismiss {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(async || dismiss(&self.options.open().await?, &self.options).await)?
    }
}

async fn dismiss(session: &Session<'_>, options: &BulkOptions) -> Result<(), Failure> {
    if session.is_for_many_groups(options.only_for_hosts()).await? {
        return in_many_groups(session, options).await;
    }

    let dismissed: Dismissed = session.command(ROUTE, &()).await?;
    let lines = Vec::from_iter(dismissed.healed.iter().map(|healed| {
        format!(
            "dismissed the healing of node {} at entry {}: its copy stays in {}",
            healed.node,
            healed.index,
            printable::line(&healed.copy)
        )
    }));

    if lines.is_empty() {
        session.tell(&dismissed, &"no healing was reported")
    } else {
        session.tell(&dismissed, &lines.join("\n"))
    }
}

async fn in_many_groups(session: &Session<'_>, options: &BulkOptions) -> Result<(), Failure> {
    let mut inventory = Inventory::selected(session, &options.selection()).await?;
    // Skip the groups without a healing, so that they get no request and no log entry.
    let listed = &inventory.listed;
    inventory
        .groups
        .retain(|id, _| listed.get(id).is_none_or(may_be_healed));

    let dismiss = async |_: &Fleet, _: &Group, leader: Leader| {
        if leader.report.healed.is_empty() {
            return Ok(Outcome::Already);
        }
        let _: Dismissed = session.exchange(&leader.url, ROUTE, &()).await?;
        Ok(Outcome::Done)
    };
    let tally = inventory.tally("groups whose healings are dismissed");
    let work = "would have its healings dismissed";
    let summary = at_leaders(&inventory, options.dry_run, tally, work, dismiss).await;

    summary.conclude(session.is_for_program())?;
    inventory.check_complete()
}

/// Whether the group may have a healing to dismiss. Only a leader's report can rule that out.
fn may_be_healed(listed: &Listed) -> bool {
    let verdict = listed.report.verdict.as_ref();
    listed.report.state != "leader" || verdict.is_some_and(|verdict| verdict.has(Finding::Healed))
}
