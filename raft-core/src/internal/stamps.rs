//! Stamps and preparations (`state_machine/stamp.rs`). `raft-sqlite` uses stamps to give each
//! command a date and a random seed, and preparations to replicate schema migrations.

use std::fs::File;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use crate::node::{Node, ProposeError, ProposeOptions};
use crate::state_machine::{CommandVersions, RestoreCheck, StateMachineError};

pub use crate::state_machine::stamp::{Envelope, NextPreparation, STAMP_VERSION, Stamper, Stamps};

/// The stamper of the node's machine, if that has one.
pub fn stamper_of(node: &Node) -> Option<&dyn Stamper> {
    stamper_in(&node.shared.command_versions)
}

/// The stamper of the machine with these versions, if that has one.
pub fn stamper_in(versions: &CommandVersions) -> Option<&dyn Stamper> {
    let stamping = versions.stamping.as_ref()?;
    Some(stamping.stamper.as_ref())
}

/// The same check, with a hook that rewrites an import before it is stored, so that all members get
/// the same additions. `rewrite` reads the raw bytes, and returns the file that replaces them. It
/// must be deterministic: the same program must produce the same file from the same bytes.
pub fn with_import_rewrite(
    mut check: RestoreCheck,
    rewrite: impl Fn(&mut dyn Read) -> Result<File, StateMachineError> + Send + Sync + 'static,
) -> RestoreCheck {
    check.capabilities.rewrite_import = Some(Arc::new(rewrite));
    check
}

/// Rewrites an import as a leader does, for tests without a node. `None` if the machine takes
/// imports as they are.
///
/// # Errors
/// [`StateMachineError`] if the machine rejects the import.
pub fn rewrite_import(
    check: &RestoreCheck,
    from: &mut dyn Read,
) -> Result<Option<File>, StateMachineError> {
    let rewrite = check.capabilities.rewrite_import.as_ref();
    rewrite.map(|rewrite| rewrite(from)).transpose()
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
