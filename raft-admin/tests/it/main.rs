//! The integration tests of `raft-admin`. They are one program, because each program is compiled and linked separately.

#![cfg(feature = "client")]
#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]

mod alerts;
mod any_node;
mod backups;
mod balancer;
#[cfg(feature = "s3")]
mod bucket;
mod certificates;
mod cluster_health;
mod common;
mod copies_on_disk;
mod forwarding;
mod group;
mod host_api;
mod host_commands;
mod host_deletions;
mod host_directories;
mod host_health;
mod host_services;
mod host_space;
mod http;
mod in_a_browser;
mod interrupted_uploads;
mod last_backups;
mod metrics_facade;
mod monitoring;
mod old_data;
mod one_url;
mod online;
mod place;
mod placed_members;
mod raftctl;
mod salvage;
mod scheduled_backups;
mod site;
mod store_settings;
mod tls_versions;
mod two_clusters;
mod usage;
mod verification;
mod watching;
mod whole_cluster;
