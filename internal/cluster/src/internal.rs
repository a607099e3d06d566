//! The items that `raft-admin` and `raft-service` use besides the public API.
//!
//! Only those crates of the same version may use this module, and the methods that the documentation hides. Any of them may
//! change in any release.

#[cfg(feature = "server")]
pub mod api {
    pub use crate::api::directory::REPLICAS_MAX;
    pub use crate::api::host::{link_name, state_name};
    pub use crate::api::host_health::name;
    pub use crate::api::migrations::MigrationFailures;
    pub use crate::api::node::{LAST_BACKUP_FAILED, now};
    pub use crate::api::settings::with_values;
}

#[cfg(feature = "server")]
pub mod autopilot {
    pub use crate::autopilot::dead_hosts::{DeadHosts, HostObservation};
    pub use crate::autopilot::pilot::{CHANGE_WITHIN, LOOK_EVERY, Pilot};

    pub mod hosted {
        pub use crate::autopilot::hosted::{affected, decide};
    }
}

#[cfg(feature = "server")]
pub mod cluster {
    pub use crate::api::restore::{
        NewRestore, PendingGroup, RESERVATIONS_PER_REQUEST_MAX, RestoreStep, RestoreTarget, Subject,
    };
    pub use crate::cluster::{
        Answer, Environment, HostChanges, Request, Restores, Shortfall, UPGRADE_NEEDED,
        is_reachable, needs_zone, no_directory, no_group,
    };
}

pub mod group_name {
    pub use crate::group_name::{ids_of, is_name_of, may_be_named};
}

#[cfg(feature = "server")]
pub mod health {
    pub use crate::health::conflicts::{second_cluster, two_clusters};
    pub use crate::health::healings::{AFTER_A_MISMATCH, FAULTY_DIGEST, describe_healing};
    pub use crate::health::host_probe::{ASK_EVERY, HostProbe};
    pub use crate::health::host_readiness::Answers;
    pub use crate::health::hosts::HostsReport;
    pub use crate::health::listed::Listed;
    pub use crate::health::node_advice::days_of_old_certificate;
    pub use crate::health::strangers::{set_strange_hosts_apart, set_strangers_apart};
    pub use crate::health::tasks::TASK_PANICKED;
    pub use crate::health::unmigrated::Unmigrated;
    pub use crate::health::verdict::{
        Fault, SILENT_MILLIS, Verdict, can_lose, has_vote, readiness,
    };
    pub use crate::health::zones::has_unclear_zones;
}

#[cfg(feature = "server")]
pub mod join {
    pub use crate::join::{Step, next_step, request, unmark_promoted};
}

#[cfg(feature = "server")]
pub mod previous_release {
    pub use crate::previous_release::commands::{cannot_serve, is_unknown_command};
    pub use crate::previous_release::reports::{add_condition_events, mark_clusters};
}

#[cfg(feature = "server")]
pub mod samples {
    pub use crate::api::samples::{follower, leader, views, views_without_third};
}
