//! Checks log matching: if two logs have an entry with the same index and term, they are identical
//! up to that entry (thesis §3.5).
//!
//! The checksum of every record covers the record before it, so equal checksums mean equal logs.

use raft_core::entry::{Entry, Payload};

use super::{CheckResult, Checks, broken};

impl Checks {
    pub(crate) fn appended(&mut self, entries: &[Entry]) -> CheckResult {
        for entry in entries {
            let link = entry.link();
            if matches!(entry.payload(), Payload::Membership { .. }) {
                self.has_membership(link.id);
            }
            self.jumps
                .extend(entry.landing().map(|landing| (link.id, landing)));
            if let Some(known) = self.records.insert(link.id, link.checksum)
                && known != link.checksum
            {
                let (id, new) = (link.id, link.checksum);
                let detail = format!("entry {id} exists as {known:08x} and as {new:08x}");
                return broken("log matching", detail);
            }
        }
        Ok(())
    }
}
