#![no_main]

#[path = "../../../raft-core/tests/it/fuzzing/sessions.rs"]
mod body;
#[path = "../../../raft-core/tests/it/fuzzing/harness.rs"]
#[expect(dead_code, reason = "this format has no entry records")]
mod harness;

libfuzzer_sys::fuzz_target!(|input: &[u8]| raft_fuzz::with_bounded_memory(body::run, input));
