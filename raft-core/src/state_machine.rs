//! The replicated state machine: your application's state, and the commands that change it.
//! Implement one of these traits:
//!
//! | for | implement |
//! |---|---|
//! | a service with its state in memory; begin here | `Replicated`, of the crate `raft-service` |
//! | a state in memory, with a snapshot format of your own | [`TypedStateMachine`](crate::typed::TypedStateMachine) |
//! | a state in a database | [`DurableStateMachine`](crate::typed::DurableStateMachine) |
//! | either of these two, with `async fn` | [`AsyncStateMachine`](crate::AsyncStateMachine), [`AsyncDurableStateMachine`](crate::AsyncDurableStateMachine) |
//! | commands as bytes, or a wrapper around a machine | [`StateMachine`] |
//!
//! A node runs each of them as a [`StateMachine`], so the rules of that trait hold for all.

mod capabilities;
mod digest;
mod fuse;
pub(crate) mod meter;
pub(crate) mod ownership;
pub(crate) mod replaced;
mod replay;
pub(crate) mod stamp;
mod view;

use std::fmt;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;

use crate::checkpoint::StateDirectory;
use crate::id::LogId;
use crate::membership::Membership;
use crate::snapshot::SnapshotMeta;
use crate::time::ClusterTime;
use raft_shape::TypeReader;

pub(crate) use self::capabilities::Capabilities;
pub use self::digest::{DigestView, StateHasher};
pub(crate) use self::fuse::Fuse;
pub(crate) use self::replay::{BeginReplay, Replay};
pub(crate) use self::view::Body;
pub use self::view::SnapshotView;
pub use crate::machine_error::StateMachineError;

