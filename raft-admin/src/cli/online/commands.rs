//! The commands for a running group. On hosts, some of them apply to all groups unless `--group` selects one.

use std::path::{Path, PathBuf};

use clap::Subcommand;

use super::changes::ChangeCommand;
use super::client::{AdminClient, block_on};
use super::options::{BulkOptions, GroupClient, SelectionClient};
use super::restore::RestoreOptions;
use super::settings::{self, Among, NewSetting};
use super::{actions, backup, events, hosts, status};
use crate::cli::failure::Failure;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum OnlineCommand {
    /// Show the health, and how to fix each problem.
    ///
    /// Lists the members of the group. Fails if the group cannot commit anything. On hosts, without --group: the same as
    /// `hosts`.
    #[command(visible_alias = "members")]
    Status {
        /// Show the status every second, until you interrupt the command. With --json, print one object on each line.
        #[arg(short, long)]
        watch: bool,
        #[command(flatten)]
        client: GroupClient,
    },
    #[command(flatten)]
    Change(ChangeCommand),
    /// Move the leadership off a node or host, before maintenance.
    ///
    /// The node gets the lowest priority, and still votes. Warns if the node is not safe to stop; scripts should use
    /// `can-stop`. On hosts, without --group: transfers all leaderships of a host, until `resume` or its restart.
    Drain {
        /// The node.
        id: u64,
        #[command(flatten)]
        client: GroupClient,
    },
    /// Bootstrap a group of one node.
    ///
    /// A larger group bootstraps itself when all initial members are up; a single node has no peer to ask whether the group
    /// already exists. It listens for two election timeouts and 1.5 s, and the command fails if a member reaches it.
    #[command(visible_alias = "found")]
    Bootstrap {
        #[command(flatten)]
        client: GroupClient,
    },
    /// Transfer the leadership.
    Transfer {
        /// The next leader. Without it, the leader chooses the most suitable node.
        to: Option<u64>,
        #[command(flatten)]
        client: GroupClient,
    },
    /// Show or change the settings of running nodes.
    ///
    /// A change lasts until the node restarts, unless its configuration file is changed, too. On hosts, without --group:
    /// applies to all replicas of all groups.
    Settings {
        /// New values, as in the configuration file: election_timeout=500ms. Optional ones can be `off`.
        #[arg(value_name = "NAME=VALUE")]
        changes: Vec<NewSetting>,
        /// All nodes of the group, one after the other. Otherwise the first node that answers.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        options: BulkOptions,
    },
    /// Take a snapshot, so that a node's log gets shorter.
    ///
    /// The first of the nodes takes it. Nodes also do this by themselves.
    Snapshot {
        #[command(flatten)]
        client: GroupClient,
    },
    /// Back up a group to a file, or a cluster to a folder.
    ///
    /// On hosts, without --group: writes all groups and a manifest to a folder. Repeat that command after an interruption.
    Backup {
        /// The file or folder, which must not exist yet, or - for standard output.
        file: PathBuf,
        #[command(flatten)]
        options: BulkOptions,
    },
    /// Replace the state of a group or a cluster with a backup.
    ///
    /// Without --yes, only verifies the backup and describes it. On hosts, without --group: restores the folder of a
    /// cluster, and creates the groups that do not exist. Each group answers 503 until it is restored. Repeat that command after
    /// an interruption.
    Restore(RestoreOptions),
    /// Print recent elections, changes and faults.
    ///
    /// Prints the last events of all nodes, with the reasons for elections and the autopilot's decisions. On hosts: failures
    /// of groups, backups and links.
    Events {
        /// Also print the events to come, until you interrupt the command.
        #[arg(short, long)]
        follow: bool,
        #[command(flatten)]
        client: SelectionClient,
    },
}

/// The commands that a program can run without this crate's parser. Each blocks, and prints its
/// result.
impl AdminClient {
    /// Runs `status`.
    ///
    /// # Errors
    /// [`Failure`] if the group cannot commit anything.
    pub fn status(self) -> Result<(), Failure> {
        let client = self.into();
        OnlineCommand::Status {
            watch: false,
            client,
        }
        .run()
    }

    /// Runs `bootstrap`.
    ///
    /// # Errors
    /// [`Failure`] if the group exists, or if the node does not answer.
    pub fn bootstrap(self) -> Result<(), Failure> {
        let client = self.into();
        OnlineCommand::Bootstrap { client }.run()
    }

    /// Runs `transfer`, to this node or to the most suitable one.
    ///
    /// # Errors
    /// [`Failure`] if the leader rejects it, or if there is no leader.
    pub fn transfer(self, to: Option<u64>) -> Result<(), Failure> {
        let client = self.into();
        OnlineCommand::Transfer { to, client }.run()
    }
}

impl OnlineCommand {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(|| self.carry_out())?
    }

    async fn carry_out(&self) -> Result<(), Failure> {
        match self {
            Self::Status { watch, client } => show_status(client, *watch).await,
            Self::Change(command) => command.run().await,
            Self::Drain { id, client } => drain(client, *id).await,
            Self::Bootstrap { client } => actions::bootstrap(&client.open_one_group().await?).await,
            Self::Transfer { to, client } => {
                actions::transfer(&client.open_one_group().await?, *to).await
            }
            Self::Settings {
                changes,
                all,
                options,
            } => {
                let among = if *all { Among::All } else { Among::One };
                Box::pin(show_or_change_settings(options, among, changes)).await
            }
            Self::Snapshot { client } => actions::snapshot(&client.open_one_group().await?).await,
            Self::Backup { file, options } => Box::pin(back_up(options, file)).await,
            Self::Restore(options) => Box::pin(options.run()).await,
            Self::Events { follow, client } => Box::pin(print_events(client, *follow)).await,
        }
    }
}

async fn show_status(client: &GroupClient, watch: bool) -> Result<(), Failure> {
    let session = &client.open().await?;
    match (session.is_for_hosts().await, watch) {
        (true, true) => hosts::watch_status(session).await,
        (true, false) => hosts::show_status(session).await,
        (false, true) => status::watch(session).await,
        (false, false) => status::show(session).await,
    }
}

async fn drain(client: &GroupClient, id: u64) -> Result<(), Failure> {
    let session = &client.open().await?;
    if session.is_for_hosts().await {
        hosts::drain(session, id).await
    } else {
        actions::drain(session, id).await
    }
}

async fn show_or_change_settings(
    options: &BulkOptions,
    among: Among,
    changes: &[NewSetting],
) -> Result<(), Failure> {
    let session = &options.open().await?;
    if session.is_for_many_groups(options.only_for_hosts()).await? {
        settings::many_groups::settings(session, options, changes).await
    } else if changes.is_empty() {
        settings::show(session, among).await
    } else {
        settings::change(session, among, changes).await
    }
}

async fn back_up(options: &BulkOptions, path: &Path) -> Result<(), Failure> {
    let session = &options.open().await?;
    if session.is_for_many_groups(options.only_for_hosts()).await? {
        backup::many_groups::backup(session, options, path).await
    } else {
        backup::backup(session, path).await
    }
}

async fn print_events(client: &SelectionClient, follow: bool) -> Result<(), Failure> {
    let session = &client.open().await?;
    if session.group.is_some() || session.is_for_many_groups(client.only_for_hosts()).await? {
        events::of_hosts(session, &client.selection(), follow).await
    } else {
        events::of_nodes(session, follow).await
    }
}
