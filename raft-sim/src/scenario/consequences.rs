//! Handles what the cluster does in a scenario test. A simulated run puts each resulting event on
//! its timeline. A scenario has none, so this prints each effect, and decides whether its event
//! follows at once or waits for a command such as `fetch`.

use std::time::Duration;

use raft_core::consensus::{Effect, Reader};
use raft_core::id::NodeId;
use raft_core::internal::sim::Completion;

use super::print::{self, Parcel};
use super::script::{Note, Script, due, sync};
use crate::world::{Cluster, Happening, ReplicaEvent, Route};

/// The delay of a log read. Its length does not matter: any delay makes the result a separate
/// event.
const LATER: Duration = Duration::from_millis(1);

impl Script {
    /// Handles one `Note` of what the cluster has done: checks it, prints it, and queues any event
    /// that it causes.
    pub(crate) fn read(&mut self, note: Note) {
        match note {
            Note::Effect(node, effect) => self.on_effect(node, &effect),
            Note::Worked(node, through, lines) => {
                self.check_state(node, through.is_some());
                self.seen
                    .extend(lines.iter().map(|line| format!("{node}: {line}")));
            }
            Note::Due(Happening::Deliver(message)) => self.post(Parcel::Message(message)),
            Note::Due(Happening::Stream(number, _)) => self.post_snapshot(number),
            Note::Due(Happening::ReplicaEvent(node, process, own)) => self.sort(node, process, own),
            Note::Due(_) | Note::StreamEnded(_) => panic!("only runs and `stream` get such notes"),
        }
    }

    fn on_effect(&mut self, node: NodeId, effect: &Effect) {
        self.check_answer(node, effect);
        let line = match effect {
            Effect::Persist(write) if self.instant_disk && !self.stalled.contains(&node) => {
                let through = write.sequence;
                return self.follow_ups.push_back((
                    node,
                    Box::new(move |cluster| {
                        let waiting = cluster.group.nodes[&node].disk.unsynced();
                        let count = waiting.partition_point(|write| write.sequence <= through);
                        sync(cluster, node, count)
                    }),
                ));
            }
            Effect::Persist(write) => Some(format!("writes {}", print::write(write))),
            Effect::Connect(to) if self.shows_calls => Some(format!("calls {to}")),
            Effect::Fetch { reader, range, .. } if self.is_slow(*reader) => {
                let (start, end) = (range.start, range.end);
                Some(format!("is to report {start}..{end} from its disk"))
            }
            _ => print::effect(effect, self.slow_machine),
        };
        self.seen.extend(line.map(|line| format!("{node}: {line}")));
    }

    /// Queues a replica's own event, either to happen at once or to wait for a command.
    fn sort(&mut self, node: NodeId, process: u64, mut own: ReplicaEvent) {
        // Set for the result of a log read or a snapshot. A slow result waits for the command
        // `fetch`, and any other comes next.
        let mut is_slow = None;
        match &mut own {
            // Progress reports are dropped, because a transfer takes no time in a scenario.
            ReplicaEvent::SnapshotProgressed(..) => return,
            ReplicaEvent::Work if self.slow_machine => return,
            ReplicaEvent::Fetch(.., later) => *later = LATER,
            ReplicaEvent::Read(read) => match &**read {
                Completion::Fetched(reader, ..) | Completion::FetchPurged(reader) => {
                    is_slow = Some(self.is_slow(*reader));
                }
                _ => panic!("{node} reads entries that are not durable"),
            },
            ReplicaEvent::SnapshotWritten(_) if self.no_snapshots => {
                self.see(format!("{node}: takes no snapshot"));
                let failed = Err("the scenario says so".to_owned());
                let fails = move |cluster: &mut Cluster| cluster.snapshot_ended(node, failed);
                return self.follow_ups.push_front((node, Box::new(fails)));
            }
            ReplicaEvent::SnapshotWritten(snapshot) => {
                // Store the snapshot at once, and delay only its report. So a crash or a transfer
                // before the report finds the snapshot.
                let (meta, machine) = (**snapshot).clone();
                self.see(format!("{node}: takes snapshot {}", meta.id()));
                self.node(node).disk.keep_snapshot(meta, machine);
                is_slow = Some(self.slow_snapshots);
            }
            ReplicaEvent::SnapshotUnreadable(to, _) => {
                self.see(format!("{node}: cannot read its snapshot for {to}"));
            }
            _ => {}
        }

        let is_outcome = matches!(own, ReplicaEvent::SnapshotOutcome(..));
        let due = due(node, process, own);
        match is_slow {
            Some(true) => self.member(node).fetched.push_back(due.1),
            Some(false) => self.follow_ups.push_front(due),
            None if is_outcome => self.outcomes.push_back(due),
            None => self.follow_ups.push_back(due),
        }
    }

    /// Takes the snapshot out of its new stream, so that commands can treat it like a message.
    fn post_snapshot(&mut self, number: u64) {
        let stream = self.cluster.streams.open.remove(&number);
        let stream = stream.expect("it has just begun");
        let (from, process, to, term) = (stream.from, stream.process, stream.to, stream.term);
        let snapshot = Box::new((stream.meta, stream.machine));
        self.post(Parcel::Snapshot(
            Route { from, process, to },
            term,
            snapshot,
        ));
    }

    fn is_slow(&self, reader: Reader) -> bool {
        self.slowest_reader || self.slow_reader && matches!(reader, Reader::Peer(_))
    }
}
