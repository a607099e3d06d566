//! Every path that the library of `raft-examples` was released with. This file stops compiling if one is lost.
//!
//! Most are re-exports from `raft-kv` and `raft-bench`, which cargo-semver-checks does not follow.
#![expect(unused_imports, reason = "naming the paths is the test")]

use raft_examples::api::{
    ChangeRequest as _, Changed as _, CommandAnswer as _, DigestReport as _, EPOCH as _, Made as _,
    MadeChange as _, Page as _, PageEntry as _, ROLE as _, ReadOptions as _, join_commands as _,
    split_commands as _,
};
use raft_examples::bench::{BenchOptions as _, Setting as _, Work as _, run as _};
use raft_examples::cli::{
    KvCommand as _, KvOptions as _, LogFormat as _, ServersOptions as _, run as _,
};
use raft_examples::client::{CallError as _, Client as _, ClientError as _};
use raft_examples::config::{
    Address as _, BackendConfig as _, InvalidAddress as _, NodeName as _, PeerConfig as _,
    ServerConfig as _, StoreConfig as _, StoreKind as _, TlsSection as _, TransportKind as _,
};
use raft_examples::demo::{AnotherDemo as _, DemoOptions as _, MachinesOptions as _, run as _};
use raft_examples::kv::{
    Change as _, Command as _, CommandError as _, Condition as _, Done as _, Effect as _,
    Freshness as _, HistoryGone as _, KEY_BYTES_MAX as _, KvMachine as _, KvState as _,
    SharedState as _, Stored as _,
};
#[cfg(feature = "tcp")]
use raft_examples::local::RemoteServer as _;
use raft_examples::local::{
    LocalCluster as _, NodeProcess as _, certified as _, free_ports as _, preferred_transport as _,
};
use raft_examples::own::file_store::open as _;
#[cfg(unix)]
use raft_examples::own::unix_transport::bind as _;
use raft_examples::server::{GO_ON as _, ServeOptions as _, Service as _, serve as _};
use raft_examples::session::{LIMITS as _, LazySession as _};
