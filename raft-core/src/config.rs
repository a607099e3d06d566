//! The settings of a node: [`Config`], with its defaults and its validation.

mod changes;
mod threshold;

pub use changes::{Setting, SettingChange};
pub(crate) use threshold::Threshold;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::entry::HEADER_BYTES;
use crate::message::MESSAGE_BYTES;
use crate::units::{automatic_duration, duration, optional_duration, size};

/// The timeouts and limits of a node. Every field has a default, and [`Config::validate`] checks
/// that the fields are consistent.
///
/// All members of a group should run with the same timings.
///
/// In a configuration file every field is a key of its name, and may be omitted. Durations are
/// written as `"300ms"` and sizes as `"16MiB"`; unknown keys are rejected.
///
/// # While the node runs
///
/// [`Node::set_config`](crate::node::Node::set_config) changes the settings of a running node.
/// These are the exceptions, and the changes that do not take full effect at once:
///
/// | setting | while the node runs |
/// |---|---|
/// | [`lease_reads`](Self::lease_reads), [`blocking_sync_timeout`](Self::blocking_sync_timeout) | fixed |
/// | [`election_timeout`](Self::election_timeout) | fixed with lease reads. Otherwise the election timer restarts |
/// | [`heartbeat_interval`](Self::heartbeat_interval) | if it grows beyond a sixth of another member's election timeout, that member campaigns: first raise the timeouts of all members |
/// | [`entry_bytes_max`](Self::entry_bytes_max), [`append_bytes_max`](Self::append_bytes_max) | limited by the largest message of the transport, which is fixed |
/// | [`in_flight_bytes_max`](Self::in_flight_bytes_max) | the queue for received entries grows with it, and shrinks only at the next start |
/// | [`trailing_entries`](Self::trailing_entries), [`trailing_bytes`](Self::trailing_bytes), [`catch_up_bytes`](Self::catch_up_bytes), [`snapshots_retained`](Self::snapshots_retained) | from the next snapshot on |
///
/// Other limits take effect at once. If more is in use than a new limit allows, nothing is dropped,
/// and nothing more is accepted until there is room.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// The interval between a leader's heartbeats. Default 50 ms, so six heartbeats fit into one
    /// election timeout.
    ///
    /// After ten election timeouts without a write, the leader sends them 2.5 times less often, so
    /// that two still fit. It does so only while a majority responds, and only if the election
    /// timeout is at least six intervals.
    #[serde(with = "duration")]
    pub heartbeat_interval: Duration,
    /// A follower starts an election if it has not heard from a leader for a random time between
    /// one and two election timeouts. A leader steps down if it has not heard from a quorum for one
    /// election timeout. Default 300 ms: well above a slow fsync, well below what a person notices.
    ///
    /// With [`Config::lease_reads`] it must be the same on all members, and changed only while all
    /// of them are stopped: a leader's lease relies on the other members waiting as long as it does
    /// itself.
    #[serde(with = "duration")]
    pub election_timeout: Duration,
    /// A leader steps down if a write has waited this long for its own disk to finish an fsync, or
    /// if its entries keep failing to reach a quorum for this long. If its election has shown that
    /// no quorum has faster disks, stepping down would not help, so it waits up to 16 times as long
    /// while its disk stays slow.
    ///
    /// Must be at least the election timeout. Default 2 s, or the election timeout if that is
    /// longer.
    #[serde(with = "duration")]
    pub disk_stall_timeout: Duration,
    /// Whether a leader whose disk is steadily much slower than those of a quorum of followers
    /// transfers its leadership to one of them. Default on. A leader with a stalled disk steps down
    /// either way.
    pub slow_disk_handover: bool,
    /// Runs the fsyncs of entries and votes on the event loop, and lets each block the loop for at
    /// most this long. This lowers latency: one thread receives, stores and acknowledges an entry,
    /// which saves two thread switches on each node. Durability is the same.
    ///
    /// Heartbeats, votes and reads may wait for the fsync in progress and for the next one. If an
    /// fsync takes longer, another thread runs the event loop until an fsync is fast again. So a
    /// disk that hangs is still noticed. At most a fifth of [`Config::heartbeat_interval`]. Zero
    /// turns it off, as does `"off"` in a file.
    ///
    /// Default `None`, or `"auto"` in a file: it is on with up to 5 ms while the node has a single
    /// writer and no readers, and its fsyncs take less than 1 ms. With more callers it would cost
    /// throughput.
    ///
    /// Has no effect on a node that runs on a [runtime of the
    /// application](crate::node::NodeBuilder::runtime), or whose stores never block.
    #[serde(with = "automatic_duration", skip_serializing_if = "Option::is_none")]
    pub blocking_sync_timeout: Option<Duration>,
    /// How long a node's thread spins before it sleeps, when it has just answered callers on other
    /// threads and has no more work. Their next calls often follow at once, and sleeping and waking
    /// would cost about as much latency and CPU time as the spin.
    ///
    /// If callers do not return in time, the thread spins less and less often, down to once in a
    /// thousand answers. It never spins in an idle group. Default 50 microseconds, at most 1 ms.
    /// Zero turns it off.
    #[serde(with = "duration")]
    pub spin_timeout: Duration,
    /// Whether a voter that has lost its disk, and restarts with empty stores, becomes a voter
    /// again without an operator. The leader first revokes the vote of the lost disk, and grants it
    /// to the new one when that has caught up. It does so for one node at a time, and only while
    /// the other voters form an intact majority. Default on. If off, the node does not vote until
    /// an operator removes it and adds it again.
    pub rejoin_with_empty_stores: bool,
    /// Whether [lease reads](crate::node::ReadMode::Lease) are served without messages. Default
    /// off, for two reasons: they rely on every clock of the group to stay within
    /// [`Config::clock_drift_max_percent`], and a restarted node must not vote for one election
    /// timeout, which slows some elections down. Must be the same on all members, and changed only
    /// while all of them are stopped.
    pub lease_reads: bool,
    /// How much faster or slower than true time a clock may run, in percent. Default 10, which no
    /// working clock comes near. Only lease reads depend on it.
    pub clock_drift_max_percent: u32,
    /// The largest command, in bytes. Default 16 MiB. Larger proposals are rejected.
    #[serde(with = "size")]
    pub entry_bytes_max: usize,
    /// The size up to which entries are put into one append message, in bytes. A message always
    /// carries at least one entry. Default 1 MiB.
    #[serde(with = "size")]
    #[doc(alias = "max_size_per_msg")]
    pub append_bytes_max: usize,
    /// The largest number of unacknowledged append messages to one follower. Default 64.
    #[doc(alias = "max_inflight_msgs")]
    pub in_flight_messages_max: usize,
    /// The largest size of unacknowledged append messages to one follower, in bytes. Default 16
    /// MiB.
    #[serde(with = "size")]
    pub in_flight_bytes_max: usize,
    /// Backpressure: a leader rejects proposals while the entries that it has not yet committed and
    /// applied take this many bytes. This bound covers slow followers, a slow disk and a slow state
    /// machine alike. Default 64 MiB.
    #[serde(with = "size")]
    #[doc(alias("backpressure", "max_uncommitted_size"))]
    pub unapplied_bytes_max: usize,
    /// The newest entries are kept in memory, up to this many bytes. Default 32 MiB.
    #[serde(with = "size")]
    pub cached_bytes_max: usize,
    /// The largest size of the entries that the state machine has been given and has not yet
    /// applied, in bytes. Default 8 MiB.
    #[serde(with = "size")]
    pub applying_bytes_max: usize,
    /// The largest number of read barriers that wait at once. Default 65,536. Further ones are
    /// rejected as overload.
    pub reads_max: usize,
    /// A snapshot is taken when this many entries were applied since the last one.
    ///
    /// The default, 99,999, is only a minimum: the node also waits until its log has grown by 60 to
    /// 100 % of the size of its last snapshot. So the work for snapshots is proportional to the
    /// bytes logged. Every other value is exact. A configuration file may write the default as
    /// `"auto"`.
    #[serde(deserialize_with = "threshold::deserialize_entries")]
    #[doc(alias("SnapshotThreshold", "snapshot_policy"))]
    pub snapshot_entries: u64,
    /// A snapshot is also taken when entries of this many bytes were applied since the last one.
    /// Default 255 MiB, which is only a minimum, like the default of [`Config::snapshot_entries`].
    /// Every other value is exact: together with [`Config::trailing_bytes`] and
    /// [`Config::snapshots_retained`] it bounds the log on disk, and with it the time that a start
    /// takes. A configuration file may write the default as `"auto"`.
    #[serde(
        serialize_with = "size::serialize",
        deserialize_with = "threshold::deserialize_bytes"
    )]
    pub snapshot_bytes: u64,
    /// A disk with less free space than this, in bytes, counts as full. A node with a full disk
    /// purges as much of its log as it can, and transfers its leadership to a node with more space.
    /// A follower with a full disk continues storing entries, and stops when a write fails.
    ///
    /// The leader rejects commands while the running voters with free space do not form a quorum.
    /// That leaves them room to vote, change the membership and restart.
    ///
    /// Default 256 MiB: about what a fast disk can write in a second. Zero turns this off. The node
    /// measures the free space once a second, and after every 2 MiB that it appends.
    ///
    /// Most disk quotas do not show in the free space. Under such a quota, the node learns of the
    /// limit only when a write fails. It then continues in 20 MiB that it has reserved for this
    /// case: see "A full disk" in `docs/internals/wal.md`.
    #[serde(with = "size")]
    pub disk_reserve: u64,
    /// A snapshot is also taken when this much time has passed, by the node's own clock, since it
    /// applied the first entry after its last snapshot. So a quiet group has a snapshot too, and a
    /// restart does not apply old entries again. An idle group takes none.
    ///
    /// Default off: the two limits above bound the log and the restart, and the members of a group,
    /// which apply at the same time, would all write their snapshots at the same time.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub snapshot_interval: Option<Duration>,
    /// The number of entries that stay in the log although a snapshot covers them, so that a
    /// follower that lags a little needs no snapshot. Default 10,000. [`Config::trailing_bytes`]
    /// may allow fewer.
    #[doc(alias("TrailingLogs", "max_in_snapshot_log_to_keep"))]
    pub trailing_entries: u64,
    /// The largest size of the entries that stay in the log although a snapshot covers them, in
    /// bytes. Default 64 MiB.
    #[serde(with = "size")]
    pub trailing_bytes: u64,
    /// The largest size of the entries that a leader keeps behind a snapshot for members that are
    /// catching up, in bytes. Default 512 MiB.
    ///
    /// This bound replaces [`Config::trailing_bytes`] while a member that answers is receiving a
    /// snapshot, or is catching up after one: with a shorter log it would need snapshot after
    /// snapshot. A member that lags further behind gets another snapshot.
    #[serde(with = "size")]
    pub catch_up_bytes: u64,
    /// The number of snapshots kept. Default 2: the newest, and the one before it in case the
    /// newest cannot be read.
    ///
    /// With 2 or more, the log keeps every entry after the second newest snapshot unless the disk
    /// is full, whatever [`Config::trailing_entries`] and [`Config::trailing_bytes`] say. So the
    /// log can be twice as long as with 1. With [sessions](crate::sessions), a
    /// [subscription](crate::Node::subscribe) needs that older snapshot to read the trailing
    /// entries, so the first snapshot purges nothing.
    pub snapshots_retained: usize,
    /// The interval at which the leader [verifies](crate::node::Node::verify) that all members have
    /// the same state, even in an idle group. A new leader first does so at a random time within
    /// one interval. Must be at least the election timeout.
    ///
    /// Default off, because every member reads its whole state each time. Even then, a group that
    /// has applied commands is verified at intervals that double up to a day.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub verify_interval: Option<Duration>,
}

