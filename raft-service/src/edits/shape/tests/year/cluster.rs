//! Nodes that start, announce their programs, propose, apply and take snapshots, in the order in which a service does.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::codec;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::cluster::BuildId;
use raft_core::internal::program::ProgramHooks as _;

use super::program::{Command, State, Write, run};
use super::release::{Release, TABLES};
use crate::edits::by_name::LostFields;
use crate::edits::message_pack::{entries, text};
use crate::edits::shape::gate::Gate;
use crate::edits::shape::program::Program;
use crate::edits::shape::record::Record;
use crate::edits::shape::types::Shape;
use crate::state::{LoadContext, StateType, encoded_view, state_type_of};

pub(super) struct Cluster {
    pub(super) nodes: Vec<Node>,
    /// The committed commands of each group.
    logs: Vec<Vec<Bytes>>,
    is_hosted: bool,
}

pub(super) struct Node {
    pub(super) executable: Executable,
    pub(super) accept_shape: Option<String>,
    pub(super) accept_loss: Vec<String>,
    pub(super) replicas: BTreeMap<usize, Replica>,
    /// `None` on an empty disk.
    record: Option<Record>,
    /// `None` while the node is down.
    process: Option<Process>,
}

#[derive(Clone)]
pub(super) struct Executable {
    pub(super) release: &'static Release,
    program: Program,
}

struct Process {
    loading: Arc<LoadContext>,
    lost_fields: LostFields,
}

#[derive(Default)]
pub(super) struct Replica {
    snapshot: Option<Snapshot>,
    /// `None` unless it serves.
    pub(super) state: Option<State>,
    applied: usize,
}

#[derive(Clone)]
pub(super) struct Snapshot {
    bytes: Vec<u8>,
    applied: usize,
}

#[derive(Debug, PartialEq)]
pub(super) enum Proposed {
    Committed,
    Held,
    Unencodable,
}

impl Executable {
    pub(super) fn build(release: Release) -> Self {
        let release: &'static Release = Box::leak(Box::new(release));
        run(release);

        let shape = Shape::of_program::<Command, ()>(&release.retired);
        Self {
            release,
            program: Program::new(shape, Some(0)),
        }
    }
}

impl Cluster {
    /// Three lone nodes, or four hosts with three groups of three replicas.
    pub(super) fn new(executable: &Executable, is_hosted: bool) -> Self {
        let (size, groups) = if is_hosted { (4, 3) } else { (3, 1) };
        let node = |id| Node {
            executable: executable.clone(),
            accept_shape: None,
            accept_loss: Vec::new(),
            replicas: (0..groups)
                .filter(|group| group + id != 3)
                .map(|group| (group, Replica::default()))
                .collect(),
            record: None,
            process: None,
        };

        let mut cluster = Self {
            nodes: (0..size).map(node).collect(),
            logs: vec![Vec::new(); groups],
            is_hosted,
        };
        for id in 0..size {
            cluster.start(id, executable).unwrap();
        }
        cluster
    }

    pub(super) fn groups(&self) -> usize {
        self.logs.len()
    }

