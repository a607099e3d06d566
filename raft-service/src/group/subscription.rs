//! [`Subscription`]: decodes the stream of a group's applied commands.

use std::fmt;
use std::marker::PhantomData;

use raft_core::id::LogIndex;
use raft_core::node::{self, SubscriptionError};
use raft_core::{EntryMeta, codec};
use serde::de::DeserializeOwned;

use super::contact::LeaderContact;
use crate::edits::by_name::LostFields;

/// The commands that a group has applied, in log order and without duplicates. See
/// [`Group::subscribe`](crate::Group::subscribe).
pub struct Subscription<C> {
    encoded: node::Subscription,
    contact: LeaderContact,
    lost_fields: LostFields,
    /// The command that cannot be decoded, which must not be skipped.
    failed: Option<(LogIndex, SubscriptionError)>,
    commands: PhantomData<fn() -> C>,
}

impl<C: DeserializeOwned> Subscription<C> {
    pub(super) fn new(
        encoded: node::Subscription,
        contact: LeaderContact,
        lost_fields: LostFields,
    ) -> Self {
        Self {
            encoded,
            contact,
            lost_fields,
            failed: None,
            commands: PhantomData,
        }
    }

    /// Waits for the next command, and returns it with its entry. If the future is dropped, no command is lost. The caller's
    /// thread needs no runtime.
    ///
    /// # Errors
    /// [`SubscriptionError::OutOfTouch`] if the node has heard no leader for the handle's [timeout](crate::Group::with_timeout), and for
    /// at least 10 s and ten election timeouts. Continue at a different member, or call this again to go on waiting. Any other
    /// [`SubscriptionError`] is final: every later call returns it again.
    pub async fn next(&mut self) -> Result<(EntryMeta, C), SubscriptionError> {
        if let Some((_, error)) = &self.failed {
            return Err(error.clone());
        }
        let committed = tokio::select! {
            biased;
            committed = self.encoded.next() => committed?,
            () = self.contact.lost() => return Err(SubscriptionError::OutOfTouch),
        };
        let entry = EntryMeta {
            id: committed.id,
            time: committed.time,
        };

        let decode = || codec::decode_large("command", &committed.command);
        match self.lost_fields.dropped_in(decode) {
            Ok(command) => Ok((entry, command)),
            Err(error) => {
                let error = SubscriptionError::Unreadable(format!("entry {}: {error}", entry.id));
                self.failed = Some((entry.id.index, error.clone()));
                Err(error)
            }
        }
    }

    /// The index from which a new subscription continues this one, on any member.
    pub fn next_index(&self) -> LogIndex {
        match &self.failed {
            Some((index, _)) => *index,
            None => self.encoded.next_index(),
        }
    }
}

impl<C> fmt::Debug for Subscription<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.encoded.fmt(f)
    }
}
