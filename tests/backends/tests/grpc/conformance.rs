//! The transport keeps the contract, on its own port and in a tonic server.

use crate::backend::Carried;
use crate::end::unhurried;
use crate::kind::{bind, mount, mount_until_stop};
use crate::relay::relay;
use crate::rough::Rough;

mod alone {
    use super::*;

    raft_conformance::full_transport_conformance!(
        Carried(bind),
        rough = Rough::new(bind, relay),
        hosts = Carried(|at, config, local| bind(at, unhurried(config), local))
    );
}

/// In a tonic server. It shares the code that the suite checks on its own port.
mod long {
    use super::*;

    raft_conformance::full_transport_conformance!(
        Carried(mount_until_stop),
        rough = Rough::new(mount, relay),
        hosts = Carried(|at, config, local| mount(at, unhurried(config), local))
    );
}