/// Settings that contradict each other. The message says how to fix them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub String);

const DISK_STALL_TIMEOUT: Duration = Duration::from_secs(2);

impl Default for Config {
    fn default() -> Self {
        const MIB: usize = 1 << 20;
        Self {
            heartbeat_interval: Duration::from_millis(50),
            election_timeout: Duration::from_millis(300),
            disk_stall_timeout: DISK_STALL_TIMEOUT,
            slow_disk_handover: true,
            blocking_sync_timeout: None,
            spin_timeout: Duration::from_micros(50),
            rejoin_with_empty_stores: true,
            lease_reads: false,
            clock_drift_max_percent: 10,
            entry_bytes_max: 16 * MIB,
            append_bytes_max: MIB,
            in_flight_messages_max: 64,
            in_flight_bytes_max: 16 * MIB,
            unapplied_bytes_max: 64 * MIB,
            cached_bytes_max: 32 * MIB,
            applying_bytes_max: 8 * MIB,
            reads_max: 65_536,
            snapshot_entries: threshold::AUTO_ENTRIES,
            snapshot_bytes: threshold::AUTO_BYTES,
            disk_reserve: 256 << 20,
            snapshot_interval: None,
            trailing_entries: 10_000,
            trailing_bytes: 64 << 20,
            catch_up_bytes: 512 << 20,
            snapshots_retained: 2,
            verify_interval: None,
        }
    }
}

