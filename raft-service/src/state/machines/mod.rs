//! Opens and deletes the state machines behind a handle, and keeps their views for reads.

mod memory_log;
mod new_database;

pub(crate) use memory_log::{Marker, set_aside_outlived};

use std::any::Any;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft_core::host::{GroupInfo, StateMachines};
use raft_core::id::GroupId;
use raft_core::internal::states::{
    lacks_records, place_blank_database, place_database, remove_copies_of_new_database,
    with_stored_first_state,
};
use raft_core::internal::stores::{private_directory, remove_folder};
use raft_core::store::{file_bytes, sync_directory};
use raft_core::typed::{Durable, DurableError, block_on};
use raft_core::{
    Async, AsyncDurableStateMachine, AsyncStateMachine, DurableStateMachine, StateMachine,
    StateMachineError, TypedAdapter, TypedStateMachine,
};
use tokio::runtime::Handle;

use self::new_database::NewMark;
use crate::edits::by_name::LostFields;
use crate::edits::shape::{Program, Sampler, Shape, watch};
use crate::state::{InMemory, Loading, Replicated, StateCodec, StateType, state_type_of};

/// The replica whose machine is being opened. See [`Group::on_disk`](crate::Group::on_disk) and
/// [`Group::of_machine`](crate::Group::of_machine).
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    group: &'a GroupInfo,
    data_directory: &'a Path,
    /// Whether this start has made the names of the existing directories durable.
    has_fsynced: &'a AtomicBool,
    /// Whether this opening has created the directory.
    has_created: &'a AtomicBool,
    /// Whether the machine continues from its own files after a restart.
    is_on_disk: bool,
    runtime: Option<&'a Handle>,
}

/// The part of a state that reads use. [`TypedState`](crate::TypedState) knows its type.
pub(crate) type View = Arc<dyn Any + Send + Sync>;

/// Makes the machine of a replica, at each of its starts.
#[derive(Clone)]
pub(crate) struct Opener {
    open: Arc<Open>,
    /// Whether the application opens the machine. It may then create files, and the view is a reader of its own.
    is_custom: bool,
    /// Whether the machine continues from its own files after a restart.
    pub(crate) is_on_disk: bool,
    /// Whether opening blocks until the service's runtime has completed a future.
    is_async: bool,
    pub(crate) program: Program,
    pub(crate) sampler: Arc<Sampler>,
    pub(crate) lost_fields: LostFields,
    /// Set if the state is `Replicated`, or has a `StateCodec`.
    pub(crate) replicated: Option<(StateType, Arc<Loading>)>,
}

