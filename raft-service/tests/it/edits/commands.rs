//! Edits of the commands and the responses.

use std::collections::BTreeMap;

use chrono::{Datelike as _, NaiveDate};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize, Serializer};
use uuid::Uuid;

use super::edit::Edit;
use super::rollout::Outcome;
use super::shop::{Command, Item, Shipping, Shop};

const KEEP_THE_ORDER: &str = "back in their order";
const ADD_A_VARIANT: &str = "add a variant";

/// An item that is due after 2030, and by the end of `LAST_YEAR`. No made-up sample is.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "PlainItem")]
struct Validated<const LAST_YEAR: i32 = 2031>(PlainItem);

#[derive(Serialize, Deserialize)]
struct PlainItem {
    price: Decimal,
    quantity: u32,
    due: NaiveDate,
    /// The year that is validated, if it is not that of `due`.
    year: Option<i32>,
}

impl<const LAST_YEAR: i32> TryFrom<PlainItem> for Validated<LAST_YEAR> {
    type Error = &'static str;

    fn try_from(item: PlainItem) -> Result<Self, Self::Error> {
        let year = item.year.unwrap_or(item.due.year());
        let is_valid = (2031..=LAST_YEAR).contains(&year);
        is_valid
            .then_some(Self(item))
            .ok_or("it is due too early or too late")
    }
}

pub(super) fn edits() -> Vec<Edit> {
    vec![
        rename_variant(),
        rename_field(),
        wrap_field(),
        append_variant(),
        append_nested_variant(),
        sort_variants(),
        insert_nested_variant(),
        sort_after_validated_value(),
        relax_validation(),
        remove_variant(),
        skip_variant(),
        add_tag(),
        add_field(),
        swap_fields(),
        widen_field(),
        rename_response(),
        append_response(),
        sort_responses(),
        add_response_field(),
        flatten_response(),
    ]
}

fn rename_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Command {
        #[serde(alias = "Place")]
        Buy(Uuid, Item, Shipping),
        Cancel(Uuid),
    }

    Edit::new::<Shop<Command>>("rename a variant of a command", Outcome::Works)
}

fn rename_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Item {
        #[serde(alias = "price")]
        cost: Decimal,
        quantity: u32,
        due: NaiveDate,
    }

    Edit::new::<Shop<Command<Item>>>("rename a field of a command", Outcome::Works)
}

fn wrap_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Quantity(u32);

    Edit::new::<Shop<Command<Box<Item<Quantity>>>>>(
        "wrap a field of a command in a newtype or a `Box`",
        Outcome::Works,
    )
}

fn append_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Command {
        Place(Uuid, Item, Shipping),
        Cancel(Uuid),
        Preorder(Uuid, Item, Shipping),
    }

    Edit::new::<Shop<Command>>(
        "append a command",
        Outcome::Waits {
            command: "Preorder",
            shipping: "Post",
            name: "Preorder",
        },
    )
}

pub(super) fn append_nested_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Shipping {
        Post,
        Courier,
        Drone,
    }

    Edit::new::<Shop<Command<Item, Shipping>>>(
        "append a variant to an enum inside a command",
        Outcome::Waits {
            command: "Place",
            shipping: "Drone",
            name: "Drone",
        },
    )
}

fn sort_variants() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Command {
        Cancel(Uuid),
        Place(Uuid, Item, Shipping),
    }

    Edit::new::<Shop<Command>>(
        "reorder the commands",
        Outcome::Rejected([
            "Command::Place was variant 0, and is variant 1",
            KEEP_THE_ORDER,
        ]),
    )
}

fn insert_nested_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Shipping {
        Post,
        Drone,
        Courier,
    }

    Edit::new::<Shop<Command<Item, Shipping>>>(
        "insert a variant into an enum inside a command",
        Outcome::Rejected(["Courier was variant 1, and is variant 2", KEEP_THE_ORDER]),
    )
}

pub(super) fn sort_after_validated_value() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Sorted {
        Courier,
        Post,
    }

    Edit::between::<Shop<Command<Validated>>, Shop<Command<Validated, Sorted>>>(
        "reorder an enum that follows a validated value in a tuple",
        Outcome::Rejected(["Post was variant 0, and is variant 1", KEEP_THE_ORDER]),
    )
}

