//! The scenario command `inject`, which delivers an invented message, as a stale, lying or broken
//! node might send. Unless the message is from an earlier term, the checks that assume correct
//! peers are turned off.

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, FoundingId, GroupId, Incarnation, LogIndex, NodeId, Term};
use raft_core::message::{Body, Message, ReadId, Round};

use super::command::Command;
use super::member::{entry_after, written};
use super::print::Parcel;
use super::script::Script;
use crate::world::{Rigor, Route};

/// Delivers the message that a command describes.
pub(crate) fn deliver(script: &mut Script, command: &Command<'_>) {
    let parcel = parcel(command, script);
    let term = Term::new(command.number("term").unwrap_or_default());
    let receiver = script.cluster.group.nodes.get(&parcel.to());
    let is_stale = receiver.is_some_and(|node| term < node.disk.durable().hard_state.term);
    if !is_stale {
        script.cluster.group.rigor = script.cluster.group.rigor.min(Rigor::Safety);
    }
    if command.value("removed-by").is_some() {
        script.told_of_removal.insert(parcel.to());
    }
    script.deliver(parcel);
}

fn parcel(command: &Command<'_>, script: &Script) -> Parcel {
    if command.word(0) != "snapshot" {
        return Parcel::Message(message(command, script));
    }
    let node = |key| NodeId::new(command.number(key).unwrap_or_default());
    let sender = &script.cluster.group.nodes[&node("from")];
    let (from, process, to) = (sender.id, sender.process, node("to"));
    let term = Term::new(command.number("term").unwrap_or_default());
    let newest = sender.newest_snapshot().expect("the sender has a snapshot");
    Parcel::Snapshot(Route { from, process, to }, term, Box::new(newest.clone()))
}

fn message(command: &Command<'_>, script: &Script) -> Message {
    let number = |key| command.number(key).unwrap_or_default();
    let index = |key| LogIndex::new(number(key));
    let granted = command.value("granted") == Some("yes");
    let (last, transfer) = (
        command.log_id("last"),
        command.value("transfer") == Some("yes"),
    );
    let round = Round(number("round"));

    let body = match command.word(0) {
        "pre-vote" => Body::PreVote { last, transfer },
        "pre-vote-reply" => Body::PreVoteReply {
            granted,
            transfer,
            removed: command
                .value("removed-by")
                .map(|_| command.log_id("removed-by")),
        },
        "vote" => Body::Vote { last, transfer },
        "vote-reply" => Body::VoteReply { granted },
        "append" => append(command, script),
        "append-accepted" => Body::AppendAccepted {
            matched: index("matched"),
        },
        "append-rejected" => Body::AppendRejected {
            previous: index("prev"),
            hint: command.log_id("hint"),
        },
        "heartbeat" => Body::Heartbeat {
            round,
            commit: committed(command, script),
            acknowledged: None,
        },
        "heartbeat-reply" => Body::HeartbeatReply {
            round,
            verified: index("verified"),
            may_lead: true,
            supersedes: command.number("supersedes").map(Incarnation::new),
            lost_after: None,
            command_version: 0,
        },
        "read-index" => Body::ReadIndex {
            read: ReadId(number("read")),
            lease: false,
            time_within: None,
        },
        "read-index-reply" => read_index_reply(index("index"), script),
        "timeout-now" => Body::TimeoutNow,
        "prepare-to-lead" => Body::PrepareToLead,
        "ready-to-lead" => Body::ReadyToLead,
        "member-moved" => Body::MemberMoved {
            node: NodeId::new(number("node")),
            address: command.value("address").unwrap_or_default().to_owned(),
        },
        unknown => panic!("nobody says `{unknown}`"),
    };

    Message {
        group: GroupId::new(number("group")),
        from: NodeId::new(number("from")),
        incarnation: Incarnation::new(command.number("incarnation").unwrap_or(number("from"))),
        founding: command.number("founding").map(FoundingId::new),
        to: NodeId::new(number("to")),
        term: Term::new(number("term")),
        body,
    }
}

/// The reply to the last request for a read index that is on its way.
fn read_index_reply(index: LogIndex, script: &Script) -> Body {
    let asked = script.pool.iter().rev().find_map(|parcel| match parcel {
        Parcel::Message(Message {
            body: Body::ReadIndex { read, .. },
            ..
        }) => Some(*read),
        _ => None,
    });
    let read = asked.expect("a node has asked for a read index");
    let index = Some(index);
    Body::ReadIndexReply { read, index }
}

/// `commit=4`: the receiver's own entry 4, as if the sender had the same. `names=4.2`: an invented entry.
fn committed(command: &Command<'_>, script: &Script) -> ChainLink {
    if command.value("names").is_some() {
        let id = command.log_id("names");
        return ChainLink { id, checksum: 0 };
    }
    let receiver = NodeId::new(command.number("to").unwrap_or_default());
    let log = written(&script.cluster.group.nodes[&receiver].disk);
    let index = LogIndex::new(command.number("commit").unwrap_or_default());
    log.entry(index).map_or(log.purged(), Entry::link)
}

/// `prev=2.1 terms=1,2`: entries of these terms, right after the receiver's own entry `prev`.
fn append(command: &Command<'_>, script: &Script) -> Body {
    let previous = command.log_id("prev");
    let receiver = NodeId::new(command.number("to").unwrap_or_default());
    let log = written(&script.cluster.group.nodes[&receiver].disk);
    let mut link = log.entry(previous.index).map_or(log.purged(), Entry::link);
    link.id = previous;
    let membership = script.membership.as_ref().expect("nodes come first");
    let mut entries = Vec::new();
    for term in command
        .value("terms")
        .into_iter()
        .flat_map(|terms| terms.split(','))
    {
        let term = Term::new(term.parse().unwrap());
        let entry = entry_after(link, term, membership);
        link = entry.link();
        entries.push(entry);
    }
    Body::Append {
        previous,
        entries: entries.into(),
        commit: LogIndex::new(command.number("commit").unwrap_or_default()),
    }
}
