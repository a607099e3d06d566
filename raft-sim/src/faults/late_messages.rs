//! The fault that delays messages far longer than the network does: until two more elections have
//! happened, or until the receiver has restarted or has a new disk. A node must recognize such a
//! message as stale.

use std::cell::RefCell;
use std::time::Duration;

use raft_core::consensus::Effect;
use raft_core::id::NodeId;
use raft_core::message::Message;

use crate::check::{Broken, CheckResult};
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Occasion, Work};

/// Holds back messages, or copies of them, until what they wait for has happened.
pub(crate) struct LateMessages {
    chance: SharedChance,
    /// The rate at which messages are held, in a million.
    rate: u64,
    held: RefCell<Vec<Late>>,
}

struct Late {
    message: Message,
    awaits: Awaited,
    /// The message arrives once `awaits.count()` has reached this number.
    due: u64,
}

#[derive(Clone, Copy)]
enum Awaited {
    TwoElections,
    Restart,
    NewDisk,
}

/// The most messages that are held. Beyond it, a new one replaces a random one.
const HELD_MAX: u64 = 200;

impl LateMessages {
    pub(crate) fn new(seed: u64) -> Self {
        let chance = SharedChance::new(seed, Stream::LateMessages);
        Self {
            rate: 100_000 >> chance.below(5),
            chance,
            held: RefCell::default(),
        }
    }

    fn hold(&self, cluster: &Cluster, message: &Message) {
        let (awaits, more) = match self.chance.below(3) {
            0 => (Awaited::TwoElections, 2),
            1 => (Awaited::Restart, 1),
            _ => (Awaited::NewDisk, 1),
        };
        let mut held = self.held.borrow_mut();
        if held.len() as u64 == HELD_MAX {
            held.swap_remove(usize::try_from(self.chance.below(HELD_MAX)).unwrap_or(0));
        }
        held.push(Late {
            message: message.clone(),
            awaits,
            due: awaits.count(cluster, message.to) + more,
        });
    }

    /// Delivers the messages that are due, at once or within an election timeout.
    fn release(&self, cluster: &mut Cluster) {
        let is_due = |late: &mut Late| {
            late.message.group == cluster.group.id
                && late.awaits.count(cluster, late.message.to) >= late.due
                && !cluster.is_down(late.message.to)
        };
        let due: Vec<Late> = self.held.borrow_mut().extract_if(.., is_due).collect();
        for late in due {
            cluster.count(match late.awaits {
                Awaited::TwoElections => "messages delayed past two elections",
                Awaited::Restart => "messages delayed past a restart",
                Awaited::NewDisk => "messages delayed past a new disk",
            });
            let most = match self.chance.coin() {
                true => Duration::ZERO,
                false => cluster.plan.config.election_timeout,
            };
            cluster.repeat(&late.message, self.chance.duration(Duration::ZERO, most));
        }
    }
}

impl Awaited {
    fn count(self, cluster: &Cluster, receiver: NodeId) -> u64 {
        let node = cluster.group.nodes.get(&receiver);
        match self {
            Self::TwoElections => cluster.group.checks.elections(),
            Self::Restart => node.map_or(0, |node| node.process),
            Self::NewDisk => node.map_or(0, |node| node.former_disks.len() as u64),
        }
    }
}

impl Fault for LateMessages {
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::Started(_) | Occasion::Reported(_, Effect::StatusChanged(_))
                if cluster.faults_go_on() =>
            {
                self.release(cluster);
            }
            Occasion::Disaster => self.held.borrow_mut().clear(),
            _ => {}
        }
        Ok(())
    }

    fn prevents(&self, cluster: &mut Cluster, work: Work<'_>) -> Result<bool, Broken> {
        let Work::Send(message) = work else {
            return Ok(false);
        };
        if !cluster.faults_go_on() || !self.chance.happens(self.rate) {
            return Ok(false);
        }
        self.hold(cluster, message);
        // Half of the time the original is withheld. Otherwise it arrives normally, and the late
        // message is a duplicate.
        Ok(self.chance.coin())
    }
}
