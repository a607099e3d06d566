//! Facts about the user's schema.

pub(crate) mod calls;
pub(crate) mod facts;
pub(crate) mod features;
pub(crate) mod stored_dates;
pub(crate) mod tables;
