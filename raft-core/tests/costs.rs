//! The costs of a write in the core, on hosts and in the codec: steps, messages, writes to the
//! disk, allocations, and instructions.
//!
//! Times depend on the machine. These counts do not, so tests can pin them. A cost that rises by
//! more than 5 % fails. If the rise is worth it, change the table, and say why in the commit.
//!
//! Instructions are counted by Valgrind. They depend on the compiler, so they are compared only if
//! it has the version of the table.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::collections::{BTreeMap, VecDeque};
use std::io::Read;
use std::process::Command;
use std::time::Duration;

use allocation_counter::{AllocationInfo, measure};
use bytes::{Buf, Bytes, BytesMut};
use raft_core::HardState;
use raft_core::config::Config;
use raft_core::consensus::{Conditions, Effect, Effects, Event, Raft, Recovery, Setup};
use raft_core::entry::{Entries, Entry, Payload, Proposal};
use raft_core::host::{GroupInfo, Host, StateMachines};
use raft_core::id::{ChainLink, GroupId, Incarnation, LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::memory::{MemoryHostStores, Network};
use raft_core::message::{Body, Message};
use raft_core::node::Node;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::time::{ClusterTime, Timestamp};
use raft_core::wire::{Frame, FrameLimits, OutBuffer};
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;

/// The costs of one write on all nodes together.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Costs {
    steps: f64,
    messages: f64,
    /// Writes that the core requests from the disk.
    persists: f64,
    allocations: f64,
    allocated_bytes: f64,
}

/// Three cores with disks and state machines that finish everything at once.
struct Group {
    payload_bytes: usize,
    nodes: BTreeMap<NodeId, Raft>,
    effects: Effects,
    events: VecDeque<(NodeId, Event)>,
    /// The last append to a follower.
    sent: Option<Message>,
    steps: u32,
    messages: u32,
    persists: u32,
    allocations: AllocationInfo,
}

const LEADER: NodeId = NodeId::new(1);
const PAYLOAD_BYTES: usize = 256;

impl Group {
    /// A group that node 1 leads.
    fn new(payload_bytes: usize) -> Self {
        let voters = (1..=3_u64).map(|id| (id, format!("node-{id}")));
        let membership = Membership::of_voters(voters).unwrap();
        let nodes = (1..=3).map(|id| (NodeId::new(id), node(id, &membership)));
        let mut group = Self {
            payload_bytes,
            nodes: nodes.collect(),
            effects: Effects::new(),
            events: VecDeque::new(),
            sent: None,
            steps: 0,
            messages: 0,
            persists: 0,
            allocations: AllocationInfo::default(),
        };
        group.step(LEADER, Event::CampaignRequested);
        group
    }

    /// Makes a step, and all that follow from it.
    fn step(&mut self, node: NodeId, event: Event) {
        self.events.push_back((node, event));
        while let Some((node, event)) = self.events.pop_front() {
            let raft = self.nodes.get_mut(&node).unwrap();
            let effects = &mut self.effects;
            let step = || raft.step(Timestamp::ZERO, event, effects);
            self.allocations += measure(|| valgrind_counts_this(step));
            self.steps += 1;

            for effect in self.effects.drain() {
                let next = match effect {
                    Effect::Persist(write) => {
                        self.persists += 1;
                        (node, Event::Persisted(write.sequence))
                    }
                    Effect::Send(message) => {
                        self.messages += 1;
                        if matches!(message.body, Body::Append { .. }) {
                            self.sent = Some(message.clone());
                        }
                        (message.to, Event::Received(message))
                    }
                    Effect::Apply(entries) => {
                        let last = entries.last().unwrap().index();
                        (node, Event::Applied(last))
                    }
                    refused @ Effect::Refused { .. } => unreachable!("{refused:?}"),
                    _ => continue,
                };
                self.events.push_back(next);
            }
        }
    }

    /// The mean costs of a write, if `batch` writes come together.
    fn costs(&mut self, batch: usize) -> Costs {
        for _ in 0..WARM_UP {
            self.propose(batch);
        }
        (self.steps, self.messages, self.persists) = (0, 0, 0);
        self.allocations = AllocationInfo::default();
        for _ in 0..BATCHES {
            self.propose(batch);
        }
        let writes = f64::from(BATCHES) * batch as f64;
        Costs {
            steps: f64::from(self.steps) / writes,
            messages: f64::from(self.messages) / writes,
            persists: f64::from(self.persists) / writes,
            allocations: self.allocations.count_total as f64 / writes,
            allocated_bytes: self.allocations.bytes_total as f64 / writes,
        }
    }

