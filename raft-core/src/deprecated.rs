//! The former names of renamed items. Programs that use them still compile.

use crate::consensus::{Effect, Leadership, Raft};
use crate::id::{LogIndex, Term};
use crate::memory::MemoryStores;
use crate::node::{Node, NodeEvent, RestoreError};
use crate::recover::Found;
use crate::store::StableKey;
use crate::transport::Inbox;
use crate::typed::{TypedCommands, TypedNode};

#[doc(hidden)]
#[deprecated(note = "use `FormerIncarnations`")]
pub type FormerLives = crate::FormerIncarnations;

pub(crate) mod consensus {
    #[doc(hidden)]
    #[deprecated(note = "use `InvalidMessage`")]
    pub type Nonsense = crate::consensus::InvalidMessage;
    #[doc(hidden)]
    #[deprecated(note = "use `Leadership`")]
    pub type Standing = crate::consensus::Leadership;
    #[doc(hidden)]
    #[deprecated(note = "use `TransferTarget`")]
    pub type To = crate::consensus::TransferTarget;
}

pub(crate) mod entry {
    #[doc(hidden)]
    #[deprecated(note = "use `Proposal`")]
    pub type Sealed = crate::entry::Proposal;
}

pub(crate) mod migrate {
    #[doc(hidden)]
    #[deprecated(note = "use `MigrationReport`")]
    pub type Moved = crate::migrate::MigrationReport;
    #[doc(hidden)]
    #[deprecated(note = "use `MigrationPaths`")]
    pub type Places<'a> = crate::migrate::MigrationPaths<'a>;
    #[doc(hidden)]
    #[deprecated(note = "use `ProgressFn`")]
    pub type Watch<'a> = crate::migrate::ProgressFn<'a>;
}

pub(crate) mod snapshot {
    #[doc(hidden)]
    #[deprecated(note = "use `ContentDigest`")]
    pub type Kept = crate::snapshot::ContentDigest;
}

pub(crate) mod store {
    #[doc(hidden)]
    #[deprecated(note = "use `Rebuild`")]
    pub type BeginningAnew<'a> = crate::store::Rebuild<'a>;
    #[doc(hidden)]
    #[deprecated(note = "use `SyncMark`")]
    pub type CommitMark = crate::store::SyncMark;
    #[doc(hidden)]
    #[deprecated(note = "use `SyncCounter`")]
    pub type Commits = crate::store::SyncCounter;
    #[doc(hidden)]
    #[deprecated(note = "use `Watermark`")]
    pub type Floor = crate::store::Watermark;
    #[doc(hidden)]
    #[deprecated(note = "use `WatermarkRecord`")]
    pub type FloorMark = crate::store::WatermarkRecord;
    #[doc(hidden)]
    #[deprecated(note = "use `MigrationMarker`")]
    pub type Relocation = crate::store::MigrationMarker;
    #[doc(hidden)]
    #[deprecated(note = "use `WriteBuffer`")]
    pub type Unsynced = crate::store::WriteBuffer;
}

pub(crate) mod transport {
    #[doc(hidden)]
    #[deprecated(note = "use `SnapshotReceiver`")]
    pub type SnapshotIntake = crate::transport::SnapshotReceiver;
}

pub(crate) mod typed {
    // The compiler does not warn of this name. Without the attribute, cargo-semver-checks takes the trait for sealed.
    #[doc(hidden)]
    #[deprecated(note = "use `TypedStateMachine`")]
    pub use crate::typed::TypedStateMachine as Machine;

    // A type alias is no constructor and no pattern. This import adds both, and the alias shadows its type.
    mod constructors {
        #[cfg_attr(not(api_check), doc(hidden))]
        pub use crate::typed::TypedAdapter as Typed;
    }
    pub use constructors::*;

    #[doc(hidden)]
    #[deprecated(note = "use `EntryMeta`")]
    pub type At = crate::typed::EntryMeta;
    #[doc(hidden)]
    #[deprecated(note = "use `TypedAdapter`")]
    pub type Typed<M> = crate::typed::TypedAdapter<M>;
}

pub(crate) mod units {
    // A type alias is no constructor and no pattern. This import adds both, and the alias shadows its type.
    mod constructors {
        #[cfg_attr(not(api_check), doc(hidden))]
        pub use crate::units::ByteSize as Size;
        #[cfg_attr(not(api_check), doc(hidden))]
        pub use crate::units::HumanDuration as Period;
    }
    pub use constructors::*;

    #[doc(hidden)]
    #[deprecated(note = "use `HumanDuration`")]
    pub type Period = crate::units::HumanDuration;
    #[doc(hidden)]
    #[deprecated(note = "use `ByteSize`")]
    pub type Size = crate::units::ByteSize;
}

#[expect(non_upper_case_globals, reason = "the constants stand for variants")]
impl Effect {
    #[doc(hidden)]
    #[deprecated(note = "use `Rebuilt`")]
    pub const Repaired: Self = Self::Rebuilt;
}

#[expect(non_upper_case_globals, reason = "the constants stand for variants")]
impl NodeEvent {
    #[doc(hidden)]
    #[deprecated(note = "use `Rebuilt`")]
    pub const Repaired: Self = Self::Rebuilt;
}

