//! A state in memory, for which an application writes only `apply`.

use std::any::Any;
use std::io::{BufRead as _, BufReader, Read};
use std::ops::Deref;
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::{EntryMeta, SnapshotView, StateMachineError, TypedStateMachine};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::digest::digest_of;

/// A state that every node keeps in memory, and changes by the same commands in the same order.
///
/// Snapshots and backups hold the state as MessagePack with the names of fields, so a field that you add later needs
/// `#[serde(default)]`. The format does not tell `Some(None)` or `Some(())` from `None`, so avoid those types. Commands
/// wait while a snapshot is encoded, and while the state is hashed for a [verification](raft_core::Node::verify).
///
/// To write the snapshots yourself, use [`Group::of_machine`](crate::Group::of_machine). For a state in a database, use
/// [`Group::on_disk`](crate::Group::on_disk).
pub trait Replicated: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The commands. They are stored in the log: add variants to an enum at its end, and never change or remove one.
    /// [`raft_core::typed`] lists the serde features that commands and responses cannot use.
    type Command: Serialize + DeserializeOwned + Send;
    /// The responses, which [`Group::execute`](crate::Group::execute) returns.
    type Response: Serialize + DeserializeOwned;

    /// The latest version of the commands. See [`TypedStateMachine::COMMAND_VERSION`].
    const COMMAND_VERSION: u16 = 0;

    /// The version from which a command may exceed 1 MiB. See [`TypedStateMachine::LARGE_COMMANDS_SINCE`].
    const LARGE_COMMANDS_SINCE: Option<u16> = None;

    /// Whether it is harmless to apply any command twice, even with other commands in between. Commands are then retried
    /// without a session, so members need no [`Sessions`](raft_core::sessions::Sessions).
    const IDEMPOTENT: bool = false;

    /// The first [command version](Replicated::COMMAND_VERSION) whose programs have
    /// [`Sessions`](raft_core::sessions::Sessions), for a rolling upgrade from a program without them.
    ///
    /// A session would stop such a member. So a node treats commands as [idempotent](Replicated::IDEMPOTENT) until its log
    /// has a command of this version, and applies later ones exactly once. With the default, it always uses a session.
    const SESSIONS_SINCE: u16 = 0;

    /// Whether snapshots are written as JSON, for a group with members that read nothing else. Both formats are always
    /// read. JSON needs strings or integers as the keys of maps, and does not keep floating-point numbers exactly.
    const JSON_SNAPSHOTS: bool = false;

    /// The [version](DigestView::version) of the state's digest. Raise it if a new program serializes the same state
    /// differently, and has no new command version. A new field of a struct that is zero, empty or `None` needs neither,
    /// unless the struct uses `#[serde(flatten)]`.
    const DIGEST_VERSION: u32 = 0;

    /// Whether the digest ignores the order in every `Vec`, `VecDeque` and slice, as it does in maps and sets. Set it if
    /// equal states can differ in that order, for instance because `#[serde(into)]` fills a `Vec` from a `HashMap`.
    const DIGEST_IGNORES_ORDER: bool = false;

    /// Applies one command. The result may depend only on the state and the arguments: use `at.time` instead of a
    /// clock, and do not iterate over a `HashMap`. If the command makes no sense, say so in the response.
    fn apply(&mut self, at: EntryMeta, command: Self::Command) -> Self::Response;

    /// The version in which `command` was added.
    fn version_of(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// A command of an earlier version that takes the place of `command` while a member does not know it, as in a
    /// rolling upgrade. By default there is none, and the command is retried until the timeout.
    fn fallback(command: Self::Command) -> Option<Self::Command> {
        let _ = command;
        None
    }

    /// The kind that backups record; a backup of a different kind is rejected. The default is the crate and the name of
    /// the type, such as `locks::Locks`. If you rename either, return the former kind.
    fn backup_kind() -> String {
        let name = std::any::type_name::<Self>();
        let path = name.split('<').next().unwrap_or(name);
        match (path.split_once("::"), path.rsplit_once("::")) {
            (Some((first, _)), Some((_, last))) => format!("{first}::{last}"),
            _ => path.to_owned(),
        }
    }
}

/// The state machine of a [`Replicated`] state. A service makes its own; this one is for tests, the simulator, and
/// [a node that you start yourself](crate::Group::of_node).
#[derive(Debug)]
pub struct InMemory<S>(Arc<RwLock<S>>);

impl<S> InMemory<S> {
    /// A machine with this initial state.
    pub fn new(state: S) -> Self {
        Self(Arc::new(RwLock::new(state)))
    }

    /// A second handle to the same state, not a copy. Give one to the node, and the other to [`Group::of_node`](crate::Group::of_node).
    #[must_use]
    pub fn share(&self) -> Self {
        Self(Arc::clone(&self.0))
    }

    /// The state, for a handle that does not know its type.
    pub(crate) fn view(&self) -> Arc<dyn Any + Send + Sync>
    where
        S: Replicated,
    {
        Arc::clone(&self.0) as _
    }

