//! Connects the application's handles with the node or host that their service currently runs.
//!
//! A handle exists before its service starts, and outlasts the restarts by which a node repairs itself. So it holds no
//! node, only a [`ServiceLink`], in which the service publishes its current [`Stage`].

use std::path::Path;
use std::sync::{Arc, OnceLock};

use axum::http::StatusCode;
use parking_lot::Mutex;
use raft_admin::failure::Failure;
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use raft_core::internal::cluster::BuildId;
use raft_core::internal::program::RealSamples;
use raft_http::Retry;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::engine::Engine;
use crate::call::Queues;
use crate::call::replica::Replica;
use crate::call::replicas::Replicas;
use crate::edits::by_name::LostFields;
use crate::edits::shape::{Program, ProgramExchange};
use crate::state::machines::{Machines, MemoryLogMarker, Opener, View};
use crate::state::{LoadContext, StateType};

/// The part that all handles of one service share.
pub(crate) struct ServiceLink {
    opener: Opener,
    pub(super) is_for_host: bool,
    /// The name of the handles' type, such as `Group<Orders>`.
    pub(crate) handle_type: &'static str,
    pub(crate) engine: OnceLock<Engine>,
    pub(super) queues: Queues,
    stage: watch::Sender<Stage>,
    /// The runtime of the service that has last set the stage.
    runtime: Mutex<Option<Handle>>,
}

/// What the service behind a link is running.
#[derive(Clone)]
pub(super) enum Stage {
    /// No service has taken the handles yet.
    Unused,
    Starting,
    Lone(ReplicaWithView),
    Host(RunningHost),
    /// The service has stopped. A different one may take the handles.
    Ended,
}

/// A running replica in this process, with the view through which reads reach its state.
#[derive(Clone)]
pub(super) struct ReplicaWithView {
    pub(super) replica: Replica,
    pub(super) view: View,
}

/// The replicas of a running host, and their state machines.
#[derive(Clone)]
pub(super) struct RunningHost {
    pub(super) replicas: Replicas,
    machines: Machines,
}

/// A service's exclusive claim on a [`ServiceLink`]. Dropping it tells the handles that the service has stopped.
pub(crate) struct Attachment {
    link: Arc<ServiceLink>,
    /// Set while the log is in memory, and the states are on disk.
    marker: Option<MemoryLogMarker>,
}

impl ServiceLink {
    pub(super) fn for_node(opener: Opener, handle_type: &'static str) -> Self {
        Self {
            opener,
            is_for_host: false,
            handle_type,
            engine: OnceLock::new(),
            queues: Queues::default(),
            stage: watch::Sender::new(Stage::Unused),
            runtime: Mutex::default(),
        }
    }

    pub(super) fn for_host(opener: Opener, handle_type: &'static str) -> Self {
        Self {
            is_for_host: true,
            ..Self::for_node(opener, handle_type)
        }
    }

    pub(crate) fn program(&self) -> Program {
        self.opener.program.clone()
    }

    /// `None` unless the state is `Replicated`, or has a `StateCodec`.
    pub(crate) fn state_type(&self) -> Option<StateType> {
        let (state_type, _) = self.opener.replicated.as_ref()?;
        Some(*state_type)
    }

    /// Gives the state machines what they need before they load or apply anything. `directory` is `None` if the node
    /// stores nothing. Writes nothing, and blocks.
    pub(crate) fn begin(
        &self,
        build: BuildId,
        accepted_losses: Option<Vec<String>>,
        samples: RealSamples,
        directory: Option<&Path>,
    ) {
        self.opener.sampler.begin(samples, directory);
        if let Some((_, loading)) = &self.opener.replicated {
            loading.begin(build, accepted_losses);
        }
    }

    /// Stores the samples of commands in the data directory, with the shape that this program gives them. Blocks.
    pub(crate) fn record_start(&self) {
        self.opener.sampler.save();
    }

    pub(crate) fn connect(&self, exchange: &mut ProgramExchange) {
        exchange.connect(&self.opener.sampler, &self.opener.lost_fields);
    }

    pub(super) fn lost_fields(&self) -> LostFields {
        self.opener.lost_fields.clone()
    }

    /// `None` in the same cases as [`ServiceLink::state_type`].
    pub(crate) fn loading(&self) -> Option<Arc<LoadContext>> {
        let (_, loading) = self.opener.replicated.as_ref()?;
        Some(Arc::clone(loading))
    }

    pub(crate) fn machines(&self, data_directory: &Path) -> Machines {
        Machines::new(&self.opener, data_directory)
    }