    pub(super) fn members(&self, group: usize) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|id| self.nodes[*id].replicas.contains_key(&group))
            .collect()
    }

    pub(super) fn serving(&self, group: usize) -> Vec<usize> {
        let mut members = self.members(group);
        members.retain(|id| self.nodes[*id].replicas[&group].state.is_some());
        members
    }

    /// Whether each node has a snapshot with each field that the `next` release hides.
    pub(super) fn has_stored_hidden_fields(&self, next: &Release) -> bool {
        TABLES.iter().zip(&next.stored).all(|(table, fields)| {
            fields.iter().filter(|field| field.is_hidden).all(|field| {
                self.nodes
                    .iter()
                    .all(|node| node.has_stored(table, field.name))
            })
        })
    }

    /// Fails with the first rejection. A host outlasts that of a replica, as any node does that of an entry.
    pub(super) fn start(&mut self, id: usize, executable: &Executable) -> Result<(), String> {
        self.kill(id);
        let record = self.record_for(id, executable.program.clone())?;

        let node = &mut self.nodes[id];
        let process = Process {
            loading: Arc::new(LoadContext::new("State")),
            lost_fields: LostFields::default(),
        };
        let build = BuildId::of(&executable.release.build.to_le_bytes());
        process.loading.begin(build, Some(node.accept_loss.clone()));
        process.lost_fields.set(record.own.lost_fields.clone());
        node.process = Some(process);
        node.executable = executable.clone();

        let groups = Vec::from_iter(node.replicas.keys().copied());
        let mut result = Ok(());
        for group in &groups {
            result = result.and(node.load(*group));
        }
        if result.is_err() && !self.is_hosted {
            self.kill(id);
            return result;
        }

        node.record = Some(record);
        for group in groups {
            result = result.and(node.apply(group, &self.logs[group]));
        }
        self.announce(id);
        result
    }

    pub(super) fn stop(&mut self, id: usize) {
        self.nodes[id].take_due_snapshots(|replica| {
            replica.applied
                > replica
                    .snapshot
                    .as_ref()
                    .map_or(0, |snapshot| snapshot.applied)
        });
        self.kill(id);
    }

    /// Lets the hours between two rollouts pass.
    pub(super) fn idle(&mut self) {
        for node in &mut self.nodes {
            node.take_due_snapshots(|_| false);
        }
    }

    pub(super) fn kill(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        node.process = None;
        for replica in node.replicas.values_mut() {
            replica.state = None;
        }
    }

    /// Leaves the node with nothing but the snapshots that `sender` chooses for it among the serving members.
    pub(super) fn wipe(&mut self, id: usize, mut sender: impl FnMut(&[usize]) -> usize) {
        self.kill(id);
        self.nodes[id].record = None;

        for group in Vec::from_iter(self.nodes[id].replicas.keys().copied()) {
            let from = sender(&self.serving(group));
            let snapshot = self.nodes[from].take_snapshot(group);
            self.nodes[id].store(group, snapshot);
        }
    }

    /// Whether the replica has moved, which it does only to a host that can serve it.
    pub(super) fn move_replica(&mut self, group: usize, from: usize, to: usize) -> bool {
        if !self.gate(from).can_run_on(node_id(to), 0) {
            return false;
        }

        let snapshot = self.nodes[from].take_snapshot(group);
        self.nodes[to].store(group, snapshot);

        let has_moved = self.nodes[to].load(group).is_ok();
        self.nodes[if has_moved { from } else { to }]
            .replicas
            .remove(&group);
        has_moved
    }

    /// Returns the fields that the plan lists. `None` if the leader cannot read the backup.
    pub(super) fn restore(&mut self, group: usize, backup: &Snapshot) -> Option<Vec<String>> {
        let members = self.members(group);
        let (state_type, process) = self.nodes[members[0]].enter();
        let dropped = state_type.dropped_by_restore(&backup.bytes).ok()?;

        let converted = state_type.convert_backup(&process.loading, &backup.bytes);
        let snapshot = Snapshot {
            bytes: converted.unwrap_or_else(|| backup.bytes.clone()),
            applied: self.logs[group].len(),
        };
        for id in members {
            self.nodes[id].store(group, snapshot.clone());
            self.nodes[id].load(group).unwrap();
        }
        Some(dropped)
    }

    /// Panics if a running member cannot apply a command that has passed the gate.
    pub(super) fn propose(&mut self, id: usize, group: usize, write: &Write) -> Proposed {
        self.nodes[id].enter();
        let Ok(encoded) = codec::encode_command(&write.command()) else {
            return Proposed::Unencodable;
        };

        let gate = self.gate(id);
        let payload = gate.adapt(encoded.into());
        let members = self.members(group);

        if let Some(held) = gate.held_in(&payload) {
            let record = self.nodes[id].record.as_mut().unwrap();
            let mut peers = members.iter().filter(|peer| **peer != id);
            if !peers.all(|peer| record.is_read_by(node_id(*peer), &held.contained())) {
                return Proposed::Held;
            }

            record.own.used.extend(held.variants);
            self.announce(id);
        }

        self.logs[group].push(payload);
        for member in members {
            self.nodes[member].apply(group, &self.logs[group]).unwrap();
        }
        Proposed::Committed
    }

    fn record_for(&self, id: usize, program: Program) -> Result<Record, String> {
        let node = &self.nodes[id];
        let accepted = node.accept_shape.as_deref();
        if let Some(stored) = node.record.clone() {
            return stored
                .replace(program, accepted)
                .map_err(|error| error.to_string());
        }

        let mut record = Record::assume(program);
        if let Some(peer) = self.nodes.iter().find(|node| node.process.is_some()) {
            let profile = &peer.record.as_ref().unwrap().own;
            record
                .merge(profile, accepted)
                .map_err(|error| error.to_string())?;
        }
        Ok(record)
    }

    fn announce(&mut self, id: usize) {
        for peer in 0..self.nodes.len() {
            if peer != id && self.nodes[peer].process.is_some() {
                self.tell(id, peer);
                self.tell(peer, id);
            }
        }
    }

    fn tell(&mut self, from: usize, to: usize) {
        let profile = self.nodes[from].record.as_ref().unwrap().own.clone();
        let node = &mut self.nodes[to];
        let record = node.record.as_mut().unwrap();

        // A running node only logs a conflict.
        drop(record.merge(&profile, node.accept_shape.as_deref()));
        record.peers.insert(node_id(from), profile.program);
    }

    fn gate(&self, id: usize) -> Gate {
        Gate::new(self.nodes[id].record.as_ref().unwrap(), self.is_hosted).0
    }
}

