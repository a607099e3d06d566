//! The simulator and the conformance suite judge a state with hash collections by its content.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use raft_conformance::{TestedMachine, state_machine};
use raft_core::sessions::Sessions;
use raft_core::{TypedAdapter, codec};
use raft_service::{EntryMeta, InMemory, Replicated};
use raft_sim::{Chance, Operation, Workload};
use raft_test_support::sampled;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Visits {
    by_page: HashMap<u64, HashSet<u64>>,
    pages: Vec<u64>,
    sorts_pages: bool,
}

impl Replicated for Visits {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, visit: u64) {
        self.by_page
            .entry(visit % 20)
            .or_default()
            .insert(visit % 50);

        self.pages = self.by_page.keys().copied().collect();
        if self.sorts_pages {
            self.pages.sort_unstable();
        }
    }
}

type Machine = Sessions<TypedAdapter<InMemory<Visits>>>;

#[derive(Clone, Copy, PartialEq)]
enum Program {
    Correct,
    KeepsHashOrder,
}

impl Program {
    fn machine(self) -> Machine {
        Sessions::new(TypedAdapter(InMemory::new(Visits {
            sorts_pages: self == Self::Correct,
            ..Visits::default()
        })))
    }
}

impl TestedMachine for Program {
    type Machine = Machine;

    fn open(&self, _: &Path) -> Machine {
        self.machine()
    }

    fn command(&self, number: u64) -> Vec<u8> {
        // The last commands repeat earlier ones, and change nothing.
        codec::encode("command", &(number % 50)).unwrap()
    }

    fn kills(&self) -> u64 {
        sampled(2, 20)
    }
}

impl Workload<Machine> for Program {
    fn next(&mut self, _: u64, chance: &mut Chance) -> Operation {
        Operation::typed(&chance.below(50))
    }
}

raft_conformance::state_machine_conformance!(Program::Correct);

#[test]
#[should_panic = "does not have the state"]
fn the_conformance_suite_catches_a_list_in_hash_order() {
    state_machine::equal_commands_have_equal_effects_in_any_batches(&Program::KeepsHashOrder);
}

#[test]
fn the_simulator_accepts_hash_collections_and_catches_a_list_in_their_order() {
    let run = |program: Program| {
        raft_sim::run(1, move || program.machine(), program)
            .map_err(|violation| violation.to_string())
    };

    assert!(run(Program::Correct).unwrap().writes > 0);

    let violation = run(Program::KeepsHashOrder).unwrap_err();
    assert!(violation.contains("has another state than"), "{violation}");
}
