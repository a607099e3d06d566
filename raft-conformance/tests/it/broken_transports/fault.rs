//! The deliberate bugs of the broken transports. Each violates one property of the transport suite.

/// One deliberate fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A byte of an entry's payload changes on its way.
    AltersPayloads,
    /// A term loses its high bits.
    CutsTermsTo32Bits,
    /// An append without entries is lost.
    LosesEmptyAppends,
    /// Every message reaches every node.
    TellsEverybody,
    /// A node hears only nodes with smaller ids.
    GoesOneWay,
    /// The address that it returns belongs to no node.
    GivesAWrongAddress,
    /// It can connect to ten peers, not to eleven.
    HasTenPeers,
    /// It drops a message that has exactly the announced limit.
    RejectsAtTheLimit,
    /// It delivers a message above the announced limit.
    DeliversOverTheLimit,
    /// A message above the announced limit breaks the connection.
    BreaksOverTheLimit,
    /// It drops a message of half the limit.
    RejectsWhatIsLarge,
    /// All messages for a peer use one queue.
    OneLane,
    /// All messages for all peers use one queue.
    OneQueue,
    /// `send` blocks until the receiver has room.
    WaitsInSend,
    /// `connect` blocks until the peer answers.
    WaitsInConnect,
    /// The queue for entries has no limit.
    HoldsWithoutBound,
    /// Dropped messages are not counted.
    CountsNothing,
    /// A peer that has restarted is never reached again.
    LosesAfterARestart,
    /// It continues to use the old address of a peer that has moved.
    StaysAtTheFirstAddress,
    /// It sends everything to both addresses of a peer that has moved.
    SendsToBothAddresses,
    /// It never hears a sender again that has restarted.
    IsDeafToASuccessor,
    /// It does not report a broken connection.
    NeverTellsUnreachable,
    /// It never reaches a peer again that was absent once.
    GivesUpOnAbsentPeers,
    /// Each new connection leaves a task behind.
    LeaksTasks,
    /// Each new connection leaves an open file behind.
    LeaksFiles,
    /// A cut has no effect. This is a fault of the backend, and the property must not pass with it.
    CutsNothing,
    /// A cut link is never healed.
    NeverHeals,
    /// Every message is sent twice.
    Repeats,
    /// Every second message of a lane is sent after the next one.
    Reorders,
    /// Every message is sent twice while connections break.
    RepeatsWhenDisturbed,
    /// Every second message of a lane is sent after the next one while connections break.
    ReordersWhenDisturbed,
    /// An append loses its last entry while connections break.
    TearsWhenDisturbed,
    /// Each part of a snapshot is written twice.
    RepeatsParts,
    /// It does not check the identity of other nodes.
    HearsStrangers,
    /// It accepts any node that answers at an address.
    LooksAtAddressesOnly,
    /// `stop` blocks until another task has ended.
    StopWaits,
    /// `stop` has no effect.
    StopDoesNothing,
    /// A late `stop` stops the next transport of the same node.
    StopsItsSuccessor,
    /// A task holds the inbox permanently.
    KeepsTheInbox,
    /// The readers of unsent snapshots are never dropped.
    KeepsReaders,
    /// A sender that has stopped continues to send a snapshot.
    GoesOnAfterItsStop,
    /// A receiver that has stopped continues to receive a snapshot.
    IgnoresTheReceiversStop,
    /// It never reports the result of sending a snapshot.
    NeverTellsOutcomes,
    /// It does not send the last byte of a snapshot.
    TruncatesSnapshots,
    /// It does not send an empty snapshot.
    LosesEmptySnapshots,
    /// It sends only one snapshot at a time, and drops the second.
    SendsOneSnapshotOnly,
    /// A snapshot waits for the one before it, even if that goes to another peer.
    SnapshotsTakeTurns,
    /// It reports a failure as a success.
    AlwaysTellsSuccess,
    /// It sends the part of a snapshot again that the receiver has already.
    StartsOver,
    /// It gives up a snapshot that cannot be continued in the middle.
    NeverStartsOver,
    /// It never reports progress of the receiver.
    TellsNoProgress,
    /// It reads a snapshot before the receiver has asked for it.
    ReadsEverythingFirst,
    /// It continues to send a snapshot that is no longer needed.
    IgnoresStaleness,
}
