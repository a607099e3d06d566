//! Everything that exists only for the rolling upgrade from 0.1.8, whose nodes put facts into texts.
//!
//! No other module reads a message's text. The texts here are frozen copies: rewording a message must not change them.

pub(crate) mod commands;
pub(crate) mod reports;