/// A deterministic state machine. Every member applies the same commands to it in the same order
/// (thesis §2.1).
///
/// **Thread.** One thread at a time calls the machine, and not always the same one. Calls may block
/// if [`StateMachine::may_block`] returns true.
///
/// **Determinism.** The effect of a command depends only on the machine's state, the command, its
/// entry's id and its time. The machine uses no clock, no randomness and no iteration over hashed
/// maps.
///
/// **Side effects.** Every member applies every command, and a machine that keeps nothing on disk
/// applies the commands after its snapshot again when it starts. So `apply` is the wrong place for
/// an effect that must happen once, such as an email or a payment. Let the proposer cause it when
/// it has the response, or a process that reads the machine's state.
///
/// **Wrappers.** A machine that wraps an inner machine should forward every method, because a
/// default hides what the inner machine does. A method that a later release adds has a default with
/// which an existing wrapper stays correct.
#[doc(alias("FSM", "RaftStateMachine", "IStateMachine"))]
pub trait StateMachine: Send + 'static {
    /// Applies commands in log order and returns one response for each.
    ///
    /// The indexes rise but have gaps where the log holds Raft's own entries. If a command is
    /// invalid, say so in the response. Return an error only if the machine cannot continue.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node: a replica that skipped a command would diverge.
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError>;

    /// Returns a point-in-time view of the state after the last applied command. Keep this cheap:
    /// another thread writes the view out while the machine applies further commands.
    ///
    /// Two views of the same state should write the same bytes. A leader relies on that to send its
    /// state if it has only a [placeholder](SnapshotView::placeholder), and no disk space for a
    /// full snapshot.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node. To continue without a snapshot, return
    /// [`SnapshotView::declined`].
    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError>;

    /// As [`StateMachine::snapshot`], when the node only wants to purge its log. A machine on disk
    /// can make its state durable here and return [`SnapshotView::placeholder`], so that no byte of
    /// it is written again. The node then calls `snapshot` only when a member or a backup needs the
    /// state.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node.
    #[doc(alias("Sync", "durable_index"))]
    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.snapshot()
    }

    /// Returns a point-in-time view of the state after the last applied command, for computing its
    /// digest. The members [compare digests](crate::node::Node::verify) to detect divergence.
    ///
    /// `None`, the default, if the machine has no digest. Keep this cheap: another thread computes
    /// the digest while the machine continues.
    ///
    /// **Equal states must have equal digests.** Leave out whatever depends on one member's
    /// history: page layout, caches, and the [last applied entry](StateMachine::last_applied).
    /// [`Sessions`](crate::sessions::Sessions) adds its table, without the stored responses.
    ///
    /// # Errors
    /// An error, from here or from the view, is reported in place of the digest, and the node
    /// continues. If it is [corruption](StateMachineError::corrupt) and a majority is intact, the
    /// node stops to be repaired.
    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        Ok(None)
    }

    /// The directory of this machine's [checkpoints](crate::checkpoint). Without it they work too,
    /// but are copied and sent whole, like any other snapshot.
    ///
    /// Called once, when the node starts.
    fn state_directory(&self) -> Option<StateDirectory> {
        None
    }

    /// Replaces the whole state by a snapshot. After an error the machine is not used again.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node. So does an error of `from`, even if the machine
    /// ignores it.
    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError>;

    /// Names the kind of this machine. A [backup](crate::node::Node::create_backup) records the
    /// kind, and a machine of a different kind rejects the backup, unless the caller [overrides
    /// that](crate::node::BackupDescription::for_any_kind).
    ///
    /// The default is the crate and the name of the machine's type, such as `orders::Ledger`. It
    /// does not change if the type moves to a different module, is wrapped in
    /// [`Sessions`](crate::sessions::Sessions) or [`TypedAdapter`](crate::typed::TypedAdapter), or
    /// is built by a different compiler. If you rename the type or its crate, return the former
    /// kind here, so that earlier backups need no override. A machine that wraps an inner machine
    /// should forward the call.
    ///
    /// Called once, when the node starts.
    fn backup_kind(&self) -> String {
        default_kind(std::any::type_name::<Self>())
    }

    /// Returns a check that tells in advance whether [`StateMachine::restore`] would accept a
    /// backup. By default only the backup's [kind](StateMachine::backup_kind), command version,
    /// size and checksum are checked. Your own check also protects against a backup without a kind,
    /// and against a state in a format that this program cannot read.
    ///
    /// The check is used in two places. Every member of a running group checks its own copy of a
    /// backup, concurrently with [`StateMachine::apply`]; if one check fails, the restore is
    /// cancelled and the group continues. The initial state of a new group is checked before it is
    /// stored; if the check fails, the group is not bootstrapped. A backup that passes the check
    /// but fails in `restore` stops every member, or fails every start. So the check should load
    /// the bytes as `restore` does, and drop the result.
    ///
    /// Called when the node starts, for each restore, and by the default of
    /// [`StateMachine::upgrade_first_format`].
    fn restore_check(&self) -> Option<RestoreCheck> {
        None
    }

    /// Declares the command versions that this machine can apply, for rolling upgrades. Give new
    /// commands a new version, so that none gets into the log before every member can apply it: see
    /// [`CommandVersions`]. By default every command has version zero.
    ///
    /// Called once, when the node starts.
    fn command_versions(&self) -> CommandVersions {
        CommandVersions::default()
    }

    /// Converts a command that an early release has stored in entry format 1, before it is
    /// [applied](StateMachine::apply). The result must depend on the command alone.
    ///
    /// [`Sessions`](crate::sessions::Sessions) converts its own commands here. The default does the
    /// same for a wrapper that returns the [check](StateMachine::restore_check) of `Sessions`, and
    /// otherwise leaves the command as it is.
    fn upgrade_first_format(&self, command: Bytes) -> Bytes {
        match self.restore_check() {
            Some(check) => (check.capabilities.upgrade_first_format)(command),
            None => command,
        }
    }

    /// The last command whose effect is durable, for a machine that keeps its state on disk; `None`
    /// for a machine that starts empty. Later commands are applied again after a restart.
    fn last_applied(&self) -> Option<LogId> {
        None
    }

    /// Tells the machine that it has applied every command up to and including the entry `through`.
    /// That entry may be one of Raft's own, which `apply` never sees. Called before each
    /// [snapshot](StateMachine::snapshot).
    ///
    /// A machine on disk should store `through` as its [last applied
    /// entry](StateMachine::last_applied). Otherwise, once the log is purged, a restart cannot tell
    /// that the machine has every command of the snapshot, and restores the snapshot needlessly.
    /// [`Sessions::durable`](crate::sessions::Sessions::durable) does this for its machine. A
    /// machine that wraps an inner machine should forward the call.
    ///
    /// # Errors
    /// [`StateMachineError`] stops the node.
    fn advance_to(&mut self, through: LogId) -> Result<(), StateMachineError> {
        let _ = through;
        Ok(())
    }

    /// Tells the machine that the membership has changed. Called in log order, between batches.
    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        let _ = (at, membership);
    }

    /// Whether this is the library's temporary substitute for a machine whose state is being
    /// repaired.
    #[doc(hidden)]
    fn is_stand_in(&self) -> bool {
        false
    }

    /// Whether [`StateMachine::apply`] may block or compute for long. If it returns false, as for a
    /// map in memory, the node applies commands on its event loop. This saves two hops between
    /// threads for each write.
    ///
    /// While this returns true, which is the default, `apply`, `snapshot` and `restore` run outside
    /// of any async runtime. So they can wait for a future with
    /// [`block_on`](crate::typed::block_on), as [`Async`](crate::Async) does. Never wait for the
    /// node itself, as with `propose` or `read_barrier`, because the node waits for the machine.
    fn may_block(&self) -> bool {
        true
    }
}

