//! Only `entry_bytes_max` limits the size of a command.

use raft_core::sessions::Sessions;
use raft_core::typed::TypedAdapter;
use raft_service::{EntryMeta, Group, InMemory, Replicated};
use raft_test_support::{Cluster, assert_says, cluster_test, fails, succeeds};

/// The size of all commands so far.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Total(usize);

impl Replicated for Total {
    type Command = String;
    type Response = usize;

    fn apply(&mut self, _: EntryMeta, text: String) -> usize {
        self.0 += text.len();
        self.0
    }
}

const MIB: usize = 1 << 20;

#[cluster_test(start_paused = true)]
async fn a_command_above_one_mebibyte_needs_no_declaration() {
    let mut cluster = Cluster::unstarted(3);
    cluster.config.entry_bytes_max = 3 * MIB;
    let states = [(); 3].map(|()| InMemory::new(Total::default()));
    for (id, state) in (1..).zip(&states) {
        let machine = Sessions::new(TypedAdapter(state.share()));
        cluster
            .start_by(id, |cluster, _| cluster.builder(id, machine))
            .await;
    }
    cluster.bootstrapped().await;
    let group: Group<Total> = Group::of_node(cluster.node(1).clone(), &states[0]);

    assert_eq!(succeeds(group.execute("x".repeat(2 * MIB))).await, 2 * MIB);

    let error = fails(group.execute("x".repeat(3 * MIB))).await;
    assert_says(error, "entry_bytes_max");
}
