#![no_main]

#[path = "../../backends/tests/wal/fuzzing/host_segments.rs"]
mod body;
#[path = "../../../raft-core/tests/it/fuzzing/harness.rs"]
mod harness;
#[expect(dead_code, reason = "it also has the body of `wal`")]
#[path = "../../backends/tests/wal/fuzzing/segments.rs"]
mod segments;

libfuzzer_sys::fuzz_target!(|input: &[u8]| raft_fuzz::with_bounded_memory(body::run, input));
