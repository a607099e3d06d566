//! The cluster fixture.

mod builder;
mod group;
mod hosts;

pub use builder::ReplicaBuilder;
pub use group::{Cluster, Member};
pub use hosts::*;
