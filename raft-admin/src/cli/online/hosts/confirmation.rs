//! The options `--yes` and `--dry-run` of the commands that delete data.

use clap::Args;
use serde_json::json;

use crate::cli::bulk::Outcome;
use crate::cli::dry_run;
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;

#[derive(Clone, Debug, Args)]
pub(super) struct Confirmation {
    /// Confirm the deletion.
    #[arg(long)]
    pub(super) yes: bool,
    #[arg(long, conflicts_with = "yes", help = dry_run::HELP)]
    pub(super) dry_run: bool,
}

impl Confirmation {
    /// Describes the `effect` that a deletion would have on `group`. Fails unless a dry run was asked for, so that a script
    /// notices a missing `--yes`.
    pub(super) fn preview(
        &self,
        session: &Session<'_>,
        group: u64,
        effect: &str,
    ) -> Result<(), Failure> {
        if !self.dry_run {
            return Err(Failure::new(format!(
                "nothing was done: {effect}. To confirm, add --yes"
            )));
        }

        session.tell(
            &json!({ "planned": { group.to_string(): effect } }),
            &format_args!("dry run, so nothing was changed: with --yes, {effect}"),
        )
    }

    /// As [`Self::preview`], for one of many groups. `work` is printed after the group's name.
    pub(super) fn plan(&self, work: String) -> Result<Outcome, Failure> {
        if !self.dry_run {
            return Err(Failure::new(format!("{work}. To confirm, add --yes")));
        }
        Ok(Outcome::Planned(work))
    }
}
