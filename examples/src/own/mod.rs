//! Small and complete stores and a transport, which `docs/build/backends.md` explains.

pub mod file_store;
#[cfg(feature = "fjall")]
pub mod fjall_store;
#[cfg(unix)]
pub mod unix_transport;

use raft_service::backends::{self, RegisterError};

/// Lets configuration files choose `store = "file"`, with the feature of that name `store = "fjall"`, and on Unix
/// `transport = "unix"`.
///
/// # Errors
/// [`RegisterError`] if a different backend has one of these names.
pub fn register() -> Result<(), RegisterError> {
    backends::register_store("file", file_store::FileStore::default())?;
    #[cfg(feature = "fjall")]
    backends::register_store(
        "fjall",
        backends::KeyValueStore::<fjall_store::Fjall>::default(),
    )?;
    #[cfg(unix)]
    backends::register_transport("unix", unix_transport::UnixTransport::default())?;
    Ok(())
}
