//! Stamps and preparations, by which `raft-sqlite` gives commands a date and a seed, and databases their migrations.

use std::time::Duration;

use crate::node::{Node, ProposeError, ProposeOptions};

pub use crate::state_machine::stamp::{Envelope, NextPreparation, STAMP_VERSION, Stamper, Stamps};

/// The stamper of the node's machine, if that has one.
pub fn stamper_of(node: &Node) -> Option<&dyn Stamper> {
    let stamping = node.shared.command_versions.stamping.as_ref()?;
    Some(stamping.stamper.as_ref())
}

/// Gives the node's machine the preparations that it would get before a command.
///
/// # Errors
/// [`ProposeError`]. The call is always safe to repeat.
pub async fn prepare(node: &Node, within: Duration) -> Result<(), ProposeError> {
    let Some(stamping) = &node.shared.command_versions.stamping else {
        return Ok(());
    };

    let deadline = node.shared.clock.now() + within;
    node.prepare(stamping, ProposeOptions::new().forward(), Some(deadline))
        .await
}
