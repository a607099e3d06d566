//! Gives jobs to the applier of each node, shows their results, and sends the snapshots.

use raft_core::consensus::Event;
use raft_core::entry::Entry;
use raft_core::id::{LogIndex, NodeId, Term};
use raft_core::internal::{Frozen, Job, Progress, Replaced};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::StateMachine;

use super::cluster::Cluster;
use super::failure::require;
use super::machine::bytes_of;
use super::member::Snapshot;
use super::print::{self, Parcel};
use crate::check::Held;
use crate::node::machine::Machine;

impl Cluster {
    pub(super) fn apply(&mut self, node: NodeId, entries: &[Entry]) {
        let verb = if self.slow_machine {
            "is to apply"
        } else {
            "applies"
        };
        self.see(format!("{node}: {verb} {}", print::contents(entries)));
        // One job for each entry, so that every state is compared with those of the other nodes.
        let jobs = entries
            .iter()
            .map(|entry| Job::Apply(vec![entry.clone()].into()));
        self.give_to_machine(node, jobs.collect());
    }

    pub(super) fn restore(&mut self, node: NodeId, meta: SnapshotMeta) {
        let verb = if self.slow_machine {
            "is to restore"
        } else {
            "restores"
        };
        self.see(format!("{node}: {verb} snapshot {}", meta.id()));
        self.member(node).restores += 1;
        self.give_to_machine(node, vec![Job::Restore(meta)]);
    }

    pub(super) fn snapshot_is_due(&mut self, node: NodeId) {
        if self.slow_machine {
            self.see(format!("{node}: is to take a snapshot"));
        }
        self.give_to_machine(node, vec![Job::TakeSnapshot]);
    }

    fn give_to_machine(&mut self, node: NodeId, jobs: Vec<Job>) {
        if self.slow_machine {
            self.member(node).jobs.push_back(jobs);
        } else {
            self.work_at_once(node, jobs);
        }
    }

    /// Lets the machine do these jobs before any that wait.
    pub(crate) fn work_at_once(&mut self, node: NodeId, jobs: Vec<Job>) {
        let done = self.work(node, jobs);
        let applied = done.through.map(|last| (node, Event::Applied(last.index)));
        self.follow_ups.extend(applied);
        self.report(node, done);
    }

    /// Lets a slow state machine do its waiting jobs.
    pub(crate) fn let_apply(&mut self, node: NodeId) {
        let mut jobs: Vec<Job> = self.member(node).jobs.drain(..).flatten().collect();
        // The snapshot comes last, so that a scenario decides how much it contains.
        jobs.sort_by_key(|job| matches!(job, Job::TakeSnapshot));
        let done = self.work(node, jobs);
        if let Some(last) = done.through {
            self.see(format!("{node}: has applied everything through {last}"));
            self.step(node, Event::Applied(last.index));
        }
        self.report(node, done);
        self.drain();
    }

    /// Does the jobs, and checks the state after each. Returns the progress of all together.
    fn work(&mut self, node: NodeId, jobs: Vec<Job>) -> Progress {
        let mut all = Progress::default();
        for job in jobs {
            let member = self.member(node);
            let done = member.perform(vec![job]).expect("the node is running");
            let done = done.unwrap_or_else(|reason| panic!("node {node} stops: {reason}"));
            member.look_at_machine(true);
            member.restores -= done.restored;
            if done.through.is_some() {
                require(self.check_state(node));
            }
            all.through = done.through.or(all.through);
            all.responses.extend(done.responses);
            all.replaced.extend(done.replaced);
            all.frozen.extend(done.frozen);
            all.is_delayed |= done.is_delayed;
        }
        let member = self.member(node);
        assert!(
            !member.holds_snapshots_up() || member.is_gathering(),
            "the log of {node} lost a backup"
        );
        all
    }

    fn check_state(&mut self, node: NodeId) -> Held {
        if self.has_faulty_peers {
            return Ok(());
        }
        let member = self.member(node);
        let index = member.machine.applied();
        let state = bytes_of(member.list.snapshot().expect("it can always be frozen"));
        // A durable machine passes over the entries that it had applied before its log was lost.
        let is_ahead = member.list.kept.is_some_and(|kept| kept.index > index);
        self.check(node, |history, member| {
            history.checks.applied_through(node, &member.machine)?;
            history.check_position(&member.machine);
            match is_ahead {
                true => Ok(()),
                false => history.checks.state_is(node, index, crc32c::crc32c(&state)),
            }
        })
    }

    /// Shows the results of the jobs.
    fn report(&mut self, node: NodeId, done: Progress) {
        for (id, response) in done.responses {
            let entry = self.members[&node].disk.durable().entry(id.index);
            if entry.is_some_and(|entry| entry.payload().as_restoration().is_some()) {
                if !response.is_empty() {
                    let reason = String::from_utf8_lossy(&response);
                    self.see(format!("{node}: {id} is void: {reason}"));
                }
            } else if self.in_sessions {
                self.responses.push((node, id, response));
            }
        }
        for Replaced { meta, .. } in done.replaced {
            self.see(format!(
                "{node}: from {} on the backup is the state",
                meta.id()
            ));
            self.follow_ups
                .push_back((node, Event::SnapshotTaken(meta)));
        }
        if done.is_delayed {
            self.see(format!(
                "{node}: takes a snapshot when the restoration is over"
            ));
        }
        for frozen in done.frozen {
            self.write_snapshot(node, frozen);
        }
    }

    fn write_snapshot(&mut self, node: NodeId, frozen: Option<Frozen>) {
        let event = match frozen.filter(|_| !self.no_snapshots) {
            Some((header, view)) => {
                let (meta, machine) = Machine::saved(header, bytes_of(view));
                self.member(node).keep_snapshot((meta.clone(), machine));
                self.see(format!("{node}: takes snapshot {}", meta.id()));
                Event::SnapshotTaken(meta)
            }
            None => {
                self.see(format!("{node}: takes no snapshot"));
                Event::SnapshotNotTaken
            }
        };
        match self.slow_snapshots {
            true => self.member(node).fetched.push_back(event),
            false => self.follow_ups.push_back((node, event)),
        }
    }

    pub(super) fn send_snapshot(
        &mut self,
        node: NodeId,
        to: NodeId,
        term: Term,
        reaches: LogIndex,
    ) {
        let member = &self.members[&node];
        match member
            .disk
            .snapshot_to_send(reaches)
            .filter(|_| !member.is_spoilt())
        {
            Some(snapshot) => self.post(Parcel::Snapshot {
                from: node,
                to,
                term,
                snapshot: Box::new(snapshot),
            }),
            None => {
                self.see(format!("{node}: cannot read its snapshot for {to}"));
                let event = Event::SnapshotUnreadable { to, term };
                self.follow_ups.push_back((node, event));
            }
        }
    }

    pub(super) fn hand_over(&mut self, from: NodeId, to: NodeId, term: Term, snapshot: Snapshot) {
        let meta = snapshot.0.clone();
        let last = meta.id();
        let receiver = self.member(to);
        let mut stored = receiver.disk.durable().snapshots().iter();
        if !stored.any(|(known, _)| *known == meta) {
            receiver.keep_snapshot(snapshot);
        }
        self.step(to, Event::SnapshotReceived { from, term, meta });
        self.step(from, Event::SnapshotSent { to, term, last });
    }
}
