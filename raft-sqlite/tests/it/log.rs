//! A log without nodes, to which members with different programs propose real entries.

use std::sync::Arc;

use raft_conformance::directory;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::internal::stamps::{Envelope, Stamper};
use raft_core::time::ClusterTime;
use raft_core::typed::DurableStateMachine as _;
use raft_core::{Committed, StateMachine as _, codec};
use raft_sqlite::rusqlite::functions::FunctionFlags;
use raft_sqlite::rusqlite::vtab::series;
use raft_sqlite::rusqlite::{self, Connection};
use raft_sqlite::{Migrations, Options};
use tokio::runtime::{Builder, Runtime};

use crate::fixture::{Member, encoded, meta, options};

pub(crate) struct Log {
    entries: Vec<Entry>,
    /// The format of the next entries. 1 is that of release 0.1.4.
    pub(crate) format: u16,
    pub(crate) entry_bytes_max: usize,
    runtime: Runtime,
}

enum Entry {
    Payload(Vec<u8>),
    Import(Vec<u8>),
}

/// Begins the error of a command that was not proposed.
pub(crate) const UNAVAILABLE: &str = "unavailable: ";

impl Log {
    pub(crate) fn new() -> Self {
        Self {
            entries: Vec::new(),
            format: 2,
            entry_bytes_max: 1 << 20,
            runtime: Builder::new_current_thread().build().unwrap(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Does what a node does with a command. Only `member` applies the entries.
    pub(crate) fn propose(&mut self, member: &mut Member, script: &str) -> Result<(), String> {
        self.catch_up(member).unwrap();
        while let Some(entry) = self.next_preparation(member) {
            assert!(entry.len() <= self.entry_bytes_max);
            self.append(member, entry);
        }

        let payload = encoded(script);
        if let Some(reason) = stamper(member).objection(&payload) {
            return Err(format!("{UNAVAILABLE}{reason}"));
        }
        let entry = Envelope::Stamped {
            stamp: &stamper(member).stamp_in(self.format).unwrap(),
            payload: &payload,
        }
        .encode();
        codec::decode("response", &self.append(member, entry.into())).unwrap()
    }

    pub(crate) fn next_preparation(&self, member: &Member) -> Option<Vec<u8>> {
        let stamper = stamper(member);
        let next = stamper.next_preparation_in(self.format, self.entry_bytes_max);
        let preparation = self.runtime.block_on(next).unwrap()?;
        Some(Envelope::Preparation(&preparation).encode().into())
    }

    /// Returns the response of `member`, which must have all earlier entries.
    pub(crate) fn append(&mut self, member: &mut Member, payload: Vec<u8>) -> Vec<u8> {
        let entry = committed(self.entries.len(), &payload);
        self.entries.push(Entry::Payload(payload));
        member.machine.apply(&[entry]).unwrap().remove(0).into()
    }

    /// Adds the file to the log if `member` accepts it.
    pub(crate) fn import(&mut self, member: &Member, file: Vec<u8>) -> Result<(), String> {
        member.check(&file).map_err(|error| error.to_string())?;
        self.entries.push(Entry::Import(file));
        Ok(())
    }

    /// Applies as much as possible in each batch. After an error, the member must be started again.
    pub(crate) fn catch_up(&self, member: &mut Member) -> Result<(), String> {
        let applied = member.machine.last_applied().map_or(0, |id| id.index.get());
        let mut batch = Vec::new();

        let missing = self.entries.iter().enumerate();
        for (position, entry) in missing.skip(applied.try_into().unwrap()) {
            match entry {
                Entry::Payload(payload) => batch.push(committed(position, payload)),
                Entry::Import(file) => {
                    // As a snapshot does, it takes the place of the earlier entries.
                    batch.clear();
                    let mut meta = meta(file);
                    meta.header.last.id = committed(position, &[]).id;
                    let restored = member.machine.restore(&meta, &mut file.as_slice());
                    restored.map_err(|error| error.to_string())?;
                }
            }
        }

        let applied = member.machine.apply(&batch);
        applied.map(drop).map_err(|error| error.to_string())
    }
}

/// A program with these migrations, and without extensions.
pub(crate) fn program(migrations: &[&str]) -> Options {
    let mut options = options();
    options.migrations = Migrations::from_list(migrations);
    options
}

/// The same program with the function `shout`, the collation `backwards` and the module `generate_series`.
pub(crate) fn extended(mut options: Options) -> Options {
    options.on_connect = extend;
    options
}

pub(crate) fn extend(sql: &Connection) -> rusqlite::Result<()> {
    sql.create_scalar_function("shout", 1, FunctionFlags::SQLITE_DETERMINISTIC, |call| {
        Ok(call.get::<String>(0)?.to_uppercase())
    })?;
    sql.create_collation("backwards", |first, second| second.cmp(first))?;
    series::load_module(sql)
}

pub(crate) fn start(options: Options) -> Member {
    with_node(Member::open(directory(), options))
}

pub(crate) fn restart(member: Member, options: Options) -> Member {
    with_node(Member::open(member.stop(), options))
}

/// A database rejects commands until a node has asked for its stamper.
fn with_node(member: Member) -> Member {
    stamper(&member);
    member
}

fn stamper(member: &Member) -> Arc<dyn Stamper> {
    member.machine.machine().machine().stamper().unwrap()
}

fn committed(position: usize, payload: &[u8]) -> Committed {
    Committed {
        id: LogId::new(Term::new(1), LogIndex::new(position as u64 + 1)),
        time: ClusterTime::ZERO,
        command: payload.to_vec().into(),
    }
}
