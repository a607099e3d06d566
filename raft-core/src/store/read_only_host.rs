//! A host's store, opened for reading only.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;

use super::error::StoreError;
use super::read_only::ReadOnlyStores;
use super::salvage::Salvage;
use crate::id::GroupId;

/// A read-only view of the groups of a stopped [`Host`](crate::host::Host), for tools that inspect
/// or verify.
///
/// The `open_host_read_only` of a store crate opens it. No host can start in the directory while
/// this value, or the stores of one of its groups, exist. Every call may block.
pub struct ReadOnlyHostStore {
    place: String,
    catalog: BTreeMap<GroupId, Bytes>,
    damage: Option<StoreError>,
    open: ReadGroup<ReadOnlyStores>,
    salvage: Option<ReadGroup<Salvage>>,
}

type ReadGroup<T> = Box<dyn Fn(GroupId) -> Result<T, StoreError> + Send>;

impl ReadOnlyHostStore {
    /// For store crates: `place` names the store in errors, and `open` opens a group of the
    /// `catalog`.
    pub fn new(
        place: String,
        catalog: impl IntoIterator<Item = (GroupId, Bytes)>,
        open: impl Fn(GroupId) -> Result<ReadOnlyStores, StoreError> + Send + 'static,
    ) -> Self {
        Self {
            place,
            catalog: catalog.into_iter().collect(),
            damage: None,
            open: Box::new(open),
            salvage: None,
        }
    }

    /// For store crates: records the corruption of a store whose intact groups can still be read.
    #[must_use]
    pub fn with_damage(mut self, damage: Option<StoreError>) -> Self {
        self.damage = damage;
        self
    }

    /// The host's record of every group, as opaque bytes.
    pub fn catalog(&self) -> &BTreeMap<GroupId, Bytes> {
        &self.catalog
    }

    /// The corruption that keeps a host from opening the store, if there is any.
    #[doc(alias = "corruption")]
    pub fn damage(&self) -> Option<&StoreError> {
        self.damage.as_ref()
    }

    /// Opens the stores of one group.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the group may have lost a vote or an entry,
    /// [`StoreError::Misuse`] if it is not in the catalog, [`StoreError::Io`].
    pub fn open(&self, group: GroupId) -> Result<ReadOnlyStores, StoreError> {
        if !self.catalog.contains_key(&group) {
            let detail = format!("this host has no replica of group {group}");
            return Err(StoreError::misuse(&self.place, &detail));
        }
        (self.open)(group)
    }

    /// The readable parts of a group, also of one that the catalog lacks.
    pub(crate) fn salvage(&self, group: GroupId) -> Result<Salvage, StoreError> {
        let Some(salvage) = &self.salvage else {
            let detail = format!(
                "group {group} is corrupt or missing, and this kind of store cannot read a part of it: use a different \
                 member's directory"
            );
            return Err(StoreError::misuse(&self.place, &detail));
        };
        salvage(group)
    }
}

/// Gives `host` the function that reads what is left of a corrupt group.
pub fn with_salvage(
    mut host: ReadOnlyHostStore,
    salvage: impl Fn(GroupId) -> Result<Salvage, StoreError> + Send + 'static,
) -> ReadOnlyHostStore {
    host.salvage = Some(Box::new(salvage));
    host
}

impl fmt::Debug for ReadOnlyHostStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadOnlyHostStore")
            .field("place", &self.place)
            .field("groups", &self.catalog.len())
            .finish_non_exhaustive()
    }
}
