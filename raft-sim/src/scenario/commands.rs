//! The command language of the scenario tests, and the [`Harness`] that executes it.
//!
//! Nodes are numbers, and a list of them is `1,3` or `1..3`. `quiet` at the end of a command hides its
//! output, except for the output of clients.
//!
//! | command | effect |
//! |---|---|
//! | `nodes 1..3 [learners=3] [incarnations=unknown] [priority=1:50,2:0] [disk=instant] [machine=slow\|durable\|sessions] [reader=slow\|slowest] [snapshots=fail\|slow\|in-parts] [peers=faulty] [seeds=fresh] [FIELD=NUMBER]` | creates a new group and starts it, by default with all incarnations recorded and one retained snapshot; with `peers=faulty` messages and disks may lie, so only the checks of single nodes run; with `seeds=fresh` a node draws new random numbers after each start; fields are those of the configuration |
//! | `load 1 terms=1,1,4 [term=5] [vote=2] [epoch=1]` | restarts node 1 on a log with entries of these terms, or on an empty disk (`terms=none`) |
//! | `campaign 1`, `elect 1` | requests an election at node 1; `elect` also lets it win |
//! | `propose 1 a b [by=leader] [term=2] [bytes=1000] [version=1]` | proposes commands at node 1, which forwards them to its leader; only in term 2; with this many bytes; of this version |
//! | `change 1 voter=4 learner=5 promote=4 demote=2 remove=3 [since=1.1]`, `change 1 abort` | requests a change of the membership at node 1 |
//! | `change 1 readdress=2`, `change 1 priority=2:50` | node 2 gets a new address or a new priority |
//! | `transfer 1 [to=2]` | requests a transfer of the leadership at node 1, to the most suitable node if there is no target |
//! | `read 1 [lease] [at=5] [lag=100] [timed=100]` | requests a linearizable read at node 1, by lease if there is one; or one that reflects at least entry 5, or everything that was committed 100 ms ago; or one that returns a group time of the last 100 ms |
//! | `deliver [KIND] [from=1] [to=2,3] [count=1]` | delivers the messages that are on their way now, in the order in which they were sent |
//! | `drop`, `duplicate`, `hold` | drops, duplicates or holds the selected messages; `release` delivers the held ones |
//! | `delay 1,2 3` | holds all messages from nodes 1 and 2 to node 3 until `release` |
//! | `block KIND`, `unblock` | loses every message of this kind until `unblock` |
//! | `persist 1,2 [count=1]` | makes the oldest writes durable, without a count all |
//! | `stall 1`, `unstall 1` | the disk of node 1 completes no write until `unstall`, except by `persist` |
//! | `apply 1` | lets a slow state machine do its waiting jobs |
//! | `fetch 1` | completes the oldest read of the log of node 1, if its reader is `slow`; with `slowest`, reads for the state machine wait for this command, too. Also completes a `slow` snapshot |
//! | `stabilize` | delivers and persists until nothing happens any more |
//! | `advance 300ms` | time passes, nothing arrives |
//! | `pause 300ms` | time passes, and no process notices it before the end |
//! | `full 1`, `room 1` | the disk of node 1 is nearly full; it has room again |
//! | `suspend 1`, `resume 1` | the process of node 1 is suspended until `resume`, and receives neither time nor messages |
//! | `run 300ms` | time passes, everything arrives at once; heartbeats and losses are not shown |
//! | `crash 1 [keep=1] [torn]` | node 1 loses power; `keep` unsynced writes had become durable, and with `torn` also term and vote of the next one |
//! | `wipe 1 [joins] [voters=1,4]` | node 1 lost its disk, and starts with the initial membership, without any, or with a different one |
//! | `damage 1 [unreadable]` | node 1 has found its disk corrupt, and starts with rebuilt stores; with `unreadable` they do not know their former owner |
//! | `copy 1`, `put-back 1` | keeps a copy of the disk of node 1; starts the node on that copy, as the incarnation that it was then |
//! | `forget 2` | the checks accept the loss of the committed entries that the disk of node 2 lacks |
//! | `remember 1 2,3 program=1` | node 1's service remembers that nodes 2 and 3 have announced this command version |
//! | `restart 1 [program=1]` | starts node 1 on its disk, with a program that knows commands through this version |
//! | `partition 1\|2,3`, `heal` | cuts the network, joins it |
//! | `cut 1,2 3` | loses all messages from nodes 1 and 2 to node 3 until `heal` |
//! | `unreachable 1 2` | tells node 1 that its messages to node 2 may be lost |
//! | `snapshot 1` | takes a snapshot of node 1, at once or after the one in progress |
//! | `spoil 1` | from now on the newest snapshot of node 1 cannot be read |
//! | `outcome 1 to=3 term=2 [last=7.2]` | tells node 1 that a snapshot of that term arrived, or did not |
//! | `client a 1 [lifetime=5000] [window=4] [sessions=10] [response=64]` | client `a` opens a session at node 1; the session expires after this many ms |
//! | `ask a x y [within=500]`, `keep a`, `close a` | client `a` sends the commands `x` and `y` together, and waits for this many ms; keeps its session open; closes it |
//! | `turn a 2`, `miss a` | client `a` sends its requests to node 2 from now on; the answers to client `a` are lost |
//! | `backup 1` | keeps the newest snapshot of node 1 as the backup |
//! | `restore 1 begin`, `restore 1 piece [bytes=4] [altered]`, `restore 1 end`, `restore 1 jump`, `restore 1 abort`, `restore 1 end late` | proposes the next part of the backup at node 1, in the term in which the restoration began or, late, in any |
//! | `plan 1 voters=1,4 [learners=5] [new-disks=4] [step=1000]`, `force 1`, `follow 2` | plans a recovery on the stores of node 1, which is down, with an epoch that is `step` greater than necessary; carries it out; lets node 2 follow it |
//! | `configure 1,2 FIELD=NUMBER` | changes settings of nodes 1 and 2 while they run, and those of every later start |
//! | `told 1 moved=2 to=ADDRESS` | tells node 1 that node 2 has a new address |
//! | `told 1 delegated=2,3` | tells node 1, as its host would, that the links vouch for nodes 2 and 3 |
//! | `stream 1 2 [parts=3] [open]` | the snapshot from 1 to 2 is sent in parts; after this many parts the connection breaks, or with `open` waits for the next `stream` |
//! | `inject vote from=3 to=1 term=1 last=4.1` | delivers an invented message; a `snapshot` is the newest one of its sender |
//! | `serves [within=30000]` | ends all faults and starts every node. Then each member must apply a new command within this many ms, or the scenario fails, unless the group has lost too many disks |
//! | `status [1,2]`, `log 1`, `state 1`, `members 1`, `incarnations 1`, `sessions 1`, `messages` | shows the status, the log, the state, and so on |

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::consensus::{Conditions, Event};
use raft_core::entry::Proposal;
use raft_core::id::{LogIndex, NodeId, RecoveryEpoch, Term};
use raft_core::internal::sim::Contact;
use raft_core::membership::Membership;
use raft_core::message::ReadId;
use raft_core::node::TransferTarget;
use raft_core::{FormerIncarnations, HardState};

