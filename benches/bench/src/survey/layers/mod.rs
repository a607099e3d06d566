//! The work in which the layers above the log can cost far more than the job itself.

mod asking;
mod by_name;
mod migrate;
#[cfg(feature = "redb")]
mod redb_entries;
#[cfg(feature = "sqlite")]
mod sqlite;
mod state;
mod subscribers;
mod tally;
mod watchers;

use super::cost::Cost;
use super::kind::Kind;

/// A kind's `measure`, which skips it in a build without the feature.
macro_rules! with_feature {
    ($feature:literal, $measure:path) => {{
        #[cfg(feature = $feature)]
        {
            |trial| Box::pin($measure(trial))
        }
        #[cfg(not(feature = $feature))]
        {
            |_| Box::pin(async { Err(super::kind::Unmeasured::without_feature($feature)) })
        }
    }};
}
pub(super) use with_feature;

pub(super) const KINDS: &[Kind] = &[
    Kind {
        name: "sqlite-add-column",
        reference: "a restart, and the same SQL in SQLite",
        cost: Cost::CpuTime,
        unit: "MiB",
        sizes: [5, 99],
        measure: with_feature!("sqlite", sqlite::add_column),
    },
    Kind {
        name: "sqlite-add-index",
        reference: "a restart, and the same SQL in SQLite",
        cost: Cost::CpuTime,
        unit: "MiB",
        sizes: [5, 99],
        measure: with_feature!("sqlite", sqlite::add_index),
    },
    Kind {
        name: "sqlite-import",
        reference: "one integrity check",
        cost: Cost::CpuTime,
        unit: "MiB",
        sizes: [5, 99],
        measure: with_feature!("sqlite", sqlite::import),
    },
    Kind {
        name: "sqlite-new-member",
        reference: "VACUUM INTO",
        cost: Cost::CpuTime,
        unit: "MiB",
        sizes: [5, 99],
        measure: with_feature!("sqlite", sqlite::new_member),
    },
    Kind {
        name: "by-name-bytes",
        reference: "the same struct by position",
        cost: Cost::CpuTime,
        unit: "bytes",
        sizes: [1_024, 65_536],
        measure: |trial| Box::pin(by_name::bytes(trial)),
    },
    Kind {
        name: "by-name-floats",
        reference: "the same struct by position",
        cost: Cost::CpuTime,
        unit: "floats",
        sizes: [300, 30_000],
        measure: |trial| Box::pin(by_name::floats(trial)),
    },
    Kind {
        name: "by-name-structs",
        reference: "the same struct by position",
        cost: Cost::CpuTime,
        unit: "structs",
        sizes: [20, 1_000],
        measure: |trial| Box::pin(by_name::structs(trial)),
    },
    Kind {
        name: "byte-vectors-snapshot",
        reference: "encoding with bincode",
        cost: Cost::CpuTime,
        unit: "kB",
        sizes: [5_000, 100_000],
        measure: |trial| Box::pin(state::snapshot(trial)),
    },
    Kind {
        name: "byte-vectors-restart",
        reference: "decoding with bincode",
        cost: Cost::CpuTime,
        unit: "kB",
        sizes: [5_000, 100_000],
        measure: |trial| Box::pin(state::restart(trial)),
    },
    Kind {
        name: "kv-idle-watchers",
        reference: "a put without watchers",
        cost: Cost::CpuTime,
        unit: "watchers",
        sizes: [30, 600],
        measure: |trial| Box::pin(watchers::put(trial)),
    },
    Kind {
        name: "subscribers",
        reference: "one subscription and a channel",
        cost: Cost::CpuTime,
        unit: "subscribers",
        sizes: [10, 1_000],
        measure: |trial| Box::pin(subscribers::write(trial)),
    },
    Kind {
        name: "migrate-groups-to-wal",
        reference: "a copy of the files",
        cost: Cost::CpuTime,
        unit: "groups",
        sizes: [100, 500],
        measure: |trial| Box::pin(migrate::groups(trial, "wal")),
    },
    Kind {
        name: "migrate-groups-to-redb",
        reference: "a copy of the files",
        cost: Cost::CpuTime,
        unit: "groups",
        sizes: [100, 500],
        measure: |trial| Box::pin(migrate::groups(trial, "redb")),
    },
    Kind {
        name: "migrate-entries-to-wal",
        reference: "a copy of the files",
        cost: Cost::CpuTime,
        unit: "entries",
        sizes: [50_000, 500_000],
        measure: |trial| Box::pin(migrate::entries(trial, "wal")),
    },
    Kind {
        name: "migrate-entries-to-redb",
        reference: "a copy of the files",
        cost: Cost::CpuTime,
        unit: "entries",
        sizes: [50_000, 500_000],
        measure: |trial| Box::pin(migrate::entries(trial, "redb")),
    },
    Kind {
        name: "async-machine-with-task",
        reference: "a Replicated state",
        cost: Cost::CpuTime,
        unit: "writers",
        sizes: [64, 1_024],
        measure: |trial| Box::pin(asking::write(trial)),
    },
    Kind {
        name: "redb-large-entries",
        reference: "a plain insert",
        cost: Cost::BytesWritten,
        unit: "bytes",
        sizes: [65_536, 1_000_000],
        measure: with_feature!("redb", redb_entries::write),
    },
];