type Open = dyn Fn(Opening<'_>) -> Result<Opened, StateMachineError> + Send + Sync;
type Opened = (Box<dyn StateMachine>, View);

/// The machines of one start of a node or host. Clones share the views.
#[derive(Clone)]
pub(crate) struct Machines(Arc<Shared>);

struct Shared {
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

/// The folder in the data directory that has a folder for each group.
pub(crate) const STATES: &str = "states";
/// Without the check, every replica would reject a restored backup that has a dropped field.
const NO_RESTORE_CHECK: &str =
    "the state machine has a StateCodec and no `restore_check`: return that of the codec";

impl Opening<'_> {
    /// The group. A service with one group has the id 0, and no label.
    pub fn group(&self) -> &GroupInfo {
        self.group
    }

    /// Creates the directory for the files of this replica, durably, unless it exists. It is `states/ID` in the
    /// [data directory](Opening::data_directory). A host removes it when it deletes the replica.
    ///
    /// A database in a directory that this call has created counts as new, and gives way to that of any other initial voter. It stays
    /// new across restarts, until its contents change. So move an existing database there while the node is stopped, and not while you open it.
    ///
    /// # Errors
    /// [`StateMachineError`] with the path, if the disk fails.
    pub fn directory(&self) -> Result<PathBuf, StateMachineError> {
        let directory = directory_of(self.data_directory, self.group.id);
        if matches!(directory.try_exists(), Ok(false)) {
            self.has_created.store(true, Ordering::Relaxed);
            if self.is_on_disk {
                create_directory(&self.states_directory())?;
                NewMark::of(&directory).create()?;
            }
        } else if self.has_fsynced.load(Ordering::Relaxed) {
            return Ok(directory);
        }

        create_directory(&directory)?;
        // Once also if it existed: a killed process may have left that undone on the disk.
        fsync_states(self.data_directory)?;
        sync_directory(self.data_directory).map_err(StateMachineError::new)?;
        self.has_fsynced.store(true, Ordering::Relaxed);
        Ok(directory)
    }

    /// The `raft.directory` of the configuration. No other node uses it. The library deletes none of your files there, so
    /// on a host use only [`Opening::directory`].
    pub fn data_directory(&self) -> &Path {
        self.data_directory
    }

    /// The parent of [`Opening::directory`]. Touches no file.
    #[doc(hidden)]
    pub fn states_directory(&self) -> PathBuf {
        self.data_directory.join(STATES)
    }

    /// Tells the database that `machine` has just opened whether it is new, and where its copy belongs. `had_data` says whether a lone
    /// node's directory had any before. Blocks.
    fn place(
        &self,
        machine: &mut dyn StateMachine,
        had_data: bool,
    ) -> Result<(), StateMachineError> {
        let directory = directory_of(self.data_directory, self.group.id);
        let mark = NewMark::of(&directory);

        let is_new = if !lacks_records(machine) {
            mark.remove()?;
            false
        } else if directory.is_dir() && bytes_within(&directory) == 0 {
            place_blank_database(machine, self.data_directory);
            return Ok(());
        } else {
            mark.is_new(machine, !had_data)?
        };
        // A lone node may wait long for its peers, and then get a different database. A tenant begins at once, and must be cheap.
        if is_new && self.group.id == GroupId::default() {
            mark.fsync()?;
        }

        place_database(machine, self.data_directory, is_new);
        Ok(())
    }

    fn block_on(
        self,
        open: impl Future<Output = Result<Opened, StateMachineError>>,
    ) -> Result<Opened, StateMachineError> {
        let runtime = self.runtime.ok_or_else(|| {
            StateMachineError::new(
                "an async state machine needs a runtime: make its App or HostApp within one",
            )
        })?;
        block_on(runtime, open)?
    }
}

impl Opener {
    pub(crate) fn in_memory<S: Replicated>(
        initial: impl Fn(&GroupInfo) -> S + Send + Sync + 'static,
    ) -> Self {
        let state_type = state_type_of::<S>();
        let loading = Arc::new(Loading::new(state_type.name));
        let replicated = Some((state_type, Arc::clone(&loading)));

        let open: Arc<Open> = Arc::new(move |opening| {
            let state = InMemory::of_service(
                initial(opening.group),
                Arc::clone(&loading),
                opening.group.id,
            );
            let view = state.view();
            Ok((Box::new(with_stored_first_state(TypedAdapter(state))), view))
        });
        let shape = Shape::of_program::<S::Command, S::Response>(S::RETIRED_FIELDS);

        Self {
            is_custom: false,
            replicated,
            ..Self::custom(open, shape, S::COMMAND_VERSION)
        }
    }

    pub(crate) fn of_machine<M: TypedStateMachine, R: Send + Sync + 'static>(
        retired_fields: &'static [&'static str],
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            let (machine, reader) = open(opening).map_err(StateMachineError::new)?;
            let machine = with_stored_first_state(TypedAdapter(machine));
            Ok((Box::new(machine), Arc::new(reader)))
        });
        let shape = Shape::of_program::<M::Command, M::Response>(retired_fields);

        Self::custom(open, shape, M::COMMAND_VERSION)
    }

    pub(crate) fn on_disk<M: DurableStateMachine, R: Send + Sync + 'static>(
        open: impl Fn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            let (machine, reader) = open(opening).map_err(StateMachineError::new)?;
            let machine = Durable::open(machine)?;
            Ok((Box::new(machine), Arc::new(reader)))
        });
        let shape = Shape::of_program::<M::Command, M::Response>(&[]);

        Self {
            is_on_disk: true,
            ..Self::custom(open, shape, M::COMMAND_VERSION)
        }
    }

    pub(crate) fn of_async_machine<M: AsyncStateMachine, R: Send + Sync + 'static>(
        retired_fields: &'static [&'static str],
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            opening.block_on(async {
                let (machine, reader) = open(opening).await.map_err(StateMachineError::new)?;
                let machine = TypedAdapter(Async::new(machine, &Handle::current()));
                let machine = with_stored_first_state(machine);
                Ok::<Opened, _>((Box::new(machine), Arc::new(reader)))
            })
        });
        let shape = Shape::of_program::<M::Command, M::Response>(retired_fields);

        Self {
            is_async: true,
            ..Self::custom(open, shape, M::COMMAND_VERSION)
        }
    }

    pub(crate) fn on_disk_async<M: AsyncDurableStateMachine, R: Send + Sync + 'static>(
        open: impl AsyncFn(Opening<'_>) -> Result<(M, R), DurableError> + Send + Sync + 'static,
    ) -> Self {
        let open: Arc<Open> = Arc::new(move |opening| {
            opening.block_on(async {
                let (machine, reader) = open(opening).await.map_err(StateMachineError::new)?;
                let machine = Durable::open_async(machine).await?;
                Ok::<Opened, _>((Box::new(machine), Arc::new(reader)))
            })
        });
        let shape = Shape::of_program::<M::Command, M::Response>(&[]);

        Self {
            is_on_disk: true,
            is_async: true,
            ..Self::custom(open, shape, M::COMMAND_VERSION)
        }
    }

    pub(crate) fn of_checked_machine<T: 'static, M: TypedStateMachine, R: Send + Sync + 'static>(
        codec: StateCodec<T>,
        open: impl Fn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let state_type = codec.state_type;
        let replicated = Some((state_type, Arc::clone(&codec.loading)));

        let opener = Self::of_machine(state_type.retired_fields, move |opening| {
            let (machine, reader) = open(opening, codec.for_group(opening.group.id))?;
            machine.restore_check().ok_or(NO_RESTORE_CHECK)?;
            Ok((machine, reader))
        });

        Self {
            replicated,
            ..opener
        }
    }

    pub(crate) fn of_checked_async_machine<
        T: 'static,
        M: AsyncStateMachine,
        R: Send + Sync + 'static,
    >(
        codec: StateCodec<T>,
        open: impl AsyncFn(Opening<'_>, StateCodec<T>) -> Result<(M, R), DurableError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let state_type = codec.state_type;
        let replicated = Some((state_type, Arc::clone(&codec.loading)));

        let opener = Self::of_async_machine(state_type.retired_fields, async move |opening| {
            let (machine, reader) = open(opening, codec.for_group(opening.group.id)).await?;
            machine.restore_check().ok_or(NO_RESTORE_CHECK)?;
            Ok((machine, reader))
        });

        Self {
            replicated,
            ..opener
        }
    }

    fn custom(open: Arc<Open>, shape: Shape, command_version: u16) -> Self {
        Self {
            open,
            is_custom: true,
            is_on_disk: false,
            is_async: false,
            sampler: Arc::new(Sampler::new(shape.clone())),
            lost_fields: LostFields::default(),
            program: Program::new(shape, Some(command_version)),
            replicated: None,
        }
    }

    pub(crate) fn machines(&self, data_directory: &Path) -> Machines {
        Machines(Arc::new(Shared {
            opener: self.clone(),
            data_directory: data_directory.to_owned(),
            has_fsynced: AtomicBool::new(false),
            runtime: Handle::try_current().ok(),
            views: Mutex::default(),
        }))
    }
}

