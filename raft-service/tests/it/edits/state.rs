//! Edits of the state.

use std::collections::{BTreeSet, HashSet};

use chrono::NaiveDate;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::edit::Edit;
use super::rollout::Outcome;
use super::shop::{Command, Details, Payment, Response, Shop};

type With<D> = Shop<Command, Response, D>;

const KEEP_THE_NAME: &str = "#[serde(rename";
const GIVE_A_DEFAULT: &str = "#[serde(default)]";

pub(super) fn edits() -> Vec<Edit> {
    vec![
        add_field_with_default(),
        reorder_and_widen(),
        insert_variant(),
        rename_field_in_code(),
        rename_field_with_alias(),
        remove_field(),
        rename_field(),
        rename_field_of_variant(),
        rename_variant(),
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
        shipped: NaiveDate,
    }

    Edit::new::<With<Details>>("add a field with a default to the state", Outcome::Works)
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

fn remove_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Details {
        quantity: u32,
        note: Option<String>,
        holds: HashSet<Uuid>,
        payment: Payment,
    }

    Edit::new::<With<Details>>(
        "remove a required field from the state",
        Outcome::NoRollback(["missing field `coupon`", "the program that wrote"]),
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
