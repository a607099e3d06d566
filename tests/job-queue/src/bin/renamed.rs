//! The example after a release that renames a field.

include!(concat!(env!("OUT_DIR"), "/renamed/src/main.rs"));
