#![no_main]

#[path = "../../../raft-core/tests/it/fuzzing/heartbeat.rs"]
mod body;
#[path = "../../../raft-core/tests/it/fuzzing/host.rs"]
mod host;

libfuzzer_sys::fuzz_target!(|input: &[u8]| raft_fuzz::with_bounded_memory(body::run, input));
