//! Edits of the state.

use std::collections::{BTreeSet, HashMap, HashSet};

use chrono::NaiveDate;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::edit::Edit;
use super::rollout::Outcome;
use super::shop::{Command, Details, Payment, Pricing, Response, Shop, yes};

type With<D> = Shop<Command, Response, D>;

const KEEP_THE_NAME: &str = "#[serde(rename";
const GIVE_A_DEFAULT: &str = "#[serde(default)]";

pub(super) fn edits() -> Vec<Edit> {
    vec![
        add_field_with_default(),
        add_true_field(),
        rebuild_rows(),
        reorder_and_widen(),
        insert_variant(),
        rename_field_in_code(),
        rename_field_with_alias(),
        retire_optional_field(),
        retire_required_field(),
        remove_field(),
        rename_field(),
        rename_false_field(),
        rename_false_option(),
        hide_field(),
        rename_after_retirement(),
        rename_skipped_option(),
        rename_field_of_variant(),
        rename_variant(),
        rename_variant_beside_catch_all(),
        add_field(),
        retype_field(),
        skip_empty_field(),
    ]
}

fn add_field_with_default() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        note: Option<String>,
        coupon: String,
        holds: HashSet<Uuid>,
        payment: Payment,
        #[serde(default)]
        shipped: u32,
    }

    Edit::new::<With<Details>>(
        "add a field whose default is zero, empty or `None`",
        Outcome::Works,
    )
}

/// The details with the further fields of `T`.
#[derive(Serialize, Deserialize)]
struct Extended<T> {
    #[serde(flatten)]
    details: Details,
    #[serde(flatten)]
    more: T,
}

/// Code that has retired the fields `coupon` and `visits`.
struct Retiring;

impl Pricing for Retiring {
    const RETIRED_FIELDS: &'static [&'static str] = &["details.coupon", "visits"];
}

pub(super) fn add_true_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Insurance {
        #[serde(default = "yes")]
        is_insured: bool,
    }

    Edit::new::<With<Extended<Insurance>>>(
        "add a field with any other default",
        Outcome::RollbackAsks("orders.*.details.is_insured"),
    )
}

fn rebuild_rows() -> Edit {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(from = "Rows", into = "Rows")]
    struct Shelves(HashMap<u8, u8>);

    #[derive(Serialize, Deserialize)]
    struct Rows {
        rows: Option<Vec<(u8, u8)>>,
    }

    impl From<Rows> for Shelves {
        fn from(stored: Rows) -> Self {
            let initial = || (0..20).map(|shelf| (shelf, 1)).collect();
            Self(HashMap::from_iter(stored.rows.unwrap_or_else(initial)))
        }
    }

    impl From<Shelves> for Rows {
        fn from(shelves: Shelves) -> Self {
            let rows = Some(Vec::from_iter(shelves.0));
            Self { rows }
        }
    }

    Edit::between::<With<Extended<Shelves>>, With<Extended<Shelves>>>(
        "rebuild a program that stores a `HashMap` as rows",
        Outcome::Works,
    )
}

fn reorder_and_widen() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        payment: Payment,
        holds: BTreeSet<Uuid>,
        coupon: String,
        note: Option<String>,
        quantity: u64,
    }

    Edit::new::<With<Details>>(
        "reorder the fields of the state, widen a number, or use a different set",
        Outcome::Works,
    )
}

fn insert_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Payment {
        Card { holder: Option<String> },
        Invoice { due: NaiveDate },
        Cash,
    }

    Edit::new::<With<Details<Payment>>>("add or reorder variants in the state", Outcome::Works)
}

fn rename_field_in_code() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        #[serde(rename = "note")]
        comment: Option<String>,
        coupon: String,
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "rename a field of the state, with `#[serde(rename)]`",
        Outcome::Works,
    )
}

fn rename_field_with_alias() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        #[serde(alias = "note")]
        comment: Option<String>,
        coupon: String,
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "rename a field of the state, with `#[serde(alias)]`",
        Outcome::NoRollback(["details.comment", "the program that wrote"]),
    )
}

fn retire_optional_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Visits {
        #[serde(default = "five")]
        visits: u8,
    }

    fn five() -> u8 {
        5
    }

    Edit::between::<With<Extended<Visits>>, Shop<Command, Response, Details, Retiring>>(
        "retire a field that has a default",
        Outcome::Works,
    )
}

