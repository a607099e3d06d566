//! The simulated network, which carries the hosts' Raft messages and their admin requests. Both
//! reach a host only at its current address.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use raft_core::Identity;
use raft_core::membership::Peer;
use raft_core::message::Message;
use raft_core::transport::{
    Envelope, HostIdentity, Inbox, OutboundSnapshot, SnapshotReceiver, Transport,
};
use tokio::time::{Instant, sleep, timeout};

use super::chance::Chance;
use crate::cluster::{Answer, Directory, Environment, Request};
use crate::group_name::mix;
use crate::health::tasks::TASK_PANICKED;

pub(super) struct Network {
    pub(super) began: Instant,
    chance: Chance,
    state: Mutex<NetworkState>,
}

#[derive(Default)]
pub(super) struct NetworkState {
    pub(super) listeners: BTreeMap<u64, Listener>,
    /// The broken links, as `(from, to)`. Each drops messages in that direction only.
    pub(super) cuts: BTreeSet<(u64, u64)>,
    pub(super) lost_percent: u64,
    pub(super) delay_millis_max: u64,
    /// An extra delay for each admin request, on top of the random delay of all messages.
    pub(super) request_delay: Duration,
    /// The log of the run, which is printed if it fails: the hosts' events for operators, and the
    /// simulation's own notes.
    pub(super) told: Vec<String>,
    /// A hash of the time and the route of every message, to check that a seed repeats its run.
    digest: u64,
}

/// A running process.
pub(super) struct Listener {
    /// A random id of this start of the process.
    boot: u64,
    address: String,
    inbox: Inbox,
    /// `None` for a program without a directory.
    pub(super) directory: Option<Directory>,
    /// The `boot` ids of the processes that have connected to this one, and so stated their
    /// address.
    connected: BTreeSet<u64>,
}

/// One process's end of the network. Its address also serves as the URL of its admin API.
#[derive(Clone)]
pub(super) struct Port {
    pub(super) network: Arc<Network>,
    pub(super) id: u64,
    pub(super) boot: u64,
    pub(super) address: String,
    /// The addresses of the other hosts in its configuration.
    pub(super) configured: Vec<String>,
}

impl Network {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            began: Instant::now(),
            chance: Chance::new(seed),
            state: Mutex::default(),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, NetworkState> {
        self.state.lock()
    }

    pub(super) fn digest(&self) -> u64 {
        self.state().digest
    }

    /// The delay of a message. `None` if it is lost.
    fn transit(&self, from: u64, to: u64) -> Option<Duration> {
        let mut state = self.state();
        let now = u64::from(self.began.elapsed().subsec_millis());
        state.digest = mix(state.digest ^ from << 48 ^ to << 32 ^ now);
        let is_lost =
            state.cuts.contains(&(from, to)) || self.chance.below(100) < state.lost_percent;
        (!is_lost).then(|| self.chance.millis_below(state.delay_millis_max))
    }
}

impl Port {
    fn runs(&self, state: &NetworkState) -> bool {
        state
            .listeners
            .get(&self.id)
            .is_some_and(|it| it.boot == self.boot)
    }

    /// The receiver's inbox and the delay for one message. `None` if the message is lost.
    fn connect(&self, to: &Peer) -> Option<(Inbox, Duration)> {
        let delay = self.network.transit(self.id, to.id.get())?;
        let mut state = self.network.state();
        let own = state.listeners.get(&self.id)?;
        let other = state.listeners.get(&to.id.get())?;
        // Like a real transport, also reach a peer at the address that it stated when it connected.
        let has_called = own.connected.contains(&other.boot);
        if !self.runs(&state) || (other.address != to.address && !has_called) {
            return None;
        }
        let listener = state.listeners.get_mut(&to.id.get())?;
        if listener.connected.insert(self.boot) {
            listener
                .inbox
                .address_stated(self.id.into(), self.address.clone());
        }
        Some((listener.inbox.clone(), delay))
    }

    fn directory_at(&self, url: &str) -> Result<(u64, Directory), String> {
        let state = self.network.state();
        let found = state.listeners.iter().find(|(_, it)| it.address == url);
        let (id, listener) = found.ok_or("the connection is refused")?;
        Ok((
            *id,
            listener.directory.clone().ok_or("there is no such route")?,
        ))
    }

