//! The background tasks of the admin API: one for each job, whatever the number of replicas. Each ends when the API is
//! dropped, or when the lone node or the host stops.

pub(super) mod announce;
mod autopilot;
mod backup;
pub(super) mod host;
pub(super) mod join;
pub(super) mod membership;
mod recovered;

use std::sync::{Arc, Weak};

use tokio::time::sleep;

use super::history;
use super::options::AdminOptions;
use super::state::Admin;
use crate::autopilot::Mode;

/// Starts the tasks that both a lone node and a host have.
pub(super) fn start(admin: &Arc<Admin>, options: &AdminOptions) {
    let weak = || Arc::downgrade(admin);
    tokio::spawn(announce::run(weak()));
    tokio::spawn(record_history(weak()));
    if options.autopilot.mode != Mode::Off {
        tokio::spawn(autopilot::run(weak(), options.autopilot.clone()));
    }
    if !options.backups.is_default() {
        tokio::spawn(backup::run(weak(), options.backups.clone()));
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
