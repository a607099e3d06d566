//! The commands that exist only for hosts.

use clap::Subcommand;

use super::copies::{BringBack, DropCopy, ListCopies};
use super::create::CreateGroup;
use super::deletion::{DestroyGroup, DiscardGroup};
use super::groups::{ListGroups, RestartGroup};
use super::placement::{ForgetGroup, PlaceGroups, PlacementOptions};
use super::roster::RosterCommand;
use super::{leaders, status};
use crate::cli::failure::Failure;
use crate::cli::online::client::{AdminClient, block_on};

/// Commands for hosts with many groups. `status`, `drain` and `replace` apply to whole hosts too, unless `--group` selects one
/// group.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// Show, add or remove the hosts of a cluster.
    ///
    /// Without a subcommand, shows the hosts, their leaders and their links, and what is leaderless or behind. That fails if
    /// a replica knows no leader.
    #[command(visible_alias = "host")]
    #[command(subcommand_negates_reqs = true, args_conflicts_with_subcommands = true)]
    Hosts {
        /// The subcommand. `None` shows the hosts.
        #[command(subcommand)]
        command: Option<Box<RosterCommand>>,
        /// The hosts to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// List the groups of all hosts.
    ///
    /// Each row is the view of the leader, or else of the best-informed matching replica.
    Groups(ListGroups),
    /// End the drain of a host.
    ///
    /// Run `rebalance` afterwards to give it leaderships.
    Resume {
        /// The host.
        id: u64,
        /// The hosts to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Spread the leaders evenly over the hosts.
    Rebalance {
        /// The hosts to ask.
        #[command(flatten)]
        client: AdminClient,
    },
    /// Create a group.
    ///
    /// With a name, the cluster chooses the id and the hosts. With an id and voters, the group is pinned to those hosts,
    /// which must all run.
    CreateGroup(CreateGroup),
    /// Restart one replica of a group.
    ///
    /// Use it, for instance, after the replica's state machine has failed.
    RestartGroup(RestartGroup),
    /// Delete one replica, so that the leader repairs it.
    ///
    /// The group's members stay the same. Fails if the group needs the replica's data or its vote, which a dry run does not
    /// check. The host keeps a copy for a while if it can. Without --yes, only describes the replica.
    DiscardGroup(DiscardGroup),
    /// Delete a group on every host, permanently.
    ///
    /// Its data stays in each host's shared log until later writes overwrite it, and in its backups until you delete them.
    ///
    /// A group with a name needs its quorum. For any other group without one, one host acts alone, and the hosts set the data
    /// aside. Without --yes, only describes the group.
    DestroyGroup(DestroyGroup),
    /// List the copies that hosts keep of deleted replicas.
    Copies(ListCopies),
    /// Turn the copy of a deleted replica into a replica again.
    ///
    /// The host must have no replica of the group with data. A destroyed group elects a leader only when the copies of a
    /// quorum are back.
    BringBack(BringBack),
    /// Erase the copy of a deleted replica before it expires.
    ///
    /// Without --yes, only describes the copy.
    DropCopy(DropCopy),
    /// Let the cluster choose the hosts of groups.
    ///
    /// Also changes their number of replicas. Waits for the moves.
    Place(PlaceGroups),
    /// Keep groups on their current hosts.
    ///
    /// They stay there until an operator changes their members.
    Pin(PlacementOptions),
    /// Give up a group whose replicas are lost, and free its name.
    ///
    /// The cluster stops reporting the group. Deletes no data. Without --yes, only describes the change.
    ForgetGroup(ForgetGroup),
}

impl HostCommand {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(|| self.carry_out())?
    }

    async fn carry_out(&self) -> Result<(), Failure> {
        match self {
            Self::Place(command) => command.run().await,
            Self::Pin(options) => options.pin().await,
            Self::ForgetGroup(command) => command.run().await,
            Self::Hosts {
                command: Some(command),
                ..
            } => command.run().await,
            Self::Hosts { client, .. } => status::show(&client.open()?).await,
            Self::Groups(command) => command.run().await,
            Self::Resume { id, client } => leaders::resume(&client.open()?, *id).await,
            Self::Rebalance { client } => leaders::rebalance(&client.open()?).await,
            Self::CreateGroup(command) => command.run().await,
            Self::RestartGroup(command) => command.run().await,
            Self::DiscardGroup(command) => command.run().await,
            Self::DestroyGroup(command) => command.run().await,
            Self::Copies(command) => command.run().await,
            Self::BringBack(command) => command.run().await,
            Self::DropCopy(command) => command.run().await,
        }
    }
}
