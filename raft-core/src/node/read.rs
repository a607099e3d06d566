//! Read barriers, which wait until the local state is fresh enough for a query.

use super::handle::{Node, Sent};
use crate::id::LogIndex;
use crate::replica::api::error::ReadError;
use crate::replica::api::results::{ReadMode, ReadPoint};
use crate::replica::requests::call_batch::Handover;
use crate::replica::requests::request::Request;

/// # Reading
impl Node {
    /// Waits until this node's state is as fresh as `mode` requires, for example for a linearizable
    /// read. Then query your state directly. Returns the index through which the state machine has
    /// applied the log. Works on every member.
    ///
    /// # Errors
    /// [`ReadError`]. Nothing was changed, so the read may be tried again.
    #[doc(alias("ensure_linearizable", "read_index", "ReadIndex", "SyncRead"))]
    pub async fn read_barrier(&self, mode: ReadMode) -> Result<LogIndex, ReadError> {
        Ok(self.read_point(mode).await?.index)
    }

    /// As [`Node::read_barrier`], and also returns the group's time. With [`ReadMode::Timed`] the time is
    /// as recent as requested; with any other mode it is that of the last applied entry.
    ///
    /// # Errors
    /// As [`Node::read_barrier`].
    pub async fn read_point(&self, mode: ReadMode) -> Result<ReadPoint, ReadError> {
        self.read_point_by(mode, Handover::AtOnce).await
    }

    pub(crate) async fn read_point_by(
        &self,
        mode: ReadMode,
        handover: Handover,
    ) -> Result<ReadPoint, ReadError> {
        if matches!(mode, ReadMode::Bounded { lag } if lag.is_zero()) {
            return Err(ReadError::ZeroLag);
        }
        let now = || self.shared.clock.now_for_reads();
        if let Some(point) = self.shared.published.answer(mode, now) {
            // Otherwise a loop of such reads would never yield to the other tasks of its thread.
            tokio::task::coop::consume_budget().await;
            return Ok(point);
        }

        let (reply, answer) = self.shared.host.replies.channel();
        let mut sent = self.send_by(Request::Read(mode, reply), handover);
        if let Sent::InBatch(caller) = &mut sent {
            caller.gather().await;
        }

        match answer.await {
            Ok(answer) => answer,
            Err(_) => Err(ReadError::Stopped(self.stopped().await)),
        }
    }

    /// An estimate of the group's current time. It costs no message, and advances while the group
    /// is idle. Use it as `now` for a [named request](crate::sessions::execute_named).
    ///
    /// It is an upper bound, so never use it to decide that something has expired. It is ahead by 0.1 % of the time since this
    /// node's last own command, and after an election or a restart by up to all of that time.
    ///
    /// `None` until this node has received an entry that was not committed yet, both after its
    /// start and after it has installed a snapshot or a backup. Use [`ReadMode::Timed`] then.
    pub fn estimated_time(&self) -> Option<crate::time::ClusterTime> {
        self.shared
            .published
            .estimated_time(self.shared.clock.now())
    }
}