impl Node {
    pub(super) fn take_snapshot(&mut self, group: usize) -> Snapshot {
        let (state_type, process) = self.enter();
        let loading = Arc::clone(&process.loading);
        let replica = self.replicas.get_mut(&group).unwrap();

        let encoded = state_type
            .encoded(replica.state.as_ref().unwrap(), &loading)
            .unwrap();
        let view = encoded_view(encoded, Box::new(|| None), state_type, loading);
        let mut bytes = Vec::new();
        view.write(&mut bytes).unwrap();

        replica
            .snapshot
            .insert(Snapshot {
                bytes,
                applied: replica.applied,
            })
            .clone()
    }

    fn has_stored(&self, table: &str, field: &str) -> bool {
        self.replicas
            .values()
            .filter_map(|replica| replica.snapshot.as_ref())
            .flat_map(|snapshot| entries(&snapshot.bytes[2..]))
            .filter(|(name, _)| text(name) == Some(table))
            .flat_map(|(_, rows)| entries(rows))
            .flat_map(|(_, row)| entries(row))
            .any(|(name, _)| text(name) == Some(field))
    }

    /// An outdated snapshot is always due.
    fn take_due_snapshots(&mut self, is_due: fn(&Replica) -> bool) {
        let Some(process) = self
            .process
            .as_ref()
            .filter(|process| !process.loading.has_rejected())
        else {
            return;
        };
        let outdated = process.loading.outdated_groups();

        for group in Vec::from_iter(self.replicas.keys().copied()) {
            let replica = &self.replicas[&group];
            if replica.state.is_some()
                && (is_due(replica) || outdated.contains(&GroupId::new(group as u64)))
            {
                self.take_snapshot(group);
            }
        }
    }

    fn store(&mut self, group: usize, snapshot: Snapshot) {
        self.replicas.insert(
            group,
            Replica {
                snapshot: Some(snapshot),
                ..Replica::default()
            },
        );
    }

    fn load(&mut self, group: usize) -> Result<(), String> {
        let (state_type, process) = self.enter();
        let (state, applied): (Box<dyn Any>, _) = match &self.replicas[&group].snapshot {
            Some(Snapshot { bytes, applied }) => {
                let loaded = state_type.load(
                    &process.loading,
                    Some(GroupId::new(group as u64)),
                    &mut bytes.as_slice(),
                );
                (loaded.map_err(|error| error.to_string())?, *applied)
            }
            None => (Box::new(State::default()), 0),
        };

        let replica = self.replicas.get_mut(&group).unwrap();
        replica.state = Some(*state.downcast().unwrap());
        replica.applied = applied;
        Ok(())
    }

    fn apply(&mut self, group: usize, log: &[Bytes]) -> Result<(), String> {
        run(self.executable.release);
        let replica = self.replicas.get_mut(&group).unwrap();
        let (Some(mut state), Some(process)) = (replica.state.take(), &self.process) else {
            return Ok(());
        };

        for entry in &log[replica.applied..] {
            let decoded = process
                .lost_fields
                .dropped_in(|| codec::decode_large("command", entry));
            state.execute(decoded.map_err(|error| error.to_string())?);
        }

        replica.applied = log.len();
        replica.state = Some(state);
        Ok(())
    }

    /// Switches to the code of this node.
    fn enter(&self) -> (StateType, &Process) {
        let release = self.executable.release;
        run(release);

        let mut state_type = state_type_of::<State>();
        state_type.retired_fields = &release.retired;
        (state_type, self.process.as_ref().unwrap())
    }
}

fn node_id(position: usize) -> NodeId {
    NodeId::new(position as u64 + 1)
}
