//! A command in `ByName`, beside the same struct by position.

use super::tally::{self, Command, Line, List, Tally, noise};
use crate::survey::kind::{Outcome, Pair, Trial, check};
use crate::survey::nodes::{leader, start};

const NODES: usize = 3;
const WRITERS: u64 = 4;
/// The sides take turns, so that a noisy second meets both.
const ROUNDS: u64 = 2;

pub(super) async fn bytes(trial: &Trial) -> Outcome {
    let list = list_of(noise(0, trial.length()));
    let named = Command::NamedBytes(list.clone().into());
    compare(trial, named, Command::Bytes(list), 8_000_000).await
}

pub(super) async fn floats(trial: &Trial) -> Outcome {
    let bytes = noise(0, trial.length()).into_iter();
    let list = list_of(bytes.map(|byte| f32::from(byte) / 255.0).collect());
    let named = Command::NamedFloats(list.clone().into());
    compare(trial, named, Command::Floats(list), 3_000_000).await
}

pub(super) async fn structs(trial: &Trial) -> Outcome {
    let lines = (0..trial.size).map(|number| Line {
        article: format!("article-{number}"),
        quantity: 3,
        cents: 1_999,
        note: None,
    });
    let list = list_of(lines.collect());
    let named = Command::NamedLines(list.clone().into());
    compare(trial, named, Command::Lines(list), 100_000).await
}

fn list_of<T>(content: Vec<T>) -> List<T> {
    List {
        name: "a name of the usual length".to_owned(),
        content,
    }
}

/// The cost of one command on all nodes. Each round sends about `elements`.
async fn compare(trial: &Trial, named: Command, by_position: Command, elements: u64) -> Outcome {
    let cluster = start(NODES, &tally::build(), "").await?;
    let group = cluster.group(leader::<Tally>(&cluster).await?)?;

    let mut expected = 0;
    let mut send = async |command: &Command, count: u64| {
        tally::write(&group, WRITERS, count, command).await?;
        expected += count * trial.size;
        for node in 1..=NODES {
            let counted = tally::elements(&cluster, node).await?;
            check("the number of elements", &counted, &expected)?;
        }
        Ok(())
    };

    // The first command of each variant opens a session, and is checked against the other members.
    send(&named, WRITERS).await?;
    send(&by_position, WRITERS).await?;

    let count = trial.repeats((elements / trial.size).clamp(16, 1_000));
    let (mut ours, mut reference) = (0.0, 0.0);
    for _ in 0..ROUNDS {
        ours += trial.cost.of(send(&named, count)).await?;
        reference += trial.cost.of(send(&by_position, count)).await?;
    }

    cluster.shutdown().await?;
    Ok(Pair { ours, reference }.each_of(ROUNDS * count))
}
