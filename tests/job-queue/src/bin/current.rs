//! The example, whose jobs have some further fields.

include!(concat!(env!("OUT_DIR"), "/current/src/main.rs"));
