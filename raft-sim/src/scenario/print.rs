//! Formats messages, effects, logs and statuses as the one-line texts that scenario files record. A
//! change here changes the expected output of those files.

use std::fmt::Display;

use raft_core::consensus::{Effect, IndexRange, Refusal, Write};
use raft_core::entry::Entry;
use raft_core::id::{LogId, NodeId, Term};
use raft_core::internal::sim::Progress;
use raft_core::membership::Priority;
use raft_core::message::{Body, Message, ReadId};
use raft_core::node::{InvalidMessage, Leadership, PeerStatus, RaftStatus};

use super::machine::command_of;
use super::member::{Snapshot, written};
use crate::node::SimNode;
use crate::node::disk::Disk;
use crate::world::Route;

/// Longer logs are shown as ranges with one term.
const SHOWN_ENTRIES_MAX: usize = 12;

/// A message or a snapshot between two nodes.
#[derive(Clone, Debug)]
pub(crate) enum Parcel {
    /// A message.
    Message(Message),
    /// A snapshot with its bytes, in its sender's term.
    Snapshot(Route, Term, Box<Snapshot>),
}

impl Parcel {
    /// The sender.
    pub(crate) fn from(&self) -> NodeId {
        match self {
            Self::Message(message) => message.from,
            Self::Snapshot(way, ..) => way.from,
        }
    }

    /// The receiver.
    pub(crate) fn to(&self) -> NodeId {
        match self {
            Self::Message(message) => message.to,
            Self::Snapshot(way, ..) => way.to,
        }
    }

    /// The name by which commands select it.
    pub(crate) fn kind(&self) -> String {
        match self {
            Self::Message(message) => message.body.name().replace(' ', "-"),
            Self::Snapshot(..) => "snapshot".to_owned(),
        }
    }

    /// Whether it is a heartbeat or its reply, which are often hidden.
    pub(crate) fn is_heartbeat(&self) -> bool {
        matches!(self, Self::Message(message) if message.body.name().starts_with("heartbeat"))
    }

    /// Describes it in one line.
    pub(crate) fn line(&self) -> String {
        let route = format!("{} -> {} {}", self.from(), self.to(), self.kind());
        match self {
            Self::Message(message) => format!("{route} term={}{}", message.term, body(message)),
            Self::Snapshot(_, term, snapshot) => {
                format!("{route} term={term} last={}", snapshot.0.id())
            }
        }
    }
}

fn body(message: &Message) -> String {
    match &message.body {
        Body::PreVote { last, transfer } | Body::Vote { last, transfer } => {
            let transfer = if *transfer { " transfer" } else { "" };
            format!(" last={last}{transfer}")
        }
        Body::PreVoteReply {
            granted, removed, ..
        } => match removed {
            Some(at) => format!(" refused removed-by={at}"),
            None => answer(*granted).to_owned(),
        },
        Body::VoteReply { granted } => answer(*granted).to_owned(),
        Body::Append {
            previous,
            entries,
            commit,
        } => format!(" prev={previous} entries={} commit={commit}", ids(entries)),
        Body::AppendAccepted { matched } => format!(" matched={matched}"),
        Body::AppendRejected { previous, hint } => format!(" prev={previous} hint={hint}"),
        Body::Heartbeat { round, commit, .. } => {
            format!(" round={} commit={}", round.0, commit.id.index)
        }
        Body::HeartbeatReply {
            round,
            verified,
            may_lead,
            supersedes,
            lost_after,
            command_version: _,
        } => {
            let able = if *may_lead { "" } else { " cannot-lead" };
            let lost = match lost_after {
                Some(index) if index.get() == u64::MAX - 1 => " has-backlog".to_owned(),
                _ => labelled("lost-after", *lost_after),
            };
            let over = labelled("supersedes", *supersedes);
            format!(" round={} verified={verified}{able}{over}{lost}", round.0)
        }
        Body::SnapshotInstalled { through } => format!(" through={through}"),
        Body::MemberMoved { node, address } => format!(" {node} at {address}"),
        Body::TimeoutNow | Body::PrepareToLead | Body::ReadyToLead => String::new(),
        // The number of a forwarded read is random, so it is not shown.
        Body::ReadIndex { lease, .. } => if *lease { " lease" } else { "" }.to_owned(),
        Body::ReadIndexReply { read: _, index } => match index {
            Some(index) => format!(" index={index}"),
            None => " refused".to_owned(),
        },
        Body::Propose {
            forward: _,
            commands,
        } => format!(" commands={}", commands.len()),
        Body::ProposeReply {
            forward: _,
            first,
            count,
            refused,
        } => {
            let refused = refused.map(|reason| format!(" refused={reason:?}"));
            let refused = refused.unwrap_or_default();
            match count {
                0 => refused,
                _ => format!(" first={first} count={count}{refused}"),
            }
        }
        Body::Responses { responses } => format!(" responses={}", responses.len()),
    }
}

