//! Edits of values in `ByName`.

use chrono::NaiveDate;
use raft_service::ByName;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::edit::Edit;
use super::rollout::Outcome;
use super::shop::{Command, Item, Response, Shipping, Shop, yes};

type With<I, R = Response> = Shop<Command<ByName<I>>, ByName<R>>;

#[derive(Serialize, Deserialize)]
struct GiftItem {
    due: NaiveDate,
    #[serde(alias = "cost")]
    price: Decimal,
    quantity: u64,
    gift: Option<bool>,
    #[serde(default = "yes")]
    is_insured: bool,
}

pub(super) fn edits() -> Vec<Edit> {
    vec![
        append_command(),
        wrap_field(),
        add_option(),
        use_added_field(),
        rename_field(),
        add_required_field(),
        use_field_of_opaque_part(),
        add_response_field(),
    ]
}

fn append_command() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Command {
        Place(Uuid, Item, Shipping),
        Cancel(Uuid),
        Preorder(Uuid, ByName<Value>, Shipping),
    }

    Edit::new::<Shop<Command>>(
        "append a command with a `ByName` value",
        Outcome::Waits {
            command: "Preorder",
            shipping: "Post",
            name: "Preorder",
        },
    )
}

fn wrap_field() -> Edit {
    Edit::new::<Shop<Command<ByName<Item>>>>(
        "wrap a field of an existing command in `ByName`",
        Outcome::Rejected(["Command::Place", "add a variant"]),
    )
}

fn add_option() -> Edit {
    Edit::between::<With<Item>, With<GiftItem>>(
        "in `ByName`, add an `Option` or a field with a default, reorder the fields, or widen a number",
        Outcome::Works,
    )
}

fn use_added_field() -> Edit {
    Edit::between::<With<Item>, With<GiftItem>>(
        "in `ByName`, give the added field a different value",
        Outcome::FieldWaits {
            field: "is_insured",
            value: "false",
        },
    )
}

fn rename_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Renamed {
        due: NaiveDate,
        #[serde(alias = "cost")]
        price: Decimal,
        quantity: u64,
        gift: Option<bool>,
        insured: Option<bool>,
    }

    Edit::between::<With<GiftItem>, With<Renamed>>(
        "in `ByName`, rename or remove a field",
        Outcome::Rejected(["is_insured is missing", "#[serde(rename"]),
    )
}

fn add_required_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Weighed {
        due: NaiveDate,
        #[serde(alias = "cost")]
        price: Decimal,
        quantity: u64,
        grams: u32,
    }

    Edit::between::<With<Item>, With<Weighed>>(
        "in `ByName`, add a field without a default",
        Outcome::Rejected(["grams is required", "#[serde(default)]"]),
    )
}

fn use_field_of_opaque_part() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        item: Item,
        gift: Option<bool>,
    }

    Edit::between::<With<Item>, With<Flattened>>(
        "in `ByName`, use a new field beside `flatten`, `tag` or `untagged` during the rollout",
        Outcome::OldMembersWait {
            field: "gift",
            value: "false",
        },
    )
}

fn add_response_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Response {
        Placed {
            total: Decimal,
            #[serde(default)]
            arrival: NaiveDate,
        },
        Cancelled,
    }

    Edit::between::<With<Item>, With<Item, Response>>(
        "in `ByName`, add a field with a default to a response",
        Outcome::Works,
    )
}
