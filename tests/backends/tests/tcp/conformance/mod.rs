//! The transports of this crate keep the contract.

mod backend;
mod chance;
mod relay;
mod rough;

use self::backend::Carried;
use self::relay::relay;
use self::rough::Rough;
use crate::loopback::kind::Carrier;
use crate::loopback::unhurried;

/// In plain text. It shares the code that the suite checks with TLS.
mod long {
    use super::*;
    use crate::loopback::kind::bind;

    raft_conformance::full_transport_conformance!(
        Carried(bind),
        rough = Rough::new(bind, relay),
        hosts = Carried(|at, config, local| bind(at, unhurried(config), local))
    );
}

mod tls {
    use super::*;
    use crate::secure::kind::bind;

    raft_conformance::full_transport_conformance!(
        Carried(bind),
        rough = Rough::new(bind, relay),
        hosts = Carried(|at, config, local| bind(at, unhurried(config), local))
    );
}