use super::calm;
use super::clients::Clients;
use super::command::{Command, list, priorities, to_usize};
use super::incarnations;
use super::inject;
use super::machine::SharedList;
use super::member::written;
use super::print::{self, Parcel};
use super::restoring::Backups;
use super::script::Script;
use super::streams::Streams;
use super::survivors::Survivors;
use crate::node::SimNode;
use crate::world::Rigor;

/// Executes the commands of one scenario.
#[derive(Default)]
pub(crate) struct Harness {
    pub(crate) script: Script,
    reads: u64,
    pub(crate) clients: Clients,
    pub(crate) backups: Backups,
    pub(crate) survivors: Survivors,
    pub(crate) streams: Streams,
}

type Run = fn(&mut Harness, &Command<'_>);

/// Every command. A test fails if random scenarios never draw one of them.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[(&str, Run)] = &[
    // Requests.
    ("campaign", |harness, command| harness.step(command, &Event::CampaignRequested)),
    ("elect", |harness, command| harness.each(command, elect)),
    ("propose", Harness::propose),
    ("read", Harness::each_read),
    ("change", Harness::change),
    ("transfer", Harness::transfer),
    ("configure", Harness::configure),
    ("told", Harness::told),
    // Time.
    ("stabilize", |harness, _| harness.script.stabilize()),
    ("advance", |harness, command| harness.script.advance(command.duration(), false)),
    ("pause", |harness, command| harness.script.pause(command.duration())),
    ("run", Harness::run),
    // The network.
    ("deliver", Harness::deliver),
    ("drop", Harness::drop_parcels),
    ("duplicate", |harness, command| harness.script.pool.extend(harness.chosen(command))),
    ("hold", |harness, command| { let chosen = harness.choose(command); harness.script.held.extend(chosen); }),
    ("delay", |harness, command| harness.script.delayed.extend(command.links())),
    ("release", |harness, _| harness.script.release()),
    ("block", |harness, command| harness.script.blocked.extend([command.word(0).to_owned()])),
    ("unblock", |harness, _| harness.script.blocked.clear()),
    ("partition", |harness, command| harness.script.groups = command.words.join("").split('|').map(list).collect()),
    ("cut", |harness, command| harness.script.cuts.extend(command.links())),
    ("heal", |harness, _| harness.script.heal()),
    ("unreachable", |harness, command| for (node, lost) in command.links() { harness.script.step(node, Event::Unreachable(lost)); }),
    ("inject", |harness, command| inject::deliver(&mut harness.script, command)),
    // Processes.
    ("nodes", Harness::nodes),
    ("load", Harness::load),
    ("crash", Harness::crash),
    ("restart", |harness, command| harness.each(command, |script, node| restart(script, node, command.number("program")))),
    ("remember", |harness, command| harness.each(command, |script, node| remember(script, node, command))),
    ("suspend", |harness, command| harness.script.suspended.extend(command.nodes(0))),
    ("resume", |harness, command| harness.script.suspended.retain(|node| !command.nodes(0).contains(node))),
    ("apply", |harness, command| harness.each(command, Script::let_apply)),
    // Disks.
    ("persist", Harness::persist),
    ("fetch", |harness, command| harness.each(command, fetch)),
    ("stall", |harness, command| harness.script.stalled.extend(command.nodes(0))),
    ("unstall", |harness, command| harness.script.stalled.retain(|node| !command.nodes(0).contains(node))),
    ("full", |harness, command| harness.step(command, &Event::DiskSpaceChanged { is_full: true })),
    ("room", |harness, command| harness.step(command, &Event::DiskSpaceChanged { is_full: false })),
    ("wipe", |harness, command| incarnations::wipe(&mut harness.script, command)),
    ("damage", |harness, command| incarnations::damage(&mut harness.script, command)),
    ("copy", |harness, command| incarnations::copy(&mut harness.script, command)),
    ("put-back", |harness, command| incarnations::put_back(&mut harness.script, command)),
    // Snapshots, backups and recoveries.
    ("snapshot", |harness, command| harness.each(command, Script::take_snapshot)),
    ("spoil", |harness, command| harness.each(command, spoil)),
    ("stream", |harness, command| harness.streams.go_on(&mut harness.script, command)),
    ("outcome", Harness::outcome),
    ("backup", |harness, command| harness.backups.keep(&mut harness.script, command.node())),
    ("restore", |harness, command| harness.backups.restore(&mut harness.script, command)),
    ("plan", |harness, command| harness.survivors.plan(&mut harness.script, command)),
    ("force", |harness, command| harness.survivors.force(&mut harness.script, command)),
    ("follow", |harness, command| harness.survivors.follow(&mut harness.script, command)),
    // Clients with sessions.
    ("client", |harness, command| harness.clients.open(command)),
    ("ask", |harness, command| harness.clients.ask(command)),
    ("keep", |harness, command| harness.clients.keep(command)),
    ("close", |harness, command| harness.clients.close(command)),
    ("turn", |harness, command| harness.clients.turn(command)),
    ("miss", |harness, command| harness.clients.miss(command)),
    // Checks and output.
    ("serves", |harness, command| { harness.streams.break_all(&mut harness.script); calm::serves(&mut harness.script, command); }),
    ("forget", |harness, command| harness.script.forget(command.node())),
    ("status", |harness, command| harness.each(command, Script::show_status)),
    ("log", |harness, command| harness.show(command, |node, _| Some(print::contents(&written(&node.disk).entries)))),
    ("state", |harness, command| harness.show(command, |_, list| Some(list.commands().join(" ")))),
    ("members", |harness, command| harness.show(command, |node, _| Some(print::members(&node.raft()?.status())))),
    ("incarnations", |harness, command| harness.show(command, |node, _| Some(print::recorded(&node.raft()?.status())))),
    ("sessions", |harness, command| harness.show(command, |_, list| Some(format!("{} open", list.sessions())))),
    ("messages", |harness, _| harness.script.seen.extend(harness.script.pool.iter().map(Parcel::line))),
];

