//! Hosts with all their threads, in real time.

#[tokio::test]
async fn a_machine_that_hangs_delays_no_other_group() {
    let mut hosts = Hosts::unstarted(1);
    hosts.disks[&1].state().may_block = true;
    hosts.books[&1].state().may_block = true;
    let host = succeeds(hosts.builder(1).start()).await;
    hosts.running.insert(1, host.clone());
    let create = |number| succeeds(host.create(group(number), members(1)).into_future());
    let (hanging, gate) = (create(1).await, hosts.books[&1].gate(1));
    gate.close();
    let committed = hanging.status().await.unwrap().raft.committed;
    let node = hanging.clone();
    let written = tokio::spawn(async move { write(&node, 0..1).await });
    succeeds(hanging.wait_for(|it| it.raft.committed > committed)).await;
    for number in 2..=8 {
        let node = create(number).await;
        write(&node, 0..5).await;
        succeeds(node.snapshot()).await;
    }
    let restarted = succeeds(host.restart(group(2))).await;
    leads(&restarted).await;
    write(&restarted, 5..6).await;
    assert_eq!(hosts.books[&1].lines(2), Some(lines(0..6)));
    succeeds(host.destroy(group(3))).await;
    assert!(!written.is_finished());
    gate.open();
    succeeds(written).await;
    hosts.shut_down(1).await;
}
use raft_test_support::{Hosts, group, leads, lines, members, succeeds, write};