fn answer(granted: bool) -> &'static str {
    if granted { " granted" } else { " refused" }
}

/// The text for a value that may be missing.
fn labelled(label: &str, value: Option<impl Display>) -> String {
    value.map_or(String::new(), |value| format!(" {label}={value}"))
}

/// Describes an effect. `None` for those that are not shown. The jobs of a slow state machine are only announced.
pub(crate) fn effect(effect: &Effect, is_slow: bool) -> Option<String> {
    Some(match effect {
        Effect::Apply(entries) if is_slow => format!("is to apply {}", contents(entries)),
        Effect::Apply(entries) => format!("applies {}", contents(entries)),
        Effect::Restore(meta) if is_slow => format!("is to restore snapshot {}", meta.id()),
        Effect::Restore(meta) => format!("restores snapshot {}", meta.id()),
        Effect::TakeSnapshot if is_slow => "is to take a snapshot".to_owned(),
        Effect::Accepted { term, indexes } => format!("accepts {}", range(indexes, *term)),
        Effect::Refused { count, reason } => format!("refuses {count}: {}", refusal(reason)),
        // The numbers of forwarded proposals are random, so they are not shown.
        Effect::Forwarded { count, .. } => format!("forwards {count}"),
        Effect::ForwardAnswered {
            term,
            indexes,
            refused,
            ..
        } => forward_answer(indexes, *term, refused.as_ref()),
        Effect::ForwardLost { .. } => "nobody knows of what it has forwarded".to_owned(),
        Effect::ReadReady { reads, index } => {
            format!("reads {} may be served at {index}", numbers(reads))
        }
        Effect::ReadFailed { reads, reason } => {
            format!("reads {} fail: {}", numbers(reads), refusal(reason))
        }
        Effect::LeadershipLost { term } => format!("no longer leads term {term}"),
        Effect::StatusChanged(now) => leadership(*now),
        Effect::Leaderless { reason, .. } => format!("has no leader: {reason}"),
        Effect::Obstructed(obstacle) => format!("no leader: {obstacle}"),
        Effect::MemberMoved { node, address } => {
            format!("hears that {node} is reached at {address}")
        }
        Effect::MembershipChanged { at, membership } => format!("membership of {at}: {membership}"),
        Effect::MembershipSettled { at } => format!("membership of {at} is settled"),
        Effect::ChangeAnswered(Ok(at)) => format!("change begins with {at}"),
        Effect::ChangeAnswered(Err(refusal)) => format!("change refused: {refusal}"),
        Effect::TransferEnded(Ok(leader)) => format!("transfer ended: {leader} leads"),
        Effect::TransferEnded(Err(error)) => format!("transfer failed: {error}"),
        Effect::Removed { at } => format!("learns that {at} has removed it"),
        Effect::IncarnationSuperseded { by } => {
            format!("abstains, for its incarnation {by} has the vote")
        }
        Effect::Rebuilding { reason } => format!("repairs its stores, for {reason}"),
        Effect::Rebuilt => "is repaired".to_owned(),
        Effect::LossFound { acknowledged, last } => {
            format!("has acknowledged {acknowledged}, and its log ends with {last}")
        }
        Effect::PeerLostEntries {
            node,
            acknowledged,
            last,
        } => format!("{node} has acknowledged {acknowledged}, and its log ends with {last}"),
        Effect::Dropped(message) => format!("drops {}", invalid_message(message)),
        Effect::Halt(fault) => format!("halts: {fault}"),
        // No caller waits for these responses.
        Effect::ForwardResponded { .. } | Effect::TakenFrom { .. } => return None,
        // `consequences.rs` shows these or their results, as the options of the scenario say.
        Effect::Persist(_)
        | Effect::Send(_)
        | Effect::Connect(_)
        | Effect::SendSnapshot { .. }
        | Effect::Fetch { .. }
        | Effect::TakeSnapshot => return None,
    })
}

