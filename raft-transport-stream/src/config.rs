//! The settings of the transport, with their defaults and reasons.

use raft_core::address::AddressForm;
use raft_core::units::{ByteSize, HumanDuration};
use serde::{Deserialize, Serialize};

/// The settings of a transport, whatever carries its streams. Every field has a default; unknown
/// names are rejected. Durations are written as `150ms` or `2s`, sizes as `64MiB`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
#[doc(alias = "NetworkConfig")]
pub struct TransportConfig {
    /// The address at which other nodes reach this node ([`host:port`](AddressForm::HostPort)). The
    /// node announces it to every node that it dials, and the leader records it in the membership.
    /// So a node that moves needs no other change.
    ///
    /// Default empty: the address in the membership is used. A peer that lacks that address, or
    /// cannot reach this node there, uses the address that this node appears to listen at.
    pub advertise: String,
    /// The timeout for making a connection, including the handshake of the network (TLS). Default
    /// 2 s: longer than the kernel waits before it retransmits a lost SYN.
    pub connect_timeout: HumanDuration,
    /// The timeout for each step of an incoming connection: the network's handshake, the hello, and
    /// the offer that begins a snapshot. Default 5 s.
    pub handshake_timeout: HumanDuration,
    /// The initial backoff after a failed connection attempt. It doubles up to
    /// [`backoff_max`](Self::backoff_max). Each delay has random jitter, so that a restarted node
    /// is not dialed by all others at once. Default 20 ms.
    pub backoff_min: HumanDuration,
    /// The maximum backoff after a failed connection attempt. Default 500 ms: about an election
    /// timeout, so that a node that comes back is heard soon.
    pub backoff_max: HumanDuration,
    /// The time after which a silent peer is dialed again, if there are messages for it. So after a
    /// network failure nothing waits for the kernel to retransmit. If the old connection is
    /// answered before the new one is ready, it stays. If only one direction fails, it can take
    /// twice as long to notice. Default 500 ms.
    pub answer_timeout: HumanDuration,
    /// The interval between keepalives on an idle connection. Default 10 s.
    pub keepalive: HumanDuration,
    /// A connection on which nothing was received for this long is closed. Default 30 s, at least
    /// twice `keepalive`.
    pub idle_timeout: HumanDuration,
    /// A connection is closed if its other end accepts no data for this long. Default 10 s.
    pub write_timeout: HumanDuration,
    /// The largest frame of entries that is sent or accepted. Default 64 MiB, below 4 GiB. It must
    /// exceed the node's `entry_bytes_max` and `append_bytes_max`, or such entries cannot be
    /// replicated.
    pub frame_max: ByteSize,
    /// The largest number of messages that wait for one peer on one lane. Default 4,096. Further
    /// ones are dropped. A host allows 64 times as many, because all its groups share the lane.
    pub queue_messages_max: usize,
    /// The largest size of messages that wait for one peer on one lane. Default 32 MiB. A larger
    /// message waits alone. A host allows 4 times as much.
    pub queue_max: ByteSize,
    /// The size of the chunks in which snapshots are sent. Default 256 KiB, at most 16 MiB: large
    /// enough to be cheap, and small enough not to delay heartbeats on the same thread.
    pub snapshot_chunk: ByteSize,
    /// The rate limit for snapshots, in bytes per second, to all receivers together. At least
    /// 1 KiB. Default none: as fast as the network permits. Heartbeats and entries have streams of
    /// their own and do not count, but they share the network. Set this if snapshots would fill it.
    pub snapshot_rate: Option<ByteSize>,
    /// The largest number of snapshots that are sent at the same time, and also of those that are
    /// received. Default 8. Further ones wait at the sender, and are rejected by the receiver and
    /// tried again.
    pub snapshot_streams_max: usize,
    /// The largest number of incoming streams. Default 256: several for each member of the largest
    /// groups. Further ones are refused.
    pub inbound_connections_max: usize,
    /// The largest number of incoming streams from one IP address. Default 128: half of all, so
    /// that one machine that dials in a loop leaves room for the others. Further ones are refused.
    pub inbound_connections_per_address_max: usize,
}

/// With a lower rate, a stream would look dead.
pub(crate) const SNAPSHOT_RATE_MIN: ByteSize = ByteSize(1 << 10);

