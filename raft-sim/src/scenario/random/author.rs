//! Generates random scenarios. It creates a small group, and then draws weighted commands until the
//! scenario is long enough. Situations that single random commands would seldom reach, such as a
//! deposed leader or a restore, are queued as short sequences.

use std::collections::{BTreeSet, VecDeque};

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use raft_core::id::NodeId;
use raft_core::node::RoleName;

use super::super::commands::Harness;
use super::super::print::Parcel;
use super::super::script::Script;
use super::sense::makes_sense;
use crate::node::SimNode;

/// Writes one scenario. The same seed gives the same scenario.
#[derive(Debug)]
pub(super) struct Author {
    chance: Pcg64Mcg,
    /// The number of commands that are still to come, without the last one.
    left: u64,
    has_begun: bool,
    /// The number of invented commands for the state machines. All are different.
    words: u64,
    /// The rest of a queued sequence of commands. Others may come between them.
    queued: VecDeque<String>,
}

type Draw = fn(&mut Author, &Script) -> String;

/// The possible commands with their relative frequencies. If one makes no sense at the moment, a
/// different one is drawn.
const COMMANDS: &[(u64, Draw)] = &[
    (70, Author::time),
    (18, Author::proposal),
    (12, Author::network),
    (12, Author::parcels),
    (6, |author, script| {
        format!("delay {} {}", author.any(script), author.any(script))
    }),
    (8, |_, _| "release".to_owned()),
    (6, |author, script| {
        format!("suspend {}", author.leader(script))
    }),
    (8, |author, script| {
        format!("resume {}", author.among(&script.suspended))
    }),
    (6, |author, script| {
        format!("crash {}{}", author.running(script), author.loss())
    }),
    (12, |author, script| {
        format!("restart {}", author.down(script))
    }),
    (5, Author::lost_disk),
    (4, |author, script| {
        format!("stall {}", author.running(script))
    }),
    (8, |author, script| {
        format!("unstall {}", author.among(&script.stalled))
    }),
    (9, Author::change),
    (4, |author, script| {
        format!(
            "transfer {}{}",
            author.leader(script),
            author.target(script)
        )
    }),
    (4, |author, script| {
        format!("campaign {}", author.running(script))
    }),
    (7, Author::read),
    (3, |author, script| {
        format!("snapshot {}", author.running(script))
    }),
    (1, |author, script| format!("spoil {}", author.any(script))),
    (2, |author, script| {
        format!(
            "unreachable {} {}",
            author.running(script),
            author.any(script)
        )
    }),
    (6, |author, script| {
        format!("persist {}{}", author.any(script), author.count())
    }),
    (8, |author, script| format!("apply {}", author.any(script))),
    (6, |author, script| format!("fetch {}", author.any(script))),
    (10, Author::client),
    (4, |author, script| {
        format!("full {}", author.running(script))
    }),
    (3, |author, script| {
        format!("room {}", author.running(script))
    }),
    (4, Author::renewal),
    (3, Author::setting),
    (5, Author::restore),
    (2, |author, script| {
        format!("elect {}", author.running(script))
    }),
    (2, |_, _| "stabilize".to_owned()),
    (3, Author::old_copy),
    (3, |author, script| {
        format!("put-back {}", author.any(script))
    }),
    (2, Author::recovery),
    (3, Author::laggard),
    (4, Author::forgery),
    (1, Author::outcome),
    (1, |author, script| {
        let (node, moved) = (author.running(script), author.any(script));
        format!("told {node} moved={moved} to=node-{moved}-elsewhere")
    }),
    (1, |author, _| {
        let passive = [
            "status 1",
            "log 1",
            "state 1",
            "members 1",
            "incarnations 1",
            "sessions 1",
            "messages 1",
            // Every node of a random scenario runs this version.
            "remember 1 2,3 program=0",
        ];
        author.one_of(&passive).to_owned()
    }),
];

/// Times around a heartbeat of 50 ms and an election timeout of 300 to 600 ms.
const TIMES_MS: [u64; 12] = [5, 20, 49, 60, 110, 200, 299, 310, 450, 700, 1_000, 1_600];