impl Harness {
    /// Carries out some commands, and returns their output.
    pub(crate) fn play(&mut self, commands: &[String]) -> Vec<String> {
        let mut seen = Vec::new();
        for line in commands {
            let (line, quiet) = match line.strip_suffix(" quiet") {
                Some(line) => (line, true),
                None => (line.as_str(), false),
            };
            self.command(&Command::new(line));
            let shown = std::mem::take(&mut self.script.seen);
            if !quiet {
                seen.extend(shown);
            }
            self.clients.go_on(&mut self.script);
            seen.append(&mut self.script.seen);
        }
        seen
    }

    fn command(&mut self, command: &Command<'_>) {
        let found = COMMANDS.iter().find(|(name, _)| *name == command.name);
        let (_, run) = found.unwrap_or_else(|| panic!("there is no command `{}`", command.name));
        run(self, command);
    }

    fn drop_parcels(&mut self, command: &Command<'_>) {
        for parcel in &self.choose(command) {
            self.script.lose(parcel);
        }
        self.script.drain();
    }

    fn run(&mut self, command: &Command<'_>) {
        self.script.hide_routine = true;
        self.script.advance(command.duration(), true);
        self.script.hide_routine = false;
    }

    fn configure(&mut self, command: &Command<'_>) {
        let script = &mut self.script;
        for (field, value) in &command.pairs {
            configure(&mut script.config, field, value);
        }
        script.config.validate().unwrap();
        self.each(command, |script, node| {
            let config = script.config.clone();
            if let Some(raft) = script.cluster.group.nodes[&node].raft() {
                let watched = script.cluster.group.watched.entry(node).or_default();
                watched.settings_change(node, raft, script.cluster.now);
            }
            script.node(node).config = config.clone();
            script.act(node, |cluster| {
                cluster.turn(node, |replica| replica.configure(config))
            });
        });
    }

