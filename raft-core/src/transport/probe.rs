//! [`AddressProbe`], which keeps a wrong address in a membership change from cutting off a running
//! member.

use tokio::sync::oneshot;

use crate::hard_state::Identity;
use crate::id::{Incarnation, NodeId};
use crate::membership::Peer;

/// Asks a transport whether the process at a member's new address is that member. Call
/// [`confirm`](Self::confirm) if it is, and drop the probe if not.
#[derive(Debug)]
#[non_exhaustive]
pub struct AddressProbe {
    /// The replica that asks. The member has the same cluster, group and recovery epoch.
    pub local: Identity,
    /// The member. It may be the replica that asks.
    pub node: NodeId,
    /// The member's incarnation. A process with a different data directory has a different one.
    pub incarnation: Incarnation,
    /// The address in the membership.
    pub old_address: String,
    /// The address to check.
    pub new_address: String,
    confirmation: oneshot::Sender<()>,
}

impl AddressProbe {
    /// A probe for `member`, which is at its old address, and the receiver of the confirmation. For
    /// the node, and for tests of transports.
    #[doc(hidden)]
    pub fn new(
        local: Identity,
        member: Peer,
        incarnation: Incarnation,
        new_address: String,
    ) -> (Self, oneshot::Receiver<()>) {
        let (confirmation, confirmed) = oneshot::channel();
        let probe = Self {
            local,
            node: member.id,
            incarnation,
            old_address: member.address,
            new_address,
            confirmation,
        };
        (probe, confirmed)
    }

    /// Reports that the member responds at the new address.
    pub fn confirm(self) {
        // Fails if the caller has gone.
        let _ = self.confirmation.send(());
    }
}
