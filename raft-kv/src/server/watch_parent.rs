//! Ends a server whose parent has ended.

use tokio::io::{AsyncBufReadExt, BufReader, stdin};

/// The line by which a parent lets its child continue alone.
pub const GO_ON: &str = "go on alone";

/// Waits until the standard input ends. This happens when the parent process has ended in any way. After
/// the line [`GO_ON`] it waits for ever.
pub(super) async fn parent_gone() {
    let mut lines = BufReader::new(stdin()).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line == GO_ON {
            std::future::pending::<()>().await;
        }
    }
}
