//! The listening side. `service` receives calls from an HTTP/2 server, which is the application's
//! or the one in `server`. `acceptor` authenticates them, and `waiting_room` bounds those that have
//! not authenticated yet.

mod acceptor;
mod server;
mod service;
mod waiting_room;

pub(crate) use self::acceptor::Acceptor;
pub(crate) use self::server::Server;
pub use self::service::RaftService;
