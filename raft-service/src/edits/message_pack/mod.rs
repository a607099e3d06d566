//! A MessagePack encoder and decoder for states and `ByName` values, compatible with `rmp_serde`.
//!
//! That library has two shortcomings here. It writes `Some(None)` as `None`, which would change a replicated value. And
//! it handles each number of a list by itself, which is slow for a `Vec<u8>`.
//!
//! | module | job |
//! |---|---|
//! | `speller` | writes a value |
//! | `output` | holds the written bytes, or passes them on |
//! | `reader` | reads a value |
//! | `input` | the bytes that are read |
//! | `marks` | stands for a nil within `Some`s |
//! | `walk` | finds the parts of a value without decoding it |
//! | `numbers` | handles many numbers of a list at once |
//! | `bits_of` | gets the number out of an element of a list |
//! | `audience` | chooses between the two forms of a type |
//! | `steps` | counts the work, for tests |

mod audience;
mod bits_of;
#[cfg(test)]
pub(crate) mod generated;
mod input;
mod marks;
mod numbers;
mod output;
mod reader;
mod speller;
pub(crate) mod steps;
#[cfg(test)]
mod tests;
mod walk;

pub(crate) use audience::Audience;
pub(crate) use marks::Marks;
pub(crate) use reader::Reader;
pub(crate) use speller::{spell, write_plainly, write_within_stack};
pub(crate) use walk::{
    Entry, add_maps, elements, elements_except_numbers, entries, has_map, is_empty, is_null,
    is_reordering, is_within_depth, is_zero, marker, offset_in, take_shallow_value, take_value,
    text, texts,
};