    fn told(&mut self, command: &Command<'_>) {
        if let Some(peers) = command.value("delegated") {
            return self.each(command, |script, node| delegate(script, node, &list(peers)));
        }
        let node = NodeId::new(command.number("moved").expect("who has moved"));
        let address = command.value("to").expect("where it is").to_owned();
        self.step(command, &Event::MemberMoved { node, address });
    }

    fn step(&mut self, command: &Command<'_>, event: &Event) {
        self.each(command, |script, node| script.step(node, event.clone()));
    }

    /// Shows one line about each node.
    fn show(&mut self, command: &Command<'_>, line: fn(&SimNode, &SharedList) -> Option<String>) {
        self.each(command, |script, node| {
            let line = line(
                &script.cluster.group.nodes[&node],
                &script.members[&node].list,
            );
            let line = line.unwrap_or("down".to_owned());
            script.see(format!("{node}: {line}"));
        });
    }

    fn outcome(&mut self, command: &Command<'_>) {
        let to = NodeId::new(command.number("to").unwrap_or_default());
        let term = Term::new(command.number("term").unwrap_or_default());
        let last = command.log_id("last");
        let event = match command.value("last") {
            Some(_) => Event::SnapshotSent { to, term, last },
            None => Event::SnapshotNotSent { to, term, last },
        };
        self.script.step(command.node(), event);
    }

