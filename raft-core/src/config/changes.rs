//! Lists the settings by name, so that tools can show them, and a running node can tell which
//! changes need a restart.

use std::fmt;
use std::time::Duration;

use super::Config;
use crate::units::{ByteSize, HumanDuration};

/// One field of a [`Config`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The name of the field, which is also its key in a configuration file.
    pub name: &'static str,
    /// The value as a configuration file writes it, without quotes. `off` for an optional value
    /// that is not set, or `auto` if the node chooses it then.
    pub value: String,
    /// Whether the value is fixed while the node runs.
    pub needs_restart: bool,
}

/// The old and new value of a changed setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingChange {
    /// The name of the field.
    pub name: &'static str,
    /// The value before the change, as [`Setting::value`].
    pub from: String,
    /// The value after the change, as [`Setting::value`].
    pub to: String,
    /// Whether a running node rejects the change.
    pub needs_restart: bool,
}

impl Config {
    /// All settings, in the order of the fields.
    ///
    /// A running node may change every setting
    /// ([`Node::set_config`](crate::node::Node::set_config)), except
    /// [`Config::blocking_sync_timeout`] and [`Config::lease_reads`], and with lease reads also
    /// [`Config::election_timeout`].
    pub fn settings(&self) -> Vec<Setting> {
        // Names every field, so that none can be forgotten when one is added.
        let Self {
            heartbeat_interval,
            election_timeout,
            disk_stall_timeout,
            slow_disk_handover,
            blocking_sync_timeout,
            spin_timeout,
            rejoin_with_empty_stores,
            lease_reads,
            clock_drift_max_percent,
            entry_bytes_max,
            append_bytes_max,
            in_flight_messages_max,
            in_flight_bytes_max,
            unapplied_bytes_max,
            cached_bytes_max,
            applying_bytes_max,
            reads_max,
            snapshot_entries,
            snapshot_bytes,
            disk_reserve,
            snapshot_interval,
            verify_interval,
            trailing_entries,
            trailing_bytes,
            catch_up_bytes,
            snapshots_retained,
        } = self;

        vec![
            free("heartbeat_interval", HumanDuration(*heartbeat_interval)),
            // With lease reads it is fixed, because the leases of other members rely on it.
            Setting {
                needs_restart: *lease_reads,
                ..free("election_timeout", HumanDuration(*election_timeout))
            },
            free("disk_stall_timeout", HumanDuration(*disk_stall_timeout)),
            free("slow_disk_handover", slow_disk_handover),
            Setting {
                needs_restart: true,
                ..free("blocking_sync_timeout", or_auto(*blocking_sync_timeout))
            },
            free("spin_timeout", HumanDuration(*spin_timeout)),
            free("rejoin_with_empty_stores", rejoin_with_empty_stores),
            Setting {
                needs_restart: true,
                ..free("lease_reads", lease_reads)
            },
            free("clock_drift_max_percent", clock_drift_max_percent),
            free("entry_bytes_max", in_memory(*entry_bytes_max)),
            free("append_bytes_max", in_memory(*append_bytes_max)),
            free("in_flight_messages_max", in_flight_messages_max),
            free("in_flight_bytes_max", in_memory(*in_flight_bytes_max)),
            free("unapplied_bytes_max", in_memory(*unapplied_bytes_max)),
            free("cached_bytes_max", in_memory(*cached_bytes_max)),
            free("applying_bytes_max", in_memory(*applying_bytes_max)),
            free("reads_max", reads_max),
            free("snapshot_entries", snapshot_entries),
            free("snapshot_bytes", ByteSize(*snapshot_bytes)),
            free("disk_reserve", ByteSize(*disk_reserve)),
            free("snapshot_interval", or_off(*snapshot_interval)),
            free("verify_interval", or_off(*verify_interval)),
            free("trailing_entries", trailing_entries),
            free("trailing_bytes", ByteSize(*trailing_bytes)),
            free("catch_up_bytes", ByteSize(*catch_up_bytes)),
            free("snapshots_retained", snapshots_retained),
        ]
    }

