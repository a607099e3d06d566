//! The commands for running nodes, over their [admin API](crate::server).

mod actions;
mod backup;
mod client;
mod commands;
mod events;
mod settings;
mod status;

pub use client::{AdminClient, ClientProof};
pub use commands::{CanStop, OnlineCommand};
pub use settings::NewSetting;
