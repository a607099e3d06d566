//! Checks the settings of a node, at its start and when they change.

use crate::config::{Config, ConfigError, SettingChange};
use crate::replica::api::error::StopReason;
use crate::transport::Transport;

/// The reason why [`Node::set_config`](crate::node::Node::set_config) failed. No setting has
/// changed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetConfigError {
    /// The new settings contradict each other, or do not fit the transport.
    #[error("invalid configuration: {0}")]
    Invalid(#[from] ConfigError),
    /// These settings cannot change without a restart.
    #[error("{} needs a restart: {}", list(.0), how_to_restart(.0))]
    NeedsRestart(Vec<SettingChange>),
    /// The node has stopped.
    #[error("{0}")]
    Stopped(StopReason),
}

fn how_to_restart(fixed: &[SettingChange]) -> &'static str {
    match fixed {
        [only] if only.name == "blocking_sync_timeout" => {
            "start this node again with the new value"
        }
        _ => {
            "leases rely on equal values on all members, so set the new value on every member, and stop all of \
             them before you start the first"
        }
    }
}

/// Validates the settings `next` for a running node, and returns what they change.
pub(crate) fn check_change(
    current: &Config,
    next: &Config,
    transport: &dyn Transport,
) -> Result<Vec<SettingChange>, SetConfigError> {
    next.validate()?;
    check_transport(transport, next)?;
    let changes = current.changes_to(next);
    let fixed = changes.iter().filter(|change| change.needs_restart);
    let fixed: Vec<SettingChange> = fixed.cloned().collect();
    match fixed.is_empty() {
        true => Ok(changes),
        false => Err(SetConfigError::NeedsRestart(fixed)),
    }
}

/// Rejects an entry size that is too large for the transport, because such entries could never be
/// replicated.
pub(crate) fn check_transport(
    transport: &dyn Transport,
    config: &Config,
) -> Result<(), ConfigError> {
    let needed = config.message_bytes_max();
    match transport.message_bytes_max() {
        Some(bytes_max) if bytes_max < needed => Err(ConfigError(format!(
            "the transport carries messages of up to {bytes_max} bytes, and entry_bytes_max ({}) \
             and append_bytes_max ({}) allow messages of {needed}: raise the transport's \
             frame_max, or lower these",
            config.entry_bytes_max, config.append_bytes_max
        ))),
        Some(_) | None => Ok(()),
    }
}

/// The size of the entries that may wait in the inbox: those of one leader, and the remaining ones of its
/// predecessor.
pub(crate) fn inbox_bytes_max(config: &Config) -> u32 {
    let bytes = config.in_flight_bytes_max.saturating_mul(2);
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

fn list(changes: &[SettingChange]) -> String {
    let texts: Vec<String> = changes.iter().map(ToString::to_string).collect();
    texts.join(", ")
}
