//! Commands and responses as Rust types instead of bytes.
//!
//! A [`TypedStateMachine`] applies its own command type; [`TypedAdapter`] makes it a
//! [`StateMachine`], and [`TypedNode`] proposes to it. A machine that keeps its state on disk
//! implements [`DurableStateMachine`] instead. [`AsyncStateMachine`] and
//! [`AsyncDurableStateMachine`] are their forms with `async fn`.
//!
//! Both sides encode with [`crate::codec`], which is compact and not self-describing. So a command
//! or a response cannot contain a `serde_json::Value`, or use serde's `skip_serializing_if`,
//! `flatten`, `untagged` or `tag`, except within `raft_service::ByName`. Such a command is rejected
//! before it is proposed. A command may be as large as
//! [`entry_bytes_max`](crate::config::Config::entry_bytes_max) allows.
//!
//! A command's encoding is stored in the log, and read again after an upgrade: add variants to an
//! enum at its end, and never change or remove one that was ever proposed. Give new variants a new
//! [version](TypedStateMachine::COMMAND_VERSION), so that none gets into the log before every
//! member knows it. A service of `raft-service` checks these rules, and holds a new variant back
//! even without a version.
//!
//! # Exactly once
//!
//! In [`Sessions`](crate::sessions::Sessions) the same machine applies each command once, although
//! clients repeat it until it is answered:
//!
//! ```
//! use std::io::Read;
//! use std::time::Duration;
//!
//! use raft_core::membership::Membership;
//! use raft_core::memory::{MemoryStores, Network};
//! use raft_core::sessions::{SessionLimits, Sessions};
//! use raft_core::state_machine::{SnapshotView, StateMachineError};
//! use raft_core::typed::{EntryMeta, TypedAdapter, TypedNode, TypedStateMachine};
//!
//! struct Till(i64);
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Command {
//!     PayIn(i64),
//! }
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Response {
//!     Total(i64),
//! }
//!
//! impl TypedStateMachine for Till {
//!     type Command = Command;
//!     type Response = Response;
//!
//!     fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
//!         match command {
//!             Command::PayIn(amount) => self.0 += amount,
//!         }
//!         Response::Total(self.0)
//!     }
//!
//!     fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
//!         Ok(SnapshotView::of_bytes(self.0.to_le_bytes().to_vec()))
//!     }
//!
//!     fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
//!         let mut held = [0; 8];
//!         from.read_exact(&mut held)?;
//!         self.0 = i64::from_le_bytes(held);
//!         Ok(())
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let (stores, transport) = (MemoryStores::new().open(), Network::new().transport(1));
//! let node = TypedNode::builder(1, stores, transport, Sessions::new(TypedAdapter(Till(0))))
//!     .initial_membership(Membership::of_voters([(1, "a")])?)
//!     .start()
//!     .await?;
//! node.found().await?; // A single-node group is bootstrapped explicitly.
//!
//! let within = Duration::from_secs(10);
//! let session = node.open_session(SessionLimits::default(), within).await?;
//! let Response::Total(held) = session.execute(&Command::PayIn(30), within).await?;
//! assert_eq!(held, 30); // Paid in once, even if it was proposed again.
//! session.close(within).await?;
//!
//! let (_, Response::Total(held)) = node.propose(&Command::PayIn(12)).await?; // Without a session: if the answer is lost, the outcome is unknown.
//! assert_eq!(held, 42);
//! # Ok(())
//! # }
//! ```

mod asynchronous;
mod durable;
pub(crate) mod node;
pub(crate) mod panic;
mod records;
mod response;
mod session;

pub use asynchronous::{Async, AsyncBatch, AsyncDurableStateMachine, AsyncStateMachine, block_on};
pub use durable::{Batch, Durable, DurableError, DurableStateMachine};
pub use node::{TypedCommands, TypedError, TypedNode};
pub use records::Records;
pub use session::TypedSession;

use std::io::Read;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::panic::naming_command;
use self::response::encode_response;
use crate::codec;
use crate::id::LogId;
use crate::machine_error::not_understood;
use crate::membership::Membership;
use crate::sessions::{is_of_a_session, reject_sessions};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{
    CommandVersions, Committed, DigestView, RestoreCheck, SnapshotView, StateMachine,
    StateMachineError, default_kind,
};
use crate::time::ClusterTime;
use raft_shape::TypeReader;

/// A deterministic machine with commands and responses of its own types. The contract of
/// [`StateMachine`] applies, above all its rules for determinism.
pub trait TypedStateMachine: Send + 'static {
    /// The type of the commands.
    type Command: Serialize + DeserializeOwned;
    /// The type of the responses, which the proposer gets.
    type Response: Serialize + DeserializeOwned;

    /// The latest version of the commands. Increase it whenever you add commands, and let
    /// [`TypedStateMachine::version_of`] return it for them. See [`CommandVersions`].
    const COMMAND_VERSION: u16 = 0;

    /// The version in which `command` was added.
    fn version_of(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// Applies one command. It cannot fail: if the command is invalid, say so in the response.
    fn apply(&mut self, at: EntryMeta, command: Self::Command) -> Self::Response;

    /// A frozen view of the state; see [`StateMachine::snapshot`].
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node.
    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError>;

    /// Replaces the whole state by a snapshot; see [`StateMachine::restore`].
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node.
    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError>;

    /// A frozen view by which the members compare their states; see [`StateMachine::digest_view`].
    ///
    /// # Errors
    /// [`StateMachineError`] is reported in place of the digest.
    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        Ok(None)
    }

    /// See [`StateMachine::last_applied`]. Prefer [`DurableStateMachine`] for a state on disk: this
    /// trait does not learn the position of a snapshot, so its node may not restart after a backup
    /// was restored.
    fn last_applied(&self) -> Option<LogId> {
        None
    }

    /// See [`StateMachine::membership_changed`].
    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        let _ = (at, membership);
    }

    /// See [`StateMachine::backup_kind`].
    fn backup_kind(&self) -> String {
        default_kind(std::any::type_name::<Self>())
    }

    /// See [`StateMachine::restore_check`].
    fn restore_check(&self) -> Option<RestoreCheck> {
        None
    }

    /// See [`StateMachine::may_block`].
    fn may_block(&self) -> bool {
        true
    }

    /// Only [`Async`] replaces this, to enter its runtime once for the batch.
    #[doc(hidden)]
    fn apply_encoded_batch(
        &mut self,
        batch: &[Committed],
    ) -> Result<Vec<Bytes>, StateMachineError> {
        let mut responses = Vec::with_capacity(batch.len());
        for committed in batch {
            let (at, command) = decode_committed(committed)?;
            let response =
                naming_command::<Self::Command, _>(committed, || self.apply(at, command));
            responses.push(encode_response(committed.id, &response));
        }
        Ok(responses)
    }
}

