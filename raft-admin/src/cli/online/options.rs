//! The options that several commands share.
//!
//! Begin the clap id of a new option with `raft-`, because clap merges an option with any global
//! option of the embedding program that has the same id.

use clap::{Args, value_parser};

use super::client::{AdminClient, NEEDS_GROUP, Session};
use crate::cli::bulk::{SELECTION_HELP, Selection, Selector};
use crate::cli::failure::Failure;
use crate::group_ref::GroupRef;

/// The id of `--group`.
pub(super) const GROUP: &str = "raft-group";
/// The id of `--groups`.
pub(super) const GROUPS: &str = "raft-groups";
/// The id of `--dry-run`, where it does not take the place of `--yes`.
pub(super) const DRY_RUN: &str = "raft-dry-run";
/// The id of `--accept-loss`.
pub(super) const ACCEPT_LOSS: &str = "raft-accept-loss";

/// The nodes to ask, and one of their groups.
#[derive(Clone, Debug, Args)]
pub(crate) struct GroupClient {
    /// The id or the name of a group, if the nodes are hosts with many groups. Any host finds its members.
    #[arg(id = GROUP, long = "group", value_name = "GROUP")]
    group: Option<GroupRef>,
    #[command(flatten)]
    client: AdminClient,
}

/// The nodes to ask, and one of their groups or a selection.
#[derive(Clone, Debug, Args)]
pub(crate) struct SelectionClient {
    #[arg(id = GROUPS, long = "groups", value_name = "SELECTION", help = SELECTION_HELP)]
    #[arg(conflicts_with = GROUP)]
    selectors: Vec<Selector>,
    #[command(flatten)]
    client: GroupClient,
}

/// The options of a command that works on one group, or on each of many.
#[derive(Clone, Debug, Args)]
pub(crate) struct BulkClient {
    #[command(flatten)]
    concurrency: Concurrency,
    #[command(flatten)]
    client: SelectionClient,
}

/// As [`BulkClient`], for a command that can preview its work on many groups.
#[derive(Clone, Debug, Args)]
pub(crate) struct BulkOptions {
    #[command(flatten)]
    pub(super) dry_run: DryRun,
    #[command(flatten)]
    client: BulkClient,
}

/// The option `--concurrency`.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Concurrency {
    /// On hosts: the number of groups that are worked on at the same time. Default: 32.
    #[arg(long, value_name = "GROUPS", value_parser = value_parser!(u16).range(1..=256))]
    concurrency: Option<u16>,
}

/// The option `--dry-run` of a command that needs no `--yes`.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct DryRun {
    /// On hosts, without --group: show the work for each group, and change nothing.
    #[arg(id = DRY_RUN, long = "dry-run")]
    pub(super) is_set: bool,
}

impl GroupClient {
    /// Opens a session with the given nodes, or with the chosen group on their hosts.
    pub(super) async fn open(&self) -> Result<Session<'_>, Failure> {
        match &self.group {
            Some(group) => self.client.open_group(group).await,
            None => self.client.open(),
        }
    }

    /// As [`Self::open`], for a command that has no meaning for whole hosts.
    pub(super) async fn open_one_group(&self) -> Result<Session<'_>, Failure> {
        let session = self.open().await?;
        if session.is_for_hosts().await {
            return Err(Failure::new(NEEDS_GROUP));
        }
        Ok(session)
    }
}

impl From<AdminClient> for GroupClient {
    fn from(client: AdminClient) -> Self {
        Self {
            group: None,
            client,
        }
    }
}

impl SelectionClient {
    pub(super) async fn open(&self) -> Result<Session<'_>, Failure> {
        self.client.open().await
    }

    pub(super) fn selection(&self) -> Selection {
        Selection::of(&self.selectors)
    }

    /// The name of an option that was given, but applies only to hosts with many groups.
    pub(super) fn only_for_hosts(&self) -> Option<&'static str> {
        (!self.selectors.is_empty()).then_some("--groups")
    }
}

impl BulkClient {
    pub(super) async fn open(&self) -> Result<Session<'_>, Failure> {
        Ok(self.concurrency.apply(self.client.open().await?))
    }

    pub(super) fn selection(&self) -> Selection {
        self.client.selection()
    }

    /// As [`SelectionClient::only_for_hosts`].
    pub(super) fn only_for_hosts(&self) -> Option<&'static str> {
        self.client.only_for_hosts()
    }
}

impl BulkOptions {
    pub(super) async fn open(&self) -> Result<Session<'_>, Failure> {
        self.client.open().await
    }

    pub(super) fn selection(&self) -> Selection {
        self.client.selection()
    }

    /// As [`SelectionClient::only_for_hosts`].
    pub(super) fn only_for_hosts(&self) -> Option<&'static str> {
        self.dry_run
            .only_for_hosts()
            .or(self.client.only_for_hosts())
    }
}

impl Concurrency {
    pub(super) fn apply(self, mut session: Session<'_>) -> Session<'_> {
        if let Some(groups) = self.concurrency {
            session.concurrency = groups.into();
        }
        session
    }
}

impl DryRun {
    /// As [`SelectionClient::only_for_hosts`].
    pub(super) fn only_for_hosts(self) -> Option<&'static str> {
        self.is_set.then_some("--dry-run")
    }
}
