//! Keeps this crate's async code out of the application's build.
//!
//! An `async fn` is compiled in each crate that awaits it. A plain function that returns a boxed future is compiled
//! once, here.

use std::pin::Pin;

/// A future that is compiled in this crate.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
