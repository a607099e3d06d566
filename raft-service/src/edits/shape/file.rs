//! Stores a node's [`Record`] in the file `shape` of its data directory, so that the next program can compare itself
//! with it.
//!
//! Its first line is `raft-shape`, the format version, and the XXH3 of the version and the rest. The rest is JSON.

use std::fs;
use std::path::{Path, PathBuf};

use raft_admin::failure::{Failure, OrFail};
use raft_base::erased::IntoTree as _;
use raft_core::id::NodeId;
use raft_core::store::publish;
use serde::{Deserialize, Serialize};

use super::program::Program;
use super::record::{Profile, Record};
use super::types::to_json;
use crate::checked_file::{self, LoadError};

#[derive(Serialize, Deserialize)]
struct Content {
    own: Profile,
    /// Each program once, because most peers run the same one.
    peers: Vec<(Vec<NodeId>, Program)>,
}

const KIND: &str = "raft-shape";
const FORMAT: u64 = 1;

pub(super) fn path_in(directory: &Path) -> PathBuf {
    directory.join("shape")
}

/// `None` if there is no such file.
pub(super) fn load(path: &Path) -> Result<Option<Record>, LoadError> {
    let bytes = checked_file::read(path)?;
    bytes.as_deref().map(decode).transpose()
}

/// Replaces the file atomically and durably. Blocks.
pub(super) fn save(path: &Path, record: &Record) -> Result<(), Failure> {
    let cannot = || format!("cannot write {}", path.display());
    let aside = path.with_extension("new");

    fs::write(&aside, encode(record)).or_fail(cannot)?;
    publish(&aside, path).or_fail(cannot)
}

fn encode(record: &Record) -> Vec<u8> {
    let mut peers: Vec<(Vec<NodeId>, Program)> = Vec::new();
    for (id, program) in &record.peers {
        match peers.iter_mut().find(|(_, listed)| listed == program) {
            Some((ids, _)) => ids.push(*id),
            None => peers.push((vec![*id], program.clone())),
        }
    }

    let own = record.own.clone();
    let json = to_json(&Content { own, peers });
    checked_file::encode(KIND, FORMAT, &json)
}

fn decode(bytes: &[u8]) -> Result<Record, LoadError> {
    let json = checked_file::decode(KIND, FORMAT, bytes)?;
    let Content { own, peers } = serde_json::from_slice(json).map_err(|_| LoadError::Corrupt)?;
    let peers = peers
        .iter()
        .flat_map(|(ids, program)| ids.iter().map(|id| (*id, program.clone())))
        .into_map();
    Ok(Record { own, peers })
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::edits::shape::types::Shape;

    /// Data directories hold such files, so never change this one.
    const FORMAT_1: &[u8] = include_bytes!("format-1.shape");

    #[test]
    fn the_first_format_is_pinned() {
        type Command = Result<(bool, u8, i16, f32, char, String), Option<Vec<Range<u64>>>>;
        let program = Program::new(Shape::of::<Command, std::ffi::CString>(), Some(2));
        let untyped = Program::new(Shape::of::<serde_json::Value, ()>().without_names(), None);
        let [program, untyped] = [program, untyped].map(|mut program| {
            program.reads_marks = false;
            program
        });
        let mut record = Record::assume(program);
        record.peers = [2, 3].map(|id| (NodeId::new(id), untyped.clone())).into();

        assert_eq!(decode(FORMAT_1).unwrap(), record);
        assert_eq!(encode(&record), FORMAT_1);
    }

    #[test]
    fn corruption_differs_from_a_newer_format() {
        for at in 0..FORMAT_1.len() {
            let mut changed = FORMAT_1.to_vec();
            changed[at] ^= 2;
            assert!(matches!(decode(&changed), Err(LoadError::Corrupt)));
            assert!(matches!(decode(&FORMAT_1[..at]), Err(LoadError::Corrupt)));
        }

        let newer = checked_file::encode(KIND, 2, b"[]");
        assert!(matches!(decode(&newer), Err(LoadError::NewerFormat(2))));
    }
}
