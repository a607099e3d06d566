//! Reads MessagePack, and the [marks](super::marks) in it.
//!
//! Stored entries must replay with their old results. So a visitor gets the calls that `rmp_serde` 1.3 makes, and an error leaves
//! the input where that library leaves it: a type may ignore the error of a field, and read on.
//!
//! | module | job |
//! |---|---|
//! | `tokens` | takes markers, lengths and data from the input |
//! | `deserializer` | shows one value to a visitor |
//! | `parts` | hands the parts of a collection, a variant or an extension to a visitor |
//! | `byte_list` | does that for a `Vec<u8>` |

mod byte_list;
mod deserializer;
mod parts;
mod tokens;

pub(crate) use tokens::Reader;
