//! The exchange of hellos over a connection.

use std::time::Duration;

use raft_core::Identity;
use raft_core::wire::{Frame, FrameKind, Hello, RefusalReason};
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
        link.out.put_hello(hello);
        read_answer(link, hello).await.map(drop)
    };
    timeout(within, exchange)
        .await
        .unwrap_or_else(|_| Err(timed_out(within)))
}

/// Asks the node that was dialed for its address, and returns its answer. The connection is of no further use.
pub(crate) async fn probe(link: &mut Connection<'_>, hello: &Hello) -> Result<Hello, LinkError> {
    link.out.put_probe(hello);
    read_answer(link, hello).await
}

async fn read_answer(link: &mut Connection<'_>, hello: &Hello) -> Result<Hello, LinkError> {
    link.flush().await?;
    let answer = read_hello(&link.next_frame().await?)?;
    hello.confirm(&answer).map_err(LinkError::Refused)?;
    check_proof(link, answer.from)?;
    Ok(answer)
}

/// Reads the dialer's hello, and answers if it is meant for this node. `None` if it was a probe.
pub(crate) async fn accept(
    link: &mut Connection<'_>,
    context: &Context,
) -> Result<Option<Hello>, LinkError> {
    let (local, within) = (context.local, context.config.handshake_timeout.0);
    let exchange = async {
        let frame = link.next_frame().await?;
        let hello = read_hello(&frame)?;
        check_proof(link, hello.from)?;
        let answer = hello.answer(local).map_err(|refusal| {
            let is_later =
                refusal.reason == RefusalReason::WrongEpoch && hello.from.epoch > local.epoch;
            if is_later && hello.to == local.node {
                context.inbox.later_epoch(hello.from.epoch);
            }
            LinkError::Refused(refusal)
        })?;
        let is_probe = frame.is_probe();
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
