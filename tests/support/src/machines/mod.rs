//! State machines.

mod altered;
mod book;
mod books;
mod last;
mod ledger;
mod shelf;
mod slow_digest;

pub use altered::*;
pub use book::*;
pub use books::*;
pub use last::*;
pub use ledger::*;
pub use shelf::*;
pub use slow_digest::SlowDigest;
