//! Applies a changed configuration file to a running node.
//!
//! A program reads its file again when it gets the signal SIGHUP. If the settings of the node are all that may
//! change, this takes one line:
//!
//! ```no_run
//! # use raft_admin::reload::reload_on_hangup;
//! # fn read_file() -> std::io::Result<raft_core::config::Config> { Ok(Default::default()) }
//! # fn example(node: raft_core::node::Node) {
//! tokio::spawn(reload_on_hangup(node, read_file));
//! # }
//! ```

use std::error::Error;
use std::fmt;

use raft_core::config::{Config, SettingChange};
use raft_core::node::{Node, SetConfigError};
use serde_json::{Map, Value};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};

use crate::api::with_values;
use crate::cli::failure::Failure;
use crate::cli::terminal::say;

/// The result of reloading a configuration file. It is displayed as one line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reloaded {
    /// The settings that have changed, for example `snapshot_entries 100000 -> 1000000`.
    pub changed: Vec<String>,
    /// The settings that differ in the file, and take effect only when the program starts again.
    pub needs_restart: Vec<String>,
}

/// Applies the settings in `file` to a running node. Settings that need a restart keep their
/// values, and are listed in the result.
///
/// # Errors
/// [`SetConfigError`], in which case no setting has changed.
pub async fn reload(node: &Node, file: &Config) -> Result<Reloaded, SetConfigError> {
    let present = node.config();
    let differs = present.changes_to(file);
    let (fixed, free): (Vec<_>, Vec<_>) = differs.iter().partition(|one| one.needs_restart);
    let next = match fixed.is_empty() {
        true => file.clone(),
        false => with_some_of(&present, file, &free),
    };
    let changed = node.set_config(next).await?;
    Ok(Reloaded {
        changed: changed.iter().map(ToString::to_string).collect(),
        needs_restart: fixed.iter().map(ToString::to_string).collect(),
    })
}

/// Calls [`reload`] with the result of `read` each time this process gets SIGHUP, and prints the
/// outcome. Ends when the node stops. Call it within a Tokio runtime.
///
/// Only Unix has this signal. On Windows, this prints that it cannot reload, and ends.
#[cfg(unix)]
pub fn reload_on_hangup<E: Error>(
    node: Node,
    read: impl Fn() -> Result<Config, E> + Send,
) -> impl Future<Output = ()> + Send {
    // Register the handler before returning, so that the signal no longer ends the process.
    let hangups = signal(SignalKind::hangup());
    async move {
        let mut hangups = match hangups {
            Ok(hangups) => hangups,
            Err(error) => return say(format_args!("cannot handle SIGHUP: {error}")),
        };
        loop {
            tokio::select! {
                _ = node.stopped() => return,
                _ = hangups.recv() => {}
            }
            let reloaded = match read().map_err(|error| Failure::of(&error)) {
                Ok(file) => reload(&node, &file)
                    .await
                    .map_err(|error| Failure::of(&error)),
                Err(failure) => Err(failure),
            };
            say(format_args!("{}", line(node.id().get(), &reloaded)));
        }
    }
}

/// Prints that this system has no SIGHUP, and ends. Call [`reload`] yourself instead.
#[cfg(not(unix))]
pub async fn reload_on_hangup<E: Error>(node: Node, _read: impl Fn() -> Result<Config, E> + Send) {
    say(format_args!(
        "node {} cannot reload its settings by SIGHUP on this system: use `raftctl settings`",
        node.id()
    ));
}

/// Formats the outcome of a reload as one line.
#[doc(hidden)]
pub fn line(node: u64, reloaded: &Result<Reloaded, Failure>) -> String {
    match reloaded {
        Ok(reloaded) => format!("node {node}: {reloaded}"),
        Err(failure) => {
            format!(
                "node {node} keeps its settings, because the new ones cannot be used: {failure}"
            )
        }
    }
}

impl fmt::Display for Reloaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            ("changed", &self.changed),
            ("needs a restart", &self.needs_restart),
        ];
        let parts = parts.into_iter().filter(|(_, names)| !names.is_empty());
        let texts: Vec<String> = parts
            .map(|(what, names)| format!("{what}: {}", names.join(", ")))
            .collect();
        match texts.is_empty() {
            true => f.write_str("no setting has changed"),
            false => f.write_str(&texts.join("; ")),
        }
    }
}

/// The settings `present` with the values of `file` for those in `changes`.
fn with_some_of(present: &Config, file: &Config, changes: &[&SettingChange]) -> Config {
    let file = serde_json::to_value(file).unwrap_or_default();
    let value = |name: &str| file.get(name).cloned().unwrap_or(Value::Null);
    let values = changes
        .iter()
        .map(|change| (change.name.to_owned(), value(change.name)));
    // This cannot fail, because the values come from a valid `Config`.
    with_values(present, Map::from_iter(values)).unwrap_or_else(|_| present.clone())
}
