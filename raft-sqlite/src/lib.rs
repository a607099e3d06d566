//! A replicated SQLite database, as a state machine of [`raft_core`].
//!
//! You supply typed [commands](Command), and the function that applies one. This crate adds
//! [migrations](Migrations), transactions, exactly-once sessions, snapshots, restores and imports,
//! integrity checks, the digest, a bounded WAL, and a pool for reads.
//!
//! ```
//! use raft_core::typed::{Durable, TypedNode};
//! use raft_core::{EntryMeta, Membership, MemoryStores, Network, ReadMode};
//! use raft_sqlite::rusqlite::Connection;
//! use raft_sqlite::{Command, Database, Error, Migrations, Options};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! enum Shop {
//!     Order { item: String },
//! }
//!
//! #[derive(Debug, serde::Serialize, serde::Deserialize)]
//! enum Response {
//!     Placed,
//! }
//!
//! impl Command for Shop {
//!     type Response = Response;
//!
//!     fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<Response, Error> {
//!         match self {
//!             Self::Order { item } => sql.execute("INSERT INTO orders VALUES (?)", [item])?,
//!         };
//!         Ok(Response::Placed)
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let place = raft_conformance::directory();
//! # let directory = place.path();
//! let mut options = Options::new("shop");
//! options.migrations = Migrations::from_named([("1_orders", "CREATE TABLE orders(item TEXT UNIQUE)")])?;
//! let database = Database::<Shop>::open(directory.join("shop.db"), options)?;
//! let reader = database.reader();
//! let stores = MemoryStores::new().open();
//! let transport = Network::new().transport(1);
//! let node = TypedNode::builder(1, stores, transport, Durable::open(database)?)
//!     .initial_membership(Membership::of_voters([(1, "one")])?)
//!     .start()
//!     .await?;
//! node.found().await?;
//! node.watch().wait_for(|now| now.leader.is_some()).await?;
//!
//! let tea = Shop::Order { item: "tea".into() };
//! node.propose(&tea).await?.1?;
//! let rejection = node.propose(&tea).await?.1.unwrap_err();
//! assert_eq!(rejection.to_string(), "UNIQUE constraint failed: orders.item");
//!
//! node.read_barrier(ReadMode::Linearizable).await?;
//! let item: String = reader.read(|sql| Ok(sql.query_one("SELECT item FROM orders", [], |row| row.get(0))?)).await?;
//! assert_eq!(item, "tea");
//! # node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A service gets its handle from `group` or `groups`, and reads with `Query`; the default feature
//! `service` has them. A bare host takes [`Databases`]. `docs/build/sqlite.md` in the repository is
//! the guide. [`Command`] has the exact rules for SQL, and [`Database`] describes how the state is
//! stored.

mod check;
mod command;
mod connection;
mod database;
mod digest;
mod error;
mod execution;
mod extensions;
mod functions;
mod groups;
mod guard;
mod migrations;
mod old_rules;
mod open;
mod options;
mod proposer;
mod read_queue;
mod reader;
mod records;
mod schema;
#[cfg(feature = "service")]
mod service;
mod staged;
mod stamp;
mod statements;

pub use command::Command;
pub use database::Database;
pub use error::{Error, Rejection};
pub use groups::Databases;
#[doc(hidden)]
pub use include_dir;
pub use migrations::Migrations;
pub use options::Options;
pub use proposer::migrate;
pub use reader::Reader;
pub use rusqlite;
#[cfg(feature = "service")]
pub use service::{Query, Sqlite, engine, group, groups};
