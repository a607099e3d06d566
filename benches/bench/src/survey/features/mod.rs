//! The finished features, each through the interface that users call.

mod accounts;
mod calls;
mod cluster;
mod groups;
mod journal;
mod kv;
mod large_state;
mod operator;
mod plain;
#[cfg(feature = "sqlite")]
mod sqlite;
mod tally;
mod writers;

use super::cost::Cost;
use super::kind::Kind;
use super::layers::with_feature;

const SQLITE_UPDATE: Kind = Kind {
    name: "sqlite-update",
    reference: "SQLite alone",
    cost: Cost::CpuTime,
    unit: "rows",
    sizes: [1_000, 100_000],
    measure: with_feature!("sqlite", sqlite::update),
};

const SQLITE: &[Kind] = &[
    SQLITE_UPDATE,
    Kind {
        name: "sqlite-query",
        sizes: [1, 20_000],
        measure: with_feature!("sqlite", sqlite::query),
        ..SQLITE_UPDATE
    },
    Kind {
        name: "sqlite-backup",
        reference: "VACUUM INTO",
        cost: Cost::ElapsedTime,
        sizes: [10_000, 150_000],
        measure: with_feature!("sqlite", sqlite::backup),
        ..SQLITE_UPDATE
    },
    Kind {
        name: "sqlite-verify",
        reference: "each member runs integrity_check and reads the rows",
        cost: Cost::ElapsedTime,
        sizes: [10_000, 100_000],
        measure: with_feature!("sqlite", sqlite::verify),
        ..SQLITE_UPDATE
    },
];

pub(super) fn kinds() -> impl Iterator<Item = &'static Kind> {
    let lists = [
        calls::KINDS,
        large_state::KINDS,
        groups::KINDS,
        kv::KINDS,
        SQLITE,
    ];
    lists.into_iter().flatten()
}