impl Config {
    /// Checks every field and every relation.
    ///
    /// # Errors
    /// [`ConfigError`] names the field, its value and what to set.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.validate_times()?;
        self.validate_limits()
    }

    fn validate_times(&self) -> Result<(), ConfigError> {
        let fail = |text: String| Err(ConfigError(text));

        if self.heartbeat_interval < Duration::from_millis(1) {
            return fail("heartbeat_interval must be at least 1 ms".into());
        }
        if self.election_timeout < self.heartbeat_interval.saturating_mul(3) {
            return fail(format!(
                "election_timeout ({:?}) must be at least 3 times heartbeat_interval ({:?}), or one \
                 late heartbeat deposes the leader",
                self.election_timeout, self.heartbeat_interval
            ));
        }
        if self.election_timeout > Duration::from_secs(600) {
            return fail("election_timeout must be at most 10 minutes".into());
        }

        if self.stall_timeout() < self.election_timeout {
            return fail(format!(
                "disk_stall_timeout ({:?}) must be at least election_timeout ({:?})",
                self.disk_stall_timeout, self.election_timeout
            ));
        }
        if self.blocking_sync_timeout > Some(self.heartbeat_interval / 5) {
            return fail(format!(
                "blocking_sync_timeout must be at most a fifth of heartbeat_interval ({:?}), or off",
                self.heartbeat_interval
            ));
        }
        if self.spin_timeout > Duration::from_millis(1) {
            return fail(
                "spin_timeout must be at most 1 ms, because messages wait meanwhile".into(),
            );
        }

        if self.clock_drift_max_percent > 40 {
            return fail(
                "clock_drift_max_percent must be at most 40: no lease would be left".into(),
            );
        }

        let intervals = [
            ("snapshot_interval", self.snapshot_interval),
            ("verify_interval", self.verify_interval),
        ];
        for (name, interval) in intervals {
            if interval.is_some_and(|interval| interval < self.election_timeout) {
                return fail(format!(
                    "{name} must be at least election_timeout ({:?}), or off",
                    self.election_timeout
                ));
            }
        }
        Ok(())
    }

    fn validate_limits(&self) -> Result<(), ConfigError> {
        let fail = |text: String| Err(ConfigError(text));
        if self.entry_bytes_max > ENTRY_BYTES_LIMIT {
            return fail(format!(
                "entry_bytes_max must be at most {ENTRY_BYTES_LIMIT}"
            ));
        }

        let at_least_one = [
            ("entry_bytes_max", self.entry_bytes_max),
            ("append_bytes_max", self.append_bytes_max),
            ("in_flight_messages_max", self.in_flight_messages_max),
            ("in_flight_bytes_max", self.in_flight_bytes_max),
            ("unapplied_bytes_max", self.unapplied_bytes_max),
            ("cached_bytes_max", self.cached_bytes_max),
            ("applying_bytes_max", self.applying_bytes_max),
            ("reads_max", self.reads_max),
            ("snapshots_retained", self.snapshots_retained),
        ];
        match at_least_one.iter().find(|(_, value)| *value == 0) {
            Some((name, _)) => fail(format!("{name} must be at least 1")),
            None if self.snapshot_entries == 0 => {
                fail("snapshot_entries must be at least 1".into())
            }
            None => Ok(()),
        }
    }
}

