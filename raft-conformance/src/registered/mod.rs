//! The macros that run every applicable suite on a store or transport registered with
//! `raft-backends`.

pub mod provider;
mod store;
mod transport;

pub use store::RegisteredStore;
pub use transport::RegisteredTransport;

/// Unwraps a backend's provider. If the build lacks it, panics with an error that names the missing
/// feature.
#[track_caller]
#[expect(clippy::panic, reason = "a property that cannot run panics")]
fn compiled<P>(provider: Result<P, raft_backends::NotCompiled>) -> P {
    match provider {
        Ok(provider) => provider,
        Err(error) => panic!("{error}"),
    }
}

/// Generates a test for every property of a store, for lone nodes and for hosts, and runs a cluster
/// of three members on the store under faults. `$store` is an expression that creates a
/// [`RegisteredStore`].
///
/// The tests are in the modules `lone`, `hosted`, `provider` and `whole_cluster`. One that cannot run prints the reason, and
/// passes. On Linux the disk suite needs a C compiler. Call the macro in a test binary with the usual harness.
#[macro_export]
macro_rules! full_store_conformance {
    ($store:expr $(,)?) => {
        fn registered_store() -> $crate::RegisteredStore {
            $crate::RegisteredStore::under_test($store)
        }

        mod lone {
            use super::registered_store as store;

            $crate::log_conformance!(store().backend());
            $crate::stable_conformance!(store().backend());
            $crate::snapshot_conformance!(store().backend());
            $crate::directory_tests!(store(), open);
            #[cfg(all(target_os = "linux", target_pointer_width = "64"))]
            $crate::kill_tests! { disk, $crate::directory(), |path: &::std::path::Path| store().open(path), store().commit_entries(), [
                a_large_commit_of_an_engine_is_atomic,
                a_failed_read_of_an_engine_starts_no_repair,
            ] }

            #[test]
            fn crash_and_fault_conformance() -> $crate::transport::Verdict {
                $crate::transport::Verdict::Skipped(
                    "way to put a registered store on a simulated medium: the disk suite injects those faults instead",
                )
            }
        }

        mod hosted {
            use super::registered_store as store;

            $crate::host_store_conformance!(store().host_backend());
            $crate::directory_tests!(store(), open_among_others);
            #[cfg(all(target_os = "linux", target_pointer_width = "64"))]
            $crate::kill_tests! { disk, $crate::directory(), |path: &::std::path::Path| store().open_host(path), store().run_count(), [
                each_call_of_a_host_is_durable_by_itself,
            ] }
        }

        mod provider {
            $crate::conformance_tests! { provider, super::registered_store(), [
                the_provider_owns_all_its_files,
                a_durable_store_declares_its_disk,
                a_host_adopts_or_rejects_the_data_of_a_lone_node,
                reading_offline_changes_no_byte,
                a_rebuild_sets_the_data_aside,
            ] }
        }

        mod whole_cluster {
            $crate::cluster_tests!(super::registered_store().parts());
        }
    };
}

/// Generates a test for every property of a transport, for lone nodes and for hosts, and runs a
/// cluster of three members on the transport under faults. `$backend` is an expression that creates
/// a [`RegisteredTransport`], or any other
/// [`TransportBackend`](crate::transport::TransportBackend).
///
/// The tests are in the modules `lone`, `hosted` and `whole_cluster`. One that cannot run prints the reason, and passes.
///
/// The long form, `full_transport_conformance!(backend, rough = .., hosts = ..)`, takes separate
/// backends for the tests that cut or disturb the network, as
/// [`transport_conformance!`](crate::transport_conformance) does, and for the tests of hosts.
#[macro_export]
macro_rules! full_transport_conformance {
    ($backend:expr $(,)?) => {
        $crate::full_transport_conformance!($backend, rough = $backend, hosts = $backend);
    };
    ($backend:expr, rough = $rough:expr, hosts = $hosts:expr $(,)?) => {
        fn lone_backend() -> impl $crate::transport::TransportBackend {
            $backend
        }

        fn rough_backend() -> impl $crate::transport::TransportBackend {
            $rough
        }

        fn hosted_backend() -> impl $crate::transport::TransportBackend {
            $hosts
        }

        mod lone {
            $crate::transport_conformance!(super::lone_backend(), super::rough_backend());
        }

        mod hosted {
            $crate::host_transport_conformance!(super::hosted_backend());
        }

        mod whole_cluster {
            $crate::cluster_tests!(
                $crate::cluster::Parts::in_memory().network(super::rough_backend())
            );
        }
    };
}

/// Makes the tests of the suites that need a directory. `$open` names a method of the [`RegisteredStore`].
#[doc(hidden)]
#[macro_export]
macro_rules! directory_tests {
    ($store:expr, $open:ident) => {
        $crate::file_conformance!($crate::OnDirectory::new(
            $crate::directory,
            |path: &::std::path::Path| $store.$open(path)
        ));
        $crate::snapshot_file_conformance!($crate::OnDirectory::new(
            $crate::directory,
            |path: &::std::path::Path| $store.$open(path)
        ));
        $crate::kill_conformance!(
            $crate::directory(),
            |path: &::std::path::Path| $store.$open(path).expect("the store opens"),
            $store.kill_count()
        );
        $crate::snapshot_kill_conformance!(
            $crate::directory(),
            |path: &::std::path::Path| $store.$open(path).expect("the store opens"),
            $store.kill_count().div_ceil(3)
        );

        #[cfg(all(target_os = "linux", target_pointer_width = "64"))]
        $crate::disk_conformance!(
            $crate::directory(),
            |path: &::std::path::Path| $store.$open(path),
            $store.run_count()
        );

        #[cfg(all(target_os = "linux", target_pointer_width = "64"))]
        #[test]
        fn a_torn_sector_of_4_kib_leaves_what_was_acknowledged() -> $crate::transport::Verdict {
            $store.tear_sectors(module_path!(), $crate::RegisteredStore::$open)
        }

        #[cfg(not(all(target_os = "linux", target_pointer_width = "64")))]
        #[test]
        fn disk_conformance() -> $crate::transport::Verdict {
            $crate::transport::Verdict::Skipped(
                "64-bit Linux: a missing fsync goes unnoticed on this system",
            )
        }
    };
}

/// Makes the tests of a cluster on these [`Parts`](crate::cluster::Parts).
#[doc(hidden)]
#[macro_export]
macro_rules! cluster_tests {
    ($parts:expr) => {
        $crate::conformance_tests! { cluster, $parts, [
            lone_nodes_keep_their_writes_under_faults,
            hosts_keep_their_writes_under_faults,
        ] }
    };
}
