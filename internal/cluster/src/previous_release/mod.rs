//! Everything that exists only for the rolling upgrade from 0.1.8, whose nodes report some facts
//! only in message texts.
//!
//! No other module parses a message. The texts here are frozen copies: rewording a message must not
//! change them.

pub(crate) mod commands;
pub(crate) mod reports;