/// The results of the jobs of a state machine that concern restores and snapshots.
pub(crate) fn work(node: &SimNode, progress: &Progress) -> Vec<String> {
    let mut lines = Vec::new();
    for (id, response) in &progress.responses {
        let entry = node.disk.durable().entry(id.index);
        if !response.is_empty()
            && entry.is_some_and(|entry| entry.payload().as_restoration().is_some())
        {
            lines.push(format!(
                "{id} is void: {}",
                String::from_utf8_lossy(response)
            ));
        }
    }
    for last in progress.replaced.iter().map(|replaced| replaced.meta.id()) {
        lines.push(format!("from {last} on the backup is the state"));
    }
    if progress.is_delayed {
        lines.push("takes a snapshot when the restoration is over".to_owned());
    }
    if progress.frozen.iter().any(Option::is_none) {
        lines.push("takes no snapshot".to_owned());
    }
    lines
}

fn forward_answer(indexes: &IndexRange, term: Term, refused: Option<&Refusal>) -> String {
    let taken = match indexes.start == indexes.end {
        true => "nothing".to_owned(),
        false => range(indexes, term),
    };
    let rest = refused.map(|reason| format!(", and not the rest: {}", refusal(reason)));
    let rest = rest.unwrap_or_default();
    format!("what it has forwarded became {taken}{rest}")
}

/// Entries as `index.term`, as in the thesis.
pub(crate) fn ids(entries: &[Entry]) -> String {
    if entries.is_empty() {
        return "none".to_owned();
    }
    if entries.len() <= SHOWN_ENTRIES_MAX {
        let ids: Vec<String> = entries.iter().map(|entry| entry.id().to_string()).collect();
        return ids.join(",");
    }
    let runs = entries.chunk_by(|one, next| one.term() == next.term());
    let runs: Vec<String> = runs.map(run).collect();
    runs.join(",")
}

fn run(entries: &[Entry]) -> String {
    match entries {
        [] => String::new(),
        [only] => only.id().to_string(),
        [first, .., last] => format!("{}..{}", first.index(), last.id()),
    }
}

/// The indexes of new entries of one term.
fn range(indexes: &IndexRange, term: Term) -> String {
    let (first, last) = (indexes.start, indexes.end.previous());
    match first == last {
        true => format!("{first}.{term}"),
        false => format!("{first}..{last}.{term}"),
    }
}

/// Reads by their numbers.
fn numbers(reads: &[ReadId]) -> String {
    let reads: Vec<String> = reads.iter().map(|read| read.0.to_string()).collect();
    reads.join(",")
}

/// Entries with their payloads.
pub(crate) fn contents(entries: &[Entry]) -> String {
    let shown: Vec<String> = entries
        .iter()
        .map(|entry| format!("{}={}", entry.id(), command_of(entry)))
        .collect();
    shown.join(" ")
}

/// The parts of a write, in the order in which they take effect.
pub(crate) fn write(write: &Write) -> String {
    let mut parts = Vec::new();
    if let Some(state) = write.hard_state {
        parts.push(state.to_string());
    }
    if let Some(from) = write.truncate_from {
        parts.push(format!("truncate from {from}"));
    }
    if let Some(through) = write.purge_through {
        parts.push(format!("purge through {}", through.id));
    }
    if !write.append.is_empty() {
        parts.push(format!("entries {}", ids(&write.append)));
    }
    if write.repaired {
        parts.push("that it is repaired".to_owned());
    }
    match parts.is_empty() {
        true => "nothing".to_owned(),
        false => parts.join(", "),
    }
}

/// Role, term and leader.
fn leadership(leadership: Leadership) -> String {
    let leader = labelled("leader", leadership.leader);
    let Leadership { role, term, .. } = leadership;
    format!("{} term={term}{leader}", role.as_str())
}

/// The log of a node. A bar stands before the entries that are not durable yet.
pub(crate) fn log(disk: &Disk) -> String {
    let written = written(disk);
    let durable = written
        .entries
        .iter()
        .take_while(|entry| disk.durable().entry(entry.index()) == Some(*entry))
        .count();
    let (durable, waiting) = written.entries.split_at(durable);
    let base = match written.purged().id {
        LogId::ORIGIN => String::new(),
        purged => format!("..{purged},"),
    };
    match (durable.is_empty(), waiting.is_empty()) {
        (true, true) => format!("{base}none"),
        (_, true) => format!("{base}{}", ids(durable)),
        (true, false) => format!("{base}|{}", ids(waiting)),
        (false, false) => format!("{base}{}|{}", ids(durable), ids(waiting)),
    }
}

