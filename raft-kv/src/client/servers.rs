//! Finds the leader among a cluster's servers, and remembers it. If only a follower answers, writes
//! go there for a short time, because it forwards them.

use std::sync::Arc;
use std::time::Duration;

use raft_core::node::RoleName;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::server::{Channel, Server};

/// Every known server. All parts of a client share this.
#[derive(Debug)]
pub(super) struct Servers {
    all: Vec<Arc<Server>>,
    best: Mutex<Option<Best>>,
    /// The reason why the last failed attempt failed.
    trouble: parking_lot::Mutex<String>,
    channel: Channel,
}

/// The server to which writes are sent.
#[derive(Clone, Debug)]
struct Best {
    server: Arc<Server>,
    /// `None` for the leader. A follower is used until this time, and then the search for the
    /// leader is repeated.
    until: Option<Instant>,
}

impl Servers {
    /// The servers at these addresses. Nothing is connected yet.
    pub(super) fn new<A: Into<String>>(
        addresses: impl IntoIterator<Item = A>,
        channel: Channel,
    ) -> Self {
        let mut servers = Self {
            all: Vec::new(),
            best: Mutex::default(),
            trouble: parking_lot::Mutex::default(),
            channel,
        };
        let all = addresses.into_iter();
        servers.all = all.map(|address| servers.at(&address.into())).collect();
        servers
    }

    /// All known servers.
    pub(super) fn all(&self) -> &[Arc<Server>] {
        &self.all
    }

    /// The server with this address.
    pub(super) fn at(&self, address: &str) -> Arc<Server> {
        Arc::new(Server::new(address, self.channel.clone()))
    }

    /// The server for writes. If it is not known, one caller searches and the others wait for the
    /// result.
    pub(super) async fn best(&self) -> Arc<Server> {
        let mut best = self.best.lock().await;
        best.take_if(|known| known.until.is_some_and(|until| until <= Instant::now()));
        if let Some(known) = best.as_ref() {
            return Arc::clone(&known.server);
        }
        loop {
            if let Some(found) = self.search().await {
                return Arc::clone(&best.insert(found).server);
            }
            sleep(SEARCH_PAUSE).await;
        }
    }

    /// Waits until one of the servers leads.
    pub(super) async fn leader(&self) -> Arc<Server> {
        loop {
            match self.search().await {
                Some(Best {
                    server,
                    until: None,
                }) => return server,
                Some(_) | None => sleep(LEADER_PAUSE).await,
            }
        }
    }

    /// Forgets this server as the leader, because it does not lead or does not answer. A follower
    /// that is in use is kept until its time is up.
    pub(super) async fn forget(&self, server: &Arc<Server>) {
        let mut best = self.best.lock().await;
        best.take_if(|known| known.until.is_none() && Arc::ptr_eq(&known.server, server));
    }

    /// The reason why the last failed attempt failed.
    pub(super) fn trouble(&self) -> String {
        self.trouble.lock().clone()
    }

    pub(super) fn note(&self, reason: String) {
        *self.trouble.lock() = reason;
    }

    /// Asks all servers at once for the leader. Two may both claim to lead, one of them in the
    /// cluster as it was before a recovery. So after the first claim the others get a moment to
    /// answer too.
    async fn search(&self) -> Option<Best> {
        let deadline = Instant::now() + SEARCH_WITHIN;
        let mut answers = JoinSet::new();
        for server in self.all.iter().map(Arc::clone) {
            answers.spawn(async move {
                let report = server.status(deadline).await;
                (server, report)
            });
        }

        let mut found: Option<(u64, Best)> = None;
        let mut rejections = 0;
        let (mut end, mut trouble) = (deadline, "no server knows a leader".to_owned());
        while let Ok(Some(answer)) = timeout_at(end, answers.join_next()).await {
            let (server, report) = match answer {
                Ok((server, Ok(report))) => (server, report),
                Ok((_, Err(error))) => {
                    rejections += usize::from(error.is_rejected());
                    trouble = error.to_string();
                    continue;
                }
                Err(_) => continue,
            };

            let epoch = report.recovery_epoch;
            let is_latest = epoch == self.channel.latest(epoch);
            found = found.filter(|(of, _)| *of >= epoch);

            let leads = report.role == RoleName::Leader.as_str();
            // Of several servers that claim to lead in one epoch, use the first. If it no longer
            // leads, a later search finds the right one.
            let has_leader = matches!(&found, Some((_, best)) if best.until.is_none());
            if !is_latest || has_leader || report.leader.is_none() {
                continue;
            }

            let until = (!leads).then(|| Instant::now() + FOLLOWER_FOR);
            found = Some((epoch, Best { server, until }));
            if leads {
                end = deadline.min(Instant::now() + OTHERS_WITHIN);
            }
        }

        if found.is_none() {
            self.note(trouble);
        }
        if rejections == self.all.len() {
            // A client without permission never finds a leader. Use any server, which rejects the
            // request at once with the reason.
            let server = Arc::clone(self.all.first()?);
            let until = Some(Instant::now() + FOLLOWER_FOR);
            return Some(Best { server, until });
        }
        found.map(|(_, best)| best)
    }
}

const SEARCH_PAUSE: Duration = Duration::from_millis(5);
/// The pause between the searches of `Servers::leader`. It is longer than `SEARCH_PAUSE`, because
/// no write waits for them.
const LEADER_PAUSE: Duration = Duration::from_millis(25);
const SEARCH_WITHIN: Duration = Duration::from_millis(500);
/// How long a search waits for the other servers after one has claimed to lead.
const OTHERS_WITHIN: Duration = Duration::from_millis(50);
/// How long writes go to a follower before the search for the leader is repeated.
const FOLLOWER_FOR: Duration = Duration::from_millis(200);
