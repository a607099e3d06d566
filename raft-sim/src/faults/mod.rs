//! The faults that a simulated run injects. Each implements [`Fault`], whose hooks the cluster
//! calls. Most have their own stream of random numbers, so adding a fault does not change the runs
//! in which it is inactive.

mod actions;
pub(crate) mod corrupt_messages;
mod corruption;
mod deposed;
pub(crate) mod directories;
mod hardware;
pub(crate) mod late_messages;
mod moments;
mod overtaking;
mod partitions;
mod random;
mod readers;
mod servers;
mod stalled_sync;
pub(crate) mod stray_states;
pub(crate) mod tampering;
mod targeted;
pub(crate) mod tolerated;

use std::rc::Rc;

use self::corruption::Corruption;
use self::deposed::DeposedLeaders;
use self::hardware::HardwareFaults;
use self::moments::Moments;
use self::overtaking::Overtaking;
use self::partitions::PartitionTimer;
use self::random::RandomFaults;
use self::readers::Readers;
use self::servers::ServerFaults;
use self::stalled_sync::StalledSync;
use self::tampering::Tampering;
use self::targeted::TargetedFaults;
use crate::operator::Operator;
use crate::operator::groups::GroupOperator;
use crate::operator::moving::Moves;
use crate::operator::restoring::Restorer;
use crate::operator::settings::Settings;
use crate::operator::upgrades::Upgrades;
use crate::plan::Plan;
use crate::plan::hosting::Hosting;
use crate::world::Fault;

/// All faults of a plan, and its operator. Changing their order changes the run of every seed.
pub(crate) fn of_plan(plan: &Plan, hosting: &Hosting) -> Vec<Rc<dyn Fault>> {
    let seed = plan.seed;
    let moves = Moves::new(seed);
    let operator = Rc::new(Operator::new(plan, moves.is_some()));
    let partitions = Rc::new(PartitionTimer::default());
    let moments = Moments::new(seed);
    let stalled_sync = Rc::new(StalledSync::new(&moments, partitions.clone()));
    let overtaking = Rc::new(Overtaking::new(
        seed,
        partitions.clone(),
        stalled_sync.clone(),
    ));
    let deposed = Rc::new(DeposedLeaders::new(
        seed,
        partitions.clone(),
        operator.clone(),
    ));

    let all = [
        active(Some(HardwareFaults::new(
            operator.clone(),
            vec![stalled_sync, deposed],
        ))),
        active(Some(RandomFaults {
            partitions: partitions.clone(),
        })),
        active(Some(Tampering {
            operator: operator.clone(),
        })),
        active(Settings::new(plan)),
        active(Some(TargetedFaults::new(
            seed,
            partitions,
            overtaking.clone(),
        ))),
        Some(overtaking),
        active(Some(moments)),
        active(moves),
        active(Upgrades::new(seed)),
        active(Some(ServerFaults::new(seed))),
        active(
            hosting
                .has_hosts()
                .then(|| Corruption::new(seed, operator.clone())),
        ),
        active(
            hosting
                .has_hosts()
                .then(|| GroupOperator::new(seed, operator.clone())),
        ),
        Some(operator),
        active(Some(Restorer::new(seed))),
        active(Readers::new(seed)),
    ];
    all.into_iter().flatten().collect()
}

/// Only the faults that happen at the plan's rates, and that harm no disk.
pub(crate) fn only_random() -> Vec<Rc<dyn Fault>> {
    let partitions = Rc::default();
    vec![Rc::new(RandomFaults { partitions })]
}

fn active(fault: Option<impl Fault + 'static>) -> Option<Rc<dyn Fault>> {
    Some(Rc::new(fault?))
}
