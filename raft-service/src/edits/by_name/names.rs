//! Finds the variants and the `ByName` field names in an encoded command, without decoding it.
//!
//! The gate needs them to tell whether every member knows the command. The search follows the command's shape through
//! its bytes.

use raft_core::internal::program::{NamedPart, TypeShape, VariantId};

use super::format::{Stored, format_of};
use crate::edits::message_pack::{Marks, elements_except_numbers, entries, text};

/// One occurrence of a field or a variant. A variant without content has only its `key`.
pub(super) struct Name<'a> {
    pub(super) id: VariantId,
    pub(super) map: &'a [u8],
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

/// Calls `found` for each variant and each name that a program must know to apply `command`, as far as its `shape` is not opaque.
pub(crate) fn scan(shape: &TypeShape, command: &[u8], found: &mut dyn FnMut(VariantId)) {
    shape.scan(command, found);
    shape.scan_wrappers(command, |part, bytes| {
        if let Ok(stored) = Stored::parse(bytes) {
            walk(part, stored.body, &mut |name| {
                found(name.id);
                true
            });
        }
    });
}

/// Whether `command` has a value with a mark, as far as its `shape` is not opaque.
pub(crate) fn has_marks(shape: &TypeShape, command: &[u8]) -> bool {
    let mut has_marks = false;
    shape.scan_wrappers(command, |_, bytes| {
        has_marks |= bytes.first() == Some(&format_of(Marks::Present));
    });
    has_marks
}

/// `enters` gets each name, and decides whether its value is searched too. [`Stored::parse`] has limited the depth.
pub(super) fn walk<'a>(
    part: NamedPart<'_>,
    bytes: &'a [u8],
    enters: &mut dyn FnMut(Name<'a>) -> bool,
) {
    let member = |key| part.member(text(key)?);

    if let Some(name) = text(bytes) {
        if let Some((id, _)) = part.member(name) {
            enters(Name {
                id,
                map: &[],
                key: bytes,
                value: &[],
            });
        }
        return;
    }

    // A number has no name.
    walk_elements(part, &mut elements_except_numbers(bytes), enters);

    for (key, value) in entries(bytes) {
        if let Some(pair) = part.element(0) {
            walk_elements(pair, &mut [key, value].into_iter().enumerate(), enters);
        } else if let Some((id, content)) = member(key)
            && enters(Name {
                id,
                map: bytes,
                key,
                value,
            })
        {
            walk(content, value, enters);
        }
    }
}

fn walk_elements<'a>(
    part: NamedPart<'_>,
    elements: &mut dyn Iterator<Item = (usize, &'a [u8])>,
    enters: &mut dyn FnMut(Name<'a>) -> bool,
) {
    // Otherwise each element of an opaque part would be passed over.
    if part.element(0).is_none() {
        return;
    }

    for (position, element) in elements {
        let Some(part) = part.element(position) else {
            return;
        };
        walk(part, element, enters);
    }
}
