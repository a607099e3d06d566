//! The conformance suite, and the simulator with lone nodes and with hosts.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use raft_conformance::TestedMachine;
use raft_core::StateMachine;
use raft_sim::{Chance, Hosting, Operation, Plan, Workload};
use raft_test_support::sampled;
use tokio::runtime::Runtime;

use super::machines::{Kind, encoded};

fn open(kind: Kind, directory: &Path) -> Box<dyn StateMachine> {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
    RUNTIME.block_on(kind.open(directory, Arc::default()))
}

struct Tested(Kind);

impl TestedMachine for Tested {
    type Machine = Box<dyn StateMachine>;

    fn open(&self, directory: &Path) -> Self::Machine {
        open(self.0, directory)
    }

    fn command(&self, number: u64) -> Vec<u8> {
        encoded(number + 1)
    }

    fn kills(&self) -> u64 {
        sampled(3, 20)
    }
}

mod in_memory {
    raft_conformance::state_machine_conformance!(super::Tested(super::Kind::InMemory));
}

mod on_disk {
    raft_conformance::state_machine_conformance!(super::Tested(super::Kind::OnDisk));
}

#[derive(Clone)]
struct Numbers;

impl Workload<Box<dyn StateMachine>> for Numbers {
    fn next(&mut self, _: u64, chance: &mut Chance) -> Operation {
        Operation::typed(&chance.below(50))
    }
}

#[test]
fn the_simulator_runs_both_traits_on_nodes_and_on_hosts() {
    let plan = Plan::for_hosts(1);
    let hosting = Hosting::from_seed(1);
    let in_memory = || open(Kind::InMemory, Path::new(""));
    let on_disk = |directory: &Path| open(Kind::OnDisk, directory);

    for run in [
        raft_sim::run_plan(&plan, in_memory, Numbers),
        raft_sim::run_groups(&plan, &hosting, in_memory, Numbers),
        raft_sim::run_durable(&plan, on_disk, Numbers),
        raft_sim::run_durable_groups(&plan, &hosting, on_disk, Numbers),
    ] {
        assert!(run.unwrap().writes > 0);
    }
}