/// A scenario has fewer commands than this.
const COMMANDS_MAX: u64 = 60;

/// The greatest number of nodes in a group, including those that join later.
const NODES_MAX: u64 = 6;

impl Author {
    pub(super) fn new(seed: u64) -> Self {
        // Neighbouring seeds must not give similar scenarios.
        let mut chance = Pcg64Mcg::seed_from_u64(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let left = 10 + chance.next_u64() % (COMMANDS_MAX - 10);
        Self {
            chance,
            left,
            has_begun: false,
            words: 0,
            queued: VecDeque::new(),
        }
    }

    /// The next command. The last one checks that the group serves clients.
    pub(super) fn next(&mut self, harness: &Harness) -> Option<String> {
        if !self.has_begun {
            self.has_begun = true;
            let group = self.group();
            if self.below(4) > 0 {
                self.queued.push_back("run 700ms".to_owned()); // After this time there is a leader.
            }
            if group.contains("sessions") {
                let clients = ["client a 1", "client b 2", "run 60ms"];
                self.queued.extend(clients.map(str::to_owned));
            }
            return Some(group);
        }
        let left = self.left;
        self.left = left.saturating_sub(1);
        match left {
            0 => None,
            1 => Some("serves".to_owned()),
            _ => std::iter::repeat_with(|| self.draw(harness))
                .find(|command| makes_sense(harness, command)),
        }
    }

    /// The next command of a sequence, or any other.
    fn draw(&mut self, harness: &Harness) -> String {
        let script = &harness.script;
        if let Some(command) = self.stream(harness) {
            return command;
        }
        if script.has_faulty_peers() && self.below(3) == 0 {
            return self.forgery(script);
        }
        if self.queued.is_empty() && self.below(12) == 0 {
            self.queued = self.deposition(script);
        }
        if self.below(4) > 0
            && let Some(command) = self.queued.pop_front()
        {
            return command;
        }
        let all = COMMANDS.iter().map(|(weight, _)| weight).sum();
        let mut drawn = self.below(all);
        let found = COMMANDS.iter().find(|(weight, _)| {
            let is_it = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            is_it
        });
        let (_, draw) = found.expect("the weights add up");
        draw(self, script)
    }

    /// A sequence that cuts a leader off with entries that no other node has, while a different
    /// node loses its disk. Many bugs hide there, and single random commands seldom lead to it.
    /// Some of these commands may be skipped, and others come between them.
    fn deposition(&mut self, script: &Script) -> VecDeque<String> {
        let leader = self.leader(script);
        let lost = self.node(script, |member| member.id.get() != leader);
        let without = |gone: &[u64]| {
            let nodes = script.members.keys().map(|node| node.get());
            let nodes = nodes.filter(|node| !gone.contains(node));
            let nodes: Vec<String> = nodes.map(|node| node.to_string()).collect();
            nodes.join(",")
        };
        let (others, far) = (without(&[leader]), without(&[leader, lost]));

        let mut queued = Vec::new();
        if self.below(2) == 0 {
            queued.push("pause 700ms".to_owned()); // After this time no node is bound to the leader.
        }
        if !others.is_empty() {
            queued.push(format!("partition {leader}|{others}"));
        }
        queued.push(format!("propose {leader} {} {}", self.word(), self.word()));
        let stands_still = self.below(2) == 0;
        if stands_still {
            queued.push(format!("suspend {leader}"));
        }
        queued.push(format!("run {}ms", self.one_of(&[110, 310, 700, 1_000])));

        if self.below(2) == 0 {
            queued.push(self.fate_of(lost, script));
        }
        if self.below(2) == 0 && !far.is_empty() {
            queued.push(format!("partition {leader},{lost}|{far}"));
        }
        if stands_still {
            queued.push(format!("resume {leader}"));
        }
        queued.push(format!("run {}ms", self.one_of(&[5, 20, 60, 110])));
        if self.below(2) == 0 {
            queued.push(format!("read {leader}{}", self.one_of(&["", " lease"])));
        }

        queued.push("heal".to_owned());
        queued.push(format!("run {}ms", self.one_of(&[20, 60, 110, 310])));

        queued.retain(|_| self.below(10) > 0);
        queued.into()
    }

    /// The `nodes` command that creates a small group. Most often it has three nodes, and writes
    /// are durable at once.
    fn group(&mut self) -> String {
        let nodes = self.one_of(&[1, 2, 3, 3, 3, 3, 3, 4, 5, 5]);
        let mut group = format!("nodes 1..{nodes} seeds=fresh");
        let options: [(u64, &str); 19] = [
            (70, " disk=instant"),
            (25, " incarnations=unknown"),
            (15, " priority=1:50"),
            (15, " priority=1:200"),
            (40, " snapshot_entries=4 trailing_entries=0"),
            (10, " snapshot_entries=2 trailing_entries=2"),
            (10, " machine=slow"),
            (8, " machine=durable"),
            (12, " machine=sessions"),
            (5, " reader=slow"),
            (3, " reader=slowest"),
            (5, " snapshots=slow"),
            (30, " snapshots=in-parts"),
            (2, " snapshots=fail"),
            (10, " peers=faulty"),
            (10, " cached_bytes_max=1"),
            (15, " lease_reads=1"),
            (8, " append_bytes_max=1"),
            (8, " in_flight_messages_max=1"),
        ];

        for (percent, option) in options {
            let key = option.split('=').next().unwrap_or_default();
            // A group of one without recorded incarnations bootstraps only on an explicit request.
            let is_possible = nodes > 1 || key != " incarnations";
            if self.below(100) < percent && is_possible && !group.contains(key) {
                group.push_str(option);
            }
        }
        group
    }

    fn time(&mut self, _: &Script) -> String {
        let how = self.one_of(&[
            "run", "run", "run", "run", "run", "run", "advance", "advance", "pause",
        ]);
        format!("{how} {}ms", self.one_of(&TIMES_MS))
    }

    fn proposal(&mut self, script: &Script) -> String {
        if script.in_sessions && self.below(4) > 0 {
            return self.client(script);
        }
        let count = self.one_of(&[1, 1, 1, 2, 5]);
        let words: String = (0..count).map(|_| format!(" {}", self.word())).collect();
        match self.below(3) {
            0 => format!("propose {}{words} by=leader", self.running(script)),
            _ => format!("propose {}{words}", self.leader(script)),
        }
    }

    fn network(&mut self, script: &Script) -> String {
        match self.below(10) {
            0..=3 => "heal".to_owned(),
            4..=6 => self.partition(script),
            7..=8 => format!("cut {} {}", self.any(script), self.any(script)),
            _ if script.blocked.is_empty() => {
                self.one_of(&["block heartbeat", "block append"]).to_owned()
            }
            _ => "unblock".to_owned(),
        }
    }

    fn partition(&mut self, script: &Script) -> String {
        let leader = self.leader(script);
        let is_alone = self.below(3) == 0;
        let (mut here, mut there) = (Vec::new(), Vec::new());
        for node in script.members.keys() {
            let is_here = match is_alone {
                true => node.get() == leader,
                false => self.below(2) == 0,
            };
            match is_here {
                true => here.push(node.to_string()),
                false => there.push(node.to_string()),
            }
        }
        match here.is_empty() || there.is_empty() {
            true => "heal".to_owned(),
            false => format!("partition {}|{}", here.join(","), there.join(",")),
        }
    }

    /// Holds, drops, duplicates or delivers the messages of the same kind as a random one in
    /// flight.
    fn parcels(&mut self, script: &Script) -> String {
        if !script.held.is_empty() && self.below(3) == 0 {
            return "release".to_owned();
        }
        let act = self.one_of(&["hold", "hold", "drop", "duplicate", "deliver", "deliver"]);
        let at = self.below(script.pool.len() as u64);
        let Some(parcel) = script.pool.get(usize::try_from(at).unwrap_or_default()) else {
            return "release".to_owned();
        };
        let kind = parcel.kind();
        match self.below(4) {
            0 => format!("{act} {kind}"),
            1 => format!("{act} {kind} from={}", parcel.from()),
            2 => format!("{act} {kind} to={}", parcel.to()),
            _ => format!(
                "{act} {kind} from={} to={} count=1",
                parcel.from(),
                parcel.to()
            ),
        }
    }

    /// The options of `crash`, which say which unsynced writes survive.
    fn loss(&mut self) -> &'static str {
        self.one_of(&["", "", " keep=1", " keep=2", " torn", " keep=1 torn"])
    }

