//! Checks that no node campaigns while there are no faults (thesis §3.4). A node that does has
//! missed or ignored a message from its leader.

use super::step::{MessageKind, Step, StepEvent};
use super::{CheckResult, broken};

impl Step<'_> {
    pub(crate) fn is_calm(&self) -> CheckResult {
        // A leader may transfer its leadership to a node with a higher priority.
        let is_ordered = match self.moment.took {
            StepEvent::Message { from, says, .. } => {
                says == MessageKind::TimeoutNow && self.moment.leader == Some(from)
            }
            _ => false,
        };
        if !self.campaigns() || is_ordered {
            return Ok(());
        }
        let (node, after) = (self.node, self.after);
        let detail = format!("nothing has gone wrong for long, and node {node} is {after:?}");
        broken("stability", detail)
    }
}