/// The largest chunk of a snapshot that any build sends or accepts.
pub(crate) const SNAPSHOT_CHUNK_BYTES_LIMIT: u32 = 16 << 20;

impl Default for TransportConfig {
    fn default() -> Self {
        Self {
            advertise: String::new(),
            connect_timeout: HumanDuration::from_millis(2_000),
            handshake_timeout: HumanDuration::from_millis(5_000),
            backoff_min: HumanDuration::from_millis(20),
            backoff_max: HumanDuration::from_millis(500),
            answer_timeout: HumanDuration::from_millis(500),
            keepalive: HumanDuration::from_millis(10_000),
            idle_timeout: HumanDuration::from_millis(30_000),
            write_timeout: HumanDuration::from_millis(10_000),
            frame_max: ByteSize(64 << 20),
            queue_messages_max: 4_096,
            queue_max: ByteSize(32 << 20),
            snapshot_chunk: ByteSize(256 << 10),
            snapshot_rate: None,
            snapshot_streams_max: 8,
            inbound_connections_max: 256,
            inbound_connections_per_address_max: 128,
        }
    }
}

impl TransportConfig {
    /// Checks every field and every relation.
    ///
    /// # Errors
    /// A sentence that names the field, its value and what to set.
    pub fn validate(&self) -> Result<(), String> {
        self.check_that_nothing_is_zero()?;

        if let Some(address) = self.stated_address()
            && let Err(reason) = AddressForm::HostPort.check(address)
        {
            return Err(format!(
                "advertise ({address:?}) must be host:port, or empty, but {reason}: write the address at which the other \
                 nodes reach this one"
            ));
        }

        if self.backoff_max < self.backoff_min {
            return Err(format!(
                "backoff_max ({}) must be at least backoff_min ({})",
                self.backoff_max, self.backoff_min
            ));
        }
        if self.idle_timeout.0 < self.keepalive.0.saturating_mul(2) {
            return Err(format!(
                "idle_timeout ({}) must be at least twice keepalive ({}), or one late keepalive \
                 closes a connection",
                self.idle_timeout, self.keepalive
            ));
        }

        if u32::try_from(self.frame_max.0).is_err() {
            return Err(format!("frame_max ({}) must be below 4GiB", self.frame_max));
        }
        let chunk_limit = ByteSize(SNAPSHOT_CHUNK_BYTES_LIMIT.into());
        if self.snapshot_chunk > chunk_limit {
            return Err(format!(
                "snapshot_chunk ({}) must be at most {chunk_limit}",
                self.snapshot_chunk
            ));
        }
        if let Some(rate) = self.snapshot_rate
            && rate < SNAPSHOT_RATE_MIN
        {
            return Err(format!(
                "snapshot_rate ({rate}) must be at least {SNAPSHOT_RATE_MIN}, or none for no limit"
            ));
        }
        Ok(())
    }

    fn check_that_nothing_is_zero(&self) -> Result<(), String> {
        let is_zero = [
            ("connect_timeout", self.connect_timeout.0.is_zero()),
            ("handshake_timeout", self.handshake_timeout.0.is_zero()),
            ("backoff_min", self.backoff_min.0.is_zero()),
            ("answer_timeout", self.answer_timeout.0.is_zero()),
            ("keepalive", self.keepalive.0.is_zero()),
            ("write_timeout", self.write_timeout.0.is_zero()),
            ("frame_max", self.frame_max.0 == 0),
            ("queue_messages_max", self.queue_messages_max == 0),
            ("queue_max", self.queue_max.0 == 0),
            ("snapshot_chunk", self.snapshot_chunk.0 == 0),
            ("snapshot_streams_max", self.snapshot_streams_max == 0),
            ("inbound_connections_max", self.inbound_connections_max == 0),
            (
                "inbound_connections_per_address_max",
                self.inbound_connections_per_address_max == 0,
            ),
        ];
        match is_zero.iter().find(|(_, is_zero)| *is_zero) {
            Some((name, _)) => Err(format!("{name} must be greater than zero")),
            None => Ok(()),
        }
    }