    /// Gives the handles a node, whose machine `machines` has opened.
    pub(crate) fn set_node(&self, replica: Replica, machines: &Machines) {
        // Without a view, the node has stopped already.
        if let Some(view) = machines.view(GroupId::default()) {
            self.set(Stage::Lone(ReplicaWithView { replica, view }));
        }
    }

    pub(crate) fn set_host(&self, replicas: Replicas, machines: Machines) {
        self.set(Stage::Host(RunningHost { replicas, machines }));
    }

    pub(super) fn runtime(&self) -> Option<Handle> {
        let runtime = self.runtime.lock();
        runtime.clone()
    }

    fn set(&self, stage: Stage) {
        *self.runtime.lock() = Handle::try_current().ok();
        if let Stage::Host(former) = self.stage.send_replace(stage) {
            former.machines.close_views();
        }
    }

    pub(super) fn stage(&self) -> Stage {
        self.stage.borrow().clone()
    }

    /// As [`ServiceLink::stage`], without a copy. `look` must not block.
    pub(super) fn with_stage<T>(&self, look: impl FnOnce(&Stage) -> T) -> T {
        look(&self.stage.borrow())
    }

    pub(super) fn stages(&self) -> watch::Receiver<Stage> {
        self.stage.subscribe()
    }

    /// The replicas of the host. Waits for its start.
    pub(super) async fn replicas(&self, retry: Retry) -> Result<Replicas, Problem> {
        let mut stages = self.stages();
        let started = stages.wait_for(|stage| !matches!(stage, Stage::Unused | Stage::Starting));
        // After a timeout, the stage below gives the error.
        drop(timeout(retry.left(), started).await);
        match self.stage() {
            Stage::Host(hosted) => Ok(hosted.replicas),
            stage => Err(stage.problem()),
        }
    }
}

impl Stage {
    /// The error of a call that has found no replica at this stage.
    pub(super) fn problem(&self) -> Problem {
        match self {
            Self::Unused => Problem::unavailable(
                &"no service has started with this handle: give it to a Service, and run that",
            ),
            Self::Starting | Self::Lone(_) | Self::Host(_) => {
                Problem::unavailable(&"the node is starting: try again, or ask a different node")
            }
            Self::Ended => Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "stopped",
                &"the service has stopped: ask a different node",
            ),
        }
    }
}

impl RunningHost {
    /// The group's running replica with its view. The view is looked up second: in the other order, a replica that has
    /// just restarted could confirm a read of its predecessor's state.
    pub(super) fn local(&self, group: GroupId) -> Option<ReplicaWithView> {
        let replica = self.replicas.running(group)?;
        let view = self.machines.view(group)?;
        Some(ReplicaWithView { replica, view })
    }
}

impl Attachment {
    /// Attaches `link`, unless `current` has it already. A different link ends the current one.
    pub(crate) fn renew(
        current: &mut Option<Self>,
        link: Option<Arc<ServiceLink>>,
    ) -> Result<(), Failure> {
        if current
            .as_ref()
            .map(|attachment| Arc::as_ptr(&attachment.link))
            != link.as_ref().map(Arc::as_ptr)
        {
            *current = link.map(Self::new).transpose()?;
        }
        Ok(())
    }

    fn new(link: Arc<ServiceLink>) -> Result<Self, Failure> {
        let is_taken = link.stage.send_if_modified(|stage| {
            let is_free = matches!(stage, Stage::Unused | Stage::Ended);
            if is_free {
                *stage = Stage::Starting;
            }
            is_free
        });
        match is_taken {
            true => Ok(Self { link, marker: None }),
            false => Err(Failure::new(
                "a different node runs with this Group or Groups: make one for each node",
            )),
        }
    }

    /// Records that the log is in memory, if the states are on disk.
    pub(crate) fn mark_states(&mut self, data_directory: &Path) -> Result<(), Failure> {
        if self.link.opener.is_on_disk {
            self.marker = Some(MemoryLogMarker::create(data_directory)?);
        }
        Ok(())
    }

    pub(crate) fn release_states(&mut self) {
        self.marker = None;
    }

    pub(crate) fn link(&self) -> Arc<ServiceLink> {
        Arc::clone(&self.link)
    }

    /// Takes the node or host away from the handles, whose calls wait for the next one.
    pub(crate) fn suspend(&self) {
        self.link.set(Stage::Starting);
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.link.set(Stage::Ended);
        self.link.queues.clear();
    }
}
