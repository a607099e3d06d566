//! Answers the calls of peers, and keeps strangers from using up their room.

mod acceptor;
mod server;
mod service;
mod waiting_room;

pub(crate) use self::acceptor::Acceptor;
pub(crate) use self::server::Server;
pub use self::service::RaftService;
