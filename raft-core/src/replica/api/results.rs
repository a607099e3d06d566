//! The read modes, and the results of proposals and reads.

use std::time::Duration;

use bytes::Bytes;

use super::error::{ProposeError, ReadError};
use crate::id::{LogId, LogIndex};
use crate::time::ClusterTime;

/// A command that was committed and applied, by this node's state machine, or by the leader's if the
/// command was [forwarded](crate::node::ProposeOptions::forward). To read its effect on this node, use
/// [`ReadMode::AtLeast`](crate::node::ReadMode::AtLeast) with its index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The entry of the command.
    pub id: LogId,
    /// The state machine's response.
    pub response: Bytes,
}

/// The result of a proposal.
pub type ProposeResult = Result<Applied, ProposeError>;
/// The result of a read.
pub type ReadResult = Result<ReadPoint, ReadError>;

/// The required freshness of a read.
///
/// A `Lease`, `Bounded`, `AtLeast` or `Local` read that need not wait is answered on the caller's
/// thread. It takes no lock and writes no shared memory, so such reads scale with the number of
/// cores. A leader withdraws its lease before it sends a message that ends the lease. Each reader
/// checks the clock itself, so a stalled event loop does not extend a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadMode {
    /// Sees every write that was acknowledged before the read began, by any node (read index, thesis §6.4).
    /// Costs one round of messages, which all waiting reads share. While reads are frequent, the leader asks only
    /// the majority that answers first. If one of those voters stalls, reads wait a tenth of
    /// [`heartbeat_interval`](crate::config::Config::heartbeat_interval) before the others are asked.
    ///
    /// A follower also needs a round trip to the leader. If those two form a quorum, as among three
    /// voters, the leader answers without a further round.
    #[default]
    #[doc(alias("ReadIndex", "ReadOnlySafe"))]
    Linearizable,
    /// As [`ReadMode::Linearizable`], and returns the group's time
    /// ([`Node::read_point`](crate::node::Node::read_point)), which is at most `within` old. Use it to judge
    /// whether something has expired, such as a lease or an entry of a cache, without a command. If nothing
    /// was written for `within`, the leader appends an empty entry, one for all such reads.
    Timed {
        /// The largest permitted age of the time. The smaller it is, the more entries an idle group writes
        /// because of reads.
        within: Duration,
    },
    /// As [`ReadMode::Linearizable`], but without a round of messages if
    /// [`crate::config::Config::lease_reads`] is on and a quorum has answered the leader recently. The
    /// leader then answers at once, and any other member after it has asked the leader. This relies on the
    /// clocks of the group: they may not drift more than configured, and must continue while the machine
    /// sleeps (thesis §6.4.1). Without a lease this is a linearizable read.
    #[doc(alias("LeaseRead", "ReadOnlyLeaseBased"))]
    Lease,
    /// Bounded staleness: sees every write that any node acknowledged at least `lag` before the
    /// read began.
    ///
    /// It costs nothing if this node has asked the leader for a linearizable or bounded read less
    /// than `lag` ago. So each member asks at most once for all its reads within `lag`. It relies
    /// only on this node's own clock. If no leader answers for two election timeouts, the read
    /// fails, and the error says how old the node's state may be.
    Bounded {
        /// The largest permitted age. Must be more than zero.
        lag: Duration,
    },
    /// Sees everything through this index, for instance that of an acknowledged write. Costs no message,
    /// and may have to wait.
    AtLeast(LogIndex),
    /// Sees the entries that this node has applied, however old its state is. Costs nothing.
    #[doc(alias("StaleRead", "serializable"))]
    Local,
}

/// The position of a node's state machine after a read barrier, from
/// [`Node::read_point`](crate::node::Node::read_point).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPoint {
    /// The state machine has applied the log at least through this index.
    pub index: LogIndex,
    /// The time of the last applied entry. Later entries never have an earlier time, under any leader.
    pub time: ClusterTime,
}