/// The important values of one node in one line.
pub(crate) fn status(status: &RaftStatus, disk: &Disk) -> String {
    let vote = labelled("vote", status.hard_state.vote);
    let snapshot = labelled("snapshot", status.snapshot);
    let dropped = labelled("dropped", Some(status.dropped).filter(|count| *count > 0));
    format!(
        "{}: {}{vote} log={}{snapshot} committed={} applied={}{}{dropped}",
        status.id,
        leadership(status.leadership),
        log(disk),
        status.committed,
        status.applied,
        peers(status),
    )
}

/// The recorded incarnation of each voter.
pub(crate) fn recorded(status: &RaftStatus) -> String {
    let members = status.membership.members().iter();
    let incarnations: Vec<String> = members
        .filter(|(id, _)| status.membership.is_voter(**id))
        .map(|(id, member)| match member.incarnation {
            Some(incarnation) => format!("{id} is {incarnation}"),
            None => format!("{id} is unknown"),
        })
        .collect();
    let at = status.membership_at;
    let repairs = match &status.rebuilding {
        Some(former) => format!("; it repairs what was damaged: {}", former.reason),
        None => String::new(),
    };
    let own = match status.superseded_by {
        Some(by) => format!(
            "; it abstains, for it is {} and not {by}",
            status.incarnation
        ),
        None => String::new(),
    };
    format!(
        "membership of {at}: {}{own}{repairs}",
        incarnations.join(", ")
    )
}

/// The membership in force, its entry in the log, and the addresses of the members.
pub(crate) fn members(status: &RaftStatus) -> String {
    let members = status.membership.members().iter();
    let reached: Vec<String> = members
        .map(
            |(id, member)| match member.priority == Priority::default() {
                true => format!("{id}@{}", member.address),
                false => format!("{id}@{} wanted {}", member.address, member.priority),
            },
        )
        .collect();
    let (at, membership) = (status.membership_at, &status.membership);
    format!("membership of {at}: {membership} ({})", reached.join(", "))
}

fn peers(status: &RaftStatus) -> String {
    if status.peers.is_empty() {
        return String::new();
    }
    let silent = |peer: &PeerStatus| match status.membership.is_voter(peer.id) && !peer.counts {
        true => " uncounted",
        false => "",
    };
    let peers: Vec<String> = status
        .peers
        .iter()
        .map(|peer| match peer.state {
            "replicate" => format!("{}:{}{}", peer.id, peer.matched, silent(peer)),
            state => format!("{}:{} {state}{}", peer.id, peer.matched, silent(peer)),
        })
        .collect();
    format!(" matched={{{}}}", peers.join(", "))
}

/// An invalid message, with its sender.
pub(crate) fn invalid_message(invalid_message: &InvalidMessage) -> String {
    match invalid_message {
        InvalidMessage::WrongAddressee { from } => format!("a message of {from} for somebody else"),
        InvalidMessage::TermTooFar { from, term } => {
            format!("a message of {from} with term {term}")
        }
        InvalidMessage::OtherFounding { from, ours, theirs } => {
            format!("a message of {from}, of founding {theirs} and not {ours}")
        }
        InvalidMessage::MalformedEntries { from } => format!("malformed entries of {from}"),
        InvalidMessage::Impossible { from, claim } => format!("{from}'s claim {claim}"),
        other => format!("{other:?}"),
    }
}

/// The reason for a rejection.
fn refusal(reason: &Refusal) -> String {
    match reason {
        Refusal::NotLeader(Some(leader)) => format!("not the leader, {leader} is"),
        Refusal::NotLeader(None) => "not the leader, and none is known".to_owned(),
        Refusal::Overloaded => "overloaded".to_owned(),
        Refusal::TooLarge { bytes, bytes_max } => {
            format!("too large: {bytes} bytes, at most {bytes_max}")
        }
        Refusal::Transferring(to) => format!("leadership is being handed over to {to}"),
        Refusal::TimedOut => "timed out".to_owned(),
        Refusal::TermChanged { expected, current } => {
            format!("it is term {current}, not {expected}")
        }
        Refusal::TooStale { lag, behind } => match behind {
            Some(behind) => format!("{behind:?} behind, at most {lag:?} is asked for"),
            None => format!("nobody knows how far behind, at most {lag:?} is asked for"),
        },
        Refusal::TooNew {
            version,
            member,
            known: Some(known),
        } => format!("{member} knows commands through version {known}, not {version}"),
        Refusal::TooNew {
            version,
            member,
            known: None,
        } => format!("{member} has not said whether it knows commands of version {version}"),
        other => format!("{other:?}"),
    }
}