    /// The state after the commands that this machine has applied so far. Further commands wait until the result is dropped.
    ///
    /// This is for tests and for the simulator's workloads. It does not ask the leader, so the state of a running node may be
    /// stale: use [`Group::read`](crate::Group::read) there.
    ///
    /// ```
    /// let machine = raft_service::InMemory::new(vec![7]);
    /// assert_eq!(machine.read().len(), 1);
    /// ```
    pub fn read(&self) -> impl Deref<Target = S> + '_ {
        // Only a panic in `apply` poisons the lock, and that stops the node.
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, S> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: Replicated> TypedStateMachine for InMemory<S> {
    type Command = S::Command;
    type Response = S::Response;
    const COMMAND_VERSION: u16 = S::COMMAND_VERSION;
    const LARGE_COMMANDS_SINCE: Option<u16> = S::LARGE_COMMANDS_SINCE;

    fn version_of(command: &S::Command) -> u16 {
        S::version_of(command)
    }

    fn apply(&mut self, at: EntryMeta, command: S::Command) -> S::Response {
        self.write().apply(at, command)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let (state, mut bytes) = (self.read(), Vec::new());
        if S::JSON_SNAPSHOTS {
            serde_json::to_writer(&mut bytes, &*state).map_err(StateMachineError::new)?;
        } else {
            bytes.extend([MARK, FORMAT]);
            rmp_serde::encode::write_named(&mut bytes, &*state).map_err(StateMachineError::new)?;
        }
        Ok(SnapshotView::of_bytes(bytes))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        // The state cannot be cloned, so it is hashed here, on the machine's own thread.
        let digest =
            digest_of(&*self.read(), S::DIGEST_IGNORES_ORDER).map_err(StateMachineError::new)?;
        let view = DigestView::new(move |hasher| hasher.add(&[&digest.to_le_bytes()]));
        Ok(Some(view.version(S::DIGEST_VERSION)))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let state = decode_state(from)?;
        *self.write() = state;
        Ok(())
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        Some(RestoreCheck::new(|_, from| {
            decode_state::<S>(from).map(drop)
        }))
    }

    fn backup_kind(&self) -> String {
        S::backup_kind()
    }
}

fn decode_state<S: DeserializeOwned>(from: &mut dyn Read) -> Result<S, StateMachineError> {
    let mut from = BufReader::new(from);
    if from.fill_buf()?.first() != Some(&MARK) {
        return serde_json::from_reader(from).map_err(StateMachineError::new);
    }
    let mut header = [0; 2];
    from.read_exact(&mut header)?;
    match header {
        [_, FORMAT] => rmp_serde::from_read(from).map_err(StateMachineError::new),
        [_, later] => Err(StateMachineError::new(format!(
            "the state has format {later}, and this program reads format {FORMAT}: upgrade it"
        ))),
    }
}

/// Begins a state that is not JSON, before its [`FORMAT`]. No UTF-8 text has this byte.
const MARK: u8 = 0xc1;
/// MessagePack, with structs as maps.
const FORMAT: u8 = 1;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[derive(Debug, Default, PartialEq, Serialize, serde::Deserialize)]
    struct State<T, const JSON: bool = false> {
        value: T,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        added: Option<u8>,
    }

    impl<T: Serialize + DeserializeOwned + Send + Sync + 'static, const JSON: bool> Replicated
        for State<T, JSON>
    {
        type Command = ();
        type Response = ();
        const JSON_SNAPSHOTS: bool = JSON;

        fn apply(&mut self, _: EntryMeta, (): ()) {}
    }

    fn snapshot<T, const JSON: bool>(value: T) -> Vec<u8>
    where
        State<T, JSON>: Replicated,
    {
        let (mut machine, mut bytes) = (InMemory::new(State { value, added: None }), Vec::new());
        machine.snapshot().unwrap().write(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn the_digest_follows_the_state() {
        let digest = |value| {
            let mut machine = InMemory::new(State::<u8> { value, added: None });
            machine.digest_view().unwrap().unwrap().compute().unwrap()
        };
        assert_eq!(digest(1), digest(1));
        assert_ne!(digest(1), digest(2));
    }

    #[test]
    fn a_snapshot_keeps_what_json_would_not() {
        type Value = (BTreeMap<(u8, i128), u128>, [f64; 2]);
        let map = BTreeMap::from([((1, i128::MIN), u128::MAX)]);
        let floats = [f64::NAN, 0.1 + 0.2];
        let bytes = snapshot::<Value, false>((map.clone(), floats));
        let State { value, .. }: State<Value> = decode_state(&mut &*bytes).unwrap();
        assert_eq!(
            (value.0, value.1.map(f64::to_bits)),
            (map, floats.map(f64::to_bits))
        );
    }

    #[test]
    fn both_formats_are_pinned_and_read_without_a_field_that_was_added() {
        let (packed, json) = (snapshot::<u8, false>(7), snapshot::<u8, true>(7));
        assert_eq!(packed, b"\xc1\x01\x81\xa5value\x07");
        assert_eq!(json, br#"{"value":7}"#);
        for bytes in [packed, json] {
            let state: State<u8> = decode_state(&mut &*bytes).unwrap();
            assert_eq!((state.value, state.added), (7, None));
        }
        let later = decode_state::<u8>(&mut &b"\xc1\x02\x07"[..]).unwrap_err();
        assert!(later.to_string().contains("format 2"), "{later}");
        assert_eq!(State::<u8>::backup_kind(), "raft_service::State");
    }
}
