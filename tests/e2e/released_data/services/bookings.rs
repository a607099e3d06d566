//! Three nodes with `ByName` in their commands and responses, a retired field, and the file `shape-samples`.
//!
//! The types here are part of the fixture, so they must not change. Nor may their paths, which `shape-samples` records.

use std::collections::BTreeMap;

use axum::Router;
use raft_service::{ByName, EntryMeta, Group, IdempotencyKey, Replicated, Service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Nodes, catch_up};
use crate::common::mentions;
use crate::released_data::SIXTH;

const NAME: &str = "bookings";

#[tokio::test]
async fn the_values_and_the_responses_of_the_snapshot_and_of_the_log_are_kept() {
    let mut nodes = Nodes::unpacked(3, SIXTH, NAME);

    // The second start reads what the first one has written.
    for build in ["third", "fourth"] {
        let groups = nodes.start_all::<Hotel>(NAME, build).await;
        for number in [1, 2] {
            assert_eq!(book(&groups[2], number).await, receipt(number));
        }

        for group in &groups {
            let hotel = group.read(Hotel::clone).await.unwrap();
            assert_eq!(hotel.bookings, [booking(1), booking(2)]);
            assert_eq!(hotel.prices, [("room-1".to_owned(), 90)].into());
        }
    }
    nodes.stop_all().await;
}

#[test]
fn the_file_shape_samples_shows_an_edit_after_a_validated_value() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(transparent)]
    struct Edited(Hotel);

    #[derive(Serialize, Deserialize)]
    enum WithTextPrice {
        Book(ByName<Booking>, u8),
        SetPrice(Room, String),
    }

    impl Replicated for Edited {
        type Command = WithTextPrice;
        type Response = Option<ByName<Receipt>>;

        fn apply(&mut self, _: EntryMeta, _: WithTextPrice) -> Self::Response {
            None
        }
    }

    let nodes = Nodes::unpacked(3, SIXTH, NAME);
    let config = nodes.configure(1);
    service::<Hotel>().check(&config).unwrap();

    let failure = service::<Edited>().check(&config).unwrap_err();
    mentions(&failure.to_string(), &["would misread", "SetPrice"]);
}

#[tokio::test]
async fn the_revision_of_the_snapshot_rejects_a_dropped_field() {
    #[derive(Default, Serialize, Deserialize)]
    struct WithoutPrices {
        bookings: Vec<Booking>,
    }

    impl Replicated for WithoutPrices {
        type Command = Change;
        type Response = Option<ByName<Receipt>>;

        fn apply(&mut self, _: EntryMeta, _: Change) -> Self::Response {
            None
        }
    }

    let mut nodes = Nodes::unpacked(3, SIXTH, NAME);
    let started = nodes.start(1, service::<WithoutPrices>()).await;
    mentions(&started.unwrap_err().to_string(), &["prices"]);
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let mut nodes = Nodes::empty(3);
    let groups = nodes.start_all::<FirstHotel>(NAME, "first").await;
    let price = Change::SetPrice(Room("room-1".to_owned()), 90);
    groups[0].execute(price).await.unwrap();
    catch_up(&groups).await;

    let groups = nodes.start_all::<Hotel>(NAME, "second").await;
    book(&groups[0], 1).await;
    catch_up(&groups).await;

    let groups = nodes.start_all::<Hotel>(NAME, "second").await;
    book(&groups[0], 2).await;
    catch_up(&groups).await;

    // A stop would take a snapshot, and leave no command to replay.
    nodes.publish(NAME, &["1", "2", "3"]);
    nodes.stop_all().await;
}

fn service<S: Replicated + Default>() -> Service {
    Service::one_group(NAME, Group::in_memory(S::default), Router::new())
}

/// Makes the booking with this number, or repeats that request.
async fn book(group: &Group<Hotel>, number: usize) -> Receipt {
    let key = IdempotencyKey::new(format!("booking-{number}"));
    let change = Change::Book(booking(number).into(), 2);

    let response = group.execute_keyed(key, change).await.unwrap();
    response.unwrap().into_inner()
}

fn booking(number: usize) -> Booking {
    Booking {
        guest: format!("Zoë {number}"),
        note: Some("arrives late".to_owned()),
        phone: None,
        is_paid: false,
        payment: Payment::Card { digits: 4242 },
        wishes: json!({ "floor": -1, "meals": ["tea", null, 0.5] }),
    }
}

fn receipt(number: usize) -> Receipt {
    Receipt { number, nights: 2 }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Hotel {
    bookings: Vec<Booking>,
    prices: BTreeMap<String, u32>,
}

/// The state before its `note` was retired. A booking still has a field of that name.
#[derive(Default, Serialize, Deserialize)]
struct FirstHotel {
    #[serde(flatten)]
    hotel: Hotel,
    note: String,
}

#[derive(Serialize, Deserialize)]
enum Change {
    /// With the number of nights.
    Book(ByName<Booking>, u8),
    SetPrice(Room, u32),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Booking {
    guest: String,
    note: Option<String>,
    phone: Option<String>,
    #[serde(default)]
    is_paid: bool,
    payment: Payment,
    wishes: Value,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Payment {
    Cash,
    Card { digits: u16 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Receipt {
    number: usize,
    nights: u8,
}

/// It rejects every made-up sample.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Room(String);

impl TryFrom<String> for Room {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        if name.starts_with("room-") {
            Ok(Self(name))
        } else {
            Err("a room's name begins with `room-`")
        }
    }
}

impl Replicated for Hotel {
    type Command = Change;
    type Response = Option<ByName<Receipt>>;

    const RETIRED_FIELDS: &'static [&'static str] = &["note"];

    fn apply(&mut self, _: EntryMeta, change: Change) -> Self::Response {
        match change {
            Change::Book(booking, nights) => {
                self.bookings.push(booking.into_inner());
                let number = self.bookings.len();
                Some(Receipt { number, nights }.into())
            }
            Change::SetPrice(Room(name), price) => {
                self.prices.insert(name, price);
                None
            }
        }
    }
}

impl Replicated for FirstHotel {
    type Command = Change;
    type Response = Option<ByName<Receipt>>;

    fn apply(&mut self, entry: EntryMeta, change: Change) -> Self::Response {
        self.note.push_str("changed");
        self.hotel.apply(entry, change)
    }
}