    /// The size of the chunks of snapshots. With a low rate they are small enough for several per
    /// second, so that the receiver never takes a slow stream for a dead one.
    pub(crate) fn paced_chunk_bytes(&self, bytes_per_second: Option<u64>) -> u32 {
        let slow = (bytes_per_second.unwrap_or(u64::MAX) / 8).max(SNAPSHOT_RATE_MIN.0 / 8);
        let bytes = slow.min(self.snapshot_chunk.0);
        u32::try_from(bytes).map_or(SNAPSHOT_CHUNK_BYTES_LIMIT, |bytes| {
            bytes.min(SNAPSHOT_CHUNK_BYTES_LIMIT)
        })
    }

    /// The address at which others reach this node, if the settings have one.
    pub(crate) fn stated_address(&self) -> Option<&str> {
        Some(self.advertise.as_str()).filter(|address| !address.is_empty())
    }

    /// The size of the largest tail of a frame.
    pub(crate) fn frame_bytes_max(&self) -> u32 {
        u32::try_from(self.frame_max.0).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid() {
        assert_eq!(TransportConfig::default().validate(), Ok(()));
    }

    #[test]
    fn settings_that_contradict_each_other_are_named() {
        let config = TransportConfig {
            idle_timeout: HumanDuration::from_millis(15_000),
            ..TransportConfig::default()
        };
        let error = config.validate().unwrap_err();
        assert!(error.contains("twice keepalive (10s)"), "{error}");
    }

    #[test]
    fn a_slow_stream_has_small_chunks() {
        let chunk = |rate| {
            let config = TransportConfig {
                snapshot_rate: rate,
                ..TransportConfig::default()
            };
            let rate = rate.map(|rate| rate.0);
            config.validate().map(|()| config.paced_chunk_bytes(rate))
        };
        assert_eq!(chunk(None), Ok(256 << 10));
        assert_eq!(chunk(Some(ByteSize(1 << 40))), Ok(256 << 10));
        assert_eq!(chunk(Some(ByteSize(8_000))), Ok(1_000));
        assert!(
            chunk(Some(ByteSize(0)))
                .unwrap_err()
                .contains("at least 1KiB")
        );
    }

    #[test]
    fn an_advertised_address_needs_a_port() {
        let config = |advertise: &str| TransportConfig {
            advertise: advertise.into(),
            ..TransportConfig::default()
        };
        assert_eq!(config("db-1.example:7000").validate(), Ok(()));
        for wrong in [
            "db-1.example",
            "db-1.example:0",
            ":",
            "$(POD_IP):7003",
            "0.0.0.0:7003",
            "127.0.0.010:7003",
        ] {
            let error = config(wrong).validate().unwrap_err();
            assert!(error.contains("must be host:port"), "{error}");
        }
    }

    #[test]
    fn what_must_not_be_zero_is_named() {
        let config = TransportConfig {
            keepalive: HumanDuration::from_millis(0),
            ..TransportConfig::default()
        };
        assert_eq!(
            config.validate(),
            Err("keepalive must be greater than zero".into())
        );
    }

    #[test]
    fn a_frame_that_no_header_can_announce_is_rejected() {
        let config = |frame_max| TransportConfig {
            frame_max: ByteSize(frame_max),
            ..TransportConfig::default()
        };
        assert_eq!(config(u32::MAX.into()).validate(), Ok(()));
        let error = config(1 << 32).validate().unwrap_err();
        assert_eq!(error, "frame_max (4GiB) must be below 4GiB");
    }

    #[test]
    fn settings_are_written_as_people_write_quantities() {
        let text = r#"{"keepalive": "3ms", "frame_max": "8MiB", "snapshot_rate": "1GiB"}"#;
        let config: TransportConfig = serde_json::from_str(text).unwrap();
        assert_eq!(config.keepalive, HumanDuration::from_millis(3));
        assert_eq!(config.frame_max, ByteSize(8 << 20));
        assert_eq!(config.snapshot_rate, Some(ByteSize(1 << 30)));
        let written = serde_json::to_string(&config).unwrap();
        assert_eq!(
            serde_json::from_str::<TransportConfig>(&written).unwrap(),
            config
        );
    }

    #[test]
    fn unknown_names_and_bare_numbers_are_rejected() {
        let error = |text| {
            serde_json::from_str::<TransportConfig>(text)
                .unwrap_err()
                .to_string()
        };
        let unknown = error(r#"{"idle_timeout_ms": 3}"#);
        assert!(unknown.contains("unknown field"), "{unknown}");
        let bare = error(r#"{"idle_timeout": 3}"#);
        assert!(bare.contains("in quotes with its unit"), "{bare}");
    }
}
