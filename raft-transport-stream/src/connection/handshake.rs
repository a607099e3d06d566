//! The Raft handshake, after that of the network.
//!
//! A wrong or reused address must not let two clusters, groups or recovery epochs exchange
//! messages. So each end sends a hello with its identity, and checks the other's against its own
//! and against the certificate.

use std::time::Duration;

use raft_core::Identity;
use raft_core::id::GroupId;
use raft_core::wire::{Frame, FrameKind, Hello, Lane, RefusalReason};
use tokio::time::timeout;

use crate::connection::{Connection, LinkError};
use crate::context::Context;

/// Introduces this node to the node that was dialed, and checks that it is the expected one.
pub(crate) async fn dial(
    link: &mut Connection<'_>,
    hello: &Hello,
    within: Duration,
) -> Result<(), LinkError> {
    let exchange = async {
        link.local = hello.from;
        link.out.put_hello(hello);
        let answer = read_answer(link, hello).await?;
        link.joins_hosts = hello.is_of_host() && answer.is_of_host();
        Ok(())
    };
    timeout(within, exchange)
        .await
        .unwrap_or_else(|_| Err(timed_out(within)))
}

/// Asks the node that was dialed for its address, and returns its answer. The connection is of no
/// further use.
pub(crate) async fn probe(link: &mut Connection<'_>, hello: &Hello) -> Result<Hello, LinkError> {
    link.out.put_probe(hello);
    read_answer(link, hello).await
}

async fn read_answer(link: &mut Connection<'_>, hello: &Hello) -> Result<Hello, LinkError> {
    link.flush().await?;
    let frame = link.next_frame().await?;
    let answer = read_hello(&frame).map_err(|error| match error {
        // On these lanes, a host accepts a different host whatever group it names.
        LinkError::RefusedByPeer(refusal)
            if refusal.reason == RefusalReason::WrongGroup
                && hello.is_of_host()
                && hello.lane != Lane::Snapshot =>
        {
            LinkError::OtherGroup(frame.group())
        }
        other => other,
    })?;
    hello.confirm(&answer).map_err(LinkError::Refused)?;
    check_proof(link, answer.from)?;
    Ok(answer)
}

/// Reads the dialer's hello, and answers if it is meant for this node. `None` if it was a probe.
pub(crate) async fn accept(
    link: &mut Connection<'_>,
    context: &Context,
) -> Result<Option<Hello>, LinkError> {
    let within = context.config.handshake_timeout.0;
    let exchange = async {
        let frame = link.next_frame().await?;
        let hello = read_hello(&frame)?;
        check_proof(link, hello.from)?;
        let is_probe = frame.is_probe();
        let joins_hosts = context.is_host && hello.is_of_host();
        let is_of_group = !joins_hosts || (hello.lane == Lane::Snapshot && !is_probe);
        let answer = match is_of_group {
            true if is_probe => answer_probe(context, &hello)?,
            true => answer_in_group(context, &hello)?,
            false => answer_for_all_groups(context, &hello)?,
        };
        (link.local, link.joins_hosts) = (answer.from, joins_hosts);
        link.out.put_hello(&match context.config.stated_address() {
            _ if !is_probe => answer,
            Some(address) => answer.stated_at(address),
            None => answer.reached_at(&context.streams.local_address()),
        });
        link.flush().await?;
        Ok((!is_probe).then_some(hello))
    };
    timeout(within, exchange)
        .await
        .unwrap_or_else(|_| Err(timed_out(within)))
}

/// This node's hello in reply, from the replica of the group that the dialer names.
pub(crate) fn answer_in_group(context: &Context, hello: &Hello) -> Result<Hello, LinkError> {
    let Some((local, inbox)) = context.replica(hello.from.group) else {
        // A wrong cluster or node is the more useful reason.
        answer_for_all_groups(context, hello)?;
        return Err(no_replica(context, hello.from.group));
    };
    let answer = match context.is_host {
        true => hello.answer_as_host(local),
        false => hello.answer(local),
    };
    answer.map_err(|refusal| {
        let is_later =
            refusal.reason == RefusalReason::WrongEpoch && hello.from.epoch > local.epoch;
        if is_later && hello.to == local.node {
            inbox.later_epoch(hello.from.epoch);
        }
        LinkError::Refused(refusal)
    })
}

/// As [`answer_in_group`], but also for this node itself: a leader probes its own new address.
fn answer_probe(context: &Context, hello: &Hello) -> Result<Hello, LinkError> {
    let answer = answer_in_group(context, hello);
    match (&answer, context.replica(hello.from.group)) {
        (Err(LinkError::Refused(refusal)), Some((local, _)))
            if refusal.reason == RefusalReason::SameNode =>
        {
            Ok(context.hello(local, local.node, hello.lane))
        }
        _ => answer,
    }
}

fn answer_for_all_groups(context: &Context, hello: &Hello) -> Result<Hello, LinkError> {
    let local = context.identity_in(hello.from.group, hello.from.epoch);
    hello.answer_as_host(local).map_err(LinkError::Refused)
}

/// The refusal of a connection that belongs to a group which this host lacks.
pub(crate) fn no_replica(context: &Context, group: GroupId) -> LinkError {
    let text = format!(
        "host {} runs no replica of group {group}",
        context.local.node
    );
    LinkError::refused(RefusalReason::WrongGroup, &text)
}

/// Checks that the other end claims only the identity that it has proved.
fn check_proof(link: &Connection<'_>, claimed: Identity) -> Result<(), LinkError> {
    let admitted = link.proof.admits(claimed);
    admitted.map_err(|text| LinkError::refused(RefusalReason::WrongNode, &text))
}

fn read_hello(frame: &Frame) -> Result<Hello, LinkError> {
    if frame.kind() == FrameKind::Refusal {
        return Err(LinkError::RefusedByPeer(frame.refusal()?));
    }
    Ok(frame.hello()?)
}

fn timed_out(within: Duration) -> LinkError {
    let text = format!("no hello within {within:?}");
    LinkError::refused(RefusalReason::TimedOut, &text)
}