    fn propose(&mut self, batch: usize) {
        let proposals = (0..batch).map(|_| Proposal::command(vec![7; self.payload_bytes]));
        let proposed = Event::Proposed(Conditions::default(), proposals.collect());
        self.step(LEADER, proposed);
    }
}

/// A node whose log has the membership.
fn node(id: u64, membership: &Membership) -> Raft {
    let config = Config::default();
    let stored = HardState::default();
    let mut recovery = Recovery::new(&config, stored, None, ChainLink::ORIGIN).unwrap();
    let first = Proposal::new(Payload::membership(membership.clone()).unwrap());
    let first = Entry::new(ChainLink::ORIGIN, Term::new(1), ClusterTime::ZERO, first);
    recovery.replay(first).unwrap();
    let setup = Setup {
        id: NodeId::new(id),
        incarnation: Incarnation::new(id),
        group: GroupId::default(),
        config,
        command_version: 0,
        seed: id,
    };
    Raft::new(setup, recovery, LogIndex::ZERO, Timestamp::ZERO)
}

/// Fails if a cost is more than 5 % above the expected one.
fn assert_costs(what: &str, found: &[(&str, f64)], expected: &[f64]) {
    assert_eq!(found.len(), expected.len());
    let mut pairs = found.iter().zip(expected);
    let all_within = pairs.all(|((_, found), expected)| *found <= expected * 1.05);
    assert!(all_within, "{what} costs {found:?}, at most {expected:?}");
}

fn assert_write_costs(batch: usize, expected: [f64; 5]) {
    let costs = Group::new(PAYLOAD_BYTES).costs(batch);
    let found = [
        ("steps", costs.steps),
        ("messages", costs.messages),
        ("persists", costs.persists),
        ("allocations", costs.allocations),
        ("allocated bytes", costs.allocated_bytes),
    ];
    assert_costs("a write", &found, &expected);
}

#[test]
fn a_write_alone_costs_the_core_no_more_than_before() {
    assert_write_costs(1, [11.0, 4.0, 3.0, 1.03, 779.0]);
}

#[test]
fn a_write_among_many_costs_the_core_no_more_than_before() {
    assert_write_costs(64, [0.172, 0.0625, 0.0469, 0.0161, 201.0]);
}

/// A state machine without a state. It is opened and runs on the event loop.
struct Stateless;

impl StateMachines for Stateless {
    fn open(&self, _: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        Ok(Box::new(Self))
    }

