//! A router for datagrams. A cut drops them, and a disturbance drops, repeats, delays, reorders and
//! corrupts them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::chance::Chance;
use super::rough::Weather;

const DATAGRAM_BYTES_MAX: usize = 1 << 16;
/// The largest number of datagrams that overtake one that is held back.
const OTHERS_MAX: u64 = 20;

/// Starts a router, and returns its address.
pub(crate) fn route(weather: Weather) -> String {
    let inner = std::net::UdpSocket::bind("127.0.0.1:0").expect("a free address");
    inner.set_nonblocking(true).expect("no waiting");
    let address = inner.local_addr().expect("an address").to_string();
    let inner = UdpSocket::from_std(inner).expect("a socket");
    tokio::spawn(there(Arc::new(inner), weather));
    address
}

/// Passes datagrams from every dialer to the node. Tasks that end with this one pass the answers.
async fn there(inner: Arc<UdpSocket>, weather: Weather) {
    let mut callers: BTreeMap<SocketAddr, (Arc<UdpSocket>, Passage)> = BTreeMap::new();
    let mut answers = JoinSet::new();
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    while let Ok((length, caller)) = inner.recv_from(&mut datagram).await {
        let (outer, passage) = match callers.entry(caller) {
            std::collections::btree_map::Entry::Occupied(known) => known.into_mut(),
            std::collections::btree_map::Entry::Vacant(new) => {
                let outer = UdpSocket::bind("127.0.0.1:0").await;
                let outer = Arc::new(outer.expect("a free address"));
                answers.spawn(back(
                    Arc::clone(&outer),
                    (Arc::clone(&inner), caller),
                    Passage::new(weather.clone()),
                ));
                new.insert((outer, Passage::new(weather.clone())))
            }
        };
        let (datagram, _) = datagram.split_at(length);
        for datagram in passage.pass(datagram) {
            // A datagram to a node that is not running is lost.
            let _ = outer.send_to(&datagram, weather.destination()).await;
        }
    }
}

/// Passes datagrams from the node to one dialer.
async fn back(
    outer: Arc<UdpSocket>,
    (inner, caller): (Arc<UdpSocket>, SocketAddr),
    mut passage: Passage,
) {
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    while let Ok((length, _)) = outer.recv_from(&mut datagram).await {
        let (datagram, _) = datagram.split_at(length);
        for datagram in passage.pass(datagram) {
            // A datagram to a dialer that is not running is lost.
            let _ = inner.send_to(&datagram, caller).await;
        }
    }
}

/// One direction of one dialer's datagrams.
struct Passage {
    weather: Weather,
    /// Datagrams that are held back, each with the number of others that go first.
    held_back: Vec<(u64, Vec<u8>)>,
}

enum Fate {
    Passes,
    IsLost,
    IsRepeated { after: u64 },
    IsHeldBack { until: u64 },
    IsAltered { at: usize },
}

impl Passage {
    fn new(weather: Weather) -> Self {
        Self {
            weather,
            held_back: Vec::new(),
        }
    }

    /// Takes a datagram, and returns those that go on now.
    fn pass(&mut self, datagram: &[u8]) -> Vec<Vec<u8>> {
        if self.weather.is_cut() {
            self.held_back.clear();
            return Vec::new();
        }

        for (others, _) in &mut self.held_back {
            *others = others.saturating_sub(1);
        }
        let due = self.held_back.extract_if(.., |(others, _)| *others == 0);
        let mut passing: Vec<Vec<u8>> = due.map(|(_, datagram)| datagram).collect();

        let mut datagram = datagram.to_vec();
        let drawn = self
            .weather
            .disturbed(|chance| Fate::draw(chance, datagram.len()));
        match drawn.unwrap_or(Fate::Passes) {
            Fate::Passes => passing.insert(0, datagram),
            Fate::IsLost => {}
            Fate::IsRepeated { after } => {
                self.held_back.push((after, datagram.clone()));
                passing.insert(0, datagram);
            }
            Fate::IsHeldBack { until } => self.held_back.push((until, datagram)),
            Fate::IsAltered { at } => {
                if let Some(byte) = datagram.get_mut(at) {
                    *byte ^= 0x10;
                }
                passing.insert(0, datagram);
            }
        }
        passing
    }
}

impl Fate {
    /// Draws the fate of a datagram of this length. Three of four pass.
    fn draw(chance: &mut Chance, length: usize) -> Self {
        match chance.below(100) {
            0..5 => Self::IsLost,
            5..12 => Self::IsRepeated {
                after: 1 + chance.below(OTHERS_MAX),
            },
            12..22 => Self::IsHeldBack {
                until: 1 + chance.below(OTHERS_MAX),
            },
            22..25 => Self::IsAltered {
                at: chance.index(length.max(1)),
            },
            _ => Self::Passes,
        }
    }
}
