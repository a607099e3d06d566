//! The requests and responses of the admin API. `raft-admin` serves them as JSON.

mod conditions;
pub(crate) mod directory;
pub(crate) mod host;
pub(crate) mod host_health;
mod members;
pub(crate) mod migrations;
pub(crate) mod node;
mod progress;
pub(crate) mod restore;
pub(crate) mod samples;
pub(crate) mod settings;
mod stranger;

pub use conditions::{Backups, ConditionKind, NodeCondition};
pub use host::{GroupList, GroupReport, HostReport, HostView, NewGroup, PeerReport};
pub(crate) use host_health::name;
pub use host_health::{FaultCount, GroupVerdict, HealedMember, HostVerdict};
pub use members::{ChangeRequest, Changed, NewMember, TransferRequest, Transferred};
pub use migrations::MigrationFailure;
pub(crate) use node::now;
pub use node::{EventReport, MemberReport, NodeReport, NodeView, ProgressReport, RestoreProgress};
pub use progress::{MemberFault, ProgressState, ReplicationMode};
pub use raft_base::Problem;
pub use settings::{SettingReport, SettingValues, SettingsChanged, SettingsReport};
pub use stranger::Stranger;
