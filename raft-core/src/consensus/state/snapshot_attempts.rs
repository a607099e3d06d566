//! The snapshots that a leader is sending.
//!
//! A receiver accepts one stream at a time, and a newer one ends the older. So the report that the
//! older stream has failed must not be taken for a failure of the newer one. Otherwise the leader
//! would begin a third stream, which ends the second, and so on.

use std::collections::BTreeMap;

use crate::id::{LogIndex, NodeId};

/// The streams of one leadership, by receiver, each with the last entry of its snapshot.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct SnapshotAttempts {
    /// The newest stream to each receiver.
    latest: BTreeMap<NodeId, LogIndex>,
    /// Older streams whose end has not been reported yet. They may carry the same snapshot as the
    /// newest, if the receiver was removed and added again.
    superseded: Vec<(NodeId, LogIndex)>,
}

impl SnapshotAttempts {
    /// The leader begins to send a snapshot that ends with `through`.
    pub(crate) fn begin(&mut self, to: NodeId, through: LogIndex) {
        if let Some(former) = self.latest.insert(to, through) {
            self.superseded.push((to, former));
        }
    }

    /// A stream with this last entry has failed. Returns whether it was the latest, so that the
    /// leader must begin another. A stream that is not known counts as the latest.
    pub(crate) fn end(&mut self, to: NodeId, through: LogIndex) -> bool {
        let older = self.superseded.iter().position(|s| *s == (to, through));
        if let Some(older) = older {
            self.superseded.remove(older);
        } else if self.latest.get(&to) == Some(&through) {
            self.latest.remove(&to);
        }
        older.is_none()
    }

    /// The leader waits for no stream to `to` any longer: one has arrived, or the snapshot is
    /// unreadable.
    pub(crate) fn forget(&mut self, to: NodeId) {
        self.latest.remove(&to);
        self.superseded.retain(|(receiver, _)| *receiver != to);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failure_of_an_older_stream_says_nothing_about_the_newer() {
        let (to, index) = (NodeId::new(2), LogIndex::new);
        let mut attempts = SnapshotAttempts::default();
        attempts.begin(to, index(5));
        attempts.begin(to, index(9));
        assert!(!attempts.end(to, index(5)));
        assert!(attempts.end(to, index(9)));
        attempts.begin(to, index(9));
        assert!(attempts.end(to, index(9)), "it may be tried again");
    }

    #[test]
    fn of_several_streams_of_one_snapshot_only_the_last_failure_counts() {
        let (to, index) = (NodeId::new(2), LogIndex::new(5));
        let mut attempts = SnapshotAttempts::default();
        for _ in 0..3 {
            attempts.begin(to, index);
        }
        let counts = [(); 3].map(|()| attempts.end(to, index));
        assert_eq!(counts, [false, false, true]);
    }

    #[test]
    fn one_mistake_does_not_lead_to_the_next() {
        let (to, index) = (NodeId::new(2), LogIndex::new);
        let mut attempts = SnapshotAttempts::default();
        attempts.begin(to, index(9));
        assert!(attempts.end(to, index(5)), "nothing is known of this one");
        attempts.begin(to, index(12));
        assert!(!attempts.end(to, index(9)));
        attempts.forget(to);
        assert_eq!(attempts.latest.len() + attempts.superseded.len(), 0);
    }
}
