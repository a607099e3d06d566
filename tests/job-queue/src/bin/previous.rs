//! The example before jobs had a priority.

include!(concat!(env!("OUT_DIR"), "/previous/src/main.rs"));
