//! Limits the number of incoming connections, in total and for each IP address, so that one machine
//! cannot lock out the other peers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::config::TransportConfig;

/// The limits of [`TransportConfig`] on incoming connections, in total and for each IP address.
#[derive(Debug)]
pub struct ConnectionLimit {
    room: Arc<Semaphore>,
    per_address_max: usize,
    /// The number of connections from each address. It has at most as many addresses as there are
    /// connections.
    taken: Mutex<BTreeMap<IpAddr, usize>>,
}

/// The permit for one incoming connection. Dropping it releases it.
#[derive(Debug)]
pub struct ConnectionPermit {
    permits: Arc<ConnectionLimit>,
    address: Option<IpAddr>,
    _permit: OwnedSemaphorePermit,
}

/// The name of the setting whose limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitReached(pub &'static str);

impl ConnectionLimit {
    /// The limits of `config`, with no permit taken.
    pub fn new(config: &TransportConfig) -> Self {
        Self {
            room: Arc::new(Semaphore::new(config.inbound_connections_max)),
            per_address_max: config.inbound_connections_per_address_max,
            taken: Mutex::default(),
        }
    }

    /// Takes a permit for a connection from `address`, if that is known.
    ///
    /// # Errors
    /// [`LimitReached`].
    pub fn take(
        self: &Arc<Self>,
        address: Option<IpAddr>,
    ) -> Result<ConnectionPermit, LimitReached> {
        let permit = Arc::clone(&self.room).try_acquire_owned();
        let permit = permit.map_err(|_| LimitReached("inbound_connections_max"))?;
        if let Some(address) = address {
            let mut taken = self.taken.lock();
            let of_address = taken.entry(address).or_default();
            if *of_address >= self.per_address_max {
                return Err(LimitReached("inbound_connections_per_address_max"));
            }
            *of_address += 1;
        }
        Ok(ConnectionPermit {
            permits: Arc::clone(self),
            address,
            _permit: permit,
        })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let Some(address) = self.address else {
            return;
        };
        let mut taken = self.permits.taken.lock();
        if let Some(of_address) = taken.get_mut(&address) {
            *of_address -= 1;
            if *of_address == 0 {
                taken.remove(&address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permits(all: usize, per_address: usize) -> Arc<ConnectionLimit> {
        let config = TransportConfig {
            inbound_connections_max: all,
            inbound_connections_per_address_max: per_address,
            ..TransportConfig::default()
        };
        Arc::new(ConnectionLimit::new(&config))
    }

    #[test]
    fn one_address_leaves_room_for_the_others() {
        let permits = permits(3, 2);
        let loud = Some(IpAddr::from([10, 0, 0, 1]));
        let quiet = Some(IpAddr::from([10, 0, 0, 2]));
        let kept: Vec<ConnectionPermit> = (0..2).map(|_| permits.take(loud).unwrap()).collect();
        let full = permits.take(loud).unwrap_err();
        assert_eq!(full, LimitReached("inbound_connections_per_address_max"));
        let third = permits.take(quiet).unwrap();
        assert_eq!(
            permits.take(quiet).unwrap_err(),
            LimitReached("inbound_connections_max")
        );
        drop((kept, third));
        assert!(
            permits.taken.lock().is_empty(),
            "nothing is kept of who has left"
        );
        permits.take(loud).unwrap();
    }

    #[test]
    fn a_caller_without_an_address_counts_among_all() {
        let permits = permits(1, 1);
        let permit = permits.take(None).unwrap();
        assert!(permits.take(None).is_err());
        drop(permit);
        permits.take(None).unwrap();
    }
}
