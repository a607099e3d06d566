//! The former names of renamed items. Programs that use them still compile.

use std::path::Path;

use raft_core::store::{StoreError, Stores};

use crate::{RedbConfig, open_or_rebuild, rebuild};

#[doc(hidden)]
#[deprecated(note = "use `rebuild`")]
pub fn begin_anew(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
    reason: &str,
) -> Result<Stores, StoreError> {
    rebuild(directory, config, reason)
}

#[doc(hidden)]
#[deprecated(note = "use `open_or_rebuild`")]
pub fn open_or_begin_anew(
    directory: impl AsRef<Path>,
    config: &RedbConfig,
) -> Result<Stores, StoreError> {
    open_or_rebuild(directory, config)
}

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use raft_core::store::StableKey;

    use crate::RedbConfig;

    #[test]
    fn former_names_open_and_rebuild() {
        let place = tempfile::tempdir().unwrap();
        let (directory, config) = (place.path().join("node"), RedbConfig::default());
        let is_rebuilt = |stores: super::Stores| {
            stores
                .stable
                .get(StableKey::FormerIncarnations)
                .unwrap()
                .is_some()
        };
        assert!(!is_rebuilt(
            crate::open_or_begin_anew(&directory, &config).unwrap()
        ));
        assert!(is_rebuilt(
            crate::begin_anew(&directory, &config, "a test").unwrap()
        ));
    }
}
