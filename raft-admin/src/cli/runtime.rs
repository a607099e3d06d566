//! Runs the asynchronous part of a command.

use super::failure::{Failure, OrFail as _};

/// Runs a command to its end, also if the caller is within a Tokio runtime.
pub(super) fn block_on<T: Send, F: Future<Output = T>>(
    command: impl FnOnce() -> F + Send,
) -> Result<T, Failure> {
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