/// For a machine that is chosen at run time.
#[warn(clippy::missing_trait_methods)]
impl StateMachine for Box<dyn StateMachine> {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        (**self).apply(batch)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        (**self).snapshot()
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, StateMachineError> {
        (**self).snapshot_for_purge()
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        (**self).digest_view()
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        (**self).state_directory()
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        (**self).restore(meta, from)
    }

    fn backup_kind(&self) -> String {
        (**self).backup_kind()
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        (**self).restore_check()
    }

    fn command_versions(&self) -> CommandVersions {
        (**self).command_versions()
    }

    fn upgrade_first_format(&self, command: Bytes) -> Bytes {
        (**self).upgrade_first_format(command)
    }

    fn last_applied(&self) -> Option<LogId> {
        (**self).last_applied()
    }

    fn advance_to(&mut self, through: LogId) -> Result<(), StateMachineError> {
        (**self).advance_to(through)
    }

    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        (**self).membership_changed(at, membership);
    }

    fn is_stand_in(&self) -> bool {
        (**self).is_stand_in()
    }

    fn may_block(&self) -> bool {
        (**self).may_block()
    }
}

/// A committed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The entry of the command.
    pub id: LogId,
    /// The group's time at which the leader accepted the command. Use it instead of a clock.
    pub time: ClusterTime,
    /// The command, as it was proposed.
    pub command: Bytes,
}

/// Checks whether a machine could restore some bytes, without using the machine that is running.
#[derive(Clone)]
pub struct RestoreCheck {
    check: Arc<Check>,
    pub(crate) capabilities: Capabilities,
}

type Check = dyn Fn(&SnapshotMeta, &mut dyn Read) -> Result<(), StateMachineError> + Send + Sync;

/// The command versions that a state machine can apply. Increase the version whenever the program
/// gets new commands.
///
/// Members of a group are upgraded one after another, so for a while some of them do not know all
/// commands that others know. A command that a member cannot apply would stop that member. So each
/// member tells the leader the latest version that it knows, and the leader rejects a command of a
/// later version ([`ProposeError::TooNew`]) until every member knows it. Once a command of a
/// version is in the log, the group needs that version: an older program stops and names the entry
/// ([`StopReason::ProgramTooOld`]).
///
/// `docs/operate/upgrade.md` describes the rolling upgrade to a new version.
/// `PeerStatus::command_version` shows the version of each member. Without `raft-service`, a leader
/// knows only the versions of the members that it has heard from.
///
/// [`ProposeError::TooNew`]: crate::node::ProposeError::TooNew
/// [`StopReason::ProgramTooOld`]: crate::node::StopReason::ProgramTooOld
#[derive(Clone, Default)]
pub struct CommandVersions {
    latest: u16,
    of: Option<Arc<VersionOf>>,
    /// The kind of the machine whose versions these are. Empty until a node has asked the machine.
    kind: String,
    /// Describes the serde structure (*shape*) of the command type and of the response type, so
    /// that incompatible changes can be detected. `None` if they are plain bytes.
    pub(crate) shapes: Option<fn() -> [TypeReader; 2]>,
    /// `None` unless the machine needs values such as the date added to its commands (`stamp`).
    pub(crate) stamping: Option<Arc<stamp::Stamping>>,
}

type VersionOf = dyn Fn(&Bytes) -> Option<u16> + Send + Sync;