    fn nodes(&mut self, command: &Command<'_>) {
        let nodes = command.nodes(0);
        self.script = Script::new();
        self.streams = Streams::default();
        self.clients = Clients::default();
        let script = &mut self.script;
        script.config.snapshots_retained = 1;

        let (mut wanted, mut learners) = (Vec::new(), BTreeSet::new());
        let mut is_bootstrapped = true;
        for (key, value) in &command.pairs {
            match (*key, *value) {
                ("disk", "instant") => script.instant_disk = true,
                ("machine", "slow") => script.slow_machine = true,
                ("reader", "slow") => script.slow_reader = true,
                ("reader", "slowest") => script.slowest_reader = true,
                ("calls", "shown") => script.shows_calls = true,
                ("snapshots", "fail") => script.no_snapshots = true,
                ("snapshots", "slow") => script.slow_snapshots = true,
                ("machine", "sessions") => script.in_sessions = true,
                ("snapshots", "in-parts") => script.in_parts = true,
                ("machine", "durable") => script.durable_machine = true,
                ("priority", list) => wanted = priorities(list),
                ("learners", nodes) => learners = list(nodes),
                ("seeds", "fresh") => script.starts = Some(0),
                ("peers", "faulty") => script.cluster.group.rigor = Rigor::Node,
                ("incarnations", "unknown") => is_bootstrapped = false,
                (field, value) => configure(&mut script.config, field, value),
            }
        }
        script.config.validate().unwrap();

        let members = nodes.iter().map(|node| (*node, format!("node-{node}")));
        let (learners, voters): (Vec<_>, Vec<_>) =
            members.partition(|(node, _)| learners.contains(node));
        let mut membership = Membership::new(voters, learners).unwrap();
        for (node, priority) in wanted {
            membership = membership.with_priority(node, priority).unwrap();
        }
        if is_bootstrapped {
            membership = membership.with_incarnations(nodes.iter().map(|id| (*id, id.get())));
        }

        for node in nodes {
            let mut member = SimNode::with_log(node, &[1], &membership);
            member.disk.durable_mut().former =
                (!is_bootstrapped).then(FormerIncarnations::of_empty_stores);
            script.put(member);
            script.check_loaded(node);
        }
        script.membership = Some(membership);
    }

    fn load(&mut self, command: &Command<'_>) {
        let node = command.node();
        let terms = command.value("terms").unwrap_or("1");
        let terms: Vec<u64> = match terms {
            "none" => Vec::new(),
            terms => terms.split(',').map(|term| term.parse().unwrap()).collect(),
        };
        let script = &mut self.script;
        let membership = script.membership.as_ref().expect("nodes come first");
        let mut member = SimNode::with_log(node, &terms, membership);
        let last = terms.last().copied().unwrap_or_default();
        member.disk.durable_mut().hard_state = HardState {
            term: Term::new(command.number("term").unwrap_or(last)),
            vote: command.number("vote").map(NodeId::new),
        };
        member.epoch = RecoveryEpoch::new(command.number("epoch").unwrap_or_default());
        script.put(member);
        script.check_loaded(node);
        script.show_status(node);
    }

    fn propose(&mut self, command: &Command<'_>) {
        let version = u16::try_from(command.number("version").unwrap_or_default()).unwrap();
        let bytes_min = to_usize(command.number("bytes").unwrap_or_default());
        let commands = command.words.iter().skip(1);
        let proposal = commands.map(|word| {
            let mut bytes = word.as_bytes().to_vec();
            bytes.resize(bytes.len().max(bytes_min), 0);
            Proposal::command(bytes).needing(version)
        });
        let forward = command.value("by") == Some("leader");
        let expected_term = command.number("term").map(Term::new);
        let conditions = Conditions {
            expected_term,
            forward,
            in_order: false,
        };
        let event = Event::Proposed(conditions, proposal.collect());
        self.script.step(command.node(), event);
    }

