//! The body of the fuzz target `backup`. The input is a backup file.

use super::file::{Header, Verifier};

/// Returns whether the file is valid. The verdict must not depend on the pieces in which it arrives.
pub(crate) fn run(input: &[u8]) -> bool {
    let verdicts = [usize::MAX, 1, 7].map(|piece_bytes| verified(input, piece_bytes).ok());
    let [whole, others @ ..] = &verdicts;
    assert!(others.iter().all(|other| other == whole), "{verdicts:?}");
    whole.as_ref().is_some_and(|header| {
        let state = input.splitn(2, |byte| *byte == b'\n').nth(1);
        let size = state.unwrap_or_default().len() as u64;
        assert_eq!(header.backup.snapshot.size, size);
        true
    })
}

pub(super) fn verified(file: &[u8], piece_bytes: usize) -> std::io::Result<Header> {
    let mut verifier = Verifier::default();
    let mut pieces = file.chunks(piece_bytes);
    pieces.try_for_each(|piece| verifier.add(piece))?;
    verifier.finish()
}

#[test]
fn the_inputs_of_backups_find_no_fault() {
    let inputs = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fuzz/inputs/backup");
    for file in std::fs::read_dir(inputs).unwrap().map(Result::unwrap) {
        let is_valid = run(&std::fs::read(file.path()).unwrap());
        let is_seed = file.file_name().to_string_lossy().starts_with("seed-");
        assert!(is_valid || !is_seed, "{file:?}");
    }
}