impl RestoreCheck {
    /// Creates a check from a function. The function gets the same arguments as
    /// [`StateMachine::restore`], except that the [`SnapshotMeta`] still names the entry at which
    /// the backup was taken. It may restore a machine of its own and drop it, or look only at the
    /// first bytes. It may block: it runs on a thread that does nothing else meanwhile.
    pub fn new<F>(check: F) -> Self
    where
        F: Fn(&SnapshotMeta, &mut dyn Read) -> Result<(), StateMachineError>,
        F: Send + Sync + 'static,
    {
        Self {
            check: Arc::new(check),
            capabilities: Capabilities::default(),
        }
    }

    /// Checks the bytes of `from`. The check need not read all of them.
    ///
    /// # Errors
    /// [`StateMachineError`] if a machine would fail to restore them.
    pub fn check(&self, meta: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        (self.check)(meta, from)
    }
}

impl CommandVersions {
    /// Describes a machine that knows commands through version `latest`. `of` returns the version
    /// of a command, or `None` if the machine does not know the command; such a command is rejected
    /// ([`ProposeError::UnknownCommand`](crate::node::ProposeError::UnknownCommand)). `of` is
    /// called for every command that is proposed on this node, on the caller's thread.
    pub fn new<F>(latest: u16, of: F) -> Self
    where
        F: Fn(&Bytes) -> Option<u16> + Send + Sync + 'static,
    {
        let of = Some(Arc::new(of) as Arc<VersionOf>);
        let kind = String::new();
        Self {
            latest,
            of,
            kind,
            shapes: None,
            stamping: None,
        }
    }

    /// The same versions, of a machine whose types have these shapes.
    pub(crate) fn with_shapes(self, shapes: Option<fn() -> [TypeReader; 2]>) -> Self {
        Self { shapes, ..self }
    }

    /// The same versions, of a machine that wants its commands stamped.
    pub(crate) fn with_stamping(self, stamping: Option<Arc<stamp::Stamping>>) -> Self {
        Self { stamping, ..self }
    }

    /// The same versions, of a machine of this [kind](StateMachine::backup_kind).
    pub(crate) fn of_kind(self, kind: String) -> Self {
        Self { kind, ..self }
    }

    /// The kind of the machine.
    pub(crate) fn kind(&self) -> &str {
        &self.kind
    }

    /// The latest version that the machine knows.
    pub fn latest(&self) -> u16 {
        self.latest
    }

    /// The version of a command; `None` if the machine does not know the command.
    pub fn of(&self, command: &Bytes) -> Option<u16> {
        match &self.of {
            Some(of) => of(command),
            None => Some(0),
        }
    }
}

impl fmt::Debug for CommandVersions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommandVersions")
            .field("latest", &self.latest)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for RestoreCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RestoreCheck").finish_non_exhaustive()
    }
}

/// The default backup kind of a machine with this type name: the crate and the name of each type in
/// it. Module paths are left out, because code moves between modules. Types of this crate and of
/// the standard library are left out too, because such wrappers get added later, and compilers
/// print them differently.
pub(crate) fn default_kind(type_name: &str) -> String {
    const IGNORED: [&str; 5] = ["", "raft_core", "std", "core", "alloc"];
    let is_in_path = |char: char| char.is_alphanumeric() || "_:{}#".contains(char);
    let paths = type_name.split(|char| !is_in_path(char));
    let names = paths.filter_map(|path| {
        let (first, rest) = path.split_once("::")?;
        let last = rest.rsplit("::").next()?;
        let is_closure = last.starts_with('{');
        (!IGNORED.contains(&first) && !is_closure).then(|| format!("{first}::{last}"))
    });
    names.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_kind_depends_only_on_the_crates_and_names_of_the_users_types() {
        for name in [
            "orders::Ledger",
            "orders::state::machine::Ledger",
            "orders::main::{{closure}}::Ledger",
            "orders::Ledger<'_, u64, 8>",
            "orders::Ledger<alloc::vec::Vec<u8, alloc::alloc::Global>>",
            "orders::Ledger<orders::main::{{closure}}>",
            "orders::Ledger<orders::main::{closure#0}>",
            "raft_core::sessions::machine::Sessions<raft_core::typed::TypedAdapter<orders::a::Ledger>>",
        ] {
            assert_eq!(default_kind(name), "orders::Ledger", "{name}");
        }
        let wrapped = default_kind("tools::meter::Metered<orders::state::Ledger>");
        assert_eq!(wrapped, "tools::Metered, orders::Ledger");
    }
}
