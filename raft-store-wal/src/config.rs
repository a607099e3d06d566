//! The settings of the store.

use std::num::NonZeroUsize;

use raft_core::units::ByteSize;
use serde::{Deserialize, Serialize};

/// The settings of the log. Every field has a default, and an unknown one is an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WalConfig {
    /// The approximate size of a segment file. The space of purged entries is reclaimed one file at a
    /// time, and opening the store reads one file at a time into memory. A file into which idle entries were copied
    /// can be six times as large. Default: 16 MiB.
    pub segment: ByteSize,
    /// The largest number of purged files that are kept for recycling. A recycled file needs half the writes of a new one.
    /// A file is created only if none is kept, so the log takes at most two segments more than it has needed before.
    /// Default: 32, which holds the entries between two snapshots with the default settings of a node.
    ///
    /// On Linux a purge or an opening keeps only one file if the disk has room for fewer than 64 segments.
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
    fn what_is_not_said_has_its_default_and_what_is_not_known_is_refused() {
        assert_eq!(toml::from_str(""), Ok(WalConfig::default()));
        let given: WalConfig = toml::from_str("segment = \"4KiB\"").unwrap();
        assert_eq!(given.segment, ByteSize(4096));
        let error = toml::from_str::<WalConfig>("segmnet = 1").unwrap_err();
        assert!(error.to_string().contains("segmnet"), "{error}");
    }
}
