//! The settings that can change while a node runs.

use tokio::sync::oneshot;

use super::handle::Node;
use crate::config::{Config, SettingChange};
use crate::replica::requests::check_config::SetConfigError;
use crate::replica::requests::request::Request;

/// # Settings
impl Node {
    /// The settings with which the node runs now.
    pub fn config(&self) -> Config {
        Config::clone(&self.shared.config())
    }

    /// Changes the settings of the running node, and returns those that have changed. Most take effect at once;
    /// [`Config`] lists the exceptions. The node does not store its settings, so the next start needs them
    /// again. In a host, the timeouts, the heartbeat interval and the disk reserve cannot be changed for one group.
    ///
    /// Begin with the current ones:
    ///
    /// ```
    /// # async fn example(node: raft_core::node::Node) -> Result<(), raft_core::node::SetConfigError> {
    /// let mut config = node.config();
    /// config.snapshot_entries = 1_000_000;
    /// node.set_config(config).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`SetConfigError`]. Then no setting has changed.
    #[doc(alias("ReloadConfig", "reload"))]
    pub async fn set_config(&self, config: Config) -> Result<Vec<SettingChange>, SetConfigError> {
        let (reply, answer) = oneshot::channel();
        self.ask(Request::SetConfig(Box::new(config), reply), answer)
            .await
            .unwrap_or_else(|reason| Err(SetConfigError::Stopped(reason)))
    }

    /// Limits the snapshot data that this node sends per second, to all receivers together. `None` removes the
    /// limit. Depends on the transport
    /// ([`Transport::set_snapshot_rate`](crate::transport::Transport::set_snapshot_rate)).
    pub fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        // A node that has stopped sends nothing.
        if let Some(transport) = self.shared.host.transport() {
            transport.set_snapshot_rate(bytes_per_second);
        }
    }
}
