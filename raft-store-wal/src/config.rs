//! The settings of the store.

use std::num::NonZeroUsize;

use raft_core::units::ByteSize;
use serde::{Deserialize, Serialize};

/// The settings of the log. Every field has a default, and an unknown one is an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WalConfig {
    /// The approximate size of a segment file. The space of purged entries is reclaimed one file at
    /// a time, and opening the store reads one file at a time into memory. A file can grow to six
    /// times this size when the entries of an idle log are copied into it. Default: 16 MiB.
    pub segment: ByteSize,
    /// The maximum number of purged segment files that are kept for reuse. A reused file needs half
    /// the disk writes of a new one. A file is created only if no spare one is left, so the log
    /// takes at most two segments more than its peak. Default: 32, which holds the entries between
    /// two snapshots with a node's default settings.
    ///
    /// On Linux, if the disk has room for fewer than 64 segments, only one spare file is kept.
    pub spare_segments: NonZeroUsize,
}

const SPARE_SEGMENTS: NonZeroUsize = NonZeroUsize::new(32).expect("it is not zero");

impl Default for WalConfig {
    fn default() -> Self {
        Self {
            segment: ByteSize(16 << 20),
            spare_segments: SPARE_SEGMENTS,
        }
    }
}

#[cfg(test)]
mod config_tests {
    use super::*;

    #[test]
    fn what_is_not_said_has_its_default_and_what_is_not_known_is_rejected() {
        assert_eq!(toml::from_str(""), Ok(WalConfig::default()));
        let given: WalConfig = toml::from_str("segment = \"4KiB\"").unwrap();
        assert_eq!(given.segment, ByteSize(4096));
        let error = toml::from_str::<WalConfig>("segmnet = 1").unwrap_err();
        assert!(error.to_string().contains("segmnet"), "{error}");
    }
}
