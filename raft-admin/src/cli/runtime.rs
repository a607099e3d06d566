//! Runs the asynchronous part of a command from synchronous code.
//!
//! The embedding program may or may not be inside a Tokio runtime, so each command gets its own
//! thread and runtime.

use futures_util::future::LocalBoxFuture;

use super::failure::{Failure, OrFail as _};

/// Runs a command to its end, even if the caller is inside a Tokio runtime.
pub(super) fn block_on<T: Send, F: Future<Output = T>>(
    command: impl FnOnce() -> F + Send,
) -> Result<T, Failure> {
    let mut output = None;
    on_own_thread(Box::new(|| {
        Box::pin(async { output = Some(command().await) })
    }))?;
    Ok(output.expect("the command has ended"))
}

/// Not generic, so that all commands share one copy of the thread and the runtime.
fn on_own_thread<'a>(
    command: Box<dyn FnOnce() -> LocalBoxFuture<'a, ()> + Send + 'a>,
) -> Result<(), Failure> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.map(|runtime| runtime.block_on(command()))
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    match ended {
        Ok(ended) => ended.or_fail(|| "cannot start".into()),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}
