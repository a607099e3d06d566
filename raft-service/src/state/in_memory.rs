//! [`InMemory`]: turns a [`Replicated`] state into a state machine.
//!
//! The state is behind a lock that reads share, and a [`StateCodec`] makes its snapshots and digests.

use std::any::{Any, type_name};
use std::io::Read;
use std::ops::Deref;
use std::sync::Arc;

use parking_lot::{RwLock, RwLockWriteGuard};
use raft_core::id::GroupId;
use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::{EntryMeta, SnapshotView, StateMachineError, TypedStateMachine};

use super::load_context::LoadContext;
use super::replicated::Replicated;
use super::state_codec::StateCodec;
use super::state_type::{Encoding, StateType};

/// The state machine of a [`Replicated`] state. A service makes its own; this one is for tests, the simulator, and
/// [a node that you start yourself](crate::Group::of_node).
#[derive(Debug)]
pub struct InMemory<S> {
    state: Arc<RwLock<S>>,
    loading: Arc<LoadContext>,
    group: GroupId,
    /// Whether the next snapshot is that of a service's initial state. It is taken at the start, when no command can wait for it.
    is_starting: bool,
}

impl<S> InMemory<S> {
    /// A machine with this initial state.
    pub fn new(state: S) -> Self {
        let loading = Arc::new(LoadContext::new(type_name::<S>()));
        Self {
            is_starting: false,
            ..Self::of_service(state, loading, GroupId::default())
        }
    }

    /// A machine whose service names its build.
    pub(crate) fn of_service(state: S, loading: Arc<LoadContext>, group: GroupId) -> Self {
        let state = Arc::new(RwLock::new(state));
        Self {
            state,
            loading,
            group,
            is_starting: true,
        }
    }

    /// A second handle to the same state, not a copy. Give one to the node, and the other to [`Group::of_node`](crate::Group::of_node).
    #[must_use]
    pub fn share(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            loading: Arc::clone(&self.loading),
            group: self.group,
            is_starting: false,
        }
    }

    /// The state, for a handle that does not know its type.
    pub(crate) fn view(&self) -> Arc<dyn Any + Send + Sync>
    where
        S: Replicated,
    {
        Arc::clone(&self.state) as _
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
        self.state.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, S> {
        self.state.write()
    }
}

impl<S: Replicated> InMemory<S> {
    fn codec(&self) -> StateCodec<S> {
        StateCodec::of(state_type_of::<S>(), Arc::clone(&self.loading))
            .digest_version(S::DIGEST_VERSION)
            .digest_ignores_order(S::DIGEST_IGNORES_ORDER)
            .for_group(self.group)
    }
}

impl<S: Replicated> TypedStateMachine for InMemory<S> {
    type Command = S::Command;
    type Response = S::Response;
    const COMMAND_VERSION: u16 = S::COMMAND_VERSION;

    fn version_of(command: &S::Command) -> u16 {
        S::version_of(command)
    }

    fn apply(&mut self, at: EntryMeta, command: S::Command) -> S::Response {
        self.write().apply(at, command)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        // The snapshot of a frozen copy needs a further thread, which would slow the creation of a tenant.
        let is_starting = std::mem::take(&mut self.is_starting);
        let state = self.read();
        if !is_starting && let Some(frozen) = state.frozen_copy() {
            return Ok(self.codec().snapshot_of_copy(frozen));
        }

        let machine = self.share();
        let encode_again = Box::new(move || {
            let encoded = state_type_of::<S>().encoded(&*machine.read(), &machine.loading);
            encoded.ok()
        });
        self.codec().snapshot_with(&state, encode_again)
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let state = self.read();

        match state.frozen_copy() {
            Some(frozen) => Ok(Some(self.codec().digest_view_of_copy(frozen))),
            None => self.codec().digest_view(&state),
        }
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.is_starting = false;
        *self.write() = self.codec().restore(from)?;
        Ok(())
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.codec().restore_check()
    }

    fn backup_kind(&self) -> String {
        S::backup_kind()
    }
}