/// The log entry that carries a command. It is the same on every replica, so `apply` may use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryMeta {
    /// Term and index.
    pub id: LogId,
    /// The group's time at which the leader accepted the command. Use it instead of a clock.
    pub time: ClusterTime,
}

/// Turns a [`TypedStateMachine`] into a [`StateMachine`].
///
/// A committed command that cannot be decoded stops the node, because a replica that skipped it
/// would diverge. This happens if a later version of the program has added a command without a new
/// [version](TypedStateMachine::COMMAND_VERSION). Under a service of `raft-service`, the node waits
/// for an upgrade instead. A log or a snapshot with [sessions](crate::sessions) stops the node,
/// unless the machine is in [`Sessions`](crate::sessions::Sessions); the error says so.
///
/// A response that cannot be encoded fails only its request, with
/// [`TypedError::UnencodableResponse`].
#[derive(Clone, Debug)]
pub struct TypedAdapter<M>(pub M);

impl<M: TypedStateMachine> StateMachine for TypedAdapter<M> {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        self.0.apply_encoded_batch(batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.0.snapshot()
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        self.0.digest_view()
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.0.restore(&mut reject_sessions(from)?)
    }

    fn backup_kind(&self) -> String {
        self.0.backup_kind()
    }

    /// Rejects a snapshot with sessions, which needs a machine in `Sessions`, and then runs the
    /// wrapped machine's check.
    fn restore_check(&self) -> Option<RestoreCheck> {
        let machine = self.0.restore_check();
        let convert_backup = machine
            .as_ref()
            .and_then(|check| check.capabilities.convert_backup.clone());

        let mut check = RestoreCheck::new(move |meta, from| {
            let mut from = reject_sessions(from)?;
            match &machine {
                Some(check) => check.check(meta, &mut from),
                None => Ok(()),
            }
        });
        check.capabilities.convert_backup = convert_backup;
        Some(check)
    }

    /// A command that cannot be decoded is unknown.
    fn command_versions(&self) -> CommandVersions {
        command_versions::<_, M::Response>(M::COMMAND_VERSION, M::version_of)
    }

    fn last_applied(&self) -> Option<LogId> {
        self.0.last_applied()
    }

    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        self.0.membership_changed(at, membership);
    }

    fn may_block(&self) -> bool {
        self.0.may_block()
    }
}

fn command_versions<C: Serialize + DeserializeOwned, R: DeserializeOwned>(
    latest: u16,
    version_of: impl Fn(&C) -> u16 + Send + Sync + 'static,
) -> CommandVersions {
    CommandVersions::new(latest, move |command| {
        let command = codec::decode_large("command", command).ok()?;
        Some(version_of(&command))
    })
    .with_shapes(Some(|| {
        [TypeReader::of_commands::<C>(), TypeReader::of::<R>()]
    }))
}

fn decode_committed<C: DeserializeOwned>(
    committed: &Committed,
) -> Result<(EntryMeta, C), StateMachineError> {
    let (id, time) = (committed.id, committed.time);
    match codec::decode_large("command", &committed.command) {
        Ok(command) => Ok((EntryMeta { id, time }, command)),
        Err(_) if is_of_a_session(&committed.command) => Err(StateMachineError::new(format!(
            "entry {id} is a command of a session: wrap the state machine in Sessions, and start again"
        ))),
        Err(error) => Err(not_understood(format!("entry {id}: {error}"))),
    }
}
