//! The commands for running nodes, over their [admin API](crate::server).

mod actions;
mod backup;
mod changes;
mod client;
mod commands;
mod debug;
mod dismiss;
mod events;
mod hosts;
mod names;
mod options;
mod response;
mod restore;
mod settings;
mod status;
mod token;
mod too_old;
mod verify;
mod wait;

pub use client::{AdminClient, ClientProof};
pub(crate) use commands::OnlineCommand;
pub(crate) use debug::DebugBundle;
pub(crate) use dismiss::Dismiss;
pub(crate) use hosts::HostCommand;
pub(crate) use token::Token;
pub(crate) use verify::Verify;
pub(crate) use wait::{CanStop, Wait};