    fn lost_disk(&mut self, script: &Script) -> String {
        let node = self.any(script);
        self.fate_of(node, script)
    }

    /// A command that corrupts or wipes the disk of `node`.
    fn fate_of(&mut self, node: u64, script: &Script) -> String {
        let initial_voters = script.membership.as_ref();
        let id = NodeId::new(node);
        let is_initial_voter =
            initial_voters.is_some_and(|initial_voters| initial_voters.is_voter(id));
        match self.below(7) {
            0..=2 => format!("damage {node}"),
            3 => format!("damage {node} unreadable"),
            4 if is_initial_voter => format!("wipe {node}"),
            // Node 9 never starts, so these voters cannot bootstrap a group.
            5 => format!("wipe {node} voters={node},9"),
            _ => format!("wipe {node} joins"),
        }
    }

    fn change(&mut self, script: &Script) -> String {
        let other = 1 + self.below(NODES_MAX);
        if !script.members.contains_key(&NodeId::new(other)) {
            let epoch = script.latest_epoch();
            return match epoch.get() {
                0 => format!("load {other} terms=none"),
                epoch => format!("load {other} terms=none epoch={epoch}"),
            };
        }
        let leader = self.leader(script);
        let what = self.one_of(&["voter", "voter", "learner", "promote", "demote", "remove"]);
        match self.below(9) {
            8 => format!("change {leader} readdress={other}"),
            0 => format!("change {leader} abort"),
            1 => format!(
                "change {leader} priority={other}:{}",
                self.one_of(&[0, 50, 200])
            ),
            2 => format!("change {leader} {what}={other} remove={}", self.any(script)),
            _ => format!("change {leader} {what}={other}"),
        }
    }

