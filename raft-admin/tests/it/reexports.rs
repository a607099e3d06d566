//! The released paths whose items are defined in `raft-cluster` and `raft-http`. This file stops compiling if one is lost.
//!
//! cargo-semver-checks does not follow re-exports from a different crate.
#![expect(unused_imports, reason = "naming the paths is the test")]

use raft_admin::autopilot::{Autopilot as _, Decision as _, Mode as _};
use raft_admin::cluster::{
    Directory as _, DirectoryOptions as _, DirectoryReport as _, DirectoryState as _,
    GroupRecord as _, GroupSample as _, HostRecord as _, HostRemoval as _, HostShare as _,
    HostState as _, MoveList as _, MoveReport as _, NewHost as _, NewPlacedGroup as _,
    NewPlacement as _, PlacementConfig as _, RecordList as _, RecordState as _, WaitReport as _,
    ZoneReport as _, place as _, target as _,
};
use raft_admin::health::{Health as _, HealthState as _, StopVerdict as _, tolerance as _};
#[cfg(feature = "http2")]
use raft_admin::http::grpc as _;
use raft_admin::http::{
    Buffers as _, ClientCertificate as _, Credentials as _, HttpClient as _, HttpLimits as _,
    HttpServer as _, Mounted as _, OpenConnections as _, OpenStream as _, PeerProof as _,
    PeerRoute as _, RequestError as _, Retry as _, Streams as _, TlsConfig as _, TlsError as _,
    TooManyStreams as _, without_entity_tags as _,
};
use raft_admin::server::{
    Access as _, AccessConfig as _, Admission as _, Certificates as _, CurrentAccess as _,
    NeedsTls as _, Right as _, Tokens as _,
};
use raft_admin::server::{
    ChangeRequest as _, Changed as _, ClusterReport as _, EventReport as _, FaultCount as _,
    GroupList as _, GroupReport as _, GroupVerdict as _, HostReport as _, HostVerdict as _,
    HostView as _, MemberReport as _, NewGroup as _, NewMember as _, NodeReport as _,
    NodeView as _, PeerReport as _, Problem as _, ProgressReport as _, SettingReport as _,
    SettingValues as _, SettingsChanged as _, SettingsReport as _, TransferRequest as _,
    Transferred as _,
};
use raft_admin::signals::stop_signal as _;
