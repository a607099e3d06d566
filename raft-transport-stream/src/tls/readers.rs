//! Lets a [`TlsConfig`](super::TlsConfig) reload all credentials that were loaded from it or from
//! its clones. A transport loads its own credentials, and `Transport` gives no access to them, so
//! each registers itself here.

use std::fmt;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The credentials that were loaded from a configuration and from its clones.
#[derive(Clone, Default)]
pub(super) struct Readers(Arc<Mutex<Vec<Weak<dyn Reader>>>>);

/// Credentials that can be reloaded. The trait keeps the configuration from depending on the
/// credentials, which contain it.
pub(super) trait Reader: Send + Sync {
    /// Reads the files again if one has changed, and logs the result. May block.
    fn read_again(&self);
}

impl Readers {
    pub(super) fn add(&self, reader: Weak<dyn Reader>) {
        let mut readers = self.0.lock();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(reader);
    }

    pub(super) fn read_again(&self) {
        let readers = self.0.lock().clone();
        for reader in readers.iter().filter_map(Weak::upgrade) {
            reader.read_again();
        }
    }
}

/// They are not a setting, so they make no difference between configurations.
impl PartialEq for Readers {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Readers {}

impl fmt::Debug for Readers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

#[cfg(test)]
mod tests {
    use crate::tls::{Credentials, TlsConfig};

    #[test]
    fn only_a_changed_file_counts_as_a_reload() {
        const SECRET: &str = "0123456789abcdef0123456789abcdef";
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("secret");
        std::fs::write(&file, SECRET).unwrap();

        let config = TlsConfig::from_secret_file(&file);
        let credentials = Credentials::load(config.clone()).unwrap();
        let renewals = credentials.renewals();

        config.reload_secret_file();
        assert!(!renewals.is_old());

        std::fs::write(&file, format!("{SECRET}\n{SECRET}0")).unwrap();
        config.reload_secret_file();
        assert!(renewals.is_old());
    }
}