impl Machines {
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

    /// A reader may keep its database open and locked.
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

        // After a failed first start, an operator may have moved a database there. A tenant's files are those of an interrupted opening.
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
            // A host declines such a replica, and so never deletes it.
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

/// The size of the files in a group's [`Opening::directory`], in bytes. It is an estimate, so a file that cannot be
/// measured counts as empty.
pub(crate) fn state_bytes(data_directory: &Path, group: GroupId) -> u64 {
    bytes_within(&directory_of(data_directory, group))
}

fn bytes_within(directory: &Path) -> u64 {
    let Ok(items) = fs::read_dir(directory) else {
        return 0;
    };
    let sizes = items.flatten().map(|item| match item.metadata() {
        Ok(found) if found.is_dir() => bytes_within(&item.path()),
        Ok(found) => file_bytes(&found),
        Err(_) => 0,
    });
    sizes.sum()
}

fn create_directory(directory: &Path) -> Result<(), StateMachineError> {
    let created = private_directory().recursive(true).create(directory);
    created.map_err(|error| {
        StateMachineError::new(format!("cannot create {}: {error}", directory.display()))
    })
}

fn remove_directory(data_directory: &Path, group: GroupId) -> Result<(), StateMachineError> {
    let directory = directory_of(data_directory, group);
    NewMark::of(&directory).remove()?;
    remove_folder(&directory).map_err(StateMachineError::new)?;
    fsync_states(data_directory)
}

fn fsync_states(data_directory: &Path) -> Result<(), StateMachineError> {
    let states = data_directory.join(STATES);
    if states.try_exists()? {
        sync_directory(&states).map_err(StateMachineError::new)?;
    }
    Ok(())
}

fn directory_of(data_directory: &Path, group: GroupId) -> PathBuf {
    data_directory.join(STATES).join(group.get().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_opening_removes_only_a_directory_that_it_has_created() {
        let place = tempfile::tempdir().unwrap();
        let open: Arc<Open> = Arc::new(|opening| {
            opening
                .directory()
                .and(Err(StateMachineError::new("no space")))
        });
        let opener = Opener::custom(open, Shape::of::<(), ()>(), 0);
        let machines = opener.machines(place.path());
        fs::create_dir_all(directory_of(place.path(), GroupId::new(1))).unwrap();

        let stays = [1, 2].map(GroupId::new).map(|id| {
            assert!(machines.open(&GroupInfo::new(id, "")).is_err());
            directory_of(place.path(), id).exists()
        });
        assert_eq!(stays, [true, false]);
    }
}
