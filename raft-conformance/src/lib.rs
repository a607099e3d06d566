//! Conformance tests for your own store, transport or state machine.
//!
//! Raft is only safe if its backends keep the contracts of their traits, also after a crash, on a
//! failing disk and on an unreliable network. Each macro of this crate expands to one `#[test]` for
//! each *property* of such a contract.
//!
//! | to test | call | with |
//! |---|---|---|
//! | a store | [`full_store_conformance!`] | a [`RegisteredStore`] |
//! | a transport | [`full_transport_conformance!`] | a [`RegisteredTransport`], or a [`TransportBackend`](transport::TransportBackend) |
//! | a state machine | [`state_machine_conformance!`] | a [`TestedMachine`]; [`state_machine`] has an example |
//!
//! The first two take a backend that is registered with `raft-backends`, and run every suite that
//! applies to it:
//!
//! ```no_run
//! mod store {
//!     use raft_backends::StoreKind;
//!     use raft_conformance::{RegisteredStore, full_store_conformance};
//!
//!     // For your own store, pass the result of `register_store`.
//!     full_store_conformance!(RegisteredStore::new(StoreKind::Wal));
//! }
//!
//! mod transport {
//!     use raft_backends::TransportKind;
//!     use raft_conformance::{RegisteredTransport, full_transport_conformance};
//!
//!     full_transport_conformance!(RegisteredTransport::new(TransportKind::Tls).on_streams());
//! }
//! # fn main() {}
//! ```
//!
//! A built-in backend needs the feature of its name in `raft-backends`, such as `redb` or `quic`.
//!
//! # What the suites check
//!
//! A test's name states its property, such as `synced_entries_outlive_reopening`, so
//! `cargo test -- --list` prints all properties. Each macro's page summarizes its suite.
//!
//! | subject | checks |
//! |---|---|
//! | log, stable records, snapshots | Every call does what its trait says, also with extreme values, with concurrent readers, and after reopening. |
//! | host store | One commit covers all groups, and no group affects a different one. |
//! | crashes | Acknowledged data survives a killed process, a failed system call, a full disk and a power loss. |
//! | corruption | A flipped byte, or a truncated, missing or outdated file, is reported or does no harm. |
//! | transport | Messages and snapshots arrive intact and only at their addressee. Bulk data and slow peers delay no heartbeat. Connections recover and leak nothing. |
//! | state machine | Commands are deterministic, snapshots are complete, and `last_applied` matches the state after a kill. |
//! | a cluster of three members | No acknowledged write is lost by a change of leader, a snapshot transfer, a restore or a restart. |
//!
//! The suites do not check speed, authentication, or that a purge frees disk space.
//!
//! # Failed and skipped tests
//!
//! A failed test shows the expected and the actual result, the sentences of the contract that it
//! tests, and the usual cause. If the store failed to open, that error comes first. A failure that
//! the test environment causes, such as a missing C compiler, says so.
//!
//! A test that cannot run prints the reason to the standard error, and passes:
//!
//! | skipped | to run it |
//! |---|---|
//! | failing disks and power loss, which alone find a missing fsync | Use 64-bit Linux, with a C compiler. |
//! | torn sectors | Call [`RegisteredStore::survives_torn_sectors`], if the store never rewrites a 4 KiB sector with acknowledged data. |
//! | a simulated medium | Call `crash_conformance!` and `fault_conformance!`, if you can replace the engine's files. |
//! | a large commit, a failed read | They test a `KeyValueEngine`. The second needs a `get` that reads files by system calls, and not from a cache or mapped memory. |
//! | message order, fallback addresses, the snapshot rate | Call [`RegisteredTransport::on_streams`]. |
//! | a cut or disturbed network, dropped messages, stated addresses | Implement [`transport::TransportBackend`], and pass that to the same macro. |
//! | silent clients | The transport must listen at a TCP port or a Unix socket. |
//! | hosts, or the removal of a snapshot | Implement `Transport::start_host`, or `SnapshotStore::remove_snapshot`. |
//!
//! An engine that crashes on corrupt files ends the whole test program. To skip the tests that
//! corrupt files, run
//! `cargo test -- --skip _noticed --skip corrupt --skip damage_is_named --skip a_lost_file`.
//!
//! # Sizes and disk space
//!
//! Register a store with small files and buffers, so that the tests fill and replace them. The longest log has the sizes that a node
//! with default settings reaches: 110,000 entries, 320 MiB, and 65,536 entries or 64 MiB in one commit.
//!
//! The suites keep their files below `TMPDIR`, which needs 2 GiB. Without that variable they use `/dev/shm` if 2 GiB are free there,
//! and otherwise the system's temporary directory.
//!
//! # Single suites
//!
//! For a store that is not registered, implement [`Backend`] and call a macro for each suite. Some suites need more
//! control over the backend:
//!
//! | the backend can | implement | macros |
//! |---|---|---|
//! | open its stores | [`Backend`] | [`log_conformance!`](crate::log_conformance), [`stable_conformance!`](crate::stable_conformance), [`snapshot_conformance!`](crate::snapshot_conformance) |
//! | open the store of a host | [`HostStoreBackend`] | [`host_store_conformance!`](crate::host_store_conformance) |
//! | fail an fsync on request | [`FaultyBackend`] | [`fault_conformance!`](crate::fault_conformance) |
//! | list its files and open copies of them | [`FileBackend`] | [`file_conformance!`](crate::file_conformance), [`snapshot_file_conformance!`](crate::snapshot_file_conformance) |
//! | store its files on a [`medium::Medium`] | [`CrashBackend`] | [`crash_conformance!`](crate::crash_conformance) |
//! | be opened by another process | a function | [`kill_conformance!`](crate::kill_conformance), [`snapshot_kill_conformance!`](crate::snapshot_kill_conformance) |
//! | the same, on Linux, with a C compiler | a function | `disk_conformance!` |
//!
//! ## Any store
//!
//! ```
//! use raft_conformance::Backend;
//! use raft_core::memory::MemoryStores;
//! use raft_core::store::Stores;
//!
//! #[derive(Default)]
//! struct Memory(MemoryStores);
//!
//! impl Backend for Memory {
//!     fn open(&mut self) -> Stores {
//!         self.0.open()
//!     }
//! }
//!
//! raft_conformance::log_conformance!(Memory::default());
//! raft_conformance::stable_conformance!(Memory::default());
//! raft_conformance::snapshot_conformance!(Memory::default());
//! # fn main() {
//! #     use raft_conformance::log;
//! #     log::synced_entries_outlive_reopening(&mut Memory::default());
//! # }
//! ```
//!
//! ## A failed fsync
//!
//! The backend decides how to make an fsync fail, for example by a layer between the engine and its files.
//!
//! ```
//! # use raft_conformance::Backend;
//! # use raft_core::memory::MemoryStores;
//! # use raft_core::store::Stores;
//! use raft_conformance::FaultyBackend;
//!
//! #[derive(Default)]
//! struct Memory(MemoryStores);
//!
//! impl Backend for Memory {
//!     fn open(&mut self) -> Stores {
//!         self.0.crash();
//!         self.0.open()
//!     }
//! }
//!
//! impl FaultyBackend for Memory {
//!     fn fail_next_sync(&mut self) {
//!         self.0.fail_writes();
//!     }
//! }
//!
//! raft_conformance::fault_conformance!(Memory::default());
//! # fn main() {
//! #     use raft_conformance::faults;
//! #     faults::a_failed_sync_is_final_until_the_store_is_opened_again(&mut Memory::default());
//! # }
//! ```
//!
//! ## Corrupt files and killed processes
//!
//! ```
//! use std::path::Path;
//! use std::sync::Arc;
//!
//! use raft_conformance::OnDirectory;
//! use raft_core::memory::MemoryStores;
//! use raft_core::store::{FileSnapshotStore, StoreError, Stores};
//! use tempfile::TempDir;
//!
//! fn open(directory: &Path) -> Result<Stores, StoreError> {
//!     let snapshots = Arc::new(FileSnapshotStore::open(directory)?);
//!     Ok(Stores { snapshots, ..MemoryStores::new().open() })
//! }
//!
//! fn directory() -> TempDir {
//!     TempDir::new().expect("a directory")
//! }
//!
//! fn backend() -> OnDirectory<TempDir> {
//!     OnDirectory::new(directory, open)
//! }
//!
//! raft_conformance::snapshot_file_conformance!(backend());
//! // The children of this test are killed, 20 of them.
//! raft_conformance::snapshot_kill_conformance!(
//!     directory(),
//!     |directory: &Path| open(directory).expect("open"),
//!     20
//! );
//! # fn main() {
//! #     use raft_conformance::snapshot_files;
//! #     snapshot_files::a_snapshot_cut_short_is_noticed_before_it_is_used(&mut backend());
//! # }
//! ```
//!
//! Use [`OnDirectory`] for stores that have their own directory, and implement [`FileBackend`] for
//! others.
//!
//! A log on files calls `file_conformance!` and `kill_conformance!` in the same way.
//!
//! ## A power failure
//!
//! Some engines let a test replace their files, for example by a storage backend or an environment. Such an
//! engine runs on a [`medium::Medium`], which records every write. The suite then opens the store on
//! everything that a power failure could have left at each moment.
//!
//! ```
//! use raft_conformance::CrashBackend;
//! use raft_conformance::medium::Medium;
//! use raft_core::store::{StoreError, Stores};
//!
//! struct OnMedium;
//!
//! impl CrashBackend for OnMedium {
//!     fn open_on(&mut self, disk: &Medium) -> Result<Stores, StoreError> {
//!         open_engine(disk.file("log"), disk.file("records"))
//!     }
//! }
//! # use raft_conformance::medium::MediumFile;
//! # fn open_engine(log: MediumFile, records: MediumFile) -> Result<Stores, StoreError> {
//! #     log.write_at(0, b"entry").and_then(|()| log.sync()).expect("written");
//! #     records.write_at(0, b"vote").and_then(|()| records.sync()).expect("written");
//! #     Ok(raft_core::memory::MemoryStores::new().open())
//! # }
//!
//! raft_conformance::crash_conformance!(OnMedium);
//! # fn main() {
//! #     let disk = Medium::new();
//! #     OnMedium.open_on(&disk).expect("open");
//! #     assert_eq!(disk.crashes(1).last().expect("a crash").files, disk.synced_files());
//! # }
//! ```
//!
//! ## Failing system calls
//!
//! For an engine whose files cannot be replaced, `disk_conformance!` intercepts its system calls. It
//! makes each of them fail, and reconstructs what a power failure would leave. See the module `disk`, which
//! exists only on Linux.
//!
//! # Further modules
//!
//! [`transport`] describes the transport suite. `cost` measures how much a store writes and how
//! much memory it uses (only on Linux).

// The suites are tested too: `tests/it/broken_stores` and `tests/it/broken_transports` have a faulty
// backend for each property, and `src/contract` maps the properties to the sentences of the traits.

#[doc(hidden)]
pub mod cluster;
mod contract;
mod environment;
mod registered;
pub mod state_machine;
mod store;
pub mod transport;

pub use registered::{RegisteredStore, RegisteredTransport};
pub use state_machine::TestedMachine;
#[cfg(target_os = "linux")]
pub use store::cost;
pub use store::crash::CrashBackend;
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
pub use store::disk;
pub use store::faults::FaultyBackend;
pub use store::files::{FileBackend, OnDirectory};
pub use store::host_store::HostStoreBackend;
pub use store::{Backend, directory, files, host_store, medium};

// The macros expand to calls of these, so they must be public.
#[doc(hidden)]
pub use contract::explained;
#[doc(hidden)]
pub use registered::provider;
#[doc(hidden)]
pub use store::{
    crash, extremes, faults, kill, kill_snapshots, log, loss, model, reading, snapshot,
    snapshot_files, stable,
};

// Test data for the other crates of this workspace.
#[doc(hidden)]
pub use store::{command, entries_after, sized, store_snapshot};
