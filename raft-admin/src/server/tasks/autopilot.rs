//! Watches the group for the autopilot, and carries its decisions out.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::id::LogId;
use raft_core::node::Node;
use tokio::time::{sleep, timeout};

use crate::api::{EventReport, NodeReport};
use crate::autopilot::{Autopilot, Decision, Mode};
use crate::health::{SILENT_MILLIS, Verdict};
use crate::server::state::Shared;
use crate::server::survey::survey;

/// The pause between two looks at the group. It is small against the time after which a voter counts as dead.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The time for a change. A spare has caught up already, so one that takes longer has failed.
const CHANGE_WITHIN: Duration = Duration::from_secs(30);

/// Runs until the API is dropped or the node has stopped. Only the leader's autopilot decides.
pub(crate) async fn run(api: Weak<Shared>, autopilot: Autopilot) {
    let (mut told, mut watch) = (Told::default(), Watch::default());
    while let Some(api) = api.upgrade().filter(|_| autopilot.mode != Mode::Off) {
        let Ok(status) = api.node.status().await else {
            return;
        };
        let report = watch.observe(NodeReport::of(&status));
        let mut decision = autopilot.decide(&report);
        if decision.is_some() {
            // Only now is it worth asking the other nodes.
            let nodes = survey(&api).await.nodes;
            decision = autopilot.decide_by(&Verdict::new(&report, &nodes));
        }
        let is_news = told.is_new_decision(decision.as_ref());
        if let Some(decision) = &decision {
            let change = decision.change().filter(|_| autopilot.mode == Mode::On);
            if is_news {
                tell(&api, announcement(decision, change.is_some()));
            }
            if let Some(mut change) = change {
                // Otherwise an operator's change of this moment could be undone.
                change.unchanged_since = Some(report.membership_at);
                let done = carry_out(&api.node, change.change(), CHANGE_WITHIN).await;
                if let Some(text) = told.outcome(decision.dead(), done) {
                    tell(&api, text);
                }
            }
        }
        drop(api);
        sleep(LOOK_EVERY).await;
    }
}

/// Makes a change, and aborts it if it takes too long, because it blocks every other change.
async fn carry_out(
    node: &Node,
    change: MembershipChange,
    within: Duration,
) -> Result<LogId, String> {
    if let Ok(done) = timeout(within, node.change_membership(change)).await {
        return done.map_err(|error| error.to_string());
    }
    let abort = node.change_membership(MembershipChange::abort());
    let end = match timeout(CHANGE_WITHIN, abort).await {
        Ok(Ok(_)) => "was aborted".to_owned(),
        Ok(Err(error)) => format!("cannot be aborted: {error}"),
        Err(_) => "is being aborted".to_owned(),
    };
    Err(format!("the change took more than {within:?}, and {end}"))
}

/// The silence that this autopilot has observed itself. The leader's own figure includes the time for which its process
/// was paused.
#[derive(Default)]
struct Watch {
    term: u64,
    /// For each silent member, in milliseconds.
    silence: BTreeMap<u64, u64>,
}

impl Watch {
    /// Takes one look, and returns the report with no more silence than was observed.
    fn observe(&mut self, mut report: NodeReport) -> NodeReport {
        let mut before = std::mem::take(&mut self.silence);
        if std::mem::replace(&mut self.term, report.term) != report.term {
            before.clear();
        }
        for member in &mut report.members {
            let progress = member.progress.as_mut();
            if let Some(progress) = progress.filter(|it| it.last_contact >= SILENT_MILLIS) {
                let longer = before
                    .get(&member.id)
                    .map(|millis| millis + LOOK_EVERY.as_secs() * 1000);
                progress.last_contact = progress.last_contact.min(longer.unwrap_or(SILENT_MILLIS));
                self.silence.insert(member.id, progress.last_contact);
            }
        }
        report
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
    use bytes::Bytes;
    use raft_core::membership::Membership;
    use raft_core::memory::{MemoryStores, Network};
    use raft_core::snapshot::SnapshotMeta;
    use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};

    use super::*;
    use crate::api::{MemberReport, ProgressReport};

    #[test]
    fn silence_during_a_pause_of_the_leader_does_not_count() {
        let mut watch = Watch::default();
        let mut look = |term, last_contact| {
            let member = MemberReport {
                progress: Some(ProgressReport {
                    last_contact,
                    ..ProgressReport::default()
                }),
                ..MemberReport::default()
            };
            let report = NodeReport {
                term,
                members: vec![member],
                ..NodeReport::default()
            };
            watch.observe(report).members[0]
                .progress
                .as_ref()
                .unwrap()
                .last_contact
        };
        assert_eq!(
            [look(1, 40), look(1, 700_000), look(1, 702_000)],
            [40, 3_000, 5_000]
        );
        assert_eq!([look(1, 40), look(1, 700_000)], [40, 3_000], "it was heard");
        assert_eq!(look(2, 700_000), 3_000, "a different term");
    }

    struct Nothing;

    impl StateMachine for Nothing {
        fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
            Ok(vec![Bytes::new(); batch.len()])
        }

        fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
            Ok(SnapshotView::of_bytes(Vec::new()))
        }

        fn restore(
            &mut self,
            _: &SnapshotMeta,
            _: &mut dyn std::io::Read,
        ) -> Result<(), StateMachineError> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_change_that_waits_for_a_dead_node_is_aborted() {
        let (stores, network) = (MemoryStores::new().open(), Network::new());
        let builder = Node::builder(1, stores, network.transport(1), Nothing);
        let alone = Membership::of_voters([(1, "a:1")]).unwrap();
        let node = builder.initial_membership(alone).start().await.unwrap();
        node.found().await.unwrap();
        node.propose("the leader is ready").await.unwrap();
        let change = MembershipChange::new().add_voter(9, "i:1");
        let failure = carry_out(&node, change, Duration::from_secs(3))
            .await
            .unwrap_err();
        assert!(failure.ends_with("was aborted"), "{failure}");
        assert!(
            node.status()
                .await
                .unwrap()
                .raft
                .membership
                .goal()
                .is_none()
        );
    }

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
