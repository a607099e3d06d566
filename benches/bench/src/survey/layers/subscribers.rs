//! Subscribers that keep up with one writer, beside one subscription that feeds a channel.

use raft_admin::failure::{Failure, OrFail as _};
use raft_service::{Group, ReadMode, Subscription};
use tokio::sync::broadcast;
use tokio::task::JoinSet;

use super::tally::{self, Command, PAYLOAD_BYTES, Tally};
use crate::survey::kind::{Outcome, Pair, Trial, check};
use crate::survey::nodes::start;

/// Each task returns the bytes that it has received.
type Receivers = JoinSet<Result<u64, Failure>>;

const WRITES: u16 = 500;
const HELD_BYTES_MAX: u64 = 1 << 30;

/// The cost of one write, until all have received it.
pub(super) async fn write(trial: &Trial) -> Outcome {
    let cluster = start(1, &tally::build(), "").await?;
    let group = cluster.group::<Tally>(1)?;
    let count = trial.repeats(WRITES.into());
    tally::write(&group, 1, 1, &Command::payload(PAYLOAD_BYTES)).await?;

    let mut receivers = Receivers::new();
    for _ in 0..trial.size {
        receivers.spawn(receive(subscribe(&group).await?, count, drop));
    }
    let ours = trial.cost.of(deliver(&group, count, receivers)).await?;

    let receivers = behind_a_channel(subscribe(&group).await?, trial.size, count);
    let reference = trial.cost.of(deliver(&group, count, receivers)).await?;

    cluster.shutdown().await?;
    Ok(Pair { ours, reference }.each_of(count))
}

/// Subscribes to the commands from now on.
async fn subscribe(group: &Group<Tally>) -> Result<Subscription<Command>, Failure> {
    let failed = || "cannot subscribe".to_owned();
    let next = group.read_with(ReadMode::Linearizable, |_, point| point.index.next());
    let next = next.await.or_fail(failed)?;
    group.subscribe(next, HELD_BYTES_MAX).await.or_fail(failed)
}

async fn receive(
    mut subscription: Subscription<Command>,
    count: u64,
    pass_on: impl Fn(Command),
) -> Result<u64, Failure> {
    let mut bytes = 0;
    for _ in 0..count {
        let next = subscription.next().await;
        let (_, command) = next.or_fail(|| "a subscription has ended".into())?;
        bytes += command.elements();
        pass_on(command);
    }
    Ok(bytes)
}

fn behind_a_channel(subscription: Subscription<Command>, clients: u64, count: u64) -> Receivers {
    let sender = broadcast::Sender::<Command>::new(WRITES.into());
    let mut receivers = Receivers::new();
    for _ in 0..clients {
        let mut commands = sender.subscribe();
        receivers.spawn(async move {
            let mut bytes = 0;
            while let Ok(command) = commands.recv().await {
                bytes += command.elements();
            }
            Ok(bytes)
        });
    }

    let pass_on = move |command| drop(sender.send(command));
    receivers.spawn(receive(subscription, count, pass_on));
    receivers
}

async fn deliver(
    group: &Group<Tally>,
    count: u64,
    mut receivers: Receivers,
) -> Result<(), Failure> {
    tally::write(group, 1, count, &Command::payload(PAYLOAD_BYTES)).await?;

    let expected = count * PAYLOAD_BYTES as u64;
    while let Some(ended) = receivers.join_next().await {
        let bytes = ended.or_fail(|| "a subscriber has stopped".into())??;
        check("the number of bytes received", &bytes, &expected)?;
    }
    Ok(())
}
