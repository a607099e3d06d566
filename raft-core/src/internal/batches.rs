//! Lets the service batch its calls: calls of tasks that are ready at the same time reach the event
//! loop together, so that they share one write or one round of heartbeats.

use crate::node::{Node, ProposeOptions, ReadError, ReadMode, ReadPoint};
use crate::replica::requests::call_batch::Handover;

/// The same options, for a proposal that joins a batch.
pub fn in_batch(mut options: ProposeOptions) -> ProposeOptions {
    options.handover = Handover::InBatch;
    options
}

/// As [`Node::read_point`], for a read that joins a batch.
///
/// # Errors
/// As [`Node::read_point`].
pub fn read_point_in_batch(
    node: &Node,
    mode: ReadMode,
) -> impl Future<Output = Result<ReadPoint, ReadError>> {
    node.read_point_by(mode, Handover::InBatch)
}
