//! The requests and responses of the admin API. The server and the command line share them.

mod about;
mod copies;
pub(crate) mod directory;
mod host;
mod host_health;
mod members;
mod node;
mod problem;
#[cfg(test)]
pub(crate) mod samples;
mod settings;

pub(crate) use about::{About, Clock, Extended};
pub(crate) use copies::{CopyList, CopyReport, Deleted};
pub(crate) use host::{Drained, Rebalanced, link_name, state_name};
pub use host::{GroupList, GroupReport, HostReport, HostView, NewGroup, PeerReport};
pub use host_health::{FaultCount, GroupVerdict, HostVerdict};
pub(crate) use host_health::{missing_replicas, name};
pub use members::{ChangeRequest, Changed, NewMember, TransferRequest, Transferred};
pub(crate) use node::now;
pub use node::{EventReport, MemberReport, NodeReport, NodeView, ProgressReport};
pub use problem::Problem;
pub(crate) use settings::with_values;
pub use settings::{SettingReport, SettingValues, SettingsChanged, SettingsReport};
