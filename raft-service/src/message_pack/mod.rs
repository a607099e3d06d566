//! MessagePack, beyond what `rmp_serde` offers.
//!
//! | module | job |
//! |---|---|
//! | `walk` | finds the parts of a value without decoding it |
//! | `speller` | writes a value whose nils that library would lose |
//! | `marks` | reads such a value |

mod marks;
mod speller;
mod walk;

pub(crate) use marks::{MarkFinder, Marks};
pub(crate) use speller::{Audience, spell};
pub(crate) use walk::{
    Entry, add_maps, elements, entries, has_map, is_empty, is_null, is_reordering, is_within_depth,
    is_zero, marker, offset_in, take_value, text, texts,
};
