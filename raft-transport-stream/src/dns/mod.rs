//! A DNS cache for the transports, the admin API and forwarding, so that a cluster survives an
//! outage of its name servers. It may change in any release.
//!
//! Each dial begins a lookup, unless one of that name is in flight. The lookup outlives the dial,
//! so even an answer that takes longer than any dial serves a later one. While lookups are late or
//! fail, dials use the last answer. That address may belong to a different node by now, which the
//! handshake rejects.

mod name;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

pub use self::name::Lookup;
use self::name::{Answer, Name};
use crate::streams::retry::connect_to_any;

/// The host names that were dialed, each with its last answer. Addresses are written as
/// `HOST:PORT`.
#[derive(Debug)]
pub struct Resolver {
    names: Mutex<Names>,
}

/// A connection from [`Resolver::connect`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Reached<T> {
    /// The result of the attempt that has succeeded.
    pub connection: T,
    /// False if the address is from an earlier lookup, because the current one is late or has
    /// failed.
    pub is_fresh: bool,
}

#[derive(Debug)]
struct Names {
    by_host: BTreeMap<String, Slot>,
    /// The number of uses of all names so far.
    uses: u64,
}

#[derive(Debug)]
struct Slot {
    name: Arc<Name>,
    /// The value of [`Names::uses`] at the last use.
    last_use: u64,
}

/// The parts of an address.
enum Target<'a> {
    Literal(SocketAddr),
    Named { host: &'a str, port: u16 },
}

/// More than a Raft name and an HTTP name for each host of the largest cluster. It also bounds the
/// lookups in flight.
const NAMES_MAX: usize = 4_096;

impl Resolver {
    /// The resolver of this process. An answer for one port, transport or runtime serves all
    /// others.
    pub fn shared() -> &'static Self {
        static SHARED: Resolver = Resolver::new();
        &SHARED
    }

    const fn new() -> Self {
        Self {
            names: Mutex::new(Names {
                by_host: BTreeMap::new(),
                uses: 0,
            }),
        }
    }

    /// The IP addresses behind `address`. The caller adds a timeout, and [explains](Self::explain)
    /// it.
    ///
    /// # Errors
    /// `address` is not `HOST:PORT`, or the lookup has failed and there is no earlier answer.
    pub async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        match Target::parse(address)? {
            Target::Literal(remote) => Ok(vec![remote]),
            Target::Named { host, port } => Ok(self.name(host)?.answer().await?.at_port(port)),
        }
    }

    /// Connects to the first IP address behind `address` at which `attempt` succeeds. If the
    /// attempts hang and the name gets a new address, as when a pod has moved, that one is tried
    /// too. The caller adds a timeout, and [explains](Self::explain) any failure.
    ///
    /// # Errors
    /// Those of [`Self::resolve`] and of `attempt`.
    pub async fn connect<T, A>(
        &self,
        address: &str,
        attempt: impl Fn(SocketAddr) -> A,
    ) -> io::Result<Reached<T>>
    where
        A: Future<Output = io::Result<T>>,
    {
        let (name, port) = match Target::parse(address)? {
            Target::Named { host, port } => (self.name(host)?, port),
            Target::Literal(remote) => {
                return Ok(Reached {
                    connection: attempt(remote).await?,
                    is_fresh: true,
                });
            }
        };

        let attempt = &attempt;
        let connect = |answer: Answer| async move {
            Ok::<_, io::Error>(Reached {
                connection: connect_to_any(answer.at_port(port), attempt).await?,
                is_fresh: answer.is_fresh,
            })
        };

        let first = name.answer().await?;
        let mut at_first = pin!(connect(first.clone()));
        let second = tokio::select! {
            biased;
            reached = &mut at_first => return reached,
            second = name.answer_beyond(&first) => second,
        };

        // The first attempts go on, because some name servers answer each lookup with different
        // addresses that all work.
        tokio::select! {
            biased;
            reached = connect(second) => reached,
            Ok(reached) = at_first => Ok(reached),
        }
    }

    /// The text of `error`, with which a dial of `address` has failed, and the part that DNS may
    /// have in that.
    pub fn explain(&self, address: &str, error: &dyn Display) -> String {
        match self.find(address).and_then(|name| name.trouble()) {
            Some(trouble) => format!("{error}; {trouble}"),
            None => error.to_string(),
        }
    }

    /// Whether the lookup of the name in `address` is late, or the last one has failed.
    pub(crate) fn is_troubled(&self, address: &str) -> bool {
        self.find(address).is_some_and(|name| name.is_troubled())
    }

    /// For tests: passes the lookups of `host` to `source` instead of the system, and forgets its
    /// last answer.
    pub fn set_source(&self, host: &str, source: impl Fn(Lookup) + Send + Sync + 'static) {
        let slot = Slot {
            name: Arc::new(Name::new(host, Box::new(source))),
            last_use: 0,
        };
        self.names().by_host.insert(host.to_owned(), slot);
    }

    /// The name in `address`, if it was ever looked up.
    fn find(&self, address: &str) -> Option<Arc<Name>> {
        let Ok(Target::Named { host, .. }) = Target::parse(address) else {
            return None;
        };
        Some(Arc::clone(&self.names().by_host.get(host)?.name))
    }

    fn name(&self, host: &str) -> io::Result<Arc<Name>> {
        let mut names = self.names();
        if !names.by_host.contains_key(host) && !names.make_room() {
            return Err(io::Error::other(format!(
                "cannot look up {host} in DNS, because {NAMES_MAX} other lookups are in flight: check the name servers"
            )));
        }

        names.uses += 1;
        let last_use = names.uses;
        let slot = names.by_host.entry(host.to_owned());
        let slot = slot.or_insert_with(|| Slot {
            name: Arc::new(Name::new(host, Box::new(Lookup::ask_system))),
            last_use,
        });
        slot.last_use = last_use;
        Ok(Arc::clone(&slot.name))
    }

    fn names(&self) -> MutexGuard<'_, Names> {
        self.names.lock()
    }
}

impl Names {
    /// Forgets a name if there is no room for a further one. Returns false if all are in use.
    fn make_room(&mut self) -> bool {
        if self.by_host.len() < NAMES_MAX {
            return true;
        }

        // Names without an answer go first, because a member with a lasting connection is seldom
        // looked up.
        let least_useful = self
            .by_host
            .iter()
            .filter(|(_, slot)| Arc::strong_count(&slot.name) == 1)
            .min_by_key(|(_, slot)| (slot.name.has_answer(), slot.last_use))
            .map(|(host, _)| host.clone());

        least_useful.is_some_and(|host| self.by_host.remove(&host).is_some())
    }
}

impl<'a> Target<'a> {
    fn parse(address: &'a str) -> io::Result<Self> {
        if let Ok(remote) = address.parse() {
            return Ok(Self::Literal(remote));
        }

        let parts = address.rsplit_once(':');
        let Some((host, Ok(port))) = parts.map(|(host, port)| (host, port.parse())) else {
            let text = format!("{address:?} is not a valid address: write HOST:PORT");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        };

        // An IPv6 address may come without brackets.
        Ok(match host.parse::<IpAddr>() {
            Ok(ip) => Self::Literal(SocketAddr::new(ip, port)),
            Err(_) => Self::Named { host, port },
        })
    }
}
