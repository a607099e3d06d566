//! The ways to execute a command, each beside a plain `execute`.

use raft_admin::failure::Failure;
use raft_service::{Group, OnDisk};
use tokio::sync::mpsc;

use super::cluster::{MEMBERS, Members, execute, in_memory, one_group, start, until};
use super::journal::Journal;
use super::tally::{Command, Counting, Tally, former};
use super::writers::{Style, cost_of_command};
use crate::survey::cost::Cost;
use crate::survey::kind::{Kind, Outcome, Pair, Trial, check};

const KEYED: Kind = Kind {
    name: "execute-keyed",
    reference: "execute at the leader",
    cost: Cost::CpuTime,
    unit: "writers",
    sizes: [1, 256],
    measure: |trial| Box::pin(at_leader(trial, Style::Keyed)),
};

pub(super) const KINDS: &[Kind] = &[
    KEYED,
    Kind {
        name: "execute-at-follower",
        measure: |trial| Box::pin(at_follower(trial)),
        ..KEYED
    },
    Kind {
        name: "execute-in-flight",
        reference: "a task for each call",
        unit: "calls",
        sizes: [16, 4_096],
        measure: |trial| Box::pin(at_leader(trial, Style::OneTask)),
        ..KEYED
    },
    Kind {
        name: "fallback-used",
        reference: "execute of the older command",
        measure: |trial| Box::pin(during_rollout(trial)),
        ..KEYED
    },
    Kind {
        name: "fallback-unused",
        measure: |trial| Box::pin(after_rollout(trial)),
        ..KEYED
    },
    Kind {
        name: "leader-task",
        measure: |trial| Box::pin(of_leader_task(trial)),
        ..KEYED
    },
    Kind {
        name: "state-on-disk",
        reference: "a Replicated state",
        measure: |trial| Box::pin(on_disk(trial)),
        ..KEYED
    },
];

/// Compares commands of a `style` through `ours` with plain ones through `reference`.
pub(super) async fn compare(
    trial: &Trial,
    (ours, style): (&Group<impl Counting>, Style),
    reference: &Group<impl Counting>,
) -> Result<Pair, Failure> {
    Ok(Pair {
        reference: cost_of_command(trial, reference, Style::Plain).await?,
        ours: cost_of_command(trial, ours, style).await?,
    })
}

async fn at_leader(trial: &Trial, style: Style) -> Outcome {
    let cluster = start(MEMBERS, &in_memory::<Tally>()).await?;
    let leader = Members::<Tally>::of(&cluster).await?.leader;

    let pair = compare(trial, (&leader, style), &leader).await?;
    cluster.shutdown().await?;
    Ok(pair)
}

async fn at_follower(trial: &Trial) -> Outcome {
    let cluster = start(MEMBERS, &in_memory::<Tally>()).await?;
    let members = Members::<Tally>::of(&cluster).await?;

    let pair = compare(trial, (&members.follower, Style::Plain), &members.leader).await?;
    cluster.shutdown().await?;
    Ok(pair)
}

/// The first node of a rolling upgrade sends the older command in place of each new one.
async fn during_rollout(trial: &Trial) -> Outcome {
    let mut cluster = start(MEMBERS, &in_memory::<former::Tally>()).await?;
    let node = Members::<former::Tally>::of(&cluster).await?.follower_id;
    cluster.deploy(node, &in_memory::<Tally>()).await?;
    cluster.wait_until_healthy().await?;
    let upgraded = cluster.group::<Tally>(node)?;

    let pair = compare(trial, (&upgraded, Style::WithFallback), &upgraded).await?;
    let new_commands = Tally::of(&upgraded).await?.checked;
    check("the number of new commands", &new_commands, &0)?;

    cluster.shutdown().await?;
    Ok(pair)
}

async fn after_rollout(trial: &Trial) -> Outcome {
    let cluster = start(MEMBERS, &in_memory::<Tally>()).await?;
    let leader = Members::<Tally>::of(&cluster).await?.leader;
    // The fallback is used until the leader has heard that all members know the command.
    let is_known = async || {
        let tally = execute(&leader, Command::AddChecked(1)).await?;
        Ok((tally.checked > 0).then_some(()))
    };
    until("the new command", is_known).await?;

    let reference = cost_of_command(trial, &leader, Style::Plain).await?;
    let before = Tally::of(&leader).await?.unchecked;
    let ours = cost_of_command(trial, &leader, Style::WithFallback).await?;
    let fallbacks = Tally::of(&leader).await?.unchecked - before;
    check("the number of fallbacks", &fallbacks, &0)?;

    cluster.shutdown().await?;
    Ok(Pair { ours, reference })
}

async fn of_leader_task(trial: &Trial) -> Outcome {
    let cluster = start(MEMBERS, &in_memory::<Tally>()).await?;
    let leader = Members::<Tally>::of(&cluster).await?.leader;

    let (sender, mut handles) = mpsc::unbounded_channel();
    tokio::spawn(leader.while_leader(move |fenced| {
        // Fails only if the trial has ended.
        drop(sender.send(fenced));
        std::future::pending()
    }));
    let fenced = handles.recv().await;
    let fenced = fenced.ok_or_else(|| Failure::new("the leader task has not started"))?;

    let pair = compare(trial, (&fenced, Style::Plain), &leader).await?;
    cluster.shutdown().await?;
    Ok(pair)
}

async fn on_disk(trial: &Trial) -> Outcome {
    let cluster = start(MEMBERS, &in_memory::<Tally>()).await?;
    let leader = Members::<Tally>::of(&cluster).await?.leader;
    let reference = cost_of_command(trial, &leader, Style::Plain).await?;
    cluster.shutdown().await?;

    let cluster = start(MEMBERS, &one_group(Journal::group)).await?;
    let leader = Members::<OnDisk<Journal, ()>>::of(&cluster).await?.leader;
    let ours = cost_of_command(trial, &leader, Style::Plain).await?;
    cluster.shutdown().await?;

    Ok(Pair { ours, reference })
}
