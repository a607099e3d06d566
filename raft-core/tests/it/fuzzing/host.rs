//! A host without threads, for the fuzz bodies. It stores its writes, applies nothing, and its
//! messages are lost.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use raft_core::Config;
use raft_core::host::{GroupInfo, HostEvent, HostLimits};
use raft_core::id::{ClusterId, FoundingId, NodeId};
use raft_core::internal::sim::{
    Catalog, Driver, Groups, HostLog, LifecycleJob, LogJob, Output, Parts, Replica, ReplicaKey,
    Report, Settings,
};
use raft_core::membership::Peer;
use raft_core::node::StartError;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::store::HostStore;
use raft_core::time::Timestamp;
use raft_core::transport::{Envelope, HostIdentity};

pub(crate) struct Io {
    log: HostLog,
    reports: Vec<Report>,
    now: Timestamp,
    /// The last heartbeat for host 2.
    pub(crate) heartbeat: Bytes,
}

struct Stateless;

/// Starts host 1.
pub(crate) fn start(mut store: impl HostStore) -> Result<Groups<Io>, StartError> {
    let identity = HostIdentity::new(ClusterId::new(1), NodeId::new(1));
    let catalog = Catalog::load(&mut store, identity)?;
    let io = Io {
        log: HostLog::new(Box::new(store), u64::MAX),
        reports: Vec::new(),
        now: Timestamp::ZERO,
        heartbeat: Bytes::new(),
    };
    let settings = Settings::new(identity, Config::default(), HostLimits::default());
    let mut host = Groups::new(io, settings, 7, Timestamp::ZERO);
    host.open(catalog);
    pass(&mut host, Duration::ZERO);
    Ok(host)
}

/// Lets time pass, and makes turns until all work is done. No input may stop the host.
pub(crate) fn pass(host: &mut Groups<Io>, time: Duration) {
    let now = host.driver.now + time;
    host.driver.now = now;
    host.set_time(now);
    loop {
        host.wake();
        host.settle();
        host.end_turn();
        let mut reports = std::mem::take(&mut host.driver.reports);
        while host.driver.log.has_work() {
            host.driver.log.commit(|| now, &mut reports);
        }
        if reports.is_empty() {
            break;
        }
        for report in reports {
            host.report(report);
        }
    }
    assert!(host.stop_reason().is_none());
    drop(host.status());
}

impl Driver for Io {
    type Workers = ReplicaKey;

    fn attach(&mut self, key: ReplicaKey, _: &Replica, _: Parts) -> ReplicaKey {
        key
    }

    fn perform(&mut self, _: &mut ReplicaKey, _: &Replica, _: Output) {}

    fn admit_snapshots(&mut self, _: &mut ReplicaKey, _: Option<FoundingId>) {}

    fn release(&mut self, key: ReplicaKey) {
        self.reports.push(Report::Released(key));
    }

    fn send(&mut self, to: &Peer, envelope: Envelope) {
        if let Envelope::Host(heartbeat) = envelope
            && to.id == NodeId::new(2)
        {
            self.heartbeat = heartbeat;
        }
    }

    fn log(&mut self, job: LogJob) {
        self.log.push(job);
    }

    fn run(&mut self, job: LifecycleJob) {
        let machines = |_: &GroupInfo| Ok(Stateless);
        self.reports
            .push(job.perform(&machines, &Config::default()));
    }

    /// The host catches the panic of a replica, and only reports it.
    fn publish(&mut self, event: HostEvent) {
        assert!(!format!("{event:?}").contains("Panicked {"), "{event:?}");
    }
}

impl StateMachine for Stateless {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(""))
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }
}
