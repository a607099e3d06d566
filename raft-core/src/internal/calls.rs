//! What the service needs to keep its callers' commands in order.

pub use crate::replica::requests::waiting_line::Origin;
pub use crate::sessions::client::{PAUSE_MAX, PAUSE_MIN};
pub use crate::sessions::exchange::{Exchange, Progress};
pub use crate::sessions::named_call::read_time;
pub use crate::sessions::window::{Ticket, Window};

use crate::id::FoundingId;
use crate::node::{Node, ProposeOptions};

/// The same options, for commands that must enter the log in order and without gaps. After the
/// first rejection, all later commands are rejected too, as overload unless they have a reason of
/// their own. A node accepts only as many as it can apply soon, and as fit into one message to its
/// leader.
pub fn in_order(mut options: ProposeOptions) -> ProposeOptions {
    options.conditions.in_order = true;
    options
}

/// The bootstrap ID of a host's replica, once the host knows it. `None` for a lone node.
pub fn founding_of(node: &Node) -> Option<FoundingId> {
    *node.shared.bootstrap.lock()
}
