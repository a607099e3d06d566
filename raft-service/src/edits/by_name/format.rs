//! The bytes of a `ByName` value.
//!
//! ```text
//! | format | body | 0xc1 | 1 | patch ... |
//!
//! patch: | bytes of the body to keep | bytes to skip | bytes to insert |
//! ```
//!
//! The body is MessagePack, with structs as maps, and with serde's human-readable forms. A reader must understand all
//! of it. The format is 2 if the body has a [mark](crate::edits::message_pack::Marks), which keeps `Some(None)` apart
//! from `None`, and otherwise 1.
//!
//! The appendix after it is optional, and a reader may ignore it. It has a version of its own, and each patch is three values of
//! MessagePack. The patches put back the fields that the proposer has [left out](super::defaults). Without them, a program with a
//! different default would apply a different command.
//!
//! A response cannot wait until every member reads marks. So it has format 1 and plain nils, and one patch with the marks. A program
//! that cannot decode the patched body takes the plain one.

use std::ops::Range;

use rmp::decode::{read_bin_len, read_int};
use rmp::encode::{write_bin, write_uint};

use crate::edits::message_pack::{Marks, is_within_depth, take_shallow_value, take_value};

/// The parts of an encoded `ByName` value.
pub(super) struct Stored<'a> {
    pub(super) marks: Marks,
    pub(super) body: &'a [u8],
    pub(super) appendix: &'a [u8],
}

/// Replaces a part of a body.
pub(super) struct Splice {
    pub(super) range: Range<usize>,
    pub(super) replacement: Vec<u8>,
}

const APPENDIX: &[u8] = &[0xc1, 1];
/// The deepest nesting, as in `serde_json`. It keeps a decoder from overflowing its stack.
pub(super) const DEPTH_MAX: usize = 128;

impl<'a> Stored<'a> {
    /// Checks the bytes as far as that needs no type.
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, String> {
        let (marks, content) = match bytes {
            [1, rest @ ..] => (Marks::Absent, rest),
            [2, rest @ ..] => (Marks::Present, rest),
            _ => return Err("a `ByName` value does not have format 1 or 2".to_owned()),
        };

        let mut rest = content;
        let body = take_shallow_value(&mut rest, DEPTH_MAX).map_err(|_| {
            match take_value(&mut &*content) {
                Some(_) => format!("a `ByName` value has more than {DEPTH_MAX} levels"),
                None => "a `ByName` value is not MessagePack".to_owned(),
            }
        })?;

        Ok(Self {
            marks,
            body,
            appendix: rest,
        })
    }

    /// The body before its fields were left out. `None` if the appendix is invalid, or has a later version.
    pub(super) fn patched(&self) -> Option<Vec<u8>> {
        let mut patches = self.appendix.strip_prefix(APPENDIX)?;
        let mut body = self.body;
        let mut patched = Vec::new();

        while !patches.is_empty() {
            let kept: usize = read_int(&mut patches).ok()?;
            let skipped: usize = read_int(&mut patches).ok()?;
            let inserted = read_bin_len(&mut patches).ok()? as usize;

            patched.extend(body.split_off(..kept)?);
            body = body.get(skipped..)?;
            patched.extend(patches.split_off(..inserted)?);
        }

        patched.extend(body);
        is_within_depth(&patched, DEPTH_MAX).then_some(patched)
    }
}

/// The first byte of a value.
pub(super) fn format_of(marks: Marks) -> u8 {
    match marks {
        Marks::Absent => 1,
        Marks::Present => 2,
    }
}

/// The value with a changed `body`, and the appendix that undoes the change. `marks` are those of the changed body. `None` if the
/// splices overlap.
pub(super) fn splice(
    marks: Marks,
    body: &[u8],
    mut splices: Vec<Splice>,
) -> Option<(Vec<u8>, Vec<u8>)> {
    splices.sort_by_key(|splice| splice.range.start);

    let mut value = vec![format_of(marks)];
    let mut appendix = APPENDIX.to_vec();
    let mut done = 0;

    for Splice { range, replacement } in splices {
        let kept = body.get(done..range.start)?;
        value.extend(kept);
        value.extend(&replacement);
        done = range.end;

        write_uint(&mut appendix, kept.len() as u64).ok()?;
        write_uint(&mut appendix, replacement.len() as u64).ok()?;
        write_bin(&mut appendix, body.get(range)?).ok()?;
    }

    value.extend(body.get(done..)?);
    Some((value, appendix))
}
