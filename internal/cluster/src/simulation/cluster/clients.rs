//! Simulated clients that create groups, find them and write to them through any host, and check
//! every response.

use std::collections::BTreeSet;

use raft_core::id::GroupId;
use raft_core::node::ProposeOptions;
use raft_core::{Membership, codec};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::world::{SECOND, World};
use crate::api::Problem;
use crate::api::directory::{GroupRecord, NewPlacedGroup};
use crate::cluster::Directory;

const CLIENTS: usize = 4;
/// All clients turn to a new name at this interval, so that they race for it.
const NAME_SECONDS: u64 = 8;
/// The label of the groups that are created with an id in place of a name.
pub(super) const LABEL_BY_ID: &str = "by id";

/// Starts the clients, which run until the result is dropped.
pub(super) fn start(world: &World) -> JoinSet<()> {
    let client = |world: World| async move {
        loop {
            sleep(world.chance.millis_below(4_000)).await;
            if let Some(directory) = world.any_directory() {
                request(&world, &directory).await;
            }
        }
    };
    (0..CLIENTS).map(|_| client(world.clone())).collect()
}

async fn request(world: &World, directory: &Directory) {
    let period = world.elapsed().as_secs() / NAME_SECONDS;
    let known = world.chance.pick(world.state().names.keys()).cloned();
    match (world.chance.below(10), known) {
        (0, _) => {
            let new = NewPlacedGroup::with_id(GroupId::new(period / 3), LABEL_BY_ID)
                .replicas(3 + 2 * u8::from(world.chance.one_in(3)));
            if let Ok(group) = directory.create(new).await {
                write(world, group.id).await;
            }
        }
        (1 | 2, Some(name)) => {
            let before = world.state().names[&name];
            match directory.find(&name).await {
                Ok(Some(group)) => check_winner(world, &name, group.id),
                Ok(None) if !world.state().doomed.contains(&before) => {
                    violate(world, format!("absence: {name} exists, and is not found"));
                }
                Ok(None) | Err(_) => {}
            }
        }
        (6, _) => {
            // A client may still hold a handle to a destroyed group, so write to one.
            let former = world.chance.pick(&world.state().destructions).copied();
            if let Some(group) = former {
                write(world, group).await;
            }
        }
        (3..=5, Some(name)) => drop(use_name(world, directory, &name).await),
        _ => drop(use_name(world, directory, &format!("tenant-{period}")).await),
    }
}

/// Gets or creates a group, and tries a write.
pub(super) async fn use_name(
    world: &World,
    directory: &Directory,
    name: &str,
) -> Result<GroupRecord, Problem> {
    let group = directory.get_or_create(name).await?;
    check_winner(world, name, group.id);
    write(world, group.id).await;
    Ok(group)
}

/// Checks that all callers get the same group for a name, until the operator destroys that group.
fn check_winner(world: &World, name: &str, id: u64) {
    world.state().histories.note_name(name, id);
    if world.state().doomed.contains(&id) {
        return;
    }
    let former = world.state().names.insert(name.to_owned(), id);
    match former.filter(|it| !world.state().doomed.contains(it)) {
        None => world.count("names created"),
        Some(former) if former != id => violate(
            world,
            format!("one winner: {name} is group {former}, and group {id}"),
        ),
        Some(_) => {}
    }
}

/// Writes a random number through any replica, and checks that the response has all writes that
/// were acknowledged before. Returns whether the write was acknowledged.
pub(super) async fn write(world: &World, group: u64) -> bool {
    let before = world.state().writes.entry(group).or_default().clone();
    let has_ended = world.state().histories.ended.contains(&group);
    let nodes = world
        .ids()
        .into_iter()
        .filter_map(|id| world.host(id)?.node(GroupId::new(group)));
    let Some(node) = world.chance.pick(nodes) else {
        return false;
    };

    let number = world.chance.number();
    let options = ProposeOptions::new().forward().deadline(3 * SECOND);
    let Ok(applied) = node
        .propose_with(codec::encode("number", &number).unwrap(), options)
        .await
    else {
        return false;
    };

    let all: BTreeSet<u64> = codec::decode_response(&applied.response).unwrap();
    let is_doomed = world.state().doomed.contains(&group);
    let is_given_up = is_doomed && !world.state().destructions.contains(&group);
    if !before.is_subset(&all) && !is_given_up {
        violate(world, format!("durability: group {group} has lost a write"));
    }

    let bootstrap = node
        .status()
        .await
        .ok()
        .and_then(|it| it.raft.membership.founding());
    let is_same = bootstrap.is_none_or(|it| world.state().histories.note_write(group, it));
    if has_ended || !is_same {
        violate(
            world,
            format!("one history: group {group} has returned, or has a second bootstrap"),
        );
    }

    world.count("writes");
    world
        .state()
        .writes
        .entry(group)
        .or_default()
        .insert(number);
    true
}

/// Creates a group as a program without a directory does. The first voter must run.
pub(super) async fn create_pinned(world: &World, id: u64, voters: &[u64]) {
    let members = Membership::of_voters(voters.iter().map(|it| (*it, world.address(*it)))).unwrap();
    world
        .host(voters[0])
        .unwrap()
        .create(GroupId::new(id), members)
        .label("pinned")
        .await
        .unwrap();
    world.state().pinned.insert(id, voters.to_vec());
    write(world, id).await;
}

fn violate(world: &World, text: String) {
    world.note("violation", &text);
    world.state().violation.get_or_insert(text);
}