    fn change(&mut self, command: &Command<'_>) {
        let mut change = if command.words.contains(&"abort") {
            MembershipChange::abort()
        } else {
            MembershipChange::new()
        };

        for (key, value) in &command.pairs {
            if *key == "since" {
                change = change.if_unchanged_since(command.log_id(key));
                continue;
            }
            if *key == "priority" {
                for (node, priority) in priorities(value) {
                    change = change.set_priority(node, priority);
                }
                continue;
            }

            for node in list(value) {
                let address = format!("node-{node}");
                change = match *key {
                    "voter" => change.add_voter(node, address),
                    "learner" => change.add_learner(node, address),
                    "promote" => change.promote(node),
                    "demote" => change.demote(node),
                    "remove" => change.remove(node),
                    "readdress" => change.set_address(node, format!("{address}-moved")),
                    other => panic!("what is a change of {other}?"),
                };
            }
        }

        self.step(command, &Event::ChangeRequested(change));
    }

    fn transfer(&mut self, command: &Command<'_>) {
        let target = command.number("to").map(NodeId::new);
        let to = target.map_or(TransferTarget::Best, TransferTarget::Node);
        self.step(command, &Event::TransferRequested(to));
    }

    fn each_read(&mut self, command: &Command<'_>) {
        for node in command.nodes(0) {
            self.reads += 1;
            let read = ReadId(self.reads);
            self.script.see(format!("{node}: read {}", read.0));
            let millis = |key| command.number(key).map(Duration::from_millis);
            let event = match (command.number("at"), millis("lag"), millis("timed")) {
                (Some(index), ..) => Event::AppliedAwaited(vec![read], LogIndex::new(index)),
                (_, Some(lag), _) => Event::BoundedReadsRequested(vec![read], lag),
                (.., Some(age)) => Event::TimedReadsRequested(vec![read], age),
                _ if command.words.contains(&"lease") => Event::LeaseReadsRequested(vec![read]),
                _ => Event::ReadsRequested(vec![read]),
            };
            self.script.step(node, event);
        }
    }

    fn deliver(&mut self, command: &Command<'_>) {
        let chosen = self.choose(command);
        if chosen.is_empty() {
            self.script.see("nothing is on its way");
        }
        for parcel in chosen {
            self.script.deliver(parcel);
        }
    }

    fn persist(&mut self, command: &Command<'_>) {
        let count = command.number("count").map_or(usize::MAX, to_usize);
        for node in command.nodes(0) {
            if !self.script.persist(node, count) {
                self.script
                    .see(format!("{node}: nothing waits for the disk"));
            }
        }
    }

    fn crash(&mut self, command: &Command<'_>) {
        let node = command.node();
        let kept = command.number("keep").map_or(0, to_usize);
        let torn = command.words.contains(&"torn");
        self.script.stop(node);
        let member = self.script.node(node);
        member.disk.sync(kept);
        let mut lost = member.disk.lose_unsynced();
        if torn && let Some(hard_state) = lost.first_mut().and_then(|write| write.hard_state.take())
        {
            member.disk.durable_mut().hard_state = hard_state;
        }
        let lost: Vec<String> = lost.iter().map(print::write).collect();
        self.script.see(match lost.is_empty() {
            true => format!("{node}: crashes"),
            false => format!("{node}: crashes and loses {}", lost.join("; ")),
        });
    }

    /// Does something at each node of the list, or at every node if there is no list.
    fn each(&mut self, command: &Command<'_>, act: impl Fn(&mut Script, NodeId)) {
        let nodes = match command.words.is_empty() {
            true => self.script.members.keys().copied().collect(),
            false => command.nodes(0),
        };
        for node in nodes {
            act(&mut self.script, node);
        }
    }

    /// Copies of the messages that `command` selects.
    fn chosen(&self, command: &Command<'_>) -> Vec<Parcel> {
        let limit = command.number("count").map_or(usize::MAX, to_usize);
        let pool = self.script.pool.iter();
        let chosen = pool.filter(|parcel| command.chooses(parcel)).take(limit);
        chosen.cloned().collect()
    }