    /// Takes a vote away and gives it back, in one change.
    fn renewal(&mut self, script: &Script) -> String {
        let (take, give) = self.one_of(&[("remove", "voter"), ("demote", "promote")]);
        let (leader, node) = (self.leader(script), self.any(script));
        format!("change {leader} {take}={node} {give}={node}")
    }

    fn read(&mut self, script: &Script) -> String {
        let how = self.one_of(&[
            "",
            "",
            " lease",
            " lag=100",
            " lag=500",
            " timed=100",
            " at=5",
        ]);
        format!("read {}{how}", self.leader(script))
    }

    fn setting(&mut self, script: &Script) -> String {
        let setting = self.one_of(&[
            "heartbeat_interval=20",
            "heartbeat_interval=50",
            "snapshot_entries=1",
            "snapshot_interval=400",
            "trailing_entries=0",
            "cached_bytes_max=1",
            "in_flight_messages_max=1",
            "reads_max=1",
            "snapshots_retained=2",
        ]);
        format!("configure {} {setting}", self.running(script))
    }

    /// Takes a backup, and restores it. Parts may be missing, and other commands come between them.
    fn restore(&mut self, script: &Script) -> String {
        let leader = self.leader(script);
        let last = self.one_of(&["end", "jump", "end late", "abort"]);
        let parts = ["begin", "piece", "piece bytes=100000", last];
        self.queued.push_back(format!("backup {leader}"));
        self.queued
            .extend(parts.map(|part| format!("restore {leader} {part}")));
        format!("snapshot {leader}")
    }

    /// Copies a disk, and puts the copy back after the group has moved on.
    fn old_copy(&mut self, script: &Script) -> String {
        let (node, leader) = (self.any(script), self.leader(script));
        let between = match self.below(4) {
            0 => self.fate_of(node, script),
            1 => "heal".to_owned(),
            _ => format!("propose {leader} {}", self.word()),
        };
        let time = format!("run {}ms", self.one_of(&[60, 310, 1_000]));
        self.queued.extend([
            between,
            time,
            format!("put-back {node}"),
            format!("forget {node}"),
        ]);
        format!("copy {node}")
    }

