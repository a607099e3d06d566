//! The example as it is.

include!(concat!(env!("OUT_DIR"), "/current/src/main.rs"));