    /// Removes the messages that `command` selects from the pool.
    fn choose(&mut self, command: &Command<'_>) -> Vec<Parcel> {
        let limit = command.number("count").map_or(usize::MAX, to_usize);
        let pool = &mut self.script.pool;
        let chosen = pool.extract_if(.., |parcel| command.chooses(parcel));
        chosen.take(limit).collect()
    }
}

fn fetch(script: &mut Script, node: NodeId) {
    let report = script.member(node).fetched.pop_front();
    let report = report.expect("something was read");
    script.act(node, report);
}

fn spoil(script: &mut Script, node: NodeId) {
    let disk = &mut script.node(node).disk;
    disk.outside.spoilt = Some(disk.newest_stored().expect("there is a snapshot"));
}

fn elect(script: &mut Script, node: NodeId) {
    let seen = std::mem::take(&mut script.seen);
    script.step(node, Event::CampaignRequested);
    script.stabilize();
    script.seen = seen;
    script.show_status(node);
}

fn restart(script: &mut Script, node: NodeId, program: Option<u64>) {
    let member = script.member(node);
    let program = program.map(|version| u16::try_from(version).unwrap());
    member.list.program = program.unwrap_or(member.list.program);
    assert!(
        script.cluster.raft(node).is_none(),
        "node {node} is running"
    );
    script.start(node);
    script.step(node, Event::TimePassed);
    script.show_status(node);
}

fn remember(script: &mut Script, node: NodeId, command: &Command<'_>) {
    let version = u16::try_from(command.number("program").unwrap()).unwrap();
    let versions = command
        .nodes(1)
        .into_iter()
        .map(|peer| (peer, version))
        .collect();

    script.act(node, |cluster| {
        cluster.turn(node, |replica| {
            replica.set_last_versions(Arc::new(versions));
        })
    });
}

fn delegate(script: &mut Script, node: NodeId, peers: &BTreeSet<NodeId>) {
    for peer in peers {
        script.act(node, |cluster| {
            cluster.turn(node, |replica| {
                replica.set_contact(*peer, Contact::Delegated);
            })
        });
    }
}

fn configure(config: &mut Config, field: &str, value: &str) {
    let number: u64 = value
        .parse()
        .unwrap_or_else(|_| panic!("`{value}` is no number"));
    match field {
        "heartbeat_interval" => config.heartbeat_interval = Duration::from_millis(number),
        "election_timeout" => config.election_timeout = Duration::from_millis(number),
        "disk_stall_timeout" => config.disk_stall_timeout = Duration::from_millis(number),
        "snapshot_entries" => config.snapshot_entries = number,
        "lease_reads" => config.lease_reads = number != 0,
        "rejoin_with_empty_stores" => config.rejoin_with_empty_stores = number != 0,
        "snapshot_bytes" => config.snapshot_bytes = number,
        "snapshot_interval" => config.snapshot_interval = Some(Duration::from_millis(number)),
        "snapshots_retained" => config.snapshots_retained = to_usize(number),
        "trailing_entries" => config.trailing_entries = number,
        "trailing_bytes" => config.trailing_bytes = number,
        "catch_up_bytes" => config.catch_up_bytes = number,
        "in_flight_messages_max" => config.in_flight_messages_max = to_usize(number),
        "in_flight_bytes_max" => config.in_flight_bytes_max = to_usize(number),
        "append_bytes_max" => config.append_bytes_max = to_usize(number),
        "entry_bytes_max" => config.entry_bytes_max = to_usize(number),
        "unapplied_bytes_max" => config.unapplied_bytes_max = to_usize(number),
        "applying_bytes_max" => config.applying_bytes_max = to_usize(number),
        "cached_bytes_max" => config.cached_bytes_max = to_usize(number),
        "reads_max" => config.reads_max = to_usize(number),
        unknown => panic!("there is no field `{unknown}`"),
    }
}
