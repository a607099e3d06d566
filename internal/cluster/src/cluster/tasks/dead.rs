//! The autopilot for placed groups. The directory's leader removes a dead host from the cluster,
//! and placement then replaces its replicas.

use raft_base::erased::join_all;
use tokio::time::Instant;

use crate::api::Problem;
use crate::api::directory::{HostRecord, HostState};
use crate::autopilot::dead_hosts::DeadHosts;
use crate::autopilot::{Autopilot, LOOK_EVERY, Mode};
use crate::cluster::answer::observe;
use crate::cluster::local::{ANSWER_WITHIN, LocalContext};
use crate::cluster::messages::{Answer, Question};
use crate::cluster::state::{Command, HostChange};

/// Tracks, on the directory's leader, how long each unreachable (silent) host has been so.
pub(super) struct DeadWatch {
    hosts: DeadHosts,
    last_look: Instant,
    /// The event texts of the last check, so that none is logged twice.
    told: Vec<String>,
}

impl DeadWatch {
    pub(super) fn new(settings: &Autopilot) -> Self {
        let for_voters = Autopilot {
            learner_dead_after: None,
            ..settings.clone()
        };
        Self {
            hosts: DeadHosts::new(&for_voters),
            last_look: Instant::now(),
            told: Vec::new(),
        }
    }

    /// Checks for dead hosts if a check is due, and returns the commands that remove them.
    pub(super) async fn look(
        &mut self,
        local: &LocalContext,
        settings: &Autopilot,
        hosts: &[HostRecord],
    ) -> Result<Vec<Command>, Problem> {
        let is_suspect = |it: &&HostRecord| {
            it.state == HostState::Active && it.is_silent && !settings.keep.contains(&it.id)
        };
        let suspects = Vec::from_iter(hosts.iter().filter(is_suspect));

        if settings.mode == Mode::Off || suspects.is_empty() {
            *self = Self::new(settings);
        }
        if self.last_look.elapsed() < LOOK_EVERY {
            return Ok(Vec::new());
        }
        self.last_look = Instant::now();

        let own = observe(local).await?;
        let ask = |id| local.ask(id, Question::Observation, ANSWER_WITHIN);
        let mut others = Vec::new();
        for answer in join_all(own.witnesses().into_iter().map(ask)).await {
            if let Answer::Observation(observation) = answer {
                others.push(observation);
            }
        }
        let dead = self.hosts.look(&own, &others).dead;

        let mut removals = Vec::new();
        let mut news = Vec::new();
        for host in suspects.into_iter().filter(|it| dead.contains_key(&it.id)) {
            let id = host.id;
            news.push(match reason_to_keep(hosts, host, settings.mode) {
                Some(reason) => format!("host {id} is dead, and stays in the cluster because {reason}: start it, or use `raftctl hosts remove {id}`"),
                None => {
                    removals.push(Command::Host(id, HostChange::Remove { moves_pinned: false }));
                    format!("host {id} is dead: removing it from the cluster")
                }
            });
        }

        for text in news.iter().filter(|it| !self.told.contains(it)) {
            local.environment.tell("autopilot", text.clone());
        }
        self.told = news;
        Ok(removals)
    }
}

/// Why a dead host should stay in the cluster, if it should. A large outage is probably temporary,
/// and the other hosts may have no room for its replicas.
fn reason_to_keep(hosts: &[HostRecord], dead: &HostRecord, mode: Mode) -> Option<&'static str> {
    let members = || {
        hosts
            .iter()
            .filter(|it| matches!(it.state, HostState::Active | HostState::Leaving))
    };
    if 3 * members().filter(|it| it.is_silent).count() >= members().count() {
        Some("a third of the hosts is silent")
    } else if members()
        .filter(|it| it.zone == dead.zone)
        .all(|it| it.is_silent)
    {
        Some("its whole zone is silent")
    } else {
        (mode != Mode::On).then_some("the autopilot only advises")
    }
}
