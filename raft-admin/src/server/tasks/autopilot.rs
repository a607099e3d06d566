//! Watches the group for the autopilot, and carries its decisions out.

use std::sync::Weak;
use std::time::Duration;

use raft_core::id::LogId;
use tokio::time::sleep;

use crate::api::{EventReport, NodeReport};
use crate::autopilot::{Autopilot, Decision, Mode};
use crate::server::state::Shared;

/// The pause between two looks at the group. It is small against the time after which a voter counts as dead.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Runs until the API is dropped or the node has stopped. Only the leader's autopilot decides.
pub(crate) async fn run(api: Weak<Shared>, autopilot: Autopilot) {
    let mut told = Told::default();
    while let Some(api) = api.upgrade().filter(|_| autopilot.mode != Mode::Off) {
        let Ok(status) = api.node.status().await else {
            return;
        };
        let report = NodeReport::of(&status);
        let decision = autopilot.decide(&report);
        let is_news = told.is_new_decision(decision.as_ref());
        if let Some(decision) = &decision {
            let change = decision.change().filter(|_| autopilot.mode == Mode::On);
            if is_news {
                tell(&api, announcement(decision, change.is_some()));
            }
            if let Some(mut change) = change {
                // Otherwise an operator's change of this moment could be undone.
                change.unchanged_since = Some(report.membership_at);
                let done = api.node.change_membership(change.change()).await;
                let done = done.map_err(|error| error.to_string());
                if let Some(text) = told.outcome(decision.dead(), done) {
                    tell(&api, text);
                }
            }
        }
        drop(api);
        sleep(LOOK_EVERY).await;
    }
}

/// The texts about the present decision that were told already, so that none is repeated.
#[derive(Default)]
struct Told {
    commands: Option<String>,
    failure: Option<String>,
}

impl Told {
    /// Whether this decision is another one than the last.
    fn is_new_decision(&mut self, decision: Option<&Decision>) -> bool {
        let commands = decision.map(Decision::commands);
        if self.commands == commands {
            return false;
        }
        *self = Self {
            commands,
            failure: None,
        };
        true
    }

    /// The text for the outcome of a change that was to remove the node `dead`. `None` if the change has failed for
    /// the same reason as the last time.
    fn outcome(&mut self, dead: u64, done: Result<LogId, String>) -> Option<String> {
        match done {
            Ok(at) => Some(format!("node {dead} is no longer a member, by entry {at}")),
            Err(reason) if self.failure.as_ref() == Some(&reason) => None,
            Err(reason) => {
                let text = format!("node {dead} is still a member: {reason}");
                self.failure = Some(reason);
                Some(text)
            }
        }
    }
}

/// The decision in words. If the autopilot only advises, the commands follow.
fn announcement(decision: &Decision, is_carried_out: bool) -> String {
    match is_carried_out {
        true => decision.to_string(),
        false => format!("{decision} ({})", decision.commands()),
    }
}

fn tell(api: &Shared, text: String) {
    tracing::warn!(node = %api.node.id(), "autopilot: {text}");
    api.recent
        .add(EventReport::told(api.node.id().get(), "autopilot", text));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_keeps_failing_is_told_once_for_each_reason() {
        let remove = |dead| Decision::Remove {
            dead,
            silent: Duration::from_secs(700),
        };
        let mut told = Told::default();
        let mut fail = |dead, reason: &str| {
            let is_news = told.is_new_decision(Some(&remove(dead)));
            (is_news, told.outcome(dead, Err(reason.to_owned())))
        };
        let text = |text: &str| Some(text.to_owned());
        assert_eq!(
            fail(3, "busy"),
            (true, text("node 3 is still a member: busy"))
        );
        assert_eq!(fail(3, "busy"), (false, None));
        assert_eq!(
            fail(3, "lost"),
            (false, text("node 3 is still a member: lost"))
        );
        assert_eq!(
            fail(2, "lost"),
            (true, text("node 2 is still a member: lost"))
        );
        assert!(told.is_new_decision(None), "node 2 is back");
        assert!(told.is_new_decision(Some(&remove(2))), "and dead again");
    }
}
