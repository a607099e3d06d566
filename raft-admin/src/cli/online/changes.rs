//! The commands that change the membership of a group.

use clap::{Args, Subcommand};
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::membership::Priority;

use super::client::{NEEDS_GROUP, Session};
use super::options::{ACCEPT_LOSS, Concurrency, DryRun, GroupClient};
use super::{actions, hosts};
use crate::api::{ChangeRequest, NewMember};
use crate::cli::failure::Failure;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ChangeCommand {
    /// Add a member.
    ///
    /// It votes as soon as it has caught up, and the command waits for that.
    Add {
        /// The new member. It should be running, without an initial membership.
        id: u64,
        /// The address where the other nodes reach it: HOST:PORT.
        address: String,
        /// Add it as a learner, which gets the log and does not vote.
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Remove a member.
    ///
    /// Fails if the remaining voters would not form a quorum.
    Remove {
        /// The member to remove.
        id: u64,
        #[command(flatten)]
        loss: AcceptLoss,
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Replace a member or a host with a new one.
    ///
    /// A member is replaced in one change. On hosts, without --group: moves all replicas of a host, which may be dead.
    /// Repeat the command after an interruption.
    Replace(Replace),
    /// Promote a learner to a voter.
    Promote {
        /// The learner.
        id: u64,
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Demote a voter to a learner.
    Demote {
        /// The voter.
        id: u64,
        #[command(flatten)]
        loss: AcceptLoss,
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Change the address where the other nodes reach a member.
    ///
    /// A node with a configured address of its own changes it by itself.
    SetAddress {
        /// The member.
        id: u64,
        /// The new address: HOST:PORT.
        address: String,
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Set how strongly a voter is preferred as leader.
    ///
    /// A node of low priority leads if no better one can.
    Priority {
        /// The voter.
        id: u64,
        /// From 0, the lowest, to 255. Every member begins with 100.
        priority: u8,
        #[command(flatten)]
        client: ChangeClient,
    },
    /// Abort the membership change that is in progress.
    ///
    /// Use it, for instance, if the new member never catches up.
    Abort {
        #[command(flatten)]
        client: GroupClient,
    },
}

/// The options of `replace`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Replace {
    /// The member to remove.
    old: u64,
    /// The new member.
    new: u64,
    /// The address where the other nodes reach the new member: HOST:PORT. That of a host is looked up if it is omitted.
    address: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    concurrency: Concurrency,
    #[command(flatten)]
    client: ChangeClient,
}

/// The condition of a change, and the nodes to ask.
#[derive(Clone, Debug, Args)]
pub(crate) struct ChangeClient {
    /// Reject the change if the membership is no longer that of this entry, as `status` shows it: INDEX.TERM.
    #[arg(long, value_name = "ENTRY", value_parser = entry)]
    unchanged_since: Option<LogId>,
    #[command(flatten)]
    client: GroupClient,
}

/// The option `--accept-loss` of a change that takes a vote away.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct AcceptLoss {
    /// Go on although the group would stop committing, for instance because of a full disk, or no remaining voter has its state. A
    /// quorum of the remaining voters must still run.
    #[arg(id = ACCEPT_LOSS, long = "accept-loss")]
    is_accepted: bool,
}

impl ChangeCommand {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut change = ChangeRequest::default();
        let mut accepts_loss = false;

        let client = match self {
            Self::Add {
                id,
                address,
                learner,
                client,
            } => {
                let list = if *learner {
                    &mut change.add_learners
                } else {
                    &mut change.add
                };
                list.push(member(*id, address));
                client
            }
            Self::Remove { id, loss, client } => return remove(client, *id, *loss).await,
            Self::Replace(command) => return Box::pin(command.run()).await,
            Self::Promote { id, client } => {
                change.promote.push(*id);
                client
            }
            Self::Demote { id, loss, client } => {
                change.demote.push(*id);
                accepts_loss = loss.is_accepted;
                client
            }
            Self::SetAddress {
                id,
                address,
                client,
            } => {
                change.set_address.push(member(*id, address));
                client
            }
            Self::Priority {
                id,
                priority,
                client,
            } => {
                change.set_priority.push((*id, Priority::new(*priority)));
                client
            }
            Self::Abort { client } => {
                change.abort = true;
                let session = client.open_one_group().await?;
                return actions::change(&session, &change, false).await;
            }
        };

        change.unchanged_since = client.unchanged_since;
        let session = client.client.open_one_group().await?;
        actions::change(&session, &change, accepts_loss).await
    }
}

impl Replace {
    async fn run(&self) -> Result<(), Failure> {
        let session = self.concurrency.apply(self.client.client.open().await?);
        let address = self.address.as_deref().filter(|text| !text.is_empty());

        let only_for_hosts = self.dry_run.only_for_hosts();
        if !session.is_for_many_groups(only_for_hosts).await? {
            return self.replace_member(&session, address).await;
        }
        if self.client.unchanged_since.is_some() {
            return Err(Failure::new(NEEDS_GROUP));
        }
        hosts::replace(&session, self.old, self.new, address, self.dry_run).await
    }

    async fn replace_member(
        &self,
        session: &Session<'_>,
        address: Option<&str>,
    ) -> Result<(), Failure> {
        let Self { old, new, .. } = *self;
        let Some(address) = address else {
            return Err(Failure::of_usage(format!(
                "nothing was done: add the address of node {new}, HOST:PORT. It is optional only for a host that answers"
            )));
        };

        let change = ChangeRequest {
            add: vec![member(new, address)],
            remove: vec![old],
            unchanged_since: self.client.unchanged_since,
            ..ChangeRequest::default()
        };
        actions::change(session, &change, false).await
    }
}

async fn remove(client: &ChangeClient, id: u64, loss: AcceptLoss) -> Result<(), Failure> {
    let session = client.client.open().await?;
    if session.is_for_hosts().await {
        return Err(Failure::new(format!(
            "{NEEDS_GROUP}. To remove the whole host, use `hosts remove {id}`"
        )));
    }

    let change = ChangeRequest {
        remove: vec![id],
        unchanged_since: client.unchanged_since,
        ..ChangeRequest::default()
    };
    actions::change(&session, &change, loss.is_accepted).await
}

fn member(id: u64, address: &str) -> NewMember {
    NewMember {
        id,
        address: address.to_owned(),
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
