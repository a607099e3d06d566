//! The example for the owner of a backup from release 0.1.6.

include!(concat!(env!("OUT_DIR"), "/moved/src/main.rs"));
