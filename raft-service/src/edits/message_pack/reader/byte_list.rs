//! Decodes the elements of a `Vec<u8>` in blocks, because serde would otherwise take each byte through the whole
//! deserializer.

use std::any::type_name;

use rmp_serde::decode::Error;
use serde::Deserialize;
use serde::de::value::U8Deserializer;
use serde::de::{DeserializeSeed, SeqAccess, Visitor};

use super::parts::Parts;
use crate::edits::message_pack::input::Input;
use crate::edits::message_pack::numbers::unpack_bytes;

/// The visitor owns it, so that the compiler keeps the positions in registers.
struct ByteList<'a, 'b, I> {
    undecoded: &'a mut Parts<'b, I>,
    block: &'a mut [u8; BLOCK_ELEMENTS],
    next: usize,
    end: usize,
}

const BLOCK_ELEMENTS: usize = 512;

/// Whether `V` is serde's own visitor of a `Vec<u8>`. The compiler computes it.
///
/// That visitor asks for a `u8` until the list ends or fails, so it cannot notice that elements are decoded ahead. Any other one
/// might. If serde renames it, lists are only read more slowly.
#[inline]
pub(super) fn is_byte_list<V>() -> bool {
    let name = type_name::<V>();
    (name.starts_with("serde_core::") || name.starts_with("serde::"))
        && name.ends_with("::VecVisitor<u8>")
}

/// It is not inlined, so that the block is not a part of each level of a recursion.
#[inline(never)]
pub(super) fn visit_byte_list<'de, I: Input, V: Visitor<'de>>(
    elements: &mut Parts<'_, I>,
    visitor: V,
) -> Result<V::Value, Error> {
    visitor.visit_seq(ByteList {
        undecoded: elements,
        block: &mut [0; BLOCK_ELEMENTS],
        next: 0,
        end: 0,
    })
}

/// Returns the number of elements in the block, which is 0 only at the end of the list.
#[cold]
#[inline(never)]
fn fill<I: Input>(
    block: &mut [u8; BLOCK_ELEMENTS],
    undecoded: &mut Parts<'_, I>,
) -> Result<usize, Error> {
    let input = &mut undecoded.reader.input;
    let run = unpack_bytes(input.buffered(), undecoded.left as usize, block);
    input.consume(run.encoded_bytes);
    undecoded.left -= u32::try_from(run.elements).expect("a block is small");

    if run.elements > 0 || undecoded.left == 0 {
        return Ok(run.elements);
    }

    // The last few elements, one at the end of the buffer, and any that has a different form or is invalid.
    undecoded.left -= 1;
    block[0] = u8::deserialize(&mut *undecoded.reader)?;
    Ok(1)
}

impl<'de, I: Input> SeqAccess<'de> for ByteList<'_, '_, I> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.next == self.end {
            self.next = 0;
            self.end = fill(self.block, self.undecoded)?;
            if self.end == 0 {
                return Ok(None);
            }
        }

        // The remainder spares a check of the bounds.
        let byte = self.block.get(self.next % BLOCK_ELEMENTS).copied();
        self.next += 1;
        byte.map(|byte| seed.deserialize(U8Deserializer::new(byte)))
            .transpose()
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.undecoded.left as usize + (self.end - self.next))
    }
}
