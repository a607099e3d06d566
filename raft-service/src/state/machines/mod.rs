//! Opens and deletes the state machines of a node or host, and keeps their views for reads.
//!
//! A replica needs a new state machine at each start, and a handle must always read from the current one. [`Machines`]
//! opens it through the application's [`Opener`], and keeps the latest [`View`] of each group.
//!
//! | module | job |
//! |---|---|
//! | `opener` | one function that opens a machine, for each kind of state |
//! | `opening` | the argument of that function |
//! | `directory` | the files of a replica's machine |
//! | `new_database` | tells a newly created database from one with existing data |
//! | `memory_log` | keeps a database from outliving a log in memory |

mod directory;
mod memory_log;
mod new_database;
mod opener;
mod opening;

pub(crate) use directory::{STATES, state_bytes};
pub(crate) use memory_log::{MemoryLogMarker, set_aside_outlived};
pub(crate) use opener::Opener;
pub use opening::Opening;
pub(crate) use opening::View;

use std::any::Any;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::id::GroupId;
use raft_core::internal::states::remove_copies_of_new_database;
use raft_core::{StateMachine, StateMachineError};
use tokio::runtime::Handle;

use self::directory::{bytes_within, directory_of, remove_directory};
use crate::edits::shape::watch;

/// The machines of one start of a node or host. Clones share the views.
#[derive(Clone)]
pub(crate) struct Machines(Arc<OpenMachines>);

struct OpenMachines {
    opener: Opener,
    data_directory: PathBuf,
    has_fsynced: AtomicBool,
    /// The runtime of the service.
    runtime: Option<Handle>,
    views: Mutex<BTreeMap<GroupId, KeptView>>,
}

enum KeptView {
    /// The machine owns the state, so a stopped replica frees it.
    State(Weak<dyn Any + Send + Sync>),
    Reader(View),
}

impl Machines {
    pub(crate) fn new(opener: &Opener, data_directory: &Path) -> Self {
        Self(Arc::new(OpenMachines {
            opener: opener.clone(),
            data_directory: data_directory.to_owned(),
            has_fsynced: AtomicBool::new(false),
            runtime: Handle::try_current().ok(),
            views: Mutex::default(),
        }))
    }

    /// Whether a machine must be opened outside of any async task.
    pub(crate) fn are_async(&self) -> bool {
        self.0.opener.is_async
    }

    /// The view of the machine that was opened last for a group.
    pub(crate) fn view(&self, group: GroupId) -> Option<View> {
        match self.0.views.lock().get(&group)? {
            KeptView::State(state) => state.upgrade(),
            KeptView::Reader(reader) => Some(Arc::clone(reader)),
        }
    }

    /// Drops a group's view, because a reader may keep its database open and locked.
    fn close_view(&self, group: GroupId) {
        let view = self.0.views.lock().remove(&group);
        // It may block, so the lock is released first.
        drop(view);
    }

    pub(crate) fn close_views(&self) {
        let views = std::mem::take(&mut *self.0.views.lock());
        drop(views);
    }
}

impl StateMachines for Machines {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        self.close_view(group.id);
        let opener = &self.0.opener;
        let data_directory = &self.0.data_directory;
        let has_created = AtomicBool::new(false);
        let opening = Opening {
            group,
            data_directory,
            has_fsynced: &self.0.has_fsynced,
            has_created: &has_created,
            is_on_disk: opener.is_on_disk,
            runtime: self.0.runtime.as_ref(),
        };

        // On a lone node, an operator may have moved a database there after a failed first start. On a host, any files
        // are those of an interrupted opening.
        let had_data = opener.is_on_disk
            && group.id == GroupId::default()
            && bytes_within(&directory_of(data_directory, group.id)) > 0;

        let opened = (opener.open)(opening).and_then(|(mut machine, view)| {
            if opener.is_on_disk {
                opening.place(machine.as_mut(), had_data)?;
            }
            Ok((machine, view))
        });
        let (machine, view) = opened.inspect_err(|_| {
            // A host does not keep a replica that fails to open, so it would never delete this directory.
            if has_created.load(Ordering::Relaxed)
                && let Err(error) = remove_directory(data_directory, group.id)
            {
                tracing::warn!(group = %group.id, %error, "failed to remove an unused directory");
            }
        })?;

        let kept = if opener.is_custom {
            KeptView::Reader(view)
        } else {
            KeptView::State(Arc::downgrade(&view))
        };
        self.0.views.lock().insert(group.id, kept);
        Ok(watch(machine, &opener.sampler, &opener.lost_fields))
    }

    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        self.close_view(group.id);
        if self.0.opener.is_on_disk {
            remove_copies_of_new_database(&self.0.data_directory, group.id)?;
        }
        if self.0.opener.is_custom {
            remove_directory(&self.0.data_directory, group.id)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::opener::Open;
    use super::*;
    use crate::Shape;

    #[test]
    fn a_failed_opening_removes_only_a_directory_that_it_has_created() {
        let place = tempfile::tempdir().unwrap();
        let open: Arc<Open> = Arc::new(|opening| {
            opening
                .directory()
                .and(Err(StateMachineError::new("no space")))
        });
        let opener = Opener::custom(open, Shape::of::<(), ()>(), 0);
        let machines = Machines::new(&opener, place.path());
        fs::create_dir_all(directory_of(place.path(), GroupId::new(1))).unwrap();

        let stays = [1, 2].map(GroupId::new).map(|id| {
            assert!(machines.open(&GroupInfo::new(id, "")).is_err());
            directory_of(place.path(), id).exists()
        });
        assert_eq!(stays, [true, false]);
    }
}
