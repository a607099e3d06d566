//! The commands for running nodes, over their [admin API](crate::server).

mod actions;
mod backup;
mod client;
mod commands;
mod debug;
mod events;
mod flags;
mod hosts;
mod names;
mod response;
mod restore;
mod settings;
mod status;
mod token;
mod too_old;
mod verify;
mod wait;

pub use client::{AdminClient, ClientProof};
pub use commands::OnlineCommand;
pub use debug::DebugBundle;
pub use hosts::HostCommand;
pub use settings::NewSetting;
pub(crate) use token::Token;
pub use verify::Verify;
pub use wait::{CanStop, Wait};
