//! The example after a release that adds to its messages, and retires a field.

include!(concat!(env!("OUT_DIR"), "/next/src/main.rs"));
