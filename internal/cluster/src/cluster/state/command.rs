//! The commands of the directory. The order of their fields and variants is part of the stored format.

use raft_core::host::GroupState;
use raft_core::id::FoundingId;
use raft_core::internal::cluster::{Holding, ReplicaView};
use serde::{Deserialize, Serialize};

use super::records::{GroupEntry, HostEntry, Note, Position, Profile};
use super::restores::RestoreChange;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Starts a *census*, in which every host reports its groups. The directory is new or was
    /// recovered, so it may lack groups.
    BeginCensus {
        epoch: u64,
    },
    EndCensus,
    Host(u64, HostChange),
    Group(u64, GroupChange),
    /// Records that every member understands format 2. From then on, a member that is down does not
    /// block commands of that format.
    Upgrade,
    Restore(RestoreChange),
    /// An operator's changes to several hosts, applied atomically.
    Hosts(Vec<(u64, HostChange)>),
}

/// The first byte of a command or a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    One = 1,
    /// Adds restores, and changes of several hosts at once.
    Two = 2,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HostChange {
    /// During a census: wait for this host, which a configuration, a membership or a former
    /// directory mentions.
    Expect(Box<HostEntry>),
    /// The host registers its own settings.
    Register(Profile),
    /// The host has reported all its groups in this recovery epoch of the directory.
    Reported { epoch: u64 },
    /// An operator adds the host, or changes it.
    Add {
        address: Option<String>,
        url: Option<String>,
        zone: Option<String>,
        weight: Option<u32>,
    },
    /// An operator removes the host. With `moves_pinned`, its replicas of pinned groups move too.
    Remove { moves_pinned: bool },
    /// Ends the removal of a leaving host, if no group has it as a member.
    Retire,
    /// An operator says that the host's data is gone, so the census does not wait for it.
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GroupChange {
    /// Begins a creation.
    Reserve(GroupEntry),
    /// Abandons a creation, so that its name can get a different id.
    Abandon,
    /// Replaces the initial voters of a creation whose id the caller has chosen.
    Reassign(Vec<u64>),
    /// The group's leader reports a committed membership.
    Led(GroupEntry),
    /// A replica that is not the leader, or a former directory, knows the group.
    Seen(GroupEntry),
    /// A host sets or clears its `Note`, which says how its replica differs from the record.
    Note { host: u64, note: Option<Note> },
    /// A host has the tombstone of a committed destruction.
    Destroyed {
        bootstrap: Option<FoundingId>,
        at: Position,
    },
    /// Gives the group up as lost. `label` is used only if the group has no record.
    Forget { label: String },
    /// Sets the replica count. `None` pins the group to its current members.
    SetReplicas(Option<u8>),
}

impl Command {
    /// The earliest format that has this command.
    pub(super) fn format(&self) -> Format {
        match self {
            Self::BeginCensus { .. }
            | Self::EndCensus
            | Self::Host(
                _,
                HostChange::Expect(_)
                | HostChange::Register(_)
                | HostChange::Reported { .. }
                | HostChange::Add { .. }
                | HostChange::Remove { .. }
                | HostChange::Retire
                | HostChange::Lost,
            )
            | Self::Group(
                _,
                GroupChange::Reserve(_)
                | GroupChange::Abandon
                | GroupChange::Reassign(_)
                | GroupChange::Led(_)
                | GroupChange::Seen(_)
                | GroupChange::Note { .. }
                | GroupChange::Destroyed { .. }
                | GroupChange::Forget { .. }
                | GroupChange::SetReplicas(_),
            ) => Format::One,
            Self::Upgrade | Self::Restore(_) | Self::Hosts(_) => Format::Two,
        }
    }
}

impl GroupChange {
    /// The report of a leader whose membership is committed, or `None` for any other replica.
    /// `replicas` is the replica count to use if the group has no record yet.
    pub(crate) fn of_leader(view: &ReplicaView, replicas: u8) -> Option<Self> {
        Self::of_member(view, replicas).filter(|_| view.state == GroupState::Leader)
    }

    /// As [`Self::of_leader`], from any member. Used when the leader cannot report.
    pub(crate) fn of_member(view: &ReplicaView, replicas: u8) -> Option<Self> {
        let membership = view.membership.as_ref()?;
        let is_passing = membership.is_joint() || membership.is_being_destroyed();
        if !view.is_committed || is_passing {
            return None;
        }
        let mut entry = GroupEntry::of_replica(view, replicas);
        entry.bootstrap = Some(view.bootstrap?);
        entry.members.as_of = Position {
            epoch: view.epoch.get(),
            index: view.membership_at.index.get(),
        };
        Some(Self::Led(entry))
    }

    /// The report of a host that has the tombstone of a committed destruction.
    pub(crate) fn of_tombstone(holding: &Holding) -> Option<Self> {
        let Holding::Destroyed {
            bootstrap,
            epoch,
            at,
        } = *holding
        else {
            return None;
        };
        let at = Position {
            epoch: epoch.get(),
            index: at?.index.get(),
        };
        Some(Self::Destroyed { bootstrap, at })
    }
}