    fn may_block(&self) -> bool {
        false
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

    fn may_block(&self) -> bool {
        false
    }
}

/// Three hosts in memory that do all their work on this thread, and the leaders of their groups.
async fn start_hosts() -> (Vec<Host>, Vec<Node>) {
    let network = Network::new();
    let mut hosts = Vec::new();
    for id in 1..=3_u64 {
        let store = MemoryHostStores::new().open();
        let host = Host::builder(id, store, network.transport(id), Stateless);
        hosts.push(host.runtime(Handle::current()).start().await.unwrap());
    }

    let voters = (1..=3_u64).map(|id| (id, format!("node-{id}")));
    let membership = Membership::of_voters(voters).unwrap();
    let mut leaders = Vec::new();
    for (number, host) in (0..GROUPS).zip(hosts.iter().cycle()) {
        let group = GroupId::new(number.into());
        leaders.push(host.create(group, membership.clone()).await.unwrap());
    }
    (hosts, leaders)
}

/// Each group gets its writes one after the other, with this pause.
async fn write_to_all(leaders: &[Node], pause: Duration) {
    let mut writers = JoinSet::new();
    for leader in leaders {
        let leader = leader.clone();
        writers.spawn(async move {
            for _ in 0..WRITES_TO_A_GROUP {
                tokio::time::sleep(pause).await;
                let command = Bytes::from_static(&[7; PAYLOAD_BYTES]);
                leader.propose(command).await.unwrap();
            }
        });
    }
    writers.join_all().await;
}

/// Counts the allocations of the caller and of all hosts. The clock is paused, so a slow machine
/// adds no heartbeats.
fn assert_costs_on_hosts(pause: Duration, expected: f64) {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap();
    let (_hosts, leaders) = runtime.block_on(start_hosts());
    runtime.block_on(write_to_all(&leaders, pause));

    let allocations = measure(|| runtime.block_on(write_to_all(&leaders, pause)));
    let found = allocations.count_total as f64 / f64::from(GROUPS * WRITES_TO_A_GROUP);
    assert_costs("a write on hosts", &[("allocations", found)], &[expected]);
}

#[test]
fn a_write_over_many_busy_groups_costs_no_more_than_before() {
    assert_costs_on_hosts(Duration::from_millis(10), 14.8);
}

#[test]
fn a_write_over_many_idle_groups_costs_no_more_than_before() {
    assert_costs_on_hosts(Duration::from_millis(500), 25.2);
}

/// Valgrind counts the instructions within this function.
#[inline(never)]
fn valgrind_counts_this<T>(work: impl FnOnce() -> T) -> T {
    work()
}

/// The append of 64 entries to a follower.
fn append(payload_bytes: usize) -> Message {
    let mut group = Group::new(payload_bytes);
    group.propose(64);
    group.sent.unwrap()
}

#[test]
fn an_append_costs_the_codec_no_more_than_before() {
    let message = append(PAYLOAD_BYTES);
    // A connection uses its buffer again and again, so the first use does not count.
    let mut out = OutBuffer::new();
    out.put_message(&message).unwrap();
    out.advance(out.remaining());
    let encoding = measure(|| out.put_message(&message).unwrap());
    let mut received = BytesMut::from(out.copy_to_bytes(out.remaining()));
    let mut decoded = None;
    let limits = FrameLimits::of_tail(1 << 20);
    let decoding = measure(|| {
        let frame = Frame::take(&mut received, limits).unwrap().unwrap();
        decoded = Some(frame.message().unwrap());
    });
    assert_eq!(decoded, Some(message));
    let found = [
        ("allocations to encode", encoding.count_total as f64),
        ("bytes to encode", encoding.bytes_total as f64),
        ("allocations to decode", decoding.count_total as f64),
        ("bytes to decode", decoding.bytes_total as f64),
    ];
    assert_costs("an append of 64 entries", &found, &[0.0, 0.0, 3.0, 12344.0]);
}

/// Work whose instructions are counted.
struct Work {
    name: &'static str,
    run: fn(),
    /// The number of writes, or of entries, in one run.
    writes: u32,
    /// The instructions for each of them.
    expected: f64,
}

const WORK: [Work; 5] = [
    Work {
        name: "a write alone",
        run: || write_batches(1),
        writes: COUNTED_BATCHES,
        expected: 13_470.0,
    },
    Work {
        name: "a write among 64",
        run: || write_batches(64),
        writes: 64 * COUNTED_BATCHES,
        expected: 1_176.0,
    },
    Work {
        name: "replacing an entry in the view of the log",
        run: replace,
        writes: 64 * COUNTED_BATCHES,
        expected: 394.0,
    },
    Work {
        name: "encoding an entry",
        run: encode,
        writes: 64 * COUNTED_BATCHES,
        expected: 128.0,
    },
    Work {
        name: "decoding an entry",
        run: decode,
        writes: 64 * COUNTED_BATCHES,
        expected: 684.0,
    },
];
/// The compiler of these numbers, which are for optimised code.
const COMPILER: &str = "rustc 1.95.0";
/// Names the work to do in a process that Valgrind watches.
const COUNTED_WORK: &str = "RAFT_COUNTED_WORK";

fn write_batches(size: usize) {
    let mut group = Group::new(FEW_BYTES);
    (0..COUNTED_BATCHES).for_each(|_| group.propose(size));
}

/// Each new leader probes a follower's log to find where the two agree, and then replaces the
/// follower's last 64 entries.
fn replace() {
    let mut group = Group::new(FEW_BYTES);
    group.propose(64);
    let sent = group.sent.unwrap();
    let Body::Append {
        previous,
        entries,
        commit,
    } = &sent.body
    else {
        unreachable!("{sent:?}")
    };

    let (follower, mut effects) = (group.nodes.get_mut(&sent.to).unwrap(), Effects::new());
    let checksum = entries.first().unwrap().previous_checksum();
    for term in (1..=COUNTED_BATCHES).map(|later| Term::new(sent.term.get() + u64::from(later))) {
        let mut last = ChainLink {
            id: *previous,
            checksum,
        };
        let next = |_| {
            let entry = Entry::new(last, term, ClusterTime::ZERO, Proposal::command("x"));
            last = entry.link();
            entry
        };
        let entries: Entries = (0..64).map(next).collect();

        for (previous, entries) in [(last.id, Entries::default()), (*previous, entries)] {
            let body = Body::Append {
                previous,
                entries,
                commit: *commit,
            };
            let event = Event::Received(Message {
                term,
                body,
                ..sent.clone()
            });
            valgrind_counts_this(|| follower.step(Timestamp::ZERO, event, &mut effects));
        }

        let truncates =
            |effect| matches!(effect, Effect::Persist(write) if write.truncate_from.is_some());
        assert!(effects.drain().any(truncates));
    }
}

fn encode() {
    let (message, mut out) = (append(FEW_BYTES), OutBuffer::new());
    for _ in 0..COUNTED_BATCHES {
        valgrind_counts_this(|| out.put_message(&message).unwrap());
        out.advance(out.remaining());
    }
}

fn decode() {
    let mut out = OutBuffer::new();
    out.put_message(&append(FEW_BYTES)).unwrap();
    let bytes = out.copy_to_bytes(out.remaining());
    let limits = FrameLimits::of_tail(1 << 20);
    for _ in 0..COUNTED_BATCHES {
        let mut received = BytesMut::from(bytes.clone());
        valgrind_counts_this(|| {
            let frame = Frame::take(&mut received, limits).unwrap().unwrap();
            drop(frame.message().unwrap());
        });
    }
}

/// Counts the instructions of some work in a process of its own. `None` without Valgrind.
fn instructions(work: &str) -> Option<u64> {
    let own = std::env::current_exe().unwrap();
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .args([
            "--collect-atstart=no",
            "--toggle-collect=*valgrind_counts_this*",
        ])
        .arg(own)
        .arg("no_work_needs_more_instructions_than_before")
        .env(COUNTED_WORK, work)
        .output()
        .ok()?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    let mut lines = said.lines();
    let collected = lines.find_map(|line| line.split_once("Collected : "));
    let (_, count) = collected.unwrap_or_else(|| unreachable!("{said}"));
    Some(count.trim().parse().unwrap())
}

#[test]
fn no_work_needs_more_instructions_than_before() {
    if let Ok(wanted) = std::env::var(COUNTED_WORK) {
        let work = WORK.iter().find(|work| work.name == wanted).unwrap();
        return (work.run)();
    }
    if cfg!(debug_assertions) {
        return println!("NOT COUNTED: the code is not optimised (--release)");
    }

    let compiler = Command::new("rustc").arg("--version").output();
    let compiler = compiler.map_or(String::new(), |output| {
        String::from_utf8_lossy(&output.stdout).into_owned()
    });

    for Work {
        name,
        writes,
        expected,
        ..
    } in WORK
    {
        let Some(count) = instructions(name) else {
            println!("NOT COUNTED: Valgrind is missing (Debian: apt-get install valgrind)");
            return;
        };
        let found = count as f64 / f64::from(writes);
        println!("{name}: {found:.0} instructions, {expected:.0} before");
        match compiler.starts_with(COMPILER) && cfg!(target_arch = "x86_64") {
            true => assert_costs(name, &[("instructions", found)], &[expected]),
            false => println!("NOT COMPARED: these are the numbers of {COMPILER} on x86_64"),
        }
    }
}

const GROUPS: u32 = 100;
const WRITES_TO_A_GROUP: u32 = 32;
const WARM_UP: u32 = 50;
const BATCHES: u32 = 1000;
/// Valgrind takes fifty times as long.
const COUNTED_BATCHES: u32 = 200;
/// A payload whose checksum is not a large part of the work.
const FEW_BYTES: usize = 16;
