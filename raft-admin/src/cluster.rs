//! The cluster directory and placement: creating groups by name, and spreading their replicas over
//! the hosts.
//!
//! The [`Directory`] records which hosts and groups exist. It is an ordinary Raft group of which every host has a replica, so
//! look-ups are local. [`place`] says where a group belongs, and each leader moves its own group there.
//!
//! ```no_run
//! # async fn serve(builder: raft_core::host::HostBuilder) -> Result<(), Box<dyn std::error::Error>> {
//! use raft_admin::cluster::DirectoryOptions;
//! use raft_admin::server::{Access, AdminOptions, HostAdmin};
//!
//! let directory = DirectoryOptions::new("127.0.0.1:7001");
//! let host = directory.install(builder).start().await?;
//! let options = AdminOptions::new(Access::Loopback)
//!     .url("http://127.0.0.1:9001/raft")
//!     .others(["http://127.0.0.1:9002/raft", "http://127.0.0.1:9003/raft"])
//!     .directory(directory);
//! let admin = HostAdmin::new(host, options);
//! // Serve `admin.router()` at that URL. Then:
//! let directory = admin.directory().ok_or("no directory")?;
//! let acme = directory.get_or_create("acme").await?;
//! println!("group {} is on the hosts {:?}", acme.id, acme.voters);
//! # Ok(())
//! # }
//! ```
//!
//! A service does this by itself. `docs/operate/groups.md` is the guide, and `docs/internals/directory.md` has the design.

pub(crate) use raft_cluster::internal::cluster::*;
pub use raft_cluster::{
    Directory, DirectoryOptions, DirectoryReport, DirectoryState, GroupRecord, GroupSample,
    HostRecord, HostRemoval, HostShare, HostState, LastRestore, MoveList, MoveReport, NewHost,
    NewPlacedGroup, NewPlacement, PlacementConfig, RecordList, RecordState, RestoreReport,
    WaitReport, ZoneReport, place, target,
};