impl Config {
    /// The size of the largest message that a node with these settings sends, as counted by
    /// [`Message::bytes`](crate::message::Message::bytes).
    pub fn message_bytes_max(&self) -> usize {
        let one_entry = self.entry_bytes_max.saturating_add(HEADER_BYTES);
        let entries = one_entry.max(self.append_bytes_max);
        entries.saturating_add(MESSAGE_BYTES)
    }

    /// The effective value of [`Config::disk_stall_timeout`], whose default grows with the election
    /// timeout.
    #[inline]
    pub(crate) fn stall_timeout(&self) -> Duration {
        if self.disk_stall_timeout == DISK_STALL_TIMEOUT {
            DISK_STALL_TIMEOUT.max(self.election_timeout)
        } else {
            self.disk_stall_timeout
        }
    }

    /// [`Config::snapshot_entries`], with its special default decoded.
    #[inline]
    pub(crate) fn entries_threshold(&self) -> Threshold {
        Threshold::decode(self.snapshot_entries, threshold::AUTO_ENTRIES)
    }

    /// [`Config::snapshot_bytes`], with its special default decoded.
    #[inline]
    pub(crate) fn bytes_threshold(&self) -> Threshold {
        Threshold::decode(self.snapshot_bytes, threshold::AUTO_BYTES)
    }
}

