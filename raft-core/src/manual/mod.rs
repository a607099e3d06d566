//! The manual: how to build a service, the words and rules of this implementation, and how it is tested.
//!
//! | chapter | content |
//! |---|---|
//! | [`your_first_service`] | a lock service in one file, from its commands to its HTTP API |
//! | [`glossary`] | the words, each with one meaning |
//! | [`thesis_map`] | the code and a story for each section of the thesis |
//! | [`divergences`] | the differences from the thesis, with the reasons |
//! | [`names_elsewhere`] | the corresponding names in hashicorp/raft |
//! | [`rules`] | the rules that must hold, and the tests of each |
//! | [`model`] | the model check: what it searches, and its limits |
//! | [`snapshots`] | snapshots and backups: taking, keeping, sending and restoring them |
//! | [`lost_majority`] | what to do when the disks of a majority are gone |
//! | [`performance`] | how to measure a group, the time of one write, and tuning |
//! | [`append_only_log`] | the default store: its files, the state after each crash, and its assumptions |
//! | [`planted_faults`] | deliberate faults that test the tests: how to run them, and how to add one |
//! | [`stories`] | how to read and write the tests of the protocol |
//! | [`upgrades`] | how to upgrade a group, and how to add commands to a state machine |
//! | [`your_own_backend`] | how to write and test a store and a transport |
//!
//! The crate `raft-sim` explains how to simulate your own state machine.
//!
//! "The thesis" is always Diego Ongaro's *Consensus: Bridging Theory and Practice* (2014).

#[doc = include_str!("append_only_log.md")]
pub mod append_only_log {}

#[doc = include_str!("divergences.md")]
pub mod divergences {}

#[doc = include_str!("glossary.md")]
pub mod glossary {}

#[doc = include_str!("lost_majority.md")]
pub mod lost_majority {}

#[doc = include_str!("model.md")]
pub mod model {}

#[doc = include_str!("names_elsewhere.md")]
pub mod names_elsewhere {}

#[doc = include_str!("performance.md")]
pub mod performance {}

#[doc = include_str!("planted_faults.md")]
pub mod planted_faults {}

#[doc = include_str!("rules.md")]
pub mod rules {}

#[doc = include_str!("snapshots.md")]
pub mod snapshots {}

#[doc = include_str!("stories.md")]
pub mod stories {}

#[doc = include_str!("thesis_map.md")]
pub mod thesis_map {}

#[doc = include_str!("upgrades.md")]
pub mod upgrades {}

#[doc = include_str!("your_first_service.md")]
pub mod your_first_service {}

#[doc = include_str!("your_own_backend.md")]
pub mod your_own_backend {}
