//! The example `sqlite`: its state machine in this process, and clusters of its processes.

mod cluster;
mod columns;
mod machine;
mod migrations;
#[path = "../../../examples/src/bin/sqlite/main.rs"]
#[expect(dead_code, reason = "only the state machine is used here")]
mod program;
mod rollouts;
mod upgrade;
