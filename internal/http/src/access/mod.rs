//! Access control: decides whether a request may read, write or operate.
//!
//! A route needs a [`Right`]. An [`Access`] rule grants it by one of three kinds of credentials: a
//! local connection, a bearer token, or a client certificate. [`Access::guard`] puts a rule in
//! front of routes, and [`AccessConfig`] builds one from a configuration file.

mod certificates;
mod config;
mod cross_site;
mod guard;
mod loopback;
mod proof;
mod right;
mod rule;
#[cfg(test)]
mod tests;
mod tokens;

pub use certificates::Certificates;
pub use config::{AccessConfig, NeedsTls};
#[doc(hidden)]
pub use guard::Admission;
#[doc(hidden)]
pub use proof::{is_local, take_local_token};
pub use right::Right;
pub use rule::{Access, CurrentAccess};
pub use tokens::Tokens;