/// The largest command that any configuration may allow: 1 GiB.
pub const ENTRY_BYTES_LIMIT: usize = 1 << 30;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
    }

    #[test]
    fn a_file_writes_durations_and_sizes_with_their_units() {
        let text =
            r#"{"election_timeout": "1s", "entry_bytes_max": "1MiB", "snapshot_interval": "5m"}"#;
        let config: Config = serde_json::from_str(text).unwrap();
        let expected = Config {
            election_timeout: Duration::from_secs(1),
            entry_bytes_max: 1 << 20,
            snapshot_interval: Some(Duration::from_secs(300)),
            ..Config::default()
        };
        assert_eq!(config, expected);
        // No field, including those added later, may leave the unit of its number open.
        let written = serde_json::to_value(&config).unwrap();
        for (name, value) in written.as_object().unwrap() {
            let with_units = ["_bytes", "_reserve", "_timeout", "_interval"];
            let has_unit = with_units.map(|part| name.contains(part));
            assert_eq!(
                value.is_string(),
                has_unit.contains(&true),
                "{name}: {value}"
            );
            assert!(!value.is_object(), "{name} lacks #[serde(with = ..)]");
        }
        assert_eq!(serde_json::from_value::<Config>(written).unwrap(), config);
    }

    #[test]
    fn a_snapshot_threshold_is_auto_or_exact() {
        let read = serde_json::from_str::<Config>;

        let auto = read(r#"{"snapshot_entries": "auto", "snapshot_bytes": "auto"}"#).unwrap();
        assert_eq!(auto, Config::default());

        let exact = read(r#"{"snapshot_entries": 7, "snapshot_bytes": "1KiB"}"#).unwrap();
        assert_eq!(exact.entries_threshold(), Threshold::Exact(7));
        assert_eq!(exact.bytes_threshold(), Threshold::Exact(1024));

        for invalid in [
            r#"{"snapshot_entries": -1}"#,
            r#"{"snapshot_entries": "often"}"#,
        ] {
            let error = read(invalid).unwrap_err().to_string();
            assert!(error.contains(r#"entries, or "auto""#), "{error}");
        }
    }

    #[test]
    fn an_interval_without_a_pause_between_snapshots_is_rejected() {
        let mut config = Config {
            snapshot_interval: Some(Duration::ZERO),
            ..Config::default()
        };
        let error = config.validate().unwrap_err();
        assert!(error.0.contains("snapshot_interval"), "{error}");
        config.snapshot_interval = Some(config.election_timeout);
        assert_eq!(config.validate(), Ok(()));
    }

    #[test]
    fn syncs_may_not_block_for_so_long_that_heartbeats_are_missed() {
        let blocking = |millis| Config {
            blocking_sync_timeout: Some(Duration::from_millis(millis)),
            ..Config::default()
        };
        assert_eq!(blocking(10).validate(), Ok(()));
        let error = blocking(11).validate().unwrap_err();
        assert!(error.0.contains("blocking_sync_timeout"), "{error}");
    }

    #[test]
    fn a_node_may_not_spin_for_so_long_that_messages_are_late() {
        let spinning = |micros| Config {
            spin_timeout: Duration::from_micros(micros),
            ..Config::default()
        };
        assert_eq!(spinning(0).validate(), Ok(()));
        assert_eq!(spinning(1_000).validate(), Ok(()));
        let error = spinning(1_001).validate().unwrap_err();
        assert!(error.0.contains("spin_timeout"), "{error}");
    }

    #[test]
    fn an_election_timeout_near_the_heartbeat_is_rejected() {
        let config = Config {
            election_timeout: Duration::from_millis(100),
            ..Config::default()
        };
        let error = config.validate().unwrap_err();
        assert!(
            error.0.contains("at least 3 times heartbeat_interval"),
            "{error}"
        );
    }
}
