//! Reloads the configuration file at SIGHUP, or when an embedding application asks for it.
//!
//! The tuning, the access rules, the HTTP limits, the snapshot rate and the secret take effect at once. Any other
//! change is reported as needing a restart.

use std::collections::BTreeSet;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::reload::{Reloaded, line};
use raft_base::erased::spawn_blocking;
use tokio::sync::{mpsc, oneshot};
use toml::Value;

use super::http::Api;
use super::instance::Instance;
use super::process::Hangups;
use crate::config::ServiceConfig;
use crate::service::ServiceParts;

/// A running server that takes new settings.
pub(super) struct Reload<'a> {
    /// Reads the configuration file.
    pub(super) read: &'a (dyn Fn() -> Result<ServiceConfig, Failure> + Sync),
    pub(super) parts: &'a ServiceParts,
    /// The configuration in use, except `raft.tuning`, which `instance` knows.
    pub(super) config: ServiceConfig,
    pub(super) instance: &'a Instance,
    pub(super) api: Api,
}

/// The source of the requests to read the file again.
pub(super) enum Reloads {
    Hangups(Hangups),
    Calls(mpsc::Receiver<ReloadReply>),
}

pub(super) type ReloadReply = oneshot::Sender<Result<Reloaded, Failure>>;

impl Reloads {
    /// Waits for the next request. `None` if no more can come.
    async fn next(&mut self) -> Option<ReloadReply> {
        match self {
            Self::Hangups(hangups) => hangups.next().await.map(|()| oneshot::channel().0),
            Self::Calls(calls) => calls.recv().await,
        }
    }
}

impl Reload<'_> {
    /// Reads the file at each request, and logs one line about it. Never ends.
    pub(super) async fn at_each(mut self, reloads: &mut Reloads) {
        while let Some(reply) = reloads.next().await {
            let reloaded = self.reload().await;
            let line = line(self.config.id, &reloaded);
            match reloaded {
                Ok(_) => tracing::info!("{line}"),
                Err(_) => tracing::warn!("{line}"),
            }
            // Nobody waits after a signal.
            drop(reply.send(reloaded));
        }
        std::future::pending::<()>().await;
    }

    async fn reload(&mut self) -> Result<Reloaded, Failure> {
        let file = (self.read)()?;
        let tuning = &file.raft.tuning;
        let mut reloaded = self.instance.reload(tuning).await?;
        self.config.server.raft.tuning = tuning.clone();

        if let Some(tls) = self.config.certificate_files().cloned() {
            let read = spawn_blocking(move || tls.reload_secret_file()).await;
            read.or_fail(|| "cannot read the secret's file".into())?;
        }

        let mut next = self.config.clone();
        next.server.access = file.access.clone();
        next.server.limits = file.limits.clone();
        let rate = file.raft.network.snapshot_rate;
        next.server.raft.network.snapshot_rate = rate;
        self.api.reload(self.parts, &next);
        self.instance.set_snapshot_rate(rate.map(|rate| rate.0));
        // Tokens are secret, so only the names are logged.
        let mut changed = differences(&self.config, &next)?;
        let mut fixed = differences(&next, &file)?;
        self.config = next;
        reloaded.changed.append(&mut changed);
        reloaded.needs_restart.append(&mut fixed);
        Ok(reloaded)
    }
}

/// The names of the values and tables that differ, for example `raft.network.snapshot_rate`.
fn differences(one: &ServiceConfig, other: &ServiceConfig) -> Result<Vec<String>, Failure> {
    let table = |config: &ServiceConfig| {
        config
            .to_value()
            .or_fail(|| "cannot compare the files".into())
    };
    let mut names = Vec::new();
    compare("", Some(&table(one)?), Some(&table(other)?), &mut names);
    Ok(names)
}

fn compare(name: &str, one: Option<&Value>, other: Option<&Value>, names: &mut Vec<String>) {
    if one == other {
        return;
    }
    let tables = [one, other].map(|value| value.and_then(Value::as_table));
    // A table without other values than the default ones is left out.
    let [Some(one), Some(other)] = tables else {
        return names.push(name.to_owned());
    };
    let keys: BTreeSet<&String> = one.keys().chain(other.keys()).collect();
    for key in keys {
        let name = match name {
            "" => key.clone(),
            name => format!("{name}.{key}"),
        };
        compare(&name, one.get(key), other.get(key), names);
    }
}
