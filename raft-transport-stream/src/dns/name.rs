//! The cache entry of one host name: its last answer, and its lookup in flight. Dials share that
//! lookup, and fall back to the last answer if it is late.

use std::fmt;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// A host name. Its dials and its lookup share it.
pub(super) struct Name {
    host: String,
    source: Source,
    state: watch::Sender<LookupState>,
}

/// Performs a lookup, without blocking the caller.
type Source = Box<dyn Fn(Lookup) + Send + Sync>;

#[derive(Debug, Default)]
struct LookupState {
    /// The last answer. Empty if there was none.
    addresses: Vec<SocketAddr>,
    /// The error of the last lookup that has ended, if it has failed.
    failure: Option<io::Error>,
    /// The start of the lookup in flight.
    in_flight_since: Option<Instant>,
    /// The number of lookups that have ended.
    ended: u64,
}

/// The addresses of a name.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    /// Their ports have no meaning. An `IpAddr` would lose the scope of an IPv6 address.
    addresses: Vec<SocketAddr>,
    /// False if they are from an earlier lookup.
    pub(super) is_fresh: bool,
}

/// The lookup in flight of a name. It ends when it is dropped, so no source can leave the name
/// waiting.
#[derive(Debug)]
pub struct Lookup {
    name: Arc<Name>,
    outcome: Option<io::Result<Vec<SocketAddr>>>,
}

/// The age of a lookup after which dials use the last answer. A healthy name server is quicker, and
/// most of the dial's timeout is still left.
pub(super) const LATE_AFTER: Duration = Duration::from_millis(250);
/// The interval between lookups while a dial hangs. It bounds the time until a moved pod is found.
pub(super) const ASK_AGAIN_EVERY: Duration = Duration::from_secs(1);

impl Name {
    pub(super) fn new(host: &str, source: Source) -> Self {
        Self {
            host: host.to_owned(),
            source,
            state: watch::Sender::default(),
        }
    }

    pub(super) fn has_answer(&self) -> bool {
        !self.state.borrow().addresses.is_empty()
    }

    /// A fresh answer, or the last one if the lookup is late or fails.
    pub(super) async fn answer(self: &Arc<Self>) -> io::Result<Answer> {
        let ended_before = self.state.borrow().ended;
        let age = self.look_up();

        let ended = self.when(|state| state.ended > ended_before);
        if self.has_answer() {
            // The state tells below whether it has ended.
            let _ = timeout(LATE_AFTER.saturating_sub(age), ended).await;
        } else {
            ended.await;
        }

        let state = self.state.borrow();
        match &state.failure {
            Some(error) if state.addresses.is_empty() => Err(io::Error::new(
                error.kind(),
                format!(
                    "the DNS lookup of {} failed ({error}): check the name and the name servers",
                    self.host
                ),
            )),
            failure => Ok(Answer {
                addresses: state.addresses.clone(),
                is_fresh: failure.is_none() && state.ended > ended_before,
            }),
        }
    }

    /// Repeats the lookup until its answer has an address that `tried` lacks.
    pub(super) async fn answer_beyond(self: &Arc<Self>, tried: &Answer) -> Answer {
        let is_new = |address| !tried.addresses.contains(&address);
        let has_new = |state: &LookupState| state.addresses.iter().copied().any(is_new);

        while timeout(ASK_AGAIN_EVERY, self.when(has_new)).await.is_err() {
            self.look_up();
        }

        Answer {
            addresses: self.state.borrow().addresses.clone(),
            is_fresh: true,
        }
    }

    pub(super) fn is_troubled(&self) -> bool {
        let state = self.state.borrow();
        state.failure.is_some() || state.is_late()
    }

    /// Explains how DNS may have caused a failed dial, with the remedy. `None` if DNS works, or if
    /// the dial's error is the lookup's own.
    pub(super) fn trouble(&self) -> Option<String> {
        let (host, state) = (&self.host, self.state.borrow());
        if state.addresses.is_empty() {
            return state.is_late().then(|| {
                format!("the DNS lookup of {host} has no answer yet: check the name servers")
            });
        }

        let problem = match &state.failure {
            Some(error) => format!("failed ({error})"),
            None if state.is_late() => "is late".to_owned(),
            None => return None,
        };
        Some(format!(
            "the DNS lookup of {host} {problem}, so its last known address was used: if that host runs, check the name servers"
        ))
    }

    /// Begins a lookup, unless one is in flight. Returns the age of the lookup.
    fn look_up(self: &Arc<Self>) -> Duration {
        let mut earlier = None;
        // Nobody waits for the start of a lookup.
        self.state.send_if_modified(|state| {
            earlier = state.in_flight_since;
            state.in_flight_since.get_or_insert_with(Instant::now);
            false
        });
        if let Some(since) = earlier {
            return since.elapsed();
        }

        (self.source)(Lookup {
            name: Arc::clone(self),
            outcome: None,
        });
        Duration::ZERO
    }

    async fn when(&self, wanted: impl Fn(&LookupState) -> bool) {
        // Never fails, because `self` holds the sender.
        let _ = self.state.subscribe().wait_for(wanted).await;
    }
}

impl LookupState {
    fn is_late(&self) -> bool {
        self.in_flight_since
            .is_some_and(|since| since.elapsed() >= LATE_AFTER)
    }
}

impl Answer {
    pub(super) fn at_port(&self, port: u16) -> Vec<SocketAddr> {
        let mut addresses = self.addresses.clone();
        for address in &mut addresses {
            address.set_port(port);
        }
        addresses
    }
}

impl Lookup {
    /// Ends the lookup. The ports of the addresses have no meaning.
    pub fn finish(mut self, outcome: io::Result<Vec<SocketAddr>>) {
        self.outcome = Some(outcome);
    }

    /// Asks the system, on a thread that nobody joins. The call cannot be cancelled, so as a
    /// blocking task it would delay the shutdown of its runtime, and with it the exit of the
    /// process.
    pub(super) fn ask_system(self) {
        let ask = move || {
            let found = (self.name.host.as_str(), 0).to_socket_addrs();
            let found = found.map(Vec::from_iter);
            self.finish(found);
        };

        // Without a thread the lookup is dropped, and so fails.
        let _ = thread::Builder::new().name("raft-dns".into()).spawn(ask);
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        let outcome = match self.outcome.take() {
            None => Err(io::Error::other("no thread could perform it")),
            Some(Ok(addresses)) if addresses.is_empty() => {
                Err(io::Error::other("the name has no address"))
            }
            Some(outcome) => outcome,
        };

        self.name.state.send_modify(|state| {
            state.in_flight_since = None;
            state.ended += 1;
            match outcome {
                Ok(addresses) => {
                    state.addresses = addresses;
                    state.failure = None;
                }
                Err(error) => state.failure = Some(error),
            }
        });
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Name")
            .field("host", &self.host)
            .finish_non_exhaustive()
    }
}
