//! The command `check`: validates the configuration and the stored data without starting a node.

use std::path::Path;

use raft_admin::failure::Failure;
use serde::de::DeserializeOwned;

use super::preflight::{credentials, history, warn_of};
use super::run::Runtime;
use super::stored_states;
use crate::service::Service;

impl<A: DeserializeOwned> Service<A> {
    /// Validates a configuration file, its environment variables and its certificates, and logs a warning for each risky
    /// setting. It writes nothing and opens no port, so it works beside a running node.
    ///
    /// It also fails if this program would misread the data in the data directory: see [`Shape`](crate::Shape). With
    /// [`Service::one_group`] or [`Service::many_groups`], it loads the newest snapshot of each [`Replicated`](crate::Replicated) state
    /// too, which takes the time and the memory of that state.
    /// That needs a built-in store. A small state may have no snapshot yet: take one with `raftctl snapshot`.
    ///
    /// # Errors
    /// [`Failure`] says what to correct.
    pub fn check(&self, path: &Path) -> Result<(), Failure> {
        self.runtime().check(path)
    }
}

impl Runtime<'_> {
    pub(crate) fn check(&self, path: &Path) -> Result<(), Failure> {
        let config = self.read(path)?.config;
        warn_of(self.parts, &config);
        for warning in self.parts.engine.iter().flat_map(|engine| &engine.warnings) {
            tracing::warn!("{warning}");
        }

        let is_lone = !self.application.is_host();
        if is_lone && config.membership()?.is_none() && config.join.is_empty() {
            tracing::warn!(
                "the file names no other node, so node {} needs its data or must be added to a cluster; \
                 `serve --config` accepts such a file only with `others = []`",
                config.id
            );
        }
        config.backup.check().map_err(|error| Failure::of(&error))?;
        let store = config.raft.store_config();
        store
            .reject_other_store()
            .map_err(|error| Failure::of(&error))?;
        history(self.parts, &config)?;
        stored_states::check(self.parts, &config, !is_lone)?;
        credentials(&config, true).map(drop)
    }
}
