//! The points at which the cluster calls its [`Fault`]s: on each tick, at notable moments, before
//! work that may fail or be slow, and when a node fails. The rest of the world knows no particular
//! fault. This file also ends and resumes the faults.

use std::time::Duration;

use raft_core::id::NodeId;

use super::{Cluster, Failure, Fault, Happening, Occasion, Work};
use crate::check::{Broken, CheckResult};
use crate::rng::TICK;

/// The chance per millisecond, in a million, that the faults switch to a randomly chosen target
/// group.
const TARGET_CHANGES: u64 = 1_500;

impl Cluster {
    pub(crate) fn faults_go_on(&self) -> bool {
        !self.network.is_healed
    }

    pub(super) fn tick(&mut self) -> CheckResult {
        if !self.faults_go_on() {
            return Ok(());
        }
        self.schedule(TICK, Happening::Tick);
        if self.chance.is_time_for(TARGET_CHANGES) {
            let living = self.groups_where(|cluster| !cluster.group.is_to_be_destroyed());
            self.target = self.chance.pick(&living).copied().unwrap_or(self.target);
        }
        self.within(self.target, |cluster| {
            cluster
                .faults()
                .iter()
                .try_for_each(|fault| fault.tick(cluster))
        })
    }

    /// Whether a fault with this probability in a million happens now.
    pub(crate) fn strikes(&mut self, rate: u64) -> bool {
        self.faults_go_on() && self.chance.happens(rate)
    }

    /// Tells every fault of this moment, so that it may strike.
    pub(crate) fn announce(&mut self, occasion: Occasion<'_>) -> CheckResult {
        self.faults()
            .iter()
            .try_for_each(|fault| fault.react(self, occasion))
    }

    /// Whether any fault makes this work fail.
    pub(super) fn is_prevented(&mut self, work: Work<'_>) -> Result<bool, Broken> {
        self.any_fault(|fault, cluster| fault.prevents(cluster, work))
    }

    /// The time that this work takes with all faults.
    pub(super) fn time_of(&mut self, work: Work<'_>, usual: Duration) -> Duration {
        self.faults()
            .iter()
            .fold(usual, |time, fault| fault.delays(self, work, time))
    }

    /// Lets the fault that has caused this failure handle it. Returns `violation` if there is no such fault.
    pub(super) fn fail(
        &mut self,
        id: NodeId,
        failure: Failure<'_>,
        violation: Broken,
    ) -> CheckResult {
        match self.any_fault(|fault, cluster| fault.explains(cluster, id, failure))? {
            true => Ok(()),
            false => Err(violation),
        }
    }

    fn any_fault(
        &mut self,
        ask: impl Fn(&dyn Fault, &mut Self) -> Result<bool, Broken>,
    ) -> Result<bool, Broken> {
        for fault in self.faults().iter() {
            if ask(&**fault, self)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Lets the faults begin again after they have ended.
    pub(crate) fn resume_faults(&mut self) {
        self.network.is_healed = false;
        self.schedule(TICK, Happening::Tick);
        self.mark(None, "faults begin again");
    }

    /// Ends the faults. Pauses that have begun end by themselves.
    pub(crate) fn end_faults(&mut self) -> CheckResult {
        self.network.heal();
        self.network.end_flapping();
        self.network.is_healed = true;
        self.faults().iter().try_for_each(|fault| fault.end(self))?;
        self.plan.think = self.plan.think.max(Duration::from_millis(250));
        let ids = self.ids();
        for id in ids {
            self.schedule(Duration::ZERO, Happening::Restart(id));
        }
        self.mark(None, "faults end");
        Ok(())
    }
}
