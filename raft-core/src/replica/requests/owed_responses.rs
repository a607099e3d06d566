//! The leader's side of forwarding: remembers which follower waits for the response to each entry,
//! and batches the responses into messages.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::consensus::IndexRange;
use crate::id::{LogId, NodeId, Term};
use crate::message::response_bytes;

/// The nodes that wait for responses, by entry.
#[derive(Debug, Default)]
pub(crate) struct OwedResponses {
    owed: BTreeMap<LogId, NodeId>,
    ready: Vec<Responses>,
}

/// The content of one message to a node: entries with their responses.
pub(crate) type Responses = (NodeId, Vec<(LogId, Bytes)>);

/// The size of the responses in one message. For a larger response, the waiting node relies on its own
/// state machine.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

impl OwedResponses {
    /// Records that this node leads `term` and has appended proposals of `node`.
    pub(crate) fn taken(&mut self, node: NodeId, term: Term, indexes: &IndexRange) {
        let mut index = indexes.start;
        while index < indexes.end {
            self.owed.insert(LogId::new(term, index), node);
            index = index.next();
        }
    }

    /// The state machine has applied `id`. Earlier entries that were not applied never will be.
    pub(crate) fn applied(&mut self, id: LogId, response: &Bytes) {
        while let Some(first) = self.owed.first_entry()
            && *first.key() <= id
        {
            let (at, node) = first.remove_entry();
            if at == id {
                self.add(node, (id, response.clone()));
            }
        }
    }

    /// Takes the responses that are ready to be sent.
    pub(crate) fn take_ready(&mut self) -> Vec<Responses> {
        std::mem::take(&mut self.ready)
    }

    fn add(&mut self, to: NodeId, response: (LogId, Bytes)) {
        let bytes = response_bytes(std::slice::from_ref(&response));
        if bytes > MESSAGE_BYTES_MAX {
            return;
        }
        let mut begun = self.ready.iter_mut().rev();
        match begun.find(|(node, _)| *node == to) {
            Some((_, responses)) if response_bytes(responses) + bytes <= MESSAGE_BYTES_MAX => {
                responses.push(response);
            }
            _ => self.ready.push((to, vec![response])),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::LogIndex;

    fn id(index: u64, term: u64) -> LogId {
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    fn take(owed: &mut OwedResponses, node: u64, term: u64, indexes: std::ops::Range<u64>) {
        let indexes = LogIndex::new(indexes.start)..LogIndex::new(indexes.end);
        owed.taken(NodeId::new(node), Term::new(term), &indexes);
    }

    #[test]
    fn each_node_gets_the_responses_to_what_it_forwarded() {
        let mut owed = OwedResponses::default();
        take(&mut owed, 2, 1, 5..7);
        take(&mut owed, 3, 1, 7..8);
        for index in 4..=7 {
            owed.applied(id(index, 1), &index.to_string().into());
        }
        let two = vec![(id(5, 1), "5".into()), (id(6, 1), "6".into())];
        let three = vec![(id(7, 1), "7".into())];
        let expected = vec![(NodeId::new(2), two), (NodeId::new(3), three)];
        assert_eq!(owed.take_ready(), expected);
        assert!(owed.take_ready().is_empty());
    }

    #[test]
    fn nobody_hears_of_an_entry_that_was_replaced() {
        let mut owed = OwedResponses::default();
        take(&mut owed, 2, 1, 5..7);
        owed.applied(id(5, 2), &Bytes::new());
        assert!(owed.take_ready().is_empty() && owed.owed.is_empty());
    }

    #[test]
    fn messages_are_bounded_and_a_huge_response_is_not_sent() {
        let mut owed = OwedResponses::default();
        take(&mut owed, 2, 1, 1..5);
        for (index, bytes) in [(1, 40_000), (2, 40_000), (3, 100_000), (4, 1)] {
            owed.applied(id(index, 1), &vec![7; bytes].into());
        }
        let ready = owed.take_ready();
        let sent: Vec<Vec<u64>> = ready
            .iter()
            .map(|(_, responses)| responses.iter().map(|(id, _)| id.index.get()).collect())
            .collect();
        assert_eq!(sent, [vec![1], vec![2, 4]]);
    }
}
