//! State machines with `async fn`, as adapters to the blocking traits.

mod adapter;
mod driver;
mod in_memory;
mod on_disk;

pub use adapter::Async;
pub use driver::block_on;
pub use in_memory::AsyncStateMachine;
pub use on_disk::{AsyncBatch, AsyncDurableStateMachine};
