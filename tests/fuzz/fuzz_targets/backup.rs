#![no_main]

#[path = "../../../raft-admin/src/backup/fuzzing.rs"]
mod body;
#[path = "../../../raft-admin/src/backup/file.rs"]
#[expect(dead_code, reason = "the body only verifies")]
#[expect(unexpected_cfgs, reason = "the features are those of raft-admin")]
mod file;

libfuzzer_sys::fuzz_target!(|input: &[u8]| raft_fuzz::with_bounded_memory(body::run, input));
