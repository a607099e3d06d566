//! Three nodes with snapshots of revision 3, an appendix in the log, and the names inside `ByName` in the file `shape`.
//!
//! The releases `first` and `second` are part of the fixture, so they must not change.

use std::fs;
use std::process::Command;

use axum::Router;
use raft_service::{ByName, EntryMeta, Failure, Group, Replicated, Service};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Nodes, SEVENTH, catch_up};
use crate::common::{mentions, succeeds};

const NAME: &str = "orders";

/// A release with these optional fields of an order, this default of a parcel's days, and these further fields of the state.
macro_rules! release {
    (
        $release:ident,
        order: [$($optional:ident),*],
        parcel: [$($days:ident = $default:literal)?],
        state: [$($field:ident),*],
        retired: $retired:expr
    ) => {
        mod $release {
            use super::*;

            #[derive(Serialize, Deserialize)]
            pub(super) struct Order {
                item: String,
                $($optional: Option<String>,)*
            }

            #[derive(Serialize, Deserialize)]
            pub(super) struct Parcel {
                $(#[serde(default = "days")] $days: u32,)?
                item: String,
            }

            $(fn days() -> u32 {
                $default
            })?

            #[derive(Serialize, Deserialize)]
            pub(super) enum Change {
                Place(ByName<Order>),
                Ship(ByName<Parcel>),
            }

            #[derive(Serialize, Deserialize)]
            pub(super) struct Orders {
                /// The item of each order, and each parcel as JSON.
                pub(super) lines: Vec<String>,
                $($field: String,)*
            }

            impl Default for Orders {
                fn default() -> Self {
                    Self {
                        lines: Vec::new(),
                        $($field: "a value".to_owned(),)*
                    }
                }
            }

            impl Replicated for Orders {
                type Command = Change;
                type Response = ();

                const RETIRED_FIELDS: &'static [&'static str] = &$retired;

                fn apply(&mut self, _: EntryMeta, change: Change) {
                    self.lines.push(match change {
                        Change::Place(order) => order.into_inner().item,
                        Change::Ship(parcel) => json!(parcel).to_string(),
                    });
                }
            }
        }
    };
}

release!(first, order: [note, fax], parcel: [], state: [fax, currency], retired: []);
release!(second, order: [note], parcel: [days = 5], state: [fax, currency], retired: ["fax"]);

release!(third, order: [note], parcel: [days = 9], state: [fax, currency], retired: []);
release!(with_remark, order: [remark], parcel: [days = 5], state: [fax, currency], retired: ["fax"]);
release!(without_days, order: [note], parcel: [], state: [fax, currency], retired: ["fax"]);
release!(without_fax, order: [note], parcel: [days = 5], state: [currency], retired: ["fax"]);
release!(without_currency, order: [note], parcel: [days = 5], state: [fax], retired: ["fax"]);

/// Only `shape` tells node 2 that the order in its log may lose its `fax`. Only the appendix tells that the parcel has 5 days.
#[tokio::test]
async fn a_lost_field_and_an_appendix_are_replayed() {
    let mut nodes = Nodes::unpacked(3, SEVENTH, NAME);

    // The second start reads what the first one has written.
    for build in ["third", "fourth"] {
        for group in nodes.start_all::<third::Orders>(NAME, build).await {
            let lines = group.read(|orders| orders.lines.clone()).await.unwrap();
            assert_eq!(lines, ["tea", r#"{"days":5,"item":"tea"}"#]);
        }
    }
    nodes.stop_all().await;
}

#[test]
fn the_file_shape_tells_the_used_names_from_the_unused_ones() {
    let nodes = Nodes::unpacked(3, SEVENTH, NAME);
    check::<without_days::Orders>(&nodes, 2, "").unwrap();

    let failure = check::<with_remark::Orders>(&nodes, 2, "").unwrap_err();
    mentions(&failure.to_string(), &["note"]);
}

#[test]
fn a_name_that_the_writer_of_a_snapshot_has_retired_covers_no_later_edit() {
    let nodes = Nodes::unpacked(3, SEVENTH, NAME);
    check::<without_fax::Orders>(&nodes, 3, "").unwrap();

    let failure = check::<without_fax::Orders>(&nodes, 1, "").unwrap_err();
    mentions(&failure.to_string(), &["fax"]);
}

#[test]
fn the_line_that_the_release_has_printed_still_accepts_a_loss() {
    let nodes = Nodes::unpacked(3, SEVENTH, NAME);
    let failure = check::<without_currency::Orders>(&nodes, 1, "").unwrap_err();
    mentions(&failure.to_string(), &["currency"]);

    let line = fs::read_to_string(nodes.path("accept_loss")).unwrap();
    check::<without_currency::Orders>(&nodes, 1, &line).unwrap();
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let mut nodes = Nodes::empty(3);
    let groups = nodes.start_all::<first::Orders>(NAME, "first").await;
    let order = json!({ "Place": { "item": "tea", "note": "hot", "fax": "555" } });
    let order = serde_json::from_value(order).unwrap();
    groups[0].execute(order).await.unwrap();
    catch_up(&groups).await;
    stop_without_snapshot(&mut nodes, 2).await;

    let groups = nodes.start_all::<second::Orders>(NAME, "second").await;
    catch_up(&groups).await;
    let parcel = serde_json::from_value(json!({ "Ship": { "item": "tea" } })).unwrap();
    groups[0].execute(parcel).await.unwrap();
    catch_up(&groups).await;

    nodes.stop(1).await;
    let failure = check::<without_currency::Orders>(&nodes, 1, "").unwrap_err();
    let failure = failure.to_string();
    let line = &failure[failure.find("accept_loss = ").unwrap()..];
    fs::write(nodes.path("accept_loss"), line).unwrap();

    nodes.publish(NAME, &["1", "2", "3", "accept_loss"]);
    nodes.stop_all().await;
}

/// Checks a release on the data of a node, with a further `line` in its file.
fn check<S: Replicated + Default>(nodes: &Nodes, id: u64, line: &str) -> Result<(), Failure> {
    let file = nodes.configure(id);
    let keys = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{line}\n{keys}")).unwrap();

    let service = Service::one_group(NAME, Group::in_memory(S::default), Router::new());
    service.check(&file).map(drop)
}

/// Leaves the data of an idle node as a kill would.
async fn stop_without_snapshot(nodes: &mut Nodes, id: u64) {
    let data = nodes.path(&id.to_string());
    let copy = nodes.path("running");
    let copied = Command::new("cp").arg("-R").args([&data, &copy]).output();
    succeeds(&copied.unwrap());

    nodes.stop(id).await;
    fs::remove_dir_all(&data).unwrap();
    fs::rename(copy, data).unwrap();
}
