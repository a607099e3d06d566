//! A state that only counts its commands, so that the cost of a call is the library's.

use raft_admin::failure::Failure;
use raft_service::{EntryMeta, Group, Replicated, TypedState};
use serde::{Deserialize, Serialize};

use super::cluster::execute;

/// It is also the response to each command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tally {
    pub(super) unchecked: u64,
    pub(super) checked: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    Add(u64),
    /// The [former] program lacks it.
    AddChecked(u64),
}

/// Any state that takes the commands of a [`Tally`].
pub(super) trait Counting: TypedState<Command = Command, Response = Tally> {}

impl<S: TypedState<Command = Command, Response = Tally>> Counting for S {}

impl Tally {
    /// The tally of a group. This also works at a host without a replica, unlike a read.
    pub(super) async fn of(group: &Group<impl Counting>) -> Result<Self, Failure> {
        execute(group, Command::Add(0)).await
    }

    pub(super) fn total(self) -> u64 {
        self.unchecked + self.checked
    }
}

impl Replicated for Tally {
    type Command = Command;
    type Response = Self;

    fn apply(&mut self, _: EntryMeta, command: Command) -> Self {
        match command {
            Command::Add(amount) => self.unchecked += amount,
            Command::AddChecked(amount) => self.checked += amount,
        }
        *self
    }

    fn fallback(command: Command) -> Option<Command> {
        match command {
            Command::AddChecked(amount) => Some(Command::Add(amount)),
            Command::Add(_) => None,
        }
    }
}

/// The release before [`Command::AddChecked`].
pub(super) mod former {
    use raft_service::{EntryMeta, Replicated};
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Copy, Default, Serialize, Deserialize)]
    pub(crate) struct Tally {
        unchecked: u64,
        checked: u64,
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) enum Command {
        Add(u64),
    }

    impl Replicated for Tally {
        type Command = Command;
        type Response = Self;

        fn apply(&mut self, _: EntryMeta, Command::Add(amount): Command) -> Self {
            self.unchecked += amount;
            *self
        }
    }
}