    /// The settings that differ in `next`, for a node that runs with these settings.
    #[doc(hidden)]
    pub fn changes_to(&self, next: &Self) -> Vec<SettingChange> {
        let both = self.settings().into_iter().zip(next.settings());
        let changed = both.filter(|(old, new)| old.value != new.value);
        changed
            .map(|(old, new)| SettingChange {
                name: old.name,
                from: old.value,
                to: new.value,
                needs_restart: old.needs_restart,
            })
            .collect()
    }
}

impl fmt::Display for SettingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, from, to, .. } = self;
        write!(f, "{name} {from} -> {to}")
    }
}

fn or_off(duration: Option<Duration>) -> String {
    duration.map_or("off".to_owned(), |duration| {
        HumanDuration(duration).to_string()
    })
}

fn or_auto(duration: Option<Duration>) -> String {
    match duration {
        Some(duration) => or_off(Some(duration).filter(|duration| !duration.is_zero())),
        None => "auto".to_owned(),
    }
}

/// A setting that may change while the node runs.
fn free(name: &'static str, value: impl fmt::Display) -> Setting {
    Setting {
        name,
        value: value.to_string(),
        needs_restart: false,
    }
}

fn in_memory(bytes: usize) -> ByteSize {
    ByteSize(u64::try_from(bytes).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocking_syncs_are_shown_as_they_are_written() {
        for (text, timeout) in [
            ("auto", None),
            ("off", Some(Duration::ZERO)),
            ("5ms", Some(Duration::from_millis(5))),
        ] {
            let file = serde_json::json!({ "blocking_sync_timeout": text });
            let config: Config = serde_json::from_value(file).unwrap();
            assert_eq!(config.blocking_sync_timeout, timeout);
            assert_eq!(or_auto(timeout), text);
        }
    }
    use serde_json::Value;

    /// As a configuration file writes the value.
    fn written(value: &Value) -> String {
        match value {
            Value::String(text) => text.clone(),
            value => value.to_string(),
        }
    }

    #[test]
    fn every_setting_is_named_as_in_a_file() {
        let config = Config {
            snapshot_interval: Some(Duration::from_secs(300)),
            blocking_sync_timeout: Some(Duration::from_millis(5)),
            verify_interval: Some(Duration::from_secs(300)),
            ..Config::default()
        };
        let file = serde_json::to_value(&config).unwrap();
        let file = file.as_object().unwrap();
        let settings = config.settings();
        assert_eq!(settings.len(), file.len());
        for setting in settings {
            assert_eq!(
                setting.value,
                written(&file[setting.name]),
                "{}",
                setting.name
            );
        }
    }

    #[test]
    fn with_lease_reads_the_election_timeout_is_fixed() {
        let fixed = |config: &Config| -> Vec<&str> {
            let settings = config.settings().into_iter();
            let fixed = settings.filter(|setting| setting.needs_restart);
            fixed.map(|setting| setting.name).collect()
        };
        let mut config = Config::default();
        assert_eq!(fixed(&config), ["blocking_sync_timeout", "lease_reads"]);
        config.lease_reads = true;
        assert_eq!(
            fixed(&config),
            ["election_timeout", "blocking_sync_timeout", "lease_reads"]
        );
    }

    #[test]
    fn a_change_names_both_values() {
        let next = Config {
            snapshot_interval: Some(Duration::from_secs(300)),
            cached_bytes_max: 1 << 20,
            ..Config::default()
        };
        let changes = Config::default().changes_to(&next);
        let texts: Vec<String> = changes.iter().map(ToString::to_string).collect();
        assert_eq!(
            texts,
            [
                "cached_bytes_max 32MiB -> 1MiB",
                "snapshot_interval off -> 5m"
            ]
        );
    }
}