pub(crate) fn state_type_of<S: Replicated>() -> StateType {
    let encoding = if S::JSON_SNAPSHOTS {
        Encoding::Json
    } else {
        Encoding::MessagePack
    };
    StateType::of::<S>(encoding, S::RETIRED_FIELDS)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use raft_core::internal::cluster::BuildId;
    use serde::Serialize;
    use serde::de::DeserializeOwned;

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

    fn load<T: Default>(mut bytes: &[u8]) -> Result<State<T>, StateMachineError>
    where
        State<T>: Replicated,
    {
        let mut machine = InMemory::new(State::<T>::default());
        machine.restore(&mut bytes)?;
        Ok(std::mem::take(&mut *machine.write()))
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
    fn the_digest_is_not_compared_with_that_of_a_release_that_knew_fewer_lists() {
        let view = InMemory::new(State::<u8>::default()).digest_view().unwrap();
        assert!(format!("{view:?}").contains("version: 3221225472"));
    }

    /// A number that counts how often it and its copies are serialized.
    #[derive(Clone, Default, serde::Deserialize)]
    #[serde(transparent)]
    struct Watched<const FREEZES: bool> {
        number: u8,
        #[serde(skip)]
        serialized: Arc<AtomicUsize>,
    }

    impl<const FREEZES: bool> Serialize for Watched<FREEZES> {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.serialized.fetch_add(1, Ordering::Relaxed);
            self.number.serialize(serializer)
        }
    }

    impl<const FREEZES: bool> Replicated for Watched<FREEZES> {
        type Command = ();
        type Response = ();

        fn apply(&mut self, _: EntryMeta, (): ()) {}

        fn frozen_copy(&self) -> Option<Self> {
            FREEZES.then(|| self.clone())
        }
    }

    #[test]
    fn a_frozen_copy_is_serialized_later_and_gives_the_same_snapshot_and_digest() {
        let mut machine = InMemory::new(Watched::<true>::default());
        let snapshot = machine.snapshot().unwrap();
        let digest = machine.digest_view().unwrap().unwrap();
        assert_eq!(machine.read().serialized.load(Ordering::Relaxed), 0);

        machine.write().number = 7;
        let mut bytes = Vec::new();
        snapshot.write(&mut bytes).unwrap();
        assert!(bytes.starts_with(b"\xc1\x01\x00\xc1\x03"));

        let mut plain = InMemory::new(Watched::<false>::default());
        let expected = plain.digest_view().unwrap().unwrap();
        assert_eq!(digest.compute().unwrap(), expected.compute().unwrap());
    }

    #[test]
    fn a_snapshot_and_a_restart_do_not_allocate_for_each_field() {
        let value = Vec::from_iter((0..1_000_u16).map(|start| start..1_000));
        let mut machine = InMemory::new(State::<_> { value, added: None });
        machine.loading.begin(BuildId::of(b"any"), None);

        let allocations = allocation_counter::measure(|| {
            let mut bytes = Vec::new();
            machine.snapshot().unwrap().write(&mut bytes).unwrap();
            machine.restore(&mut bytes.as_slice()).unwrap();
            let tried = state_type_of::<State<Vec<std::ops::Range<u16>>>>().load(
                &machine.loading,
                None,
                &mut bytes.as_slice(),
            );
            assert!(tried.is_ok());

            machine.loading.begin(BuildId::of(b"next"), None);
            machine.restore(&mut bytes.as_slice()).unwrap();
        });
        assert!(allocations.count_total < 100, "{allocations:?}");
    }

    #[test]
    fn an_unloadable_value_that_is_gone_at_the_check_fails_its_snapshot_and_is_named_the_next_time()
    {
        #[derive(Serialize, serde::Deserialize)]
        enum Job {
            Done,
            #[serde(skip_deserializing)]
            Running,
        }

        let mut machine = InMemory::new(State::<_> {
            value: Job::Done,
            added: None,
        });

        for expected in ["unknown variant", "value: unknown variant"] {
            machine.write().value = Job::Running;
            let view = machine.snapshot().unwrap();
            machine.write().value = Job::Done;

            let error = view.write(&mut Vec::new()).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn numbers_and_texts_are_read_across_the_ends_of_the_buffer() {
        let value =
            Vec::from_iter((0..30_000).map(|number| (u64::MAX - number, number.to_string())));
        let bytes = snapshot::<_, false>(value.clone());

        assert!(load::<Vec<(u64, String)>>(&bytes).unwrap().value == value);
        assert!(load::<Vec<(u64, String)>>(&bytes[..bytes.len() / 2]).is_err());
    }

    #[test]
    fn a_snapshot_keeps_what_json_would_not() {
        type Value = (BTreeMap<(u8, i128), u128>, [f64; 2]);
        let map = BTreeMap::from([((1, i128::MIN), u128::MAX)]);
        let floats = [f64::NAN, 0.1 + 0.2];
        let bytes = snapshot::<Value, false>((map.clone(), floats));
        let State { value, .. }: State<Value> = load(&bytes).unwrap();
        assert_eq!(
            (value.0, value.1.map(f64::to_bits)),
            (map, floats.map(f64::to_bits))
        );
    }

    #[test]
    fn the_format_with_marks_is_pinned() {
        let pinned = b"\xc1\x02\x81\xa5value\xd5S\x00\x01\xc1\x03";
        assert!(snapshot::<Option<Option<u8>>, false>(Some(None)).starts_with(pinned));
        assert_eq!(
            load::<Option<Option<u8>>>(pinned).unwrap().value,
            Some(None)
        );
    }

    #[test]
    fn both_formats_are_pinned_and_read_without_a_field_that_was_added() {
        let (packed, json) = (snapshot::<u8, false>(7), snapshot::<u8, true>(7));
        assert!(packed.starts_with(b"\xc1\x01\x81\xa5value\x07\xc1\x03"));
        assert_eq!(json, br#"{"value":7}"#);

        let without_revision = b"\xc1\x01\x81\xa5value\x07".to_vec();
        for bytes in [packed, json, without_revision] {
            let state: State<u8> = load(&bytes).unwrap();
            assert_eq!((state.value, state.added), (7, None));
        }
        let later = load::<u8>(b"\xc1\x03\x07").unwrap_err();
        assert!(later.to_string().contains("format 3"), "{later}");
        assert_eq!(State::<u8>::backup_kind(), "raft_service::State");
    }
}