    /// Stops some nodes, and recovers the group on one of them. The others continue in the old epoch.
    fn recovery(&mut self, script: &Script) -> String {
        let first = self.any(script);
        let nodes = script.members.keys().map(|node| node.get());
        let others: Vec<u64> = nodes
            .filter(|node| *node != first && self.below(3) == 0)
            .collect();
        let voters: String = others.iter().map(|node| format!(",{node}")).collect();
        let mut plan = format!("plan {first} voters={first}{voters}");
        if !others.is_empty() && self.below(2) == 0 {
            plan += &format!(" new-disks={}", &voters[1..]);
        }
        // Two recoveries must not share an epoch. The library adds a random step for that, and a
        // scenario one that depends on the command's position.
        plan += &format!(" step={}", 1_000 * (COMMANDS_MAX - self.left));
        self.queued.extend([plan, format!("force {first}")]);
        for node in others {
            let steps = ["crash", "follow", "restart"];
            self.queued
                .extend(steps.map(|step| format!("{step} {node}")));
        }
        self.queued.push_back(format!("restart {first}"));
        format!("crash {first}")
    }

    /// A node is down while its leader purges the log, and then needs a snapshot.
    fn laggard(&mut self, script: &Script) -> String {
        let leader = self.leader(script);
        let node = self.node(script, |member| member.id.get() != leader);
        let proposal = format!("propose {leader} {} {}", self.word(), self.word());
        self.queued.extend([
            format!("configure {leader} trailing_entries=0 catch_up_bytes=0"),
            proposal,
            "run 700ms".to_owned(),
            format!("snapshot {leader}"),
            format!("restart {node}"),
            "run 200ms".to_owned(),
        ]);
        format!("crash {node}")
    }

    /// Often returns a `stream` command if a snapshot is in flight, because few are, and not for
    /// long.
    fn stream(&mut self, harness: &Harness) -> Option<String> {
        let pool = harness.script.pool.iter();
        let waiting = pool.filter(|parcel| matches!(parcel, Parcel::Snapshot(..)));
        let waiting = waiting.map(|parcel| (parcel.from(), parcel.to()));
        let ends: Vec<_> = waiting.chain(harness.streams.open()).collect();
        if ends.is_empty() || self.below(3) > 0 {
            return None;
        }
        let (from, to) = self.one_of(&ends);
        let how = self.one_of(&["", "", " parts=1", " parts=1 open", " parts=2 open"]);
        Some(format!("stream {from} {to}{how}"))
    }

    fn outcome(&mut self, script: &Script) -> String {
        let (node, to) = (self.leader(script), self.any(script));
        let (term, _) = self.near(script, node);
        let last = match self.below(2) {
            0 => format!(" last={}", self.entry_near(script, node)),
            _ => String::new(),
        };
        format!("outcome {node} to={to} term={term}{last}")
    }

    /// An invented message. Its numbers are close to the receiver's, or it would be dropped at once.
    fn forgery(&mut self, script: &Script) -> String {
        let (from, to) = (self.any(script), self.running(script));
        let ((term, index), entry) = (self.near(script, to), self.entry_near(script, to));
        let (round, yes) = (self.below(20), self.one_of(&["yes", "no"]));
        let body = match self.below(17) {
            0 => format!("pre-vote last={entry} transfer={yes}"),
            1 => format!("pre-vote-reply granted={yes}"),
            2 => format!("pre-vote-reply removed-by={entry}"),
            3 => format!("vote last={entry} transfer={yes}"),
            4 => format!("vote-reply granted={yes}"),
            5 => format!("append prev={entry} commit={index}"),
            6 => format!("append prev={entry} terms={term},{term} commit={index}"),
            7 => format!("append-accepted matched={index}"),
            8 => format!("append-rejected prev={index} hint={entry}"),
            9 => format!("heartbeat round={round} commit={index}"),
            10 => format!("heartbeat round={round} names={entry}"),
            11 => format!("heartbeat-reply round={round} verified={index}"),
            12 => format!("heartbeat-reply round={round} supersedes={from} incarnation=99"),
            13 => format!("read-index read={round}"),
            14 => format!("read-index-reply index={index}"),
            15 => "snapshot".to_owned(),
            _ => self
                .one_of(&["timeout-now", "prepare-to-lead", "ready-to-lead"])
                .to_owned(),
        };
        format!("inject {body} from={from} to={to} term={term}")
    }