fn relax_validation() -> Edit {
    Edit::between::<Shop<Command<Validated>>, Shop<Command<Validated<2040>>>>(
        "accept more values in a `try_from`, and use one during the rollout",
        Outcome::OldMembersWait {
            field: "year",
            value: "2040",
        },
    )
}

fn remove_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Command {
        Place(Uuid, Item, Shipping),
    }

    Edit::new::<Shop<Command>>(
        "remove a command",
        Outcome::Rejected([
            "Command::Cancel was variant 1, and is missing",
            "keep the variant",
        ]),
    )
}

fn skip_variant() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Command {
        Place(Uuid, Item, Shipping),
        #[serde(skip_deserializing)]
        _Expire,
        Cancel(Uuid),
    }

    Edit::new::<Shop<Command>>(
        "insert a variant with `skip` or `skip_deserializing`",
        Outcome::Rejected(["Command::Cancel", "end of its enum"]),
    )
}

fn add_tag() -> Edit {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Shipping {
        Post,
        Courier,
    }

    Edit::new::<Shop<Command<Item, Shipping>>>(
        "add `tag` or `untagged` to an enum of a command",
        Outcome::Rejected(["self-describing", ADD_A_VARIANT]),
    )
}

fn add_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Item {
        price: Decimal,
        quantity: u32,
        due: NaiveDate,
        #[serde(default)]
        gift: bool,
    }

    Edit::new::<Shop<Command<Item>>>(
        "add a field to a command, even with a default",
        Outcome::Rejected(["gift: bool", ADD_A_VARIANT]),
    )
}

fn swap_fields() -> Edit {
    #[derive(Serialize, Deserialize)]
    struct Item {
        due: NaiveDate,
        quantity: u32,
        price: Decimal,
    }

    Edit::new::<Shop<Command<Item>>>(
        "reorder the fields of a command",
        Outcome::Rejected(["price was value", KEEP_THE_ORDER]),
    )
}

fn widen_field() -> Edit {
    Edit::new::<Shop<Command<Item<u64>>>>(
        "widen a number in a command",
        Outcome::Rejected(["quantity was u32, and is u64", ADD_A_VARIANT]),
    )
}

fn rename_response() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Response {
        #[serde(alias = "Placed")]
        Accepted {
            total: Decimal,
        },
        Cancelled,
    }

    Edit::new::<Shop<Command, Response>>("rename a response", Outcome::Works)
}

fn append_response() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Response {
        Placed { total: Decimal },
        Cancelled,
        SoldOut,
    }

    Edit::new::<Shop<Command, Response>>("append a response", Outcome::Works)
}

fn sort_responses() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Response {
        Cancelled,
        Placed { total: Decimal },
    }

    Edit::new::<Shop<Command, Response>>(
        "reorder the responses",
        Outcome::Rejected([
            "Response::Placed was variant 0, and is variant 1",
            KEEP_THE_ORDER,
        ]),
    )
}

fn add_response_field() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Response {
        Placed {
            total: Decimal,
            arrival: Option<NaiveDate>,
        },
        Cancelled,
    }

    Edit::new::<Shop<Command, Response>>(
        "add a field to a response",
        Outcome::Rejected(["arrival: Option", ADD_A_VARIANT]),
    )
}

fn flatten_response() -> Edit {
    #[derive(Serialize, Deserialize)]
    enum Response {
        Placed {
            total: Decimal,
        },
        #[serde(serialize_with = "flattened")]
        Cancelled,
    }

    #[derive(Default, Serialize)]
    struct Reasons {
        #[serde(flatten)]
        by_code: BTreeMap<String, String>,
    }

    fn flattened<S: Serializer>(serializer: S) -> Result<S::Ok, S::Error> {
        Reasons::default().serialize(serializer)
    }

    Edit::new::<Shop<Command, Response>>(
        "use `flatten` in a response",
        Outcome::FailsItsRequest(["was applied", "ByName"]),
    )
}