    /// Delivers an admin request, and returns the answer, or `None` if either is lost. A request in
    /// flight survives a crash of its sender, and a restart of its receiver.
    async fn exchange(self, url: String, request: String) -> Result<Option<Answer>, String> {
        let (to, _) = self.directory_at(&url)?;
        let Some(delay) = self.network.transit(self.id, to) else {
            return Ok(None);
        };
        let delay = delay + self.network.state().request_delay;
        sleep(delay).await;
        let (_, directory) = self.directory_at(&url)?;
        let answer = directory
            .answer(serde_json::from_str(&request).unwrap())
            .await;
        let answer = serde_json::to_string(&answer).unwrap();
        let Some(delay) = self.network.transit(to, self.id) else {
            return Ok(None);
        };
        sleep(delay).await;
        Ok(serde_json::from_str(&answer).unwrap())
    }
}

impl Transport for Port {
    fn start(&self, _: Identity, _: Inbox) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn start_host(&self, _: HostIdentity, inbox: Inbox) -> io::Result<()> {
        let listener = Listener {
            boot: self.boot,
            address: self.address.clone(),
            inbox,
            directory: None,
            connected: BTreeSet::new(),
        };
        self.network.state().listeners.insert(self.id, listener);
        Ok(())
    }

    fn send_envelope(&self, to: &Peer, envelope: Envelope) {
        let route = self.connect(to);
        let from = self.id.into();
        let to = to.id;

        if let Envelope::Snapshot {
            identity,
            inbox,
            snapshot,
        } = envelope
        {
            tokio::spawn(async move {
                sleep(Duration::from_millis(200)).await;
                let term = snapshot.term;
                let last = snapshot.meta.id();
                let sent = route
                    .ok_or(io::ErrorKind::NotConnected.into())
                    .and_then(|(receiver, _)| transfer(identity, &receiver, *snapshot));
                // Fails if the sender has stopped.
                let _ = inbox
                    .snapshot_sent(to, term, last, sent.map_err(|it| it.to_string()))
                    .await;
            });
            return;
        }

        let Some((inbox, delay)) = route else { return };
        let deliver = move || match envelope {
            Envelope::Message { epoch, message } => inbox.try_deliver_envelope(epoch, message),
            Envelope::Host(data) => inbox.try_host_message(from, data),
            _ => unreachable!("there is no further kind"),
        };

        if delay.is_zero() {
            deliver();
        } else {
            tokio::spawn(async move {
                sleep(delay).await;
                deliver();
            });
        }
    }

    fn send(&self, _: &Peer, _: Message) {}

    fn send_snapshot(&self, _: &Peer, _: OutboundSnapshot) {}

    fn stop(&self) {}

    fn stated_address(&self) -> Option<String> {
        Some(self.address.clone())
    }
}

fn transfer(sender: Identity, host: &Inbox, snapshot: OutboundSnapshot) -> io::Result<()> {
    let replica = host
        .of_group(sender.group)
        .filter(|(it, _)| it.epoch == sender.epoch);
    let (_, inbox) = replica.ok_or(io::ErrorKind::NotFound)?;
    let answer = inbox.receive_snapshot(sender.node, snapshot.term, snapshot.meta.clone());
    let SnapshotReceiver::Wanted(mut incoming) = answer.map_err(io::Error::other)? else {
        return Ok(());
    };
    for part in snapshot.parts(incoming.kept(), 1 << 16)? {
        let part = part?;
        incoming.take(part.offset, &part.data)?;
    }
    // `finish` must not be called on the runtime's thread. That thread waits for the helper thread,
    // so the run stays deterministic.
    thread::Builder::new()
        .spawn(|| incoming.finish())?
        .join()
        .unwrap()
}

impl Environment for Port {
    fn ask<'a>(
        &'a self,
        url: &'a str,
        request: &'a Request,
        within: Duration,
    ) -> BoxFuture<'a, Result<Answer, String>> {
        let answered = async move {
            if !self.runs(&self.network.state()) {
                return Err("the process has ended".to_owned());
            }
            let exchange = self
                .clone()
                .exchange(url.to_owned(), serde_json::to_string(request).unwrap());
            match tokio::spawn(exchange).await.unwrap()? {
                Some(answer) => Ok(answer),
                None => pending().await,
            }
        };
        Box::pin(async move {
            timeout(within, answered)
                .await
                .map_err(|it| it.to_string())?
        })
    }

    fn own_url(&self) -> Option<String> {
        Some(self.address.clone())
    }

    fn configured_urls(&self) -> Vec<String> {
        self.configured.clone()
    }

    fn announced_urls(&self) -> Vec<String> {
        Vec::new()
    }

    fn date(&self) -> u64 {
        self.network.began.elapsed().as_secs()
    }

    fn tell(&self, kind: &'static str, text: String) {
        // A background task that has panicked is restarted, which would hide the bug from the
        // checks.
        assert_ne!(kind, TASK_PANICKED, "{text}");
        let time = self.network.began.elapsed();
        self.network
            .state()
            .told
            .push(format!("{time:.1?} host {}: {text}", self.id));
    }
}
