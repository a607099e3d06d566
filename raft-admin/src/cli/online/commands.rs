//! The commands for running nodes.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::membership::Priority;

use super::client::{AdminClient, NEEDS_GROUP, Session, block_on};
use super::flags::{CANCEL, ExtraFlags};
use super::settings::{self, Among, NewSetting};
use super::{actions, backup, events, hosts, restore, status};
use crate::api::{ChangeRequest, NewMember};
use crate::cli::backup_input::is_standard_stream;
use crate::cli::dry_run;
use crate::cli::failure::Failure;

/// The options of a change of the membership.
#[derive(Clone, Debug, Args)]
pub struct ChangeClient {
    /// Reject the change if the membership is no longer that of this entry, as `status` shows it: INDEX.TERM.
    #[arg(long, value_name = "ENTRY", value_parser = entry)]
    unchanged_since: Option<LogId>,
    /// The nodes to ask.
    #[command(flatten)]
    client: AdminClient,
}

/// Commands for a running group.
#[derive(Clone, Debug, Subcommand)]
pub enum OnlineCommand {
    /// Show the health, and how to fix each problem.
    ///
    /// Lists the members of the group. Fails if the group cannot commit anything. On hosts, without --group: the same as
    /// `hosts`.
    #[command(visible_alias = "members", arg = ExtraFlags::of_status())]
    #[command(arg = ExtraFlags::of_group())]
    Status {
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Add a member.
    ///
    /// It votes as soon as it has caught up, and the command waits for that.
    #[command(arg = ExtraFlags::of_group())]
    Add {
        /// The new member. It should be running, without an initial membership.
        id: u64,
        /// The address where the other nodes reach it: HOST:PORT.
        address: String,
        /// Add it as a learner, which gets the log and does not vote.
        #[arg(long)]
        learner: bool,
        /// The condition, and the nodes to ask.
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Remove a member.
    ///
    /// Fails if the remaining voters would not form a quorum.
    #[command(arg = ExtraFlags::of_removal(), arg = ExtraFlags::of_group())]
    Remove {
        /// The member to remove.
        id: u64,
        /// The condition, and the nodes to ask.
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Replace a member or a host with a new one.
    ///
    /// A member is replaced in one change. On hosts, without --group: moves all replicas of a host, which may be dead.
    /// Repeat the command after an interruption.
    #[command(args = ExtraFlags::of_replace())]
    Replace {
        /// The member to remove.
        old: u64,
        /// The new member.
        new: u64,
        /// The address where the other nodes reach the new member: HOST:PORT. That of a host is looked up if it is omitted.
        #[arg(default_value = "", hide_default_value = true)]
        address: String,
        /// The condition, and the nodes to ask.
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Promote a learner to a voter.
    #[command(arg = ExtraFlags::of_group())]
    Promote {
        /// The learner.
        id: u64,
        /// The condition, and the nodes to ask.
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Demote a voter to a learner.
    #[command(arg = ExtraFlags::of_removal(), arg = ExtraFlags::of_group())]
    Demote {
        /// The voter.
        id: u64,
        /// The condition, and the nodes to ask.
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Change the address where the other nodes reach a member.
    ///
    /// A node with a configured address of its own changes it by itself.
    #[command(arg = ExtraFlags::of_group())]
    SetAddress {
        /// The member.
        id: u64,
        /// The new address: HOST:PORT.
        address: String,
        /// The condition, and the nodes to ask.
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Set how strongly a voter is preferred as leader.
    ///
    /// A node of low priority leads if no better one can.
    #[command(arg = ExtraFlags::of_group())]
    Priority {
        /// The voter.
        id: u64,
        /// From 0, the lowest, to 255. Every member begins with 100.
        priority: u8,
        /// The condition, and the nodes to ask.
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Move the leadership off a node or host, before maintenance.
    ///
    /// The node gets the lowest priority, and still votes. Warns if the node is not safe to stop; scripts should use
    /// `can-stop`. On hosts, without --group: transfers all leaderships of a host, until `resume` or its restart.
    #[command(arg = ExtraFlags::of_group())]
    Drain {
        /// The node.
        id: u64,
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Abort the membership change that is in progress.
    ///
    /// Use it, for instance, if the new member never catches up.
    #[command(arg = ExtraFlags::of_group())]
    Abort {
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Bootstrap a group of one node.
    ///
    /// A larger group bootstraps itself when all initial members are up; a single node has no peer to ask whether the group
    /// already exists. It listens for two election timeouts and 1.5 s, and the command fails if a member reaches it.
    #[doc(alias = "bootstrap")]
    #[command(visible_alias = "bootstrap")]
    #[command(arg = ExtraFlags::of_group())]
    Found {
        /// The node.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Transfer the leadership.
    #[command(arg = ExtraFlags::of_group())]
    Transfer {
        /// The next leader. Without it, the leader chooses the most suitable node.
        to: Option<u64>,
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Show or change the settings of running nodes.
    ///
    /// A change lasts until the node restarts, unless its configuration file is changed, too. On hosts, without --group:
    /// applies to all replicas of all groups.
    #[command(args = ExtraFlags::of_many(), arg = ExtraFlags::of_dry_run())]
    Settings {
        /// New values, as in the configuration file: election_timeout=500ms. Optional ones can be `off`.
        #[arg(value_name = "NAME=VALUE")]
        changes: Vec<NewSetting>,
        /// All nodes of the group, one after the other. Otherwise the first node that answers.
        #[arg(long)]
        all: bool,
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Take a snapshot, so that a node's log gets shorter.
    ///
    /// The first of the nodes takes it. Nodes also do this by themselves.
    #[command(arg = ExtraFlags::of_group())]
    Snapshot {
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Back up a group to a file, or a cluster to a folder.
    ///
    /// On hosts, without --group: writes all groups and a manifest to a folder. Repeat that command after an interruption.
    #[command(args = ExtraFlags::of_many(), arg = ExtraFlags::of_dry_run())]
    Backup {
        /// The file or folder, which must not exist yet, or - for standard output.
        file: PathBuf,
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Replace the state of a group or a cluster with a backup.
    ///
    /// Without --yes, only verifies the backup and describes it. On hosts, without --group: restores the folder of a
    /// cluster, and creates the groups that do not exist. Each group answers 503 until it is restored. Repeat that command after
    /// an interruption.
    #[command(args = ExtraFlags::of_restore(), args = ExtraFlags::of_many())]
    #[command(args = ExtraFlags::of_cluster_restore(), arg = dry_run::instead_of_yes())]
    Restore {
        /// The file, or - for standard input. For a cluster or a schedule: a folder, `s3://BUCKET/PREFIX`, or a configuration file.
        #[arg(required = false, required_unless_present = CANCEL, conflicts_with = CANCEL)]
        #[arg(default_value_if(CANCEL, "true", "-"))]
        file: PathBuf,
        /// Confirm the command. Everything that was written since the backup is lost.
        #[arg(long)]
        yes: bool,
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Print recent elections, changes and faults.
    ///
    /// Prints the last events of all nodes, with the reasons for elections and the autopilot's decisions. On hosts: failures
    /// of groups, backups and links.
    #[command(args = ExtraFlags::of_events())]
    Events {
        /// Also print the events to come, until you interrupt the command.
        #[arg(short, long)]
        follow: bool,
        /// The nodes to ask.
        #[command(flatten)]
        client: AdminClient,
    },
}

impl OnlineCommand {
    /// Carries out the command.
    ///
    /// # Errors
    /// [`Failure`] with what was not done, and the reason.
    pub fn run(&self) -> Result<(), Failure> {
        block_on(|| self.carry_out())?
    }

    async fn carry_out(&self) -> Result<(), Failure> {
        let (client, unchanged_since) = self.client();
        let session = &client.open().await?;
        if session.is_for_many_groups().await? {
            return Box::pin(self.carry_out_on_hosts(session, unchanged_since)).await;
        }

        match self {
            Self::Replace { new, address, .. } if address.is_empty() => {
                Err(Failure::of_usage(format!(
                    "nothing was done: add the address of node {new}, HOST:PORT. It is optional only for a host that answers"
                )))
            }
            Self::Status { .. } if session.overrides().watch => status::watch(session).await,
            Self::Status { .. } => status::show(session).await,
            Self::Drain { id, .. } => actions::drain(session, *id).await,
            Self::Found { .. } => actions::found(session).await,
            Self::Transfer { to, .. } => actions::transfer(session, *to).await,
            Self::Settings { changes, all, .. } => {
                let among = if *all { Among::All } else { Among::One };
                if changes.is_empty() {
                    settings::show(session, among).await
                } else {
                    settings::change(session, among, changes).await
                }
            }
            Self::Snapshot { .. } => actions::snapshot(session).await,
            Self::Backup { file, .. } => backup::backup(session, file).await,
            Self::Restore { file, yes, .. } => {
                let restore = Box::pin(restore::restore(session, file, *yes));
                hosts::warn_of_unsaved(session, *yes, restore).await
            }
            Self::Events { follow, .. } if session.group.is_some() => {
                events::of_hosts(session, *follow).await
            }
            Self::Events { follow, .. } => events::of_nodes(session, *follow).await,
            _ => {
                let (change, done) = self.change(unchanged_since);
                actions::change(session, &change, &done).await
            }
        }
    }

    async fn carry_out_on_hosts(
        &self,
        session: &Session<'_>,
        unchanged_since: Option<LogId>,
    ) -> Result<(), Failure> {
        match self {
            Self::Status { .. } if session.overrides().watch => hosts::watch_status(session).await,
            Self::Status { .. } => hosts::show_status(session).await,
            Self::Drain { id, .. } => hosts::drain(session, *id).await,
            Self::Replace {
                old, new, address, ..
            } if unchanged_since.is_none() => hosts::replace(session, *old, *new, address).await,
            Self::Backup { file, .. } => backup::many_groups::backup(session, file).await,
            Self::Restore { yes, .. } if session.overrides().cancels => {
                restore::cancel(session, *yes).await
            }
            Self::Restore { file, yes, .. }
                if !session.overrides().is_raw && !is_standard_stream(file) =>
            {
                let restore = Box::pin(restore::many_groups::restore(session, file, *yes));
                hosts::warn_of_unsaved(session, *yes, restore).await
            }
            Self::Settings { changes, .. } => {
                settings::many_groups::settings(session, changes).await
            }
            Self::Events { follow, .. } => events::of_hosts(session, *follow).await,
            Self::Remove { id, .. } => Err(Failure::new(format!(
                "{NEEDS_GROUP}. To remove the whole host, use `hosts remove {id}`"
            ))),
            _ => Err(Failure::new(NEEDS_GROUP)),
        }
    }

    /// The nodes to ask, and the entry whose membership must still be in force, if the command names one.
    fn client(&self) -> (&AdminClient, Option<LogId>) {
        match self {
            Self::Add { client, .. }
            | Self::Remove { client, .. }
            | Self::Replace { client, .. }
            | Self::Promote { client, .. }
            | Self::Demote { client, .. }
            | Self::SetAddress { client, .. }
            | Self::Priority { client, .. } => (&client.client, client.unchanged_since),
            Self::Status { client }
            | Self::Drain { client, .. }
            | Self::Abort { client }
            | Self::Found { client }
            | Self::Transfer { client, .. }
            | Self::Settings { client, .. }
            | Self::Snapshot { client }
            | Self::Backup { client, .. }
            | Self::Restore { client, .. }
            | Self::Events { client, .. } => (client, None),
        }
    }

    /// The change of the membership that this command asks for, and the text for its success. The change is
    /// empty if it is another command.
    fn change(&self, unchanged_since: Option<LogId>) -> (ChangeRequest, String) {
        let mut change = ChangeRequest {
            unchanged_since,
            ..ChangeRequest::default()
        };
        let at = |id: &u64, address: &String| NewMember {
            id: *id,
            address: address.clone(),
        };

        let done = match self {
            Self::Add {
                id,
                address,
                learner,
                ..
            } => {
                let list = if *learner {
                    &mut change.add_learners
                } else {
                    &mut change.add
                };
                list.push(at(id, address));
                format!("node {id} is a member")
            }
            Self::Remove { id, .. } => {
                change.remove.push(*id);
                format!(
                    "node {id} is removed: stop it, and keep its data until the group is healthy"
                )
            }
            Self::Replace {
                old, new, address, ..
            } => {
                change.add.push(at(new, address));
                change.remove.push(*old);
                format!("node {new} has replaced node {old}")
            }
            Self::Promote { id, .. } => {
                change.promote.push(*id);
                format!("node {id} votes")
            }
            Self::Demote { id, .. } => {
                change.demote.push(*id);
                format!("node {id} is a learner")
            }
            Self::SetAddress { id, address, .. } => {
                change.set_address.push(at(id, address));
                format!("node {id} is at {address}")
            }
            Self::Priority { id, priority, .. } => {
                change.set_priority.push((*id, Priority::new(*priority)));
                format!("node {id} has priority {priority}")
            }
            Self::Abort { .. } => {
                change.abort = true;
                "the change is aborted".to_owned()
            }
            _ => String::new(),
        };
        (change, done)
    }
}

fn entry(text: &str) -> Result<LogId, String> {
    let parsed = text.split_once('.').and_then(|(index, term)| {
        Some(LogId {
            term: Term::new(term.parse().ok()?),
            index: LogIndex::new(index.parse().ok()?),
        })
    });
    parsed.ok_or_else(|| "write INDEX.TERM, for example 17.3".to_owned())
}
