//! What `raft-sqlite` tells a service about its databases.
//!
//! That crate depends on this one, so it attaches an [`Engine`] to its handles. The service reserves file descriptors
//! for the databases, and shows failed migrations in its status.

use std::fmt;
use std::sync::Arc;

use raft_cluster::internal::api::MigrationFailures;
use raft_core::id::GroupId;

/// The library that applies the commands of a handle. Only `raft-sqlite` of the same version may use this type.
#[doc(hidden)]
#[derive(Clone)]
pub struct Engine {
    /// See [`AdminOptions::engine`](crate::AdminOptions::engine).
    pub(crate) name: String,
    /// The number of file descriptors to reserve for the databases. It is a function, because it may depend on the
    /// process's limit, which the service raises when it starts.
    pub(crate) open_files: Arc<dyn Fn() -> usize + Send + Sync>,
    pub(crate) migration_failures: MigrationFailures,
    /// Warnings that the command `check` logs.
    pub(crate) warnings: Vec<String>,
}

impl Engine {
    pub fn new(name: String, open_files: impl Fn() -> usize + Send + Sync + 'static) -> Self {
        Self {
            name,
            open_files: Arc::new(open_files),
            migration_failures: MigrationFailures::default(),
            warnings: Vec::new(),
        }
    }

    #[must_use]
    pub fn with_warnings(self, warnings: Vec<String>) -> Self {
        Self { warnings, ..self }
    }

    /// Returns a function that shows in the status why `group` cannot be migrated. `None` ends the failure.
    pub fn migration_reporter(&self, group: GroupId) -> Box<dyn Fn(Option<String>) + Send + Sync> {
        let failures = self.migration_failures.clone();
        Box::new(move |reason| failures.set(group, reason))
    }

    /// Returns a function that tells the status that some database has all migrations.
    pub fn success_reporter(&self) -> Box<dyn Fn() + Send + Sync> {
        let failures = self.migration_failures.clone();
        Box::new(move || failures.note_success())
    }

    /// Returns a function that names in the status a migration which was edited after `group` had applied it.
    pub fn edit_reporter(&self, group: GroupId) -> Box<dyn Fn(Option<String>) + Send + Sync> {
        let failures = self.migration_failures.clone();
        Box::new(move |migration| failures.set_edit(group, migration))
    }
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Engine").field(&self.name).finish()
    }
}