#[derive(Serialize, Deserialize)]
struct WithoutCoupon {
    quantity: u32,
    note: Option<String>,
    holds: HashSet<Uuid>,
    payment: Payment,
}

fn retire_required_field() -> Edit {
    Edit::new::<Shop<Command, Response, WithoutCoupon, Retiring>>(
        "retire a required field",
        Outcome::NoRollback(["missing field `coupon`", "the program that wrote"]),
    )
}

fn remove_field() -> Edit {
    Edit::new::<With<WithoutCoupon>>(
        "remove a field from the state, without retiring it",
        Outcome::Rejected(["details.coupon", "RETIRED_FIELDS"]),
    )
}

pub(super) fn rename_skipped_option() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        comment: Option<String>,
        coupon: String,
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "rename an `Option` that has `skip_serializing_if`",
        Outcome::Rejected(["details.note", KEEP_THE_NAME]),
    )
}

fn rename_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        comment: Option<String>,
        coupon: String,
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "rename a field of the state",
        Outcome::Rejected(["orders.*.details.note", KEEP_THE_NAME]),
    )
}

fn rename_false_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Enabled {
        enabled: bool,
    }

    #[derive(Serialize, Deserialize)]
    struct Active {
        #[serde(default = "yes")]
        active: bool,
    }

    Edit::between::<With<Extended<Enabled>>, With<Extended<Active>>>(
        "rename a field that is always `false`, and defaults to `true`",
        Outcome::Rejected(["details.enabled", KEEP_THE_NAME]),
    )
}

fn rename_false_option() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Enabled {
        enabled: Option<bool>,
    }

    #[derive(Serialize, Deserialize)]
    struct Active {
        active: Option<bool>,
    }

    Edit::between::<With<Extended<Enabled>>, With<Extended<Active>>>(
        "rename an `Option` whose values are all `Some(false)`",
        Outcome::Rejected(["details.enabled", KEEP_THE_NAME]),
    )
}

fn hide_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        #[serde(rename = "note", skip_serializing)]
        _note: Option<String>,
        coupon: String,
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "add `skip_serializing` to a stored field",
        Outcome::Rejected(["details.note", "skip_serializing"]),
    )
}

fn rename_after_retirement() -> Edit {
    Edit::between::<
        Shop<Command, Response, Details, Retiring>,
        Shop<Command, Response, WithoutCoupon, Retiring>,
    >(
        "rename or remove a field whose name an earlier release has retired",
        Outcome::Rejected(["details.coupon", KEEP_THE_NAME]),
    )
}

fn rename_field_of_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Payment {
        Cash,
        Card { owner: Option<String> },
    }

    Edit::new::<With<Details<Payment>>>(
        "rename a field of a tagged enum in the state",
        Outcome::Rejected(["payment.holder", KEEP_THE_NAME]),
    )
}

fn rename_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Payment {
        Cash,
        CreditCard { holder: Option<String> },
    }

    Edit::new::<With<Details<Payment>>>(
        "rename a variant in the state",
        Outcome::Rejected(["unknown variant `Card`", KEEP_THE_NAME]),
    )
}

fn rename_variant_beside_catch_all() -> Edit {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Payment {
        Cash,
        CreditCard {
            holder: Option<String>,
        },
        #[serde(other)]
        Unknown,
    }

    Edit::new::<With<Details<Payment>>>(
        "rename a variant in the state, beside `#[serde(other)]`",
        Outcome::Rejected(["orders.*.details.payment.type.Card", KEEP_THE_NAME]),
    )
}

fn add_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        note: Option<String>,
        coupon: String,
        holds: HashSet<Uuid>,
        payment: Payment,
        shipped: NaiveDate,
    }

    Edit::new::<With<Details>>(
        "add a field without a default to the state",
        Outcome::Rejected(["missing field `shipped`", GIVE_A_DEFAULT]),
    )
}

fn retype_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        note: Option<String>,
        coupon: Uuid,
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "change the type of a field of the state",
        Outcome::Rejected(["details.coupon", "keep the types"]),
    )
}

fn skip_empty_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        note: Option<String>,
        coupon: String,
        #[serde(skip_serializing_if = "HashSet::is_empty")]
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "use `skip_serializing_if` without a default",
        Outcome::KeepsTheLog(["missing field `holds`", "can read what it writes"]),
    )
}
