//! The background tasks of the admin API: one for each job, whatever the number of replicas. Each ends when the API is
//! dropped, or when the lone node or the host stops.

pub(super) mod announce;
mod autopilot;
mod backup;
pub(super) mod host;
pub(super) mod join;
mod known_members;
pub(super) mod membership;
pub(super) mod migrate;
mod recovered;

use std::sync::{Arc, Weak};

use tokio::time::sleep;

use super::options::AdminOptions;
use super::state::Admin;
use super::{history, kept_states, last_backups};
use crate::autopilot::Mode;

/// Starts the tasks that both a lone node and a host have.
pub(super) fn start(admin: &Arc<Admin>, options: &AdminOptions) {
    admin.spawn("announcements", admin, announce::run);
    admin.spawn("members", admin, known_members::run);
    admin.spawn("history", admin, record_history);
    admin.spawn("last backups", admin, kept_states::expire);
    if options.autopilot.mode != Mode::Off {
        let settings = options.autopilot.clone();
        admin.spawn("autopilot", admin, move |admin| {
            autopilot::run(admin, settings.clone())
        });
    }
    if !options.backups.is_default() {
        last_backups::install(admin, options.backups.clone());

        let config = options.backups.clone();
        admin.spawn("backups", admin, move |admin| {
            backup::run(admin, config.clone())
        });
    }
}

async fn record_history(admin: Weak<Admin>) {
    while let Some(admin) = admin.upgrade() {
        if admin.history.record(&admin.replicas).await.is_err() {
            return;
        }
        drop(admin);
        sleep(history::INTERVAL).await;
    }
}
