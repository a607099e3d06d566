//! Applies the rule of one store for each data directory to a store that a program opens by a function of its own.
//!
//! Such a function may open the very store that is there, or keep its data elsewhere. So only the content tells whether it
//! would hide a node's data.

use raft_core::Identity;
use raft_core::store::{HostStore, StableRecord as _, StoreError, Stores};

use super::config::StoreConfig;
use super::error::OpenError;
use super::managed::ManagedHost;
use super::record::{Record, Role};
use crate::registry::UNNAMED;

impl StoreConfig {
    /// For `Service::stores`: calls `open` in place of the configured store.
    ///
    /// # Errors
    /// Those of `open`, and [`OpenError::WouldHide`].
    #[doc(hidden)]
    pub fn open_unnamed<E: From<OpenError>>(
        &self,
        open: impl Fn() -> Result<Stores, E>,
    ) -> Result<Stores, E> {
        self.guard(Role::Lone, open, |stores| {
            let is_used = stores.has_state()? || Identity::load(stores.stable.as_ref())?.is_some();
            Ok(is_used.then_some(stores))
        })
    }

    /// As [`Self::open_unnamed`], for `Service::host_store`.
    ///
    /// # Errors
    /// As [`Self::open_unnamed`].
    #[doc(hidden)]
    pub fn open_unnamed_host<E: From<OpenError>>(
        &self,
        open: impl Fn() -> Result<Box<dyn HostStore>, E>,
    ) -> Result<Box<dyn HostStore>, E> {
        self.guard(Role::Host, open, |store| {
            let catalog = store.catalog()?;
            if catalog.is_empty() {
                return Ok(None);
            }
            Ok(Some(Box::new(ManagedHost::new(store, catalog))))
        })
    }

    /// `unless_empty` closes a store that no node has used.
    fn guard<T, E: From<OpenError>>(
        &self,
        role: Role,
        open: impl Fn() -> Result<T, E>,
        unless_empty: fn(T) -> Result<Option<T>, StoreError>,
    ) -> Result<T, E> {
        let directory = &self.directory;
        let found = match Self::try_detect(directory) {
            Ok(Some(other)) => other.name().to_string(),
            Err(OpenError::NotRegistered { found, .. }) => found,
            Ok(None) | Err(_) => return open().inspect(|_| self.record_unnamed(role)),
        };

        let opened = open().inspect_err(|_| {
            tracing::warn!(
                "{} holds a {found} store. If the program's own store is a different one, register it, and `migrate` the data",
                directory.display()
            );
        })?;
        if let Some(used) =
            unless_empty(opened).map_err(|source| OpenError::of(directory, source))?
        {
            return Ok(used);
        }

        if Self::detect(directory).is_some_and(|other| other.is_unused()) {
            return open();
        }
        let directory = directory.clone();
        Err(OpenError::WouldHide { directory, found }.into())
    }

    fn record_unnamed(&self, role: Role) {
        let directory = &self.directory;
        // The store may be elsewhere, and the directory missing or read-only, which has never stopped such a program.
        if directory.is_dir()
            && Self::detect(directory).is_none()
            && let Err(error) = Record::write(directory, UNNAMED, role)
        {
            tracing::warn!(%error, "failed to record that the data directory has a store");
        }
    }

    /// A store that cannot be read counts as used.
    fn is_unused(&self) -> bool {
        if self.is_of_host() {
            self.open_host_read_only()
                .is_ok_and(|host| host.catalog().is_empty() && host.damage().is_none())
        } else {
            self.salvage()
                .is_ok_and(|remains| remains.identity().is_none() && !remains.has_lost_data())
        }
    }
}
