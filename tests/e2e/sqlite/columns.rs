//! A release adds an optional column, while the members with the former program take orders.

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{ByName, EntryMeta, Group, Service};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Command, Error, Migrations, Options, Query as _, Sqlite};
use raft_test_support::{PATIENCE, until};
use serde::{Deserialize, Serialize};
use serde_json::Value;

const SCRIPTS: [(&str, &str); 2] = [
    (
        "1_orders",
        "CREATE TABLE orders(id INTEGER PRIMARY KEY, item TEXT)",
    ),
    ("2_add_note", "ALTER TABLE orders ADD COLUMN note TEXT"),
];
const INSERT: &str = "INSERT INTO orders(item) VALUES (?)";

#[derive(Serialize, Deserialize)]
enum Former {
    Order(ByName<PlainOrder>),
}

/// With `IS_EDITED`, the new column is in the old statement. Otherwise the program follows the guide.
#[derive(Serialize, Deserialize)]
enum Next<const IS_EDITED: bool> {
    Order(ByName<Order>),
}

#[derive(Serialize, Deserialize)]
struct PlainOrder {
    item: String,
}

#[derive(Serialize, Deserialize)]
struct Order {
    item: String,
    note: Option<String>,
}

impl Command for Former {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        let Self::Order(order) = self;
        sql.execute(INSERT, [&order.item])?;
        Ok(())
    }
}

impl<const IS_EDITED: bool> Command for Next<IS_EDITED> {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        let Self::Order(order) = self;
        if IS_EDITED {
            let insert = "INSERT INTO orders(item, note) VALUES (?, ?)";
            sql.execute(insert, (&order.item, &order.note))?;
            return Ok(());
        }

        sql.execute(INSERT, [&order.item])?;
        if let Some(note) = &order.note {
            let id = sql.last_insert_rowid();
            sql.execute("UPDATE orders SET note = ? WHERE id = ?", (note, id))?;
        }
        Ok(())
    }
}

fn build<C: Command>(is_hosted: bool, scripts: usize) -> Build {
    let mut options = Options::new("shop");
    options.migrations = Migrations::from_named(SCRIPTS.into_iter().take(scripts)).unwrap();

    Build::new(move || {
        if is_hosted {
            let tenants = raft_sqlite::groups::<C>(options.clone());
            Service::many_groups("shop", tenants, Router::new())
        } else {
            let shop = raft_sqlite::group::<C>(options.clone());
            Service::one_group("shop", shop, Router::new())
        }
    })
}

async fn shop_at<C: Command>(
    cluster: &TestCluster,
    node: usize,
    is_hosted: bool,
) -> Group<Sqlite<C>> {
    if is_hosted {
        let tenants = cluster.groups(node).unwrap().with_timeout(PATIENCE);
        tenants.get_or_create("shop").await.unwrap()
    } else {
        cluster.group(node).unwrap().with_timeout(PATIENCE)
    }
}

#[tokio::test]
async fn an_edited_insert_makes_its_member_wait_and_the_way_of_the_guide_keeps_every_row() {
    const ROWS: &str = "SELECT group_concat(concat_ws(': ', item, note), ', ') FROM orders";

    for (is_hosted, route) in [(false, "/raft/cluster"), (true, "/raft/hosts")] {
        let mut cluster = TestCluster::start(3, &build::<Former>(is_hosted, 1))
            .await
            .unwrap();
        let former = shop_at::<Former>(&cluster, 2, is_hosted).await;
        let order = async |item: &str| {
            let order = PlainOrder { item: item.into() };
            former
                .execute(Former::Order(order.into()))
                .await
                .unwrap()
                .unwrap();
        };
        order("tea").await;

        // A lone node migrates at its start, so the order must be in the log before that.
        cluster.stop(1).await.unwrap();
        // A value is not taken for a part of the statement.
        order("note").await;

        cluster
            .deploy(1, &build::<Next<true>>(is_hosted, 2))
            .await
            .unwrap();
        let report = async || cluster.get::<Value>(2, route).await.unwrap().to_string();
        until(report, |report| report.contains("waits for an upgrade")).await;
        if !is_hosted {
            until(report, |report| report.contains("fails in Next::Order")).await;
        }

        let guided = build::<Next<false>>(is_hosted, 2);
        cluster.deploy(1, &guided).await.unwrap();
        order("milk").await;
        for node in [2, 3] {
            cluster.deploy(node, &guided).await.unwrap();
        }

        let noted = Order {
            item: "jam".into(),
            note: Some("soon".into()),
        };
        let next = shop_at::<Next<false>>(&cluster, 1, is_hosted).await;
        next.execute(Next::Order(noted.into()))
            .await
            .unwrap()
            .unwrap();

        for node in 1..=3 {
            let shop = shop_at::<Next<false>>(&cluster, node, is_hosted).await;
            let read = |sql: &mut Connection| Ok(sql.query_one(ROWS, [], |row| row.get(0))?);
            let rows: String = until(async || shop.query(read).await, Result::is_ok)
                .await
                .unwrap();
            assert_eq!(rows, "tea, note, milk, jam: soon");
        }
        cluster.shutdown().await.unwrap();
    }
}
