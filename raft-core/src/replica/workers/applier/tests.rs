//! The order in which the applier calls its state machine.

use std::io::{Read, Write};

use bytes::Bytes;
use parking_lot::Mutex;

use super::*;
use crate::entry::{Entry, Payload, Proposal};
use crate::id::{ChainLink, Term};
use crate::memory::MemoryStores;
use crate::restoration::Restoration;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::SnapshotView;
use crate::store::Stores;
use crate::time::ClusterTime;

/// Records every call.
#[derive(Clone, Default)]
struct Recorder {
    calls: Arc<Mutex<Vec<String>>>,
}

impl Recorder {
    fn note(&self, text: String) {
        self.calls.lock().push(text);
    }
}

impl StateMachine for Recorder {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let ids: Vec<String> = batch.iter().map(|one| one.id.to_string()).collect();
        self.note(format!("apply {}", ids.join(" ")));
        match batch[0].command.as_ref() {
            b"panic" => panic!("no such thing"),
            b"short" => Ok(Vec::new()),
            _ => Ok(batch.iter().map(|one| one.command.clone()).collect()),
        }
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.note("snapshot".into());
        Ok(SnapshotView::of_bytes("state"))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        let mut state = String::new();
        from.read_to_string(&mut state)?;
        self.note(format!("restore {} {state}", meta.id()));
        Ok(())
    }

    fn membership_changed(&mut self, at: LogId, membership: &Membership) {
        self.note(format!("membership {at} {membership}"));
    }
}

fn log(payloads: Vec<Payload>) -> Vec<Entry> {
    let mut last = ChainLink::ORIGIN;
    let place = |payload| {
        let proposal = Proposal::new(payload);
        let entry = Entry::new(last, Term::new(1), ClusterTime::ZERO, proposal);
        last = entry.link();
        entry
    };
    payloads.into_iter().map(place).collect()
}

fn membership() -> Payload {
    Payload::membership(Membership::of_voters([(1, "a")]).unwrap()).unwrap()
}

fn command(text: &'static str) -> Payload {
    Payload::Command(Bytes::from_static(text.as_bytes()))
}

fn applier() -> (Applier, Recorder, Arc<dyn SnapshotStore>) {
    applier_on(MemoryStores::new().open())
}

fn applier_on(stores: Stores) -> (Applier, Recorder, Arc<dyn SnapshotStore>) {
    let recorder = Recorder::default();
    let snapshots = stores.snapshots;
    let machine = Box::new(recorder.clone());
    let begin = (Position::default(), Gathering::default());
    let log = stores.log.reader().unwrap();
    let applier = Applier::new(machine, begin, Arc::clone(&snapshots), log);
    (applier, recorder, snapshots)
}

#[test]
fn neighbouring_commands_are_one_call_and_memberships_come_between() {
    let (mut applier, recorder, _) = applier();
    let log = log(vec![
        command("a"),
        Payload::Blank,
        command("b"),
        membership(),
        command("c"),
    ]);
    let (first, rest) = log.split_at(1);
    let jobs = [first, rest].map(|part| Job::Apply(part.to_vec().into()));
    let progress = applier.perform(jobs).unwrap();
    assert_eq!(progress.through, Some(log[4].id()));
    let responses: Vec<Bytes> = progress
        .responses
        .into_iter()
        .map(|(_, text)| text)
        .collect();
    assert_eq!(responses, ["a", "b", "c"]);
    let calls = recorder.calls.lock().join("; ");
    assert_eq!(calls, "apply 1.1 3.1; membership 4.1 voters 1; apply 5.1");
}

#[test]
fn a_snapshot_stands_for_exactly_what_was_applied_before_it() {
    let (mut applier, recorder, snapshots) = applier();
    let log = log(vec![membership(), command("a"), command("b")]);
    let jobs = [
        Job::TakeSnapshot,
        Job::Apply(log[..2].to_vec().into()),
        Job::TakeSnapshot,
        Job::Apply(log[2..].to_vec().into()),
    ];
    let mut frozen = applier.perform(jobs).unwrap().frozen;
    let (header, view) = frozen.pop().flatten().unwrap();
    assert!(frozen.pop().unwrap().is_none(), "nothing was applied yet");
    assert_eq!(
        (header.last, header.membership_at),
        (log[1].link(), log[0].id())
    );
    let mut sink = snapshots.create(&header).unwrap();
    view.write(&mut sink).unwrap();
    sink.flush().unwrap();
    let meta = sink.finish().unwrap();
    let progress = applier.perform([Job::Restore(meta)]).unwrap();
    assert_eq!(progress.through, Some(log[1].id()));
    let calls = recorder.calls.lock();
    assert_eq!(calls[calls.len() - 2], "restore 2.1 state");
    assert_eq!(calls[calls.len() - 1], "membership 1.1 voters 1");
}

/// The leader has sent a later snapshot meanwhile, and the log was purged.
#[test]
fn no_command_is_applied_after_a_backup_whose_pieces_were_purged() {
    let (text, begin) = (Bytes::from_static(b"state"), LogIndex::new(2));
    let parts = [
        Restoration::Begin {
            size: text.len() as u64,
            checksum: crc32c::crc32c(&text),
        },
        Restoration::Chunk {
            begin,
            offset: 0,
            data: text,
        },
        Restoration::End {
            begin,
            time: ClusterTime::ZERO,
        },
    ];
    let mut payloads = vec![membership()];
    payloads.extend(parts.iter().map(Payload::restoration));
    payloads.push(command("after"));
    let log = log(payloads);
    let mut stores = MemoryStores::new().open();
    stores.log.append(&log).unwrap();
    stores.log.purge_prefix(log[3].link()).unwrap();
    let (mut applier, recorder, _) = applier_on(stores);
    let progress = applier.perform([Job::Apply(log.clone().into())]).unwrap();
    assert_eq!(progress.through, Some(log[2].id()));
    let calls = recorder.calls.lock();
    assert_eq!(*calls, ["membership 1.1 voters 1"]);
}

#[test]
fn a_panic_and_a_missing_response_are_failures_of_the_machine() {
    for text in ["panic", "short"] {
        let (mut applier, _, _) = applier();
        let jobs = [Job::Apply(log(vec![command(text)]).into())];
        let reason = applier.perform(jobs).unwrap_err();
        assert!(matches!(reason, StopReason::StateMachine(_)), "{reason}");
    }
}
