//! Changes the settings while the node runs.

use super::EventLoop;
use super::spin::Spin;
use crate::config::{Config, SettingChange};
use crate::consensus::Event;
use crate::node::check_config::{SetConfigError, check_change, inbox_bytes_max};
use crate::node::events::NodeEvent;

impl EventLoop {
    /// Changes the settings of the core, and of every other part of the node that keeps some of them. If one
    /// is refused, none changes.
    pub(super) fn set_config(
        &mut self,
        config: Config,
    ) -> Result<Vec<SettingChange>, SetConfigError> {
        let changes = {
            let present = self.shared.config.borrow();
            check_change(&present, &config, self.transport.as_ref())?
        };
        if changes.is_empty() {
            return Ok(changes);
        }
        for change in &changes {
            tracing::info!(%change, "setting changed");
        }
        self.publish(NodeEvent::SettingsChanged(changes.clone()));
        self.shared.gate.set_limits(&config);
        self.spin = Spin::new(config.spin_timeout);
        self.pending.set_patience(&config);
        self.restoring.set_room(&config);
        self.stated_addresses.set_pause(config.election_timeout);
        let inbox = &self.sources.own_inbox;
        inbox.make_room_for(inbox_bytes_max(&config));
        if let Some(disk) = &self.workers.disk {
            disk.set_reserve(config.disk_reserve);
        }
        self.shared.config.send_replace(config.clone());
        self.step(Event::ConfigChanged(Box::new(config)));
        Ok(changes)
    }
}
