//! Tells a subscription which commands in the log were applied, and which were repeated or
//! rejected.
//!
//! A subscriber must not see a retry twice, but no node stores these decisions. They follow from
//! the table in a snapshot and the entries after it, and never depend on a response. So a copy of
//! the table with empty responses decides as every replica has.

use std::io::{self, Read};

use bytes::Bytes;

use super::batch::Batch;
use super::request::Request;
use super::saved;
use super::table::Table;
use crate::entry::{Entry, Payload};
use crate::id::LogIndex;
use crate::state_machine::{Committed, Replay};

/// Begins with the table in the snapshot that ends at `last`.
pub(super) fn begin(last: LogIndex, snapshot: &mut dyn Read) -> Result<Box<dyn Replay>, String> {
    let (mut table, rest) = saved::read_snapshot(snapshot).map_err(|error| error.to_string())?;
    if rest.table_bytes == 0 {
        // Read to the end, to verify the snapshot's checksum. A table has a checksum of its own,
        // but only the whole snapshot's checksum proves that a missing table is not due to
        // corruption.
        io::copy(snapshot, &mut io::sink()).map_err(|error| error.to_string())?;
    }
    table.end_after(last);
    Ok(Box::new(table))
}

impl Replay for Table {
    fn take(&mut self, entry: &Entry) -> Result<Option<Bytes>, String> {
        let Some(command) = request_in(entry) else {
            return Ok(None);
        };
        let (id, time) = (entry.id(), entry.time());
        let mut batch = Batch::default();
        let taken = batch.take(self, &Committed { id, time, command });
        let responses = vec![Bytes::new(); batch.commands.len()];
        let settled = taken.and_then(|()| batch.settle(self, &responses));
        settled.map_err(|error| error.to_string())?;
        self.take_changed();
        Ok(batch.commands.pop().map(|applied| applied.command))
    }

    fn command_in(&self, entry: &Entry) -> Option<Bytes> {
        match Request::decode(&request_in(entry)?).ok()? {
            Request::Execute { command, .. }
            | Request::Once { command, .. }
            | Request::Plain(command) => Some(command),
            Request::Open(_) | Request::KeepAlive(_) | Request::Close(_) => None,
        }
    }
}

/// The request in an entry, in the current format.
fn request_in(entry: &Entry) -> Option<Bytes> {
    let Payload::Command(command) = entry.payload() else {
        return None;
    };
    if entry.is_of_first_format() {
        return Some(Request::decode_first_format(command.clone()).encode());
    }
    Some(command.clone())
}
