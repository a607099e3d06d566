//! Lets older members apply a command with new `ByName` fields, as long as those have their default values.
//!
//! Such fields are moved from the command's body to its [appendix](super::format), which an older program can ignore.
//! So the command need not wait for the end of a rolling upgrade.
//!
//! Only the program knows its defaults. So the command is decoded without the fields, and encoded again: a field has its default if
//! it comes back with the same bytes.

use std::collections::BTreeMap;

use raft_core::internal::program::{NamedPart, TypeReader, TypeShape, VariantId, Variants};
use rmp::Marker;
use rmp::decode::read_map_len;
use rmp::encode::write_map_len;

use super::format::{Splice, Stored, splice};
use super::names::{Name, walk};
use crate::edits::message_pack::{Marks, marker, offset_in};

/// An encoded command of the running program.
#[derive(Clone, Copy)]
pub(crate) struct Encoded<'a> {
    pub(crate) shape: &'a TypeShape,
    pub(crate) reader: TypeReader,
    pub(crate) bytes: &'a [u8],
}

/// One `ByName` value in a command, with the occurrences of the fields that are searched for.
struct Wrapped<'a> {
    bytes: &'a [u8],
    marks: Marks,
    body: &'a [u8],
    /// None is within the value of a different one.
    fields: Vec<Name<'a>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Appendix {
    Written,
    Omitted,
}

/// The codec writes the length of a value before it.
const LENGTH_BYTES: usize = size_of::<u64>();

impl<'a> Encoded<'a> {
    /// The same command, with those `new` fields that have their defaults moved to appendices. `None` if it has no such
    /// field.
    pub(crate) fn without_defaults(self, new: &Variants) -> Option<Vec<u8>> {
        let mut fields = new.clone();
        fields.retain(|id| self.shape.optional_field(*id).is_some());
        if fields.is_empty() {
            return None;
        }

        // Usually all have their defaults, which one trial shows.
        if !self.have_defaults(&fields) {
            fields.retain(|id| self.have_defaults(&Variants::from([*id])));
            if fields.is_empty() || !self.have_defaults(&fields) {
                return None;
            }
        }

        self.without(&fields, Appendix::Written)
    }

    fn have_defaults(self, fields: &Variants) -> bool {
        let values = self.values_of(fields);
        let Some(rewrite) = self.reader.rewriter() else {
            // A shape that the application has declared cannot encode commands. So only a null counts as a default,
            // which every older member accepts.
            return values
                .iter()
                .all(|(_, value)| marker(value) == Marker::Null);
        };

        self.without(fields, Appendix::Omitted)
            .and_then(|shorter| rewrite(&shorter))
            .is_some_and(|bytes| {
                Encoded {
                    bytes: &bytes,
                    ..self
                }
                .values_of(fields)
                    == values
            })
    }

    /// The encoded values of these fields in the command. They are sorted, because a `HashMap` changes its order.
    fn values_of(self, fields: &Variants) -> Vec<(VariantId, &'a [u8])> {
        let mut values: Vec<_> = self
            .find(fields)
            .into_iter()
            .flat_map(|wrapped| wrapped.fields)
            .map(|field| (field.id, field.value))
            .collect();

        values.sort_unstable();
        values
    }

    fn without(self, fields: &Variants, appendix: Appendix) -> Option<Vec<u8>> {
        let mut command = Vec::new();
        let mut done = 0;

        for wrapped in self.find(fields) {
            let (mut value, patches) = splice(wrapped.marks, wrapped.body, wrapped.removals()?)?;
            if appendix == Appendix::Written {
                value.extend(patches);
            }

            let start = offset_in(self.bytes, wrapped.bytes);
            command.extend(self.bytes.get(done..start - LENGTH_BYTES)?);
            command.extend((value.len() as u64).to_le_bytes());
            command.extend(value);
            done = start + wrapped.bytes.len();
        }

        command.extend(self.bytes.get(done..)?);
        Some(command)
    }

    fn find(self, fields: &Variants) -> Vec<Wrapped<'a>> {
        let mut found = Vec::new();
        self.shape.scan_wrappers(self.bytes, |part, bytes| {
            found.extend(Wrapped::with_any(fields, part, bytes));
        });
        found
    }
}

impl<'a> Wrapped<'a> {
    /// `None` if the value has none of the `wanted` fields. Also if it has an appendix already, so that a retry keeps
    /// its bytes.
    fn with_any(wanted: &Variants, part: NamedPart<'_>, bytes: &'a [u8]) -> Option<Self> {
        let Ok(Stored {
            marks,
            body,
            appendix: [],
        }) = Stored::parse(bytes)
        else {
            return None;
        };

        let mut fields = Vec::new();
        walk(part, body, &mut |name| {
            let is_wanted = wanted.contains(&name.id) && !name.map.is_empty();
            if is_wanted {
                fields.push(name);
            }
            !is_wanted
        });

        (!fields.is_empty()).then_some(Self {
            bytes,
            marks,
            body,
            fields,
        })
    }

    /// Removes the fields, and corrects the lengths of their maps.
    fn removals(&self) -> Option<Vec<Splice>> {
        let mut splices = Vec::new();
        let mut removed_by_map = BTreeMap::<usize, u32>::new();

        for field in &self.fields {
            let start = offset_in(self.body, field.key);
            splices.push(Splice {
                range: start..start + field.key.len() + field.value.len(),
                replacement: Vec::new(),
            });
            *removed_by_map
                .entry(offset_in(self.body, field.map))
                .or_default() += 1;
        }

        for (start, removed) in removed_by_map {
            let mut rest = self.body.get(start..)?;
            let length = read_map_len(&mut rest).ok()?;

            let mut replacement = Vec::new();
            write_map_len(&mut replacement, length - removed).ok()?;
            splices.push(Splice {
                range: start..offset_in(self.body, rest),
                replacement,
            });
        }
        Some(splices)
    }
}
