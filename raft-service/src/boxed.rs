//! The future that a plain function returns, so that the program's crate does not compile it.

use std::pin::Pin;

/// A future that is compiled in this crate.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
