//! Late messages and suspended processes.

use super::cluster::Cluster;
use super::command::Command;

/// `delay 1,2 3`: holds all messages from nodes 1 and 2 to node 3 from now on.
pub(crate) fn delay(world: &mut Cluster, command: &Command<'_>) {
    for from in command.nodes(0) {
        let links = command.nodes(1).into_iter().map(|to| (from, to));
        world.delayed.extend(links);
    }
}

/// `release`: delivers all held messages, and delays no more.
pub(crate) fn release(world: &mut Cluster) {
    world.delayed.clear();
    let held = std::mem::take(&mut world.held);
    world.pool.extend(held);
}

/// `suspend 1`: suspends the process of node 1, as when its virtual machine is moved.
pub(crate) fn suspend(world: &mut Cluster, command: &Command<'_>) {
    world.suspended.extend(command.nodes(0));
}

/// `resume 1`: continues the process. Messages that were sent to it meanwhile are still on their way.
pub(crate) fn resume(world: &mut Cluster, command: &Command<'_>) {
    let nodes = command.nodes(0);
    world.suspended.retain(|node| !nodes.contains(node));
}
