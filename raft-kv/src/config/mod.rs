//! The configuration file of `kv serve`.

mod first_release;
mod server_config;
#[cfg(test)]
mod tests;

pub use raft_backends::{
    Address, BackendConfig, InvalidAddress, StoreConfig, StoreKind, TlsSection, TransportKind,
};
pub use server_config::{NodeName, PeerConfig, ServerConfig};

use std::path::Path;

use raft_admin::failure::{Failure, OrFail};
use raft_backends::from_toml;

impl ServerConfig {
    /// Reads and checks a file. Its paths are relative to its own directory. A file with the keys of the first
    /// release is read with a warning, and its paths are relative to the working directory.
    ///
    /// # Errors
    /// [`Failure`] names the file, the line and the fix.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let name = path.display();
        let text = std::fs::read_to_string(path).or_fail(|| format!("cannot read {name}"))?;
        let parsed = Self::parse(&text);
        let mut config = parsed.map_err(|error| Failure::new(format!("{name}: {error}")))?;
        if first_release::is_written_for_it(&text) {
            tracing::warn!("{name} has deprecated keys: {}", first_release::NEW_KEYS);
        } else {
            let base = path.parent().unwrap_or(Path::new(""));
            config.raft.resolve_paths(base);
        }
        Ok(config)
    }

    /// Reads and checks a text.
    ///
    /// # Errors
    /// [`Failure`] names the line and the fix.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let config = match first_release::is_written_for_it(text) {
            true => from_toml(text).map(first_release::File::upgrade),
            false => from_toml(text),
        };
        let config: Self = config.map_err(|error| Failure::of(&error))?;
        config.check().map_err(Failure::new)?;
        Ok(config)
    }
}
