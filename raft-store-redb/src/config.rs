//! The settings of the store.

use raft_core::units::ByteSize;
use serde::{Deserialize, Serialize};

/// The settings of the redb store. Every field has a default, and an unknown one is an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RedbConfig {
    /// The largest amount of memory for cached pages. Default: 16 MiB. That holds the inner pages
    /// of a log of about 1 GiB. Recent entries are in the node's own cache, and older ones in the
    /// page cache. A larger cache makes a start slower, because every page passes through it.
    pub cache: ByteSize,
}

impl Default for RedbConfig {
    fn default() -> Self {
        Self {
            cache: ByteSize(16 << 20),
        }
    }
}

#[cfg(test)]
mod config_tests {
    use super::*;

    #[test]
    fn what_is_not_said_has_its_default_and_what_is_not_known_is_rejected() {
        assert_eq!(toml::from_str(""), Ok(RedbConfig::default()));
        let given: RedbConfig = toml::from_str("cache = \"4KiB\"").unwrap();
        assert_eq!(given.cache, ByteSize(4096));
        let error = toml::from_str::<RedbConfig>("cash = 1").unwrap_err();
        assert!(error.to_string().contains("cash"), "{error}");
    }
}
