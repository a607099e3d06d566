//! Tests of shapes with the types that real programs use, taken from the crates that define them.

#![expect(
    clippy::disallowed_types,
    reason = "users have hash collections in their commands"
)]

mod year;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::SystemTime;

use bytes::Bytes;
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use raft_core::codec;
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::types::Shape;

#[derive(Default, Serialize, Deserialize)]
struct Stamp(#[serde(with = "chrono::serde::ts_seconds")] DateTime<Utc>);

fn is_accepted<Old: DeserializeOwned, New: DeserializeOwned>() -> bool {
    let old = Shape::of::<Old, ()>();
    let compared = Shape::of::<New, ()>().compare(&old, &old.0.command.variants());
    compared.mismatches.is_empty()
}

/// A tuple is the hardest case, because the variant is reached only through a sample of `T`.
#[track_caller]
fn assert_variant_is_found_after<T: Serialize + DeserializeOwned>(value: T) {
    let shape = Shape::of::<(T, Result<(), ()>), ()>();
    let command = &shape.0.command;
    let encoded = codec::encode("command", &(value, Err::<(), ()>(()))).unwrap();

    let mut found = Vec::new();
    assert!(command.scan(&encoded, &mut |id| found.push(command.name_of(id))));
    assert_eq!(found, ["Result::Err"]);
}

#[test]
fn no_common_type_is_opaque() {
    assert_variant_is_found_after(Uuid::max());
    assert_variant_is_found_after(Decimal::new(1999, 2));
    assert_variant_is_found_after(DateTime::<Utc>::default());
    assert_variant_is_found_after(NaiveDateTime::default());
    assert_variant_is_found_after((NaiveDate::default(), NaiveTime::default()));
    assert_variant_is_found_after(Stamp::default());
    assert_variant_is_found_after(SystemTime::UNIX_EPOCH);
    assert_variant_is_found_after(Bytes::from_static(b"abc"));
    assert_variant_is_found_after(HashMap::from([(Uuid::nil(), Decimal::ONE)]));
}

#[test]
fn edits_of_common_types_are_judged_by_their_bytes() {
    assert!(is_accepted::<HashMap<Uuid, Decimal>, BTreeMap<Uuid, Decimal>>());
    assert!(is_accepted::<
        HashMap<Uuid, NaiveDate>,
        Vec<(Uuid, NaiveDate)>,
    >());
    assert!(is_accepted::<HashSet<Uuid>, Vec<Uuid>>());
    assert!(is_accepted::<DateTime<Utc>, DateTime<FixedOffset>>());
    assert!(is_accepted::<i64, Stamp>());
    assert!(is_accepted::<Vec<u8>, Bytes>());
    assert!(is_accepted::<String, Bytes>());

    assert!(!is_accepted::<String, Uuid>());
    assert!(!is_accepted::<[u8; 16], Uuid>());
    assert!(!is_accepted::<f64, Decimal>());
    assert!(!is_accepted::<DateTime<Utc>, Stamp>());
    assert!(!is_accepted::<HashMap<Uuid, u32>, HashMap<Uuid, u64>>());
}
