//! A log without nodes, to which members with different programs propose real entries.

use std::io::Read as _;

use raft_conformance::directory;
use raft_core::id::{LogId, LogIndex, Term};
use raft_core::internal::stamps::{Envelope, rewrite_import, stamper_in};
use raft_core::time::ClusterTime;
use raft_core::{Committed, StateMachine, codec};
use raft_sqlite::include_dir::{Dir, DirEntry, File};
use raft_sqlite::rusqlite::functions::FunctionFlags;
use raft_sqlite::rusqlite::vtab::series;
use raft_sqlite::rusqlite::{self, Connection};
use raft_sqlite::{Migrations, Options};
use serde::de::DeserializeOwned;
use tokio::runtime::{Builder, Runtime};

use crate::fixture::{Member, encoded, list, meta, options, written};

pub(crate) struct Log {
    entries: Vec<Entry>,
    /// The format of the next entries.
    pub(crate) format: u16,
    pub(crate) entry_bytes_max: usize,
    runtime: Runtime,
}

enum Entry {
    Payload(Vec<u8>),
    Restore(Vec<u8>),
}

/// A lone or a hosted database.
pub(crate) trait Replica {
    fn machine(&self) -> &dyn StateMachine;
    fn machine_mut(&mut self) -> &mut dyn StateMachine;
}

/// Begins the error of a command that was not proposed.
pub(crate) const UNAVAILABLE: &str = "unavailable: ";
/// Begins the error of a command that is in the log, but that its proposer cannot apply.
pub(crate) const HALTED: &str = "halted: ";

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
    pub(crate) fn propose(&mut self, member: &mut dyn Replica, script: &str) -> Result<(), String> {
        self.propose_for(member, script)
    }

    /// As `propose`, for a command with the response `T`.
    pub(crate) fn propose_for<T: DeserializeOwned>(
        &mut self,
        member: &mut dyn Replica,
        script: &str,
    ) -> Result<T, String> {
        self.catch_up(member).unwrap();
        while let Some(entry) = self.next_preparation(member) {
            assert!(entry.len() <= self.entry_bytes_max);
            self.append(member, entry);
        }

        let payload = encoded(script);
        let versions = member.machine().command_versions();
        let stamper = stamper_in(&versions).unwrap();
        if let Some(reason) = stamper.objection(&payload) {
            return Err(format!("{UNAVAILABLE}{reason}"));
        }
        let entry = Envelope::Stamped {
            stamp: &stamper.stamp_in(self.format).unwrap(),
            payload: &payload,
        }
        .encode();

        match self.try_append(member, entry.into()) {
            Ok(response) => codec::decode("response", &response).unwrap(),
            Err(reason) => Err(format!("{HALTED}{reason}")),
        }
    }

    pub(crate) fn next_preparation(&self, member: &dyn Replica) -> Option<Vec<u8>> {
        let versions = member.machine().command_versions();
        let stamper = stamper_in(&versions).unwrap();
        let next = stamper.next_preparation_in(self.format, self.entry_bytes_max);
        let preparation = self.runtime.block_on(next).unwrap()?;
        Some(Envelope::Preparation(&preparation).encode().into())
    }

    /// Returns the response of `member`, which must have all earlier entries.
    pub(crate) fn append(&mut self, member: &mut dyn Replica, payload: Vec<u8>) -> Vec<u8> {
        self.try_append(member, payload).unwrap()
    }

    fn try_append(
        &mut self,
        member: &mut dyn Replica,
        payload: Vec<u8>,
    ) -> Result<Vec<u8>, String> {
        let entry = committed(self.entries.len(), &payload);
        self.entries.push(Entry::Payload(payload));

        let applied = member.machine_mut().apply(&[entry]);
        let mut responses = applied.map_err(|error| error.to_string())?;
        Ok(responses.remove(0).into())
    }

    /// Does what a leader does with a raw file.
    pub(crate) fn import(&mut self, member: &dyn Replica, mut file: Vec<u8>) -> Result<(), String> {
        let check = member.machine().restore_check().unwrap();
        let rewritten = rewrite_import(&check, &mut file.as_slice());

        if let Some(mut rewritten) = rewritten.map_err(|error| error.to_string())? {
            file.clear();
            rewritten.read_to_end(&mut file).unwrap();
        }
        self.restore(member, file)
    }

    /// Adds the file to the log as it is, if `member` accepts it. A stored log may have an import
    /// in this form too.
    pub(crate) fn restore(&mut self, member: &dyn Replica, file: Vec<u8>) -> Result<(), String> {
        let check = member.machine().restore_check().unwrap();
        let checked = check.check(&meta(&file), &mut file.as_slice());
        checked.map_err(|error| error.to_string())?;

        self.entries.push(Entry::Restore(file));
        Ok(())
    }

    /// The state after the last entry.
    pub(crate) fn snapshot(&self, member: &mut dyn Replica) -> Vec<u8> {
        self.catch_up(member).unwrap();
        written(member.machine_mut().snapshot().unwrap()).unwrap()
    }

    /// Gives `member` the state after the last entry.
    pub(crate) fn install(&self, member: &mut dyn Replica, snapshot: &[u8]) {
        restore_at(self.entries.len() - 1, member, snapshot).unwrap();
    }

    /// Applies as much as possible in each batch. After an error, the member must be started again.
    pub(crate) fn catch_up(&self, member: &mut dyn Replica) -> Result<(), String> {
        let applied = member
            .machine()
            .last_applied()
            .map_or(0, |id| id.index.get());
        let mut batch = Vec::new();

        let missing = self.entries.iter().enumerate();
        for (position, entry) in missing.skip(applied.try_into().unwrap()) {
            match entry {
                Entry::Payload(payload) => batch.push(committed(position, payload)),
                Entry::Restore(file) => {
                    // As a snapshot does, it takes the place of the earlier entries.
                    batch.clear();
                    restore_at(position, member, file)?;
                }
            }
        }

        let applied = member.machine_mut().apply(&batch);
        applied.map(drop).map_err(|error| error.to_string())
    }
}

impl Replica for Member {
    fn machine(&self) -> &dyn StateMachine {
        &self.machine
    }

    fn machine_mut(&mut self) -> &mut dyn StateMachine {
        &mut self.machine
    }
}

/// A program whose folder of migrations has files with these names and texts.
pub(crate) fn program_with_folder(files: &[(impl AsRef<str>, impl AsRef<str>)]) -> Options {
    let files: Vec<_> = files
        .iter()
        .map(|(name, text)| DirEntry::File(File::new(name.as_ref(), text.as_ref().as_bytes())))
        .collect();

    let mut options = options();
    options.migrations = Migrations::from_folder(&Dir::new("", &files)).unwrap();
    options
}

/// A program with these migrations, and without extensions.
pub(crate) fn program(migrations: &[&str]) -> Options {
    let mut options = options();
    options.migrations = list(migrations);
    options
}

/// The same program with the function `shout`, the collation `backwards` and the module
/// `generate_series`.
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
    member.machine.command_versions();
    member.machine.restore_check();
    member
}

fn restore_at(position: usize, member: &mut dyn Replica, mut file: &[u8]) -> Result<(), String> {
    let mut meta = meta(file);
    meta.header.last.id = committed(position, &[]).id;

    let restored = member.machine_mut().restore(&meta, &mut file);
    restored.map_err(|error| error.to_string())
}

fn committed(position: usize, payload: &[u8]) -> Committed {
    Committed {
        id: LogId::new(Term::new(1), LogIndex::new(position as u64 + 1)),
        time: ClusterTime::ZERO,
        command: payload.to_vec().into(),
    }
}
