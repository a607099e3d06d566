#![no_main]

#[path = "../../../raft-core/tests/it/fuzzing/wire.rs"]
mod body;
#[path = "../../../raft-core/tests/it/fuzzing/harness.rs"]
mod harness;

libfuzzer_sys::fuzz_target!(|input: &[u8]| raft_fuzz::with_bounded_memory(body::run, input));
