//! Tests of the search for variants that `#[serde(other)]` swallows, through the entry point for all dropped values.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::fields::tests::dropped;
use super::trials::QUESTIONS_MAX;

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Status {
    Open,
    #[serde(alias = "Sent")]
    Shipped,
    #[serde(other)]
    Unknown,
}

#[derive(Serialize, Deserialize)]
struct Order<T> {
    note: String,
    status: T,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Changed {
        to: Status,
    },
    #[serde(other)]
    Unknown,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", content = "data")]
enum Adjacent {
    Open,
    #[serde(other)]
    Unknown,
}

fn in_order<T: Serialize + serde::de::DeserializeOwned>(status: Value) -> Vec<String> {
    let mut order = json!({"note": "Paid"});
    order["status"] = status;
    dropped::<BTreeMap<String, Order<T>>>(&json!({"a": order}))
}

#[test]
fn a_variant_is_found_in_every_form_of_an_enum() {
    assert_eq!(in_order::<Status>(json!("Paid")), ["*.status.Paid"]);
    assert_eq!(
        in_order::<Status>(json!({"Paid": null})),
        ["*.status.*.Paid"]
    );
    assert_eq!(
        in_order::<Tagged>(json!({"type": "Paid"})),
        ["*.status.type.Paid"]
    );
    assert_eq!(
        in_order::<Adjacent>(json!({"type": "Paid"})),
        ["*.status.type.Paid"]
    );

    let changed = json!({"type": "Changed", "to": "Paid"});
    assert_eq!(in_order::<Tagged>(changed), ["*.status.to.Paid"]);
}

#[test]
fn a_variant_is_found_in_every_collection() {
    let both = json!(["Paid", "Unknown"]);
    assert_eq!(in_order::<BTreeSet<Status>>(both), ["*.status.Paid"]);
    assert_eq!(
        in_order::<(String, Status)>(json!(["Paid", "Paid"])),
        ["*.status.Paid"]
    );
    assert_eq!(
        in_order::<BTreeMap<Status, u8>>(json!({"Paid": 1})),
        ["*.status.*.Paid"]
    );

    let unset = json!({"Open": null, "Paid": null});
    assert_eq!(in_order::<BTreeMap<Status, ()>>(unset), ["*.status.*.Paid"]);
}

#[test]
fn a_variant_is_named_before_its_fields() {
    let paid = json!({"type": "Paid", "cents": 5});
    assert_eq!(
        in_order::<Tagged>(paid),
        ["*.status.type.Paid", "*.status.cents"]
    );
}

#[test]
fn any_number_of_aliases_hides_no_variant_and_is_no_loss() {
    type Orders = BTreeMap<String, BTreeMap<String, Status>>;

    let order = |id: usize| (format!("order {id}"), json!({format!("item {id}"): "Sent"}));
    let mut stored = Value::from_iter((0..2 * QUESTIONS_MAX).map(order));
    assert_eq!(dropped::<Orders>(&stored), [""; 0]);

    stored["the last"] = json!({"item": "Paid"});
    assert_eq!(dropped::<Orders>(&stored), ["*.*.Paid"]);
}

#[test]
fn a_text_that_the_program_converts_is_no_variant() {
    #[derive(Serialize, Deserialize)]
    #[serde(from = "String")]
    struct IsActive(bool);

    impl From<String> for IsActive {
        fn from(status: String) -> Self {
            Self(status == "active")
        }
    }

    assert_eq!(in_order::<IsActive>(json!("blocked")), [""; 0]);
}
