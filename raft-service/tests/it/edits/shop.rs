//! The service that the edits change.
//!
//! An edit replaces one type parameter of [`Shop`]. Values are converted to and from those types by way of JSON, so that an edit
//! needs only the definition of its type.

use std::collections::{HashMap, HashSet};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::routing::post;
use axum::{Json, Router};
use chrono::NaiveDate;
use raft_service::{EntryMeta, Failure, Group, Groups, Problem, Replicated, Service};
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

pub(super) const DEADLINE: Duration = Duration::from_secs(120);

#[derive(Serialize, Deserialize)]
#[serde(bound = "D: Part")]
pub(super) struct Shop<C = Command, R = Response, D = Details, P = ListPrice> {
    orders: HashMap<Uuid, Order<D>>,
    #[serde(skip)]
    code: PhantomData<(C, R, P)>,
}

#[derive(Serialize, Deserialize)]
struct Order<D> {
    total: Decimal,
    due: NaiveDate,
    details: D,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Details<P = Payment> {
    quantity: u32,
    note: Option<String>,
    coupon: String,
    holds: HashSet<Uuid>,
    payment: P,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
pub(super) enum Payment {
    Cash,
    Card { holder: Option<String> },
}

#[derive(Serialize, Deserialize)]
pub(super) enum Command<I = Item, S = Shipping> {
    Place(Uuid, I, S),
    Cancel(Uuid),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Item<Q = u32> {
    #[serde(alias = "cost")]
    price: Decimal,
    quantity: Q,
    due: NaiveDate,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Shipping {
    Post,
    Courier,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Response {
    Placed { total: Decimal },
    Cancelled,
}

/// The part of the code that an edit can change.
pub(super) trait Pricing: Send + Sync + 'static {
    const RETIRED_FIELDS: &'static [&'static str] = &[];

    fn total(price: Decimal, quantity: u32) -> Decimal {
        price * Decimal::from(quantity)
    }
}

pub(super) struct ListPrice;

impl Pricing for ListPrice {}

pub(super) trait Part: Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Part for T {}

/// The meaning of a command in any version.
#[derive(Deserialize)]
enum Action {
    #[serde(alias = "Buy", alias = "Preorder")]
    Place(Uuid, Item, serde::de::IgnoredAny),
    Cancel(Uuid),
}

impl<C: Part, R: Part, D: Part, P: Pricing> Replicated for Shop<C, R, D, P> {
    type Command = C;
    type Response = R;

    const RETIRED_FIELDS: &'static [&'static str] = P::RETIRED_FIELDS;

    fn apply(&mut self, _: EntryMeta, command: C) -> R {
        match convert(json!(command)) {
            Action::Place(id, item, _) => {
                let total = P::total(item.price, item.quantity);
                let order = Order {
                    total,
                    due: item.due,
                    details: convert(details(item.quantity)),
                };
                self.orders.insert(id, order);
                convert(json!({"Placed": {"total": total}}))
            }
            Action::Cancel(id) => {
                self.orders.remove(&id);
                convert(json!("Cancelled"))
            }
        }
    }
}

impl<C, R, D, P> Default for Shop<C, R, D, P> {
    fn default() -> Self {
        Self {
            orders: HashMap::new(),
            code: PhantomData,
        }
    }
}

fn details(quantity: u32) -> Value {
    json!({
        "quantity": quantity,
        "note": "fragile",
        "coupon": "spring",
        "holds": [],
        "enabled": false,
        "payment": {"type": "Card", "holder": "Ada"},
    })
}

pub(super) fn yes() -> bool {
    true
}

fn convert<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Layout {
    OneGroup,
    ManyGroups,
}

/// The body of `POST /shop`.
#[derive(Serialize, Deserialize)]
pub(super) enum Call {
    Execute(Value),
    /// Gives up after a second.
    TryToExecute(Value),
    Read,
    Snapshot,
}

type Answer = Pin<Box<dyn Future<Output = Result<Json<Value>, Problem>> + Send>>;

pub(super) fn service<S: Replicated<Response: Send> + Default>(layout: Layout) -> Service {
    match layout {
        Layout::OneGroup => {
            let shop = Group::in_memory(S::default).with_timeout(DEADLINE);
            let handle = shop.clone();
            let routes = routes(Arc::new(move |call| Box::pin(answer(handle.clone(), call))));
            Service::one_group("shop", shop, routes)
        }
        Layout::ManyGroups => {
            let shops = Groups::in_memory(|_| S::default()).with_timeout(DEADLINE);
            let handle = shops.clone();
            let routes = routes(Arc::new(move |call| {
                let shops = handle.clone();
                Box::pin(async move { answer(shops.get_or_create("acme").await?, call).await })
            }));
            Service::many_groups("shop", shops, routes)
        }
    }
}

/// Not generic, so that it is compiled once for all edits.
fn routes(answer: Arc<dyn Fn(Call) -> Answer + Send + Sync>) -> Router {
    Router::new().route("/shop", post(move |Json(call): Json<Call>| answer(call)))
}

async fn answer<S: Replicated>(shop: Group<S>, call: Call) -> Result<Json<Value>, Problem> {
    let (command, timeout) = match call {
        Call::Execute(command) => (command, DEADLINE),
        Call::TryToExecute(command) => (command, Duration::from_secs(1)),
        Call::Read => return shop.read(|state| Json(json!(state))).await,
        Call::Snapshot => {
            let failure = shop.node().await?.snapshot().await.err();
            let message = failure.map(|error| Failure::of(&error).to_string());
            return Ok(Json(json!(message)));
        }
    };

    let response = shop.with_timeout(timeout).execute(convert(command)).await?;
    Ok(Json(json!(response)))
}
