//! Records which registered store a data directory belongs to: the empty file `raft-store-NAME`, or
//! `raft-store-NAME.host` for a host.
//!
//! A file's name needs no checksum, and a crash cannot leave half of it. The record is durable
//! before the node starts.

use std::path::Path;

use raft_core::internal::stores::{WriteSize, with_reserve};
use raft_core::store::StoreError;

use crate::provider::files::{RECORD_PREFIX, create_empty, names_in, rename};
use crate::registry::is_valid_name;

const HOST_SUFFIX: &str = ".host";

#[derive(PartialEq, Eq)]
pub(super) struct Record {
    pub(super) store: String,
    pub(super) role: Role,
}

/// The user of a data directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Lone,
    Host,
}

impl Record {
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, StoreError> {
        Ok(names_in(directory)?
            .iter()
            .filter_map(|name| Self::parse(name))
            .find(|record| directory.join(record.file_name()).is_file()))
    }

    /// Creates or replaces the record, durably.
    pub(super) fn write(directory: &Path, store: &str, role: Role) -> Result<(), StoreError> {
        let store = store.to_owned();
        let new = Self { store, role };

        match Self::read(directory)? {
            Some(old) if old == new => Ok(()),
            Some(old) => rename(
                &directory.join(old.file_name()),
                &directory.join(new.file_name()),
            ),
            None => with_reserve(directory, WriteSize::Small, || {
                create_empty(directory, &new.file_name())
            }),
        }
    }

    fn parse(file_name: &str) -> Option<Self> {
        let rest = file_name.strip_prefix(RECORD_PREFIX)?;
        let (store, role) = match rest.strip_suffix(HOST_SUFFIX) {
            Some(store) => (store, Role::Host),
            None => (rest, Role::Lone),
        };
        is_valid_name(store).then(|| Self {
            store: store.to_owned(),
            role,
        })
    }

    fn file_name(&self) -> String {
        match self.role {
            Role::Lone => format!("{RECORD_PREFIX}{}", self.store),
            Role::Host => format!("{RECORD_PREFIX}{}{HOST_SUFFIX}", self.store),
        }
    }
}
