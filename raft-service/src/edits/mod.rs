//! The checks that keep an edit of the application's types from misreading stored data.

pub(crate) mod by_name;
pub(crate) mod dropped;
pub(crate) mod message_pack;
pub(crate) mod shape;