#[expect(non_upper_case_globals, reason = "the constants stand for variants")]
impl RestoreError {
    #[doc(hidden)]
    #[deprecated(note = "use `Cancelled`")]
    pub const GivenUp: Self = Self::Cancelled;
}

#[expect(non_upper_case_globals, reason = "the constants stand for variants")]
impl StableKey {
    #[doc(hidden)]
    #[deprecated(note = "use `FormerIncarnations`")]
    pub const FormerLives: Self = Self::FormerIncarnations;
    #[doc(hidden)]
    #[deprecated(note = "use `MigrationMarker`")]
    pub const Relocation: Self = Self::MigrationMarker;
}

impl Raft {
    #[doc(hidden)]
    #[deprecated(note = "use `term_and_commit`")]
    pub fn horizon(&self) -> (Term, LogIndex) {
        self.term_and_commit()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `leadership`")]
    pub fn standing(&self) -> Leadership {
        self.leadership()
    }
}

impl MemoryStores {
    #[doc(hidden)]
    #[deprecated(note = "use `fail_writes`")]
    pub fn break_down(&self) {
        self.fail_writes();
    }
}

impl Inbox {
    #[doc(hidden)]
    #[deprecated(note = "use `set_term_and_commit`")]
    pub fn node_is_at(&self, term: Term, committed: LogIndex) {
        self.set_term_and_commit(term, committed);
    }
}

impl Found {
    #[doc(hidden)]
    #[deprecated(note = "use the field `committed`")]
    pub fn committed(&self) -> LogIndex {
        self.committed
    }
}

impl<S: TypedCommands> TypedNode<S> {
    #[doc(hidden)]
    #[deprecated(note = "use `TypedNode::builder`")]
    pub fn new(node: Node) -> Self {
        Self::of(node)
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use std::any::TypeId;
    use std::time::Duration;

    use super::{
        Effect, Found, Inbox, LogIndex, MemoryStores, Node, NodeEvent, Raft, RestoreError,
        StableKey, Term, TypedNode,
    };
    use crate::{consensus, entry, migrate, snapshot, store, transport, typed, units};

    #[track_caller]
    fn assert_same<A: 'static, B: 'static>() {
        assert_eq!(TypeId::of::<A>(), TypeId::of::<B>());
    }

    #[test]
    fn former_names_of_types_name_the_same_types() {
        assert_same::<crate::FormerLives, crate::FormerIncarnations>();
        assert_same::<consensus::Nonsense, consensus::InvalidMessage>();
        assert_same::<consensus::Standing, consensus::Leadership>();
        assert_same::<consensus::To, consensus::TransferTarget>();
        assert_same::<entry::Sealed, entry::Proposal>();
        assert_same::<migrate::Moved, migrate::MigrationReport>();
        assert_same::<migrate::Places<'static>, migrate::MigrationPaths<'static>>();
        assert_same::<migrate::Watch<'static>, migrate::ProgressFn<'static>>();
        assert_same::<snapshot::Kept, snapshot::ContentDigest>();
        assert_same::<store::BeginningAnew<'static>, store::Rebuild<'static>>();
        assert_same::<store::CommitMark, store::SyncMark>();
        assert_same::<store::Commits, store::SyncCounter>();
        assert_same::<store::Floor, store::Watermark>();
        assert_same::<store::FloorMark, store::WatermarkRecord>();
        assert_same::<store::Relocation, store::MigrationMarker>();
        assert_same::<store::Unsynced, store::WriteBuffer>();
        assert_same::<transport::SnapshotIntake, transport::SnapshotReceiver>();
        assert_same::<typed::At, typed::EntryMeta>();
        assert_same::<typed::Typed<u8>, typed::TypedAdapter<u8>>();
        assert_same::<units::Period, units::HumanDuration>();
        assert_same::<units::Size, units::ByteSize>();
    }

    #[test]
    fn former_names_of_tuple_structs_construct_and_match() {
        let units::Period(period) = units::Period(Duration::MAX);
        let units::Size(size) = units::Size(7);
        let typed::Typed(machine) = typed::Typed('m');
        assert_eq!((period, size, machine), (Duration::MAX, 7, 'm'));
    }

    #[test]
    fn former_names_of_variants_are_the_same_variants() {
        assert!(matches!(Effect::Repaired, Effect::Rebuilt));
        assert!(matches!(NodeEvent::Repaired, NodeEvent::Rebuilt));
        assert!(matches!(RestoreError::GivenUp, RestoreError::Cancelled));
        assert!(matches!(
            StableKey::FormerIncarnations,
            StableKey::FormerLives
        ));
        assert!(matches!(StableKey::MigrationMarker, StableKey::Relocation));
    }

    // The compiler checks the former signatures.
    const _: fn(&Raft) -> (Term, LogIndex) = Raft::horizon;
    const _: fn(&Raft) -> consensus::Standing = Raft::standing;
    const _: fn(&MemoryStores) = MemoryStores::break_down;
    const _: fn(&Inbox, Term, LogIndex) = Inbox::node_is_at;
    const _: fn(&Found) -> LogIndex = Found::committed;

    fn _wrap<M: typed::Machine>(node: Node) -> TypedNode<typed::Typed<M>> {
        TypedNode::new(node)
    }
}