    /// A term and an index close to those on the disk of `node`.
    fn near(&mut self, script: &Script, node: u64) -> (u64, u64) {
        let image = script.cluster.group.nodes[&NodeId::new(node)]
            .disk
            .durable();
        let (term, last) = (
            image.hard_state.term.get(),
            image.bounds().last.id.index.get(),
        );
        let term = (term + 1).saturating_sub(self.one_of(&[0, 1, 1, 1, 2, 3]));
        (term, (last + 2).saturating_sub(self.below(6)))
    }

    fn entry_near(&mut self, script: &Script, node: u64) -> String {
        let (term, index) = self.near(script, node);
        format!("{index}.{term}")
    }

    fn client(&mut self, script: &Script) -> String {
        let name = self.one_of(&["a", "b"]);
        let node = self.leader(script);
        match self.below(12) {
            10 => format!("keep {name} within=2000"),
            11 => format!("close {name} within=2000"),
            0..=2 => format!("client {name} {node}"),
            3..=4 => format!("turn {name} {node}"),
            5..=6 => format!("ask {name} {} within=2000", self.word()),
            _ => {
                // The answer is lost, and the client repeats its request.
                self.queued.push_front(format!("miss {name}"));
                format!("ask {name} {} {} within=2000", self.word(), self.word())
            }
        }
    }

    fn target(&mut self, script: &Script) -> String {
        match self.below(2) {
            0 => String::new(),
            _ => format!(" to={}", self.any(script)),
        }
    }

    fn count(&mut self) -> &'static str {
        self.one_of(&["", " count=1"])
    }

    fn word(&mut self) -> String {
        self.words += 1;
        format!("c{}", self.words)
    }

    fn any(&mut self, script: &Script) -> u64 {
        self.node(script, |_| true)
    }

    fn running(&mut self, script: &Script) -> u64 {
        self.node(script, |member| member.raft().is_some())
    }

    fn down(&mut self, script: &Script) -> u64 {
        self.node(script, |member| member.raft().is_none())
    }

    /// Most often a node that leads, or believes that it leads.
    fn leader(&mut self, script: &Script) -> u64 {
        if self.below(5) == 0 {
            return self.running(script);
        }
        self.node(script, |member| {
            let raft = member.raft();
            raft.is_some_and(|raft| raft.leadership().role == RoleName::Leader)
        })
    }

    /// One of the nodes for which `is_wanted` holds, or any node if there is none.
    fn node(&mut self, script: &Script, is_wanted: impl Fn(&SimNode) -> bool) -> u64 {
        let members = script.nodes();
        let wanted = members.clone().filter(|member| is_wanted(member));
        let mut nodes: Vec<u64> = wanted.map(|member| member.id.get()).collect();
        if nodes.is_empty() {
            nodes = members.map(|member| member.id.get()).collect();
        }
        self.one_of(&nodes)
    }

    /// One of these nodes, or a node that does not exist.
    fn among(&mut self, nodes: &BTreeSet<NodeId>) -> u64 {
        let nodes: Vec<u64> = nodes.iter().map(|node| node.get()).collect();
        match nodes.is_empty() {
            true => 0,
            false => self.one_of(&nodes),
        }
    }

    fn one_of<T: Copy>(&mut self, from: &[T]) -> T {
        let at = self.below(from.len() as u64);
        from[usize::try_from(at).expect("it is a place in memory")]
    }

    fn below(&mut self, end: u64) -> u64 {
        self.chance.next_u64() % end.max(1)
    }
}
