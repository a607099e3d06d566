//! Checks that stale messages change nothing: those of an earlier term or a different group, and
//! rejections that a later reply has overtaken.

use super::step::{MessageKind, Step, StepEvent};
use super::{CheckResult, broken};

impl Step<'_> {
    /// Checks that a message of an earlier term or a different group changes nothing. Pre-votes and
    /// their replies are exempt, because they ask about a term and do not begin it.
    pub(crate) fn takes_nothing_from_the_past(&self) -> CheckResult {
        let (before, after) = (&self.moment.before, self.after);
        let sender = match self.moment.took {
            StepEvent::Message {
                says: MessageKind::PreVote { .. } | MessageKind::PreVoteReply,
                ..
            } => return Ok(()),
            StepEvent::Message { from, term, .. } if term < before.term => Some(from),
            StepEvent::Foreign => None,
            _ => return Ok(()),
        };
        let belief = sender.and_then(|sender| self.raft.belief(sender));
        let is_same = (before.term, before.role, before.last, before.committed)
            == (after.term, after.role, after.last, after.committed)
            && self.moment.leader == self.raft.leadership().leader
            && belief == self.moment.belief;
        if is_same {
            return Ok(());
        }
        let (node, took) = (self.node, self.moment.took);
        let detail = format!("{took:?} changes node {node} from {before:?} to {after:?}");
        broken("the past changes nothing", detail)
    }

    /// A rejection of entries that the follower is known to have is stale, and must not move its
    /// next index back.
    pub(crate) fn does_not_go_back_without_cause(&self) -> CheckResult {
        let (Some(belief), StepEvent::Message { from, says, .. }) =
            (self.moment.belief, self.moment.took)
        else {
            return Ok(());
        };
        let now = self.raft.belief(from);
        let is_late =
            matches!(says, MessageKind::Rejects { previous } if previous <= belief.matched);
        if is_late && now.is_some_and(|now| now.next < belief.next) {
            let node = self.node;
            let detail = format!("{node}, of {from}: {says:?} leads from {belief:?} to {now:?}");
            return broken("a late rejection changes nothing", detail);
        }
        Ok(())
    }
}
