//! The serde structure of a machine's command and response types, and the hooks by which a service
//! learns which program each member runs.

use crate::consensus::has_majority;
use crate::host::Host;
use crate::id::NodeId;
use crate::membership::Membership;
use crate::node::Node;
use crate::replica::requests::request::Request;
use crate::state_machine::CommandVersions;

pub use crate::codec::stack::StackLimited;
pub use crate::codec::variant_sum::BY_NAME;
pub use crate::machine_error::not_understood;
pub use crate::replica::program::{Admission, HookSlot, LastVersions, ProgramHooks};
pub use crate::typed::node::decode_response;
pub use crate::typed::panic::variant_name;
pub use raft_shape::{
    Comparison, Gaps, Mismatch, NamedPart, RealSamples, TypeReader, TypeShape, VariantId, Variants,
    filter_panic_hook, try_made_up,
};

/// The types of a typed machine's commands and responses. `None` if they are bytes.
pub fn types_of(machine: &CommandVersions) -> Option<[TypeReader; 2]> {
    machine.shapes.map(|read| read())
}

/// The hooks of a lone node.
pub fn hooks_of_node(node: &Node) -> &HookSlot {
    &node.shared.host.hooks
}

/// The hooks of all replicas of a host.
pub fn hooks_of_host(host: &Host) -> &HookSlot {
    host.hooks()
}

/// Whether a replica whose log has commands of this version could run on the host `receiver`, as
/// far as the service of `host` knows.
pub fn can_run_on(host: &Host, receiver: NodeId, command_version: u16) -> bool {
    let hooks = host.hooks().get();
    receiver == host.id() || hooks.is_none_or(|hooks| hooks.can_run_on(receiver, command_version))
}

/// Whether the node's machine may remember a named request of the first format, which has no
/// fingerprint of its command.
pub fn may_have_uncompared_names(node: &Node) -> bool {
    let meter = node.shared.session_meter.as_ref();
    meter.is_none_or(|meter| meter.reading().has_uncompared_names)
}

/// Sends up to 1 MiB to the [hooks](ProgramHooks::hear) of a member of the node's group. It may be
/// lost.
pub fn announce(node: &Node, to: NodeId, announcement: Vec<u8>) {
    node.send(Request::Announce(to, announcement));
}

/// Whether the voters for which `counts` holds form a quorum.
pub fn is_quorum(membership: &Membership, counts: &dyn Fn(NodeId) -> bool) -> bool {
    has_majority(membership, counts)
}
